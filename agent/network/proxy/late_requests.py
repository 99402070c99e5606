"""Passes requests that a former worker receives on to the current one.

A client may keep an idle connection through a reload, and send its next request a minute later.
The former worker knows neither the new tasks nor the new rules by then: HAProxy refuses changes to
its servers. So the request goes through a socket, unchanged and with the PROXY protocol, and is
routed like one that has just arrived at the same place.
"""

from collections.abc import Iterator
from typing import Final

from agent.network.layout import TCP_END
from agent.network.parts import NOBODY, Layout
from agent.network.proxy.lists import Listed, listed

PORTS: Final = "ports"
"""The frontend that receives such requests for all ports of services. Entrances take their own."""
_IS_LATE: Final = "{ var(txn.late) -m bool }"
_IS_HTTP2: Final = "{ fc_http_major 2 } !{ req.hdr(Upgrade) -m found }"
"""These requests stay HTTP/2: gRPC loses the status of a failed call in HTTP/1.1."""


def places(layout: Layout) -> Listed:
    """The backend of each place. Another service may have the place by now."""
    found = ((place, one) for one in layout.frontends for place in one.binds)
    lines = (f"{place.joined} {one.http or one.tcp}" for place, one in found)
    return listed("places", ("# place backend", *lines))  # an empty list is not written


def port_rules(*, http1_websockets: bool = False) -> Iterator[str]:
    """The rules of a port, before those that choose a backend for HTTP."""
    if http1_websockets:  # HAProxy 2.6 ignores `ws h1` for HTTP/1.1 after `switch-mode`
        yield f"    use_backend {PORTS}-h2 if {{ stopping }} {{ req.hdr(Upgrade) -i websocket }}"
    yield from _passed_to(PORTS, "HTTP { stopping }")


def entrance_rules(name: str, user: str) -> Iterator[str]:
    """The socket of an entrance and its first rules."""
    yield _bind(name, user)
    yield "    http-request set-var(txn.late) stopping"
    yield f"    http-request allow if {_IS_LATE}"  # skips the other rules
    yield from _passed_to(name, _IS_LATE)


def sections(layout: Layout, user: str) -> Iterator[str]:
    """The frontend for ports, and the backends that lead to the sockets."""
    yield from ("", f"frontend {PORTS}", _bind(PORTS, user))
    backend = f"fc_pp_unique_id,map_str({places(layout).name})"
    # Without this rule HAProxy would refuse flawed requests, such as a path in raw UTF-8.
    yield f"    tcp-request content switch-mode http unless {{ {backend} -m end {TCP_END} }}"
    yield f"    use_backend %[{backend}]"
    for name in (PORTS, *(entrance.name for entrance in layout.entrances)):
        for version, protocol in (("h1", ""), ("h2", " proto h2")):
            yield from ("", f"backend {name}-{version}", "    mode http", "    http-reuse never")
            yield "    http-request set-var(txn.held) so_name"
            where = f"unix@{name}.sock send-proxy-v2 proxy-v2-options unique-id{protocol}"
            yield f"    server {NOBODY} {where}"


def _passed_to(name: str, condition: str) -> Iterator[str]:
    yield f"    use_backend {name}-h2 if {condition} {_IS_HTTP2}"
    yield f"    use_backend {name}-h1 if {condition}"


def _bind(name: str, user: str) -> str:
    owner = f" user {user}" if user else ""
    return f"    bind unix@{name}.sock mode 600{owner} accept-proxy"
