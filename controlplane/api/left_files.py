"""Finds replicas that have lately left the files in their bound folders on another node.

They look healthy, although their users miss data.
"""

from collections.abc import Iterator
from itertools import chain, takewhile
from typing import Final

from controlplane.api.look import Look
from controlplane.state import releases
from controlplane.state.moved_folders import LEFT
from controlplane.state.tables import Event
from orb.ids import ReplicaKey, ServiceKey

SHOWN_MS: Final = 24 * 3_600_000


def problems(look: Look) -> Iterator[str]:
    """A line for each such service, until its replicas move again or its app has a new release."""
    stored = chain(reversed(look.state.events), reversed(look.state.lasting))
    recent = takewhile(lambda one: look.now - one.at <= SHOWN_MS, stored)
    found: dict[ServiceKey, dict[int, str]] = {}
    for event in (one for one in recent if one.kind == LEFT and _still_holds(look, one)):
        key = ServiceKey(event.environment, event.app, event.service)
        found.setdefault(key, {}).setdefault(event.replica, event.message)
    for key, messages in sorted(found.items()):
        where = "" if key.environment == "default" else f" in {key.environment}"
        more = f", as do {len(messages) - 1} more" if len(messages) > 1 else ""
        yield (
            f"{key.app}.{key.service}{where}: {messages[min(messages)]}{more}; if it needs them, "
            "copy them or name their node in `placement`"
        )


def _still_holds(look: Look, event: Event) -> bool:
    key = ReplicaKey(event.environment, event.app, event.service, event.replica)
    replica, release = look.state.replicas.get(key), releases.current(look.state, key.owner.owner)
    if replica is None or release is None or replica.bound != event.node:
        return False
    return release.at <= event.at
