"""Sticky sessions: a cookie sends a client to the task that answered it first.

HAProxy's own cookies also lead to draining servers: a rollout would wait for clients that never
stop sending requests. So this cookie is ignored once its server is leaving.
"""

import hashlib
from collections.abc import Iterator
from typing import Final

from agent.network.layout import without_detours
from agent.network.parts import NOBODY, Backend
from agent.network.proxy.lists import STICKY, Listed, listed

LEAVING: Final[Listed] = listed("leaving", (NOBODY,))
"""The list of leaving servers; it is updated in the running HAProxy."""
_IS_STICKY: Final = f"{{ var(txn.to),field(3,/) -m str {STICKY} }}"


def rules(backend: Backend) -> Iterator[str]:
    """Send a client to the server in its cookie, and set the cookie if it has none. There are two:
    browsers send only one with a POST from another site, and keep only the other without HTTPS."""
    name = f"orb-{hashlib.sha256(without_detours(backend.name).encode()).hexdigest()[:8]}"
    cookies = {f"{name}-x": "SameSite=None; Secure", name: "SameSite=Lax"}
    for one in cookies:  # the last one that was sent counts
        is_sent = f"{{ req.cook({one}) -m found }}"
        yield f"    http-request set-var(txn.kept) req.cook({one}) if {_IS_STICKY} {is_sent}"
    yield f"    http-request unset-var(txn.kept) if {{ var(txn.kept) -m str -f {LEAVING.name} }}"
    yield "    use-server %[var(txn.kept)] if { var(txn.kept) -m reg ^t[0-9]+$ }"
    for one, scope in reversed(cookies.items()):
        cookie = f"{one}=%[srv_name]; Path=/; HttpOnly; {scope}"
        yield (
            f'    http-response add-header Set-Cookie "{cookie}" '
            f"if {_IS_STICKY} !{{ srv_name,strcmp(txn.kept) eq 0 }}"
        )


def leaves(server: str) -> str:
    """The command that marks a server as leaving."""
    return f"add acl {LEAVING.name} {server}"


def is_back(server: str) -> str:
    """The command that removes this mark."""
    return f"del acl {LEAVING.name} {server}"
