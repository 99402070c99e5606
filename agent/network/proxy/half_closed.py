"""Supports clients that close their sending side right after the request, as `nc -N` does.

HAProxy loses such a request on a port where it first treats the connection as plain TCP. So the
request passes a second frontend, which speaks HTTP from the start, and a third one, which does not
see the closed side: a service that is started on demand would assume that the client is gone.
"""

from collections.abc import Iterator
from typing import Final

from agent.network.parts import NOBODY
from agent.network.proxy.held_requests import key_of

HALF_CLOSED: Final = "half-closed"
REOPENED: Final = "reopened"
"""The names of the backends that lead to these frontends."""
_HAS_CLOSED: Final = "{ var(txn.closed) -m bool }"
_SET_KEY: Final = "    tcp-request session set-var(sess.whose) fc_pp_unique_id"


def detection_rules(backend: str, is_request: str, total: int, *, on_demand: bool) -> Iterator[str]:
    """Rules of a port before it is switched to HTTP, for requests to *backend*. *total* is the
    most connections of the proxy."""
    if on_demand:  # a client that closes its side later counts as gone there
        yield f"    tcp-request content lua.settle if {is_request}"
    yield f"    tcp-request content set-var(txn.closed) lua.has_closed if {is_request}"
    # Each request needs three connections. Too many would fill the proxy with their first two and
    # wait for each other. In a queue they would wait for those of any service that hangs.
    yield f"    tcp-request content set-var(txn.open) be_conn({backend}) if {_HAS_CLOSED}"
    is_full = f"{{ be_conn({HALF_CLOSED}),add(1),mul(3),add(txn.open) gt {total} }}"
    yield f"    tcp-request content reject if {_HAS_CLOSED} {is_full}"
    yield f"    tcp-request content set-var(txn.held) str({key_of(backend)}) if {_HAS_CLOSED}"
    yield f"    tcp-request content accept if {_HAS_CLOSED}"


BACKEND_RULE: Final = f"    use_backend {HALF_CLOSED} if {_HAS_CLOSED}"


def frontends(names: str, user: str) -> Iterator[str]:
    """The additional frontends; *names* is the file with the key of each backend."""
    owner = f" user {user}" if user else ""
    for name in (HALF_CLOSED, REOPENED):
        yield from ("", f"frontend {name}.in", "    mode http")
        yield f"    bind unix@{name}.sock mode 600{owner} accept-proxy"
        yield _SET_KEY
        if name == HALF_CLOSED:
            yield "    http-request set-var(txn.held) var(sess.whose)"
            yield f"    default_backend {REOPENED}"
        else:
            yield f"    use_backend %[var(sess.whose),map_str({names})]"
    for name, mode in ((HALF_CLOSED, "tcp"), (REOPENED, "http")):
        yield from ("", f"backend {name}", f"    mode {mode}", "    http-reuse never")
        where = f"unix@{name}.sock send-proxy-v2 proxy-v2-options unique-id"
        yield f"    server {NOBODY} {where}"
