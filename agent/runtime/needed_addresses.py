"""Refuses a subnet that would cut the node off. An engine does not check those of a manifest.

A bridge takes its gateway address, and all others of its subnet without a narrower route. A node
that loses the servers cannot be told to remove it, and the replacement cuts off the next node.
"""

import contextlib
import socket
import sys
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from ipaddress import IPv4Address, IPv4Network, ip_network
from pathlib import Path
from typing import NamedTuple

from agent.runtime.base import RuntimeFailure
from agent.runtime.lookups import Lookups
from agent.runtime.zones import BRIDGE_NAME
from orb.container import IpamPool, NetworkSpec


class _Route(NamedTuple):
    interface: str
    network: IPv4Network
    router: IPv4Address


class NeededAddresses:
    """The IPv4 addresses of the node, of its servers and of its default routers."""

    def __init__(
        self, node: str = "", servers: Sequence[str] = (), routes: Path = Path("/proc/net/route")
    ) -> None:
        """*node* and *servers* are addresses or names. Without *node*, nothing is refused."""
        self._hosts = {**dict.fromkeys(servers, "a server"), node: "this node"} if node else {}
        self._routes = routes
        self._lookups = Lookups[Sequence[IPv4Address]]()

    async def check(self, spec: NetworkSpec) -> None:
        """Raises RuntimeFailure if a new network would take one of them."""
        pools = [pool for pool in spec.ipam.pools if pool.subnet and ":" not in pool.subnet]
        if not (pools and self._hosts):
            return
        routes = [*_routes_in(self._routes)]
        if not _adds_route(spec, routes):
            return
        needed = await self._needed(routes)
        for pool in pools:
            for address, whose in needed.items():
                if _takes(pool, address, routes):
                    raise RuntimeFailure(
                        f"the network {spec.name} needs {pool.subnet}, which contains {address}, "
                        f"the address of {whose}: the node would be cut off; use another subnet"
                    )

    async def _needed(self, routes: Sequence[_Route]) -> Mapping[IPv4Address, str]:
        found = {one.router: "its router" for one in routes if not one.network.prefixlen}
        for host, whose in self._hosts.items():
            with contextlib.suppress(OSError, UnicodeError):  # also TimeoutError
                addresses = await self._lookups.result(host, partial(_addresses_of, host))
                found |= dict.fromkeys(addresses, whose)
        return found


def _adds_route(spec: NetworkSpec, routes: Sequence[_Route]) -> bool:
    """A network may also use a bridge that the machine has, or one without an address."""
    is_there = spec.driver_opts.get(BRIDGE_NAME) in {one.interface for one in routes}
    inhibits = spec.driver_opts.get("com.docker.network.bridge.inhibit_ipv4", "").lower()
    return spec.driver in {"", "bridge"} and not is_there and inhibits not in {"1", "t", "true"}


def _takes(pool: IpamPool, address: IPv4Address, routes: Sequence[_Route]) -> bool:
    subnet = IPv4Network(pool.subnet, strict=False)
    if address not in subnet:
        return False
    first = ip_network(pool.ip_range or subnet, strict=False).network_address
    gateway = pool.gateway or str(first + (first == subnet.network_address))
    return str(address) == gateway or not any(
        address in one.network and one.network.prefixlen > subnet.prefixlen for one in routes
    )


def _addresses_of(host: str) -> Sequence[IPv4Address]:
    found = socket.getaddrinfo(host, None, socket.AF_INET, socket.SOCK_STREAM)
    return [IPv4Address(one[4][0]) for one in found]


def _routes_in(path: Path) -> Iterator[_Route]:
    """The kernel's main table, whose addresses are in the byte order of the machine."""
    with contextlib.suppress(OSError, ValueError):
        for line in path.read_text(errors="replace").splitlines()[1:]:
            interface, start, router, _, _, _, _, mask, *_ = line.split()
            network = IPv4Network(f"{_address(start)}/{_address(mask)}", strict=False)
            yield _Route(interface, network, _address(router))


def _address(digits: str) -> IPv4Address:
    return IPv4Address(int(digits, 16).to_bytes(4, sys.byteorder))
