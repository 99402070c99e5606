"""Adds routes to Orb's addresses in the network namespace of the calling thread, by rtnetlink(7).

They are never removed: they end with the container.
"""

import os
import socket
import struct
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address, IPv4Network
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from agent.runtime.blocks import ROUTE_PREFIX_MIN

METRIC: Final = 4_210
"""Marks the route to services. It is high, so that a later route of the container itself wins."""
METRIC_OF_CONTAINERS: Final = METRIC + 1
"""Marks the routes to the container network."""
ROUTES_MAX: Final = 1_000
"""A longer table is not read: that of a BGP router would block the agent at each inspection."""
ANSWER_SECONDS: Final = 1.0
_TABLE: Final = Path("/proc/thread-self/net/route")
_HEADER: Final = struct.Struct("=IHHII")
_NEW_ROUTE: Final = 24
_FLAGS: Final = 0x605
"""A request that creates a route, replaces none, and is answered."""
_MAIN, _STATIC, _UNICAST = 254, 4, 1
_TARGET, _GATEWAY, _PRIORITY, _SOURCE = 1, 5, 6, 7


class Route(NamedTuple):
    """A route of a container."""

    target: IPv4Network
    gateway: IPv4Address
    metric: int = 0


class Bridge(NamedTuple):
    """The address of a container on a bridge, and that of its node."""

    address: IPv4Address
    gateway: IPv4Address


def have_routes(
    bridges: Sequence[Bridge], services: IPv4Network | None, containers: Sequence[IPv4Network]
) -> bool:
    """Add the missing routes through the first of *bridges*, unless one of them has the default
    route. Return whether services have a route now; a table with more than ROUTES_MAX routes is
    left as it is, and is assumed to have one. Raises OSError."""
    with _TABLE.open() as table:
        lines = list(islice(table, 1, ROUTES_MAX + 2))  # the first line has the headings
    if len(lines) > ROUTES_MAX:
        return True
    found = list(_routes_in(lines))
    gateways = {bridge.gateway for bridge in bridges}
    defaults = [route for route in found if not route.target.prefixlen]
    if defaults and min(defaults, key=lambda route: route.metric).gateway in gateways:
        return True
    for route in missing(found, bridges[0].gateway, services, containers):
        _add(route, bridges[0].address)
        found.append(route)
    return any(route.metric == METRIC and services in {None, route.target} for route in found)


def missing(
    found: Sequence[Route],
    gateway: IPv4Address,
    services: IPv4Network | None,
    containers: Sequence[IPv4Network],
) -> Iterator[Route]:
    """The routes to add to those *found*. None of them hides another one, except the default route
    and its halves, which VPNs add. Smaller subnets within the container network keep their routes;
    one within the *services* may have the address of any service."""
    known = [route.target for route in found if route.target.prefixlen >= ROUTE_PREFIX_MIN]
    if services and not any(map(services.overlaps, known)):
        yield Route(services, gateway, METRIC)
    for network in containers:
        if not any(map(network.subnet_of, known)):
            yield Route(network, gateway, METRIC_OF_CONTAINERS)


def _routes_in(lines: Sequence[str]) -> Iterator[Route]:
    for line in lines:
        words = line.split()
        target, gateway, mask = (struct.pack("=I", int(words[at], 16)) for at in (1, 2, 7))
        prefix = int.from_bytes(mask).bit_count()
        yield Route(IPv4Network((target, prefix)), IPv4Address(gateway), int(words[6]))


def _add(route: Route, source: IPv4Address) -> None:
    """Raises OSError, also if the namespace does not have the address *source*: a privileged
    process may have left that of its container."""
    values = {
        _TARGET: route.target.network_address.packed,
        _GATEWAY: route.gateway.packed,
        _PRIORITY: struct.pack("=I", route.metric),
        _SOURCE: source.packed,
    }
    kind = (socket.AF_INET, route.target.prefixlen, 0, 0, _MAIN, _STATIC, 0, _UNICAST, 0)
    body = struct.pack("=8BI", *kind)
    body += b"".join(struct.pack("=HH4s", 8, key, value) for key, value in values.items())
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        kernel.settimeout(ANSWER_SECONDS)
        kernel.send(_HEADER.pack(_HEADER.size + len(body), _NEW_ROUTE, _FLAGS, 1, 0) + body)
        (error,) = struct.unpack_from("=i", kernel.recv(4_096), _HEADER.size)
    if error:
        raise OSError(-error, os.strerror(-error))
