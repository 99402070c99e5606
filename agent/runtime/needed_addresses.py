"""Refuses a network that would cut the node off. An engine does not check those of a manifest.

A bridge takes its gateway address, and all others of its subnet without a narrower route. A node
that loses the servers cannot be told to remove it, and the replacement cuts off the next node.
"""

import asyncio
import contextlib
import socket
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from pathlib import Path
from typing import Final, NamedTuple

from agent.runtime.advertisements import ALWAYS, Advertisements, line_for
from agent.runtime.base import RuntimeFailure
from agent.runtime.connections import is_here
from orb.bridge_options import BRIDGE_NAME, NO_ADDRESS, is_on
from orb.container import IpamPool, NetworkSpec
from orb.lookups import Lookups

_ADVERTISED: Final = 0x40000
"""`RTF_ADDRCONF`. Routes of programs such as NetworkManager do not have it."""

_Address = IPv4Address | IPv6Address
_Needed = Mapping[_Address, str]
"""Addresses, and whose they are."""


class _Route(NamedTuple):
    interface: str
    network: IPv4Network | IPv6Network
    router: _Address
    is_advertised: bool = False
    """Whether the kernel has learned it from a router advertisement."""


_Find = Callable[[NetworkSpec, Sequence[IpamPool], _Needed, Sequence[_Route]], str]
"""Says what a network would take, with the remedy; empty: nothing."""


class NeededAddresses:
    """The addresses of the node, its servers and default routers, containers and services."""

    def __init__(
        self,
        node: str = "",
        servers: Sequence[str] = (),
        proc: Path = Path("/proc"),
        reserved: Callable[[], Mapping[str, str]] = dict,
        sysctl_files: Path = Path("/etc/sysctl.d"),
    ) -> None:
        """*node* and *servers* are addresses or names. Without *node*, nothing is refused.
        *reserved* returns the networks that Orb routes here, each with the name of its option."""
        self._hosts = {**dict.fromkeys(servers, "a server"), node: "this node"} if node else {}
        self._tables = proc / "net"
        self.advertisements: Final = Advertisements(proc / "sys/net/ipv6/conf", sysctl_files)
        self._reserved = reserved
        self._lookups = Lookups[Sequence[_Address]]()

    async def check(self, spec: NetworkSpec, pools: Sequence[IpamPool]) -> None:
        """Raises RuntimeFailure if a new network with these *pools* would take one of them."""
        if self._hosts and (why := await self._harm(spec, [one for one in pools if one.subnet])):
            raise RuntimeFailure(f"the network {spec.name} {why}")

    async def _harm(self, spec: NetworkSpec, pools: Sequence[IpamPool]) -> str:
        is_bridge, options = spec.driver in {"", "bridge"}, spec.driver_opts
        if is_bridge and (why := self._taken_of_orb(spec, pools) or self._keep_route(spec)):
            return why
        if is_bridge and (pools or BRIDGE_NAME in options):
            find: _Find = _taken_by_bridge
        elif spec.driver == "macvlan" and options.get("macvlan_mode") == "passthru":
            find = _taken_with_parent
        else:
            return ""
        routes = [*_routes_in(self._tables), *_ipv6_routes_in(self._tables)]
        return find(spec, pools, await self._needed(routes), routes)

    def _taken_of_orb(self, spec: NetworkSpec, pools: Sequence[IpamPool]) -> str:
        """A subnet with its gateway elsewhere is larger, so Orb's routes stay in force."""
        for pool in pools if _has_ipv4(spec) else ():
            for network, option in self._reserved().items():
                if _gateway(pool) in ip_network(network):
                    return (
                        f"needs {pool.subnet}, which overlaps {network} of the cluster's "
                        f"`{option}`: other apps would be cut off; use another subnet"
                    )
        return ""

    def _keep_route(self, spec: NetworkSpec) -> str:
        """Prepare for IPv6 forwarding, which the engine turns on. Says if the node would lose its
        default route all the same."""
        if not spec.enable_ipv6 or self.advertisements.setting("all", "forwarding") != "0":
            return ""
        defaults = (one for one in _ipv6_routes_in(self._tables) if not one.network.prefixlen)
        routes = [one for one in defaults if not one.router.is_unspecified]
        for route in routes:
            if route.is_advertised:
                self.advertisements.keep(route.interface)
        if not routes or any(map(self._outlasts_forwarding, routes)):
            return ""
        return (
            "would turn on IPv6 forwarding: the node would lose its IPv6 default route; remove "
            f"`enable_ipv6`, or run `sysctl {line_for(routes[0].interface)}` on the node and add "
            "that setting to /etc/sysctl.d"
        )

    def _outlasts_forwarding(self, route: _Route) -> bool:
        return not route.is_advertised or self.advertisements.setting(route.interface) == ALWAYS

    async def _needed(self, routes: Sequence[_Route]) -> _Needed:
        found: dict[_Address, str] = {}
        answers = await asyncio.gather(*map(self._looked_up, self._hosts))  # other tasks wait
        for addresses, whose in zip(answers, self._hosts.values(), strict=True):
            found |= dict.fromkeys(addresses, whose)
        # Networks often get a part of their machine's IPv6 prefix, which IPv4 nodes do not need.
        versions = {4, *(address.version for address in found)}
        routers = (one.router for one in routes if not one.network.prefixlen)
        used = (one for one in routers if one.version in versions and not one.is_unspecified)
        return dict.fromkeys(used, "its router") | found

    async def _looked_up(self, host: str) -> Sequence[_Address]:
        try:
            return await self._lookups.result(host, partial(_addresses_of, host))
        except OSError, UnicodeError:  # also TimeoutError
            return ()


def _taken_by_bridge(
    spec: NetworkSpec, pools: Sequence[IpamPool], needed: _Needed, routes: Sequence[_Route]
) -> str:
    bridge = spec.driver_opts.get(BRIDGE_NAME, "")
    has_ipv4 = _has_ipv4(spec)
    ipv4 = [pool for pool in pools if ":" not in pool.subnet]
    if _leads_to(bridge, needed, routes):
        if not has_ipv4 or any(_is_address_of(bridge, pool, routes) for pool in ipv4):
            return ""
        return (
            f"would replace the address of {bridge}: the node would be cut off; use another "
            f"bridge, or add `{NO_ADDRESS}: 'true'` to `driver_opts`"
        )
    ipv6 = [pool for pool in pools if ":" in pool.subnet and spec.enable_ipv6]
    for pool in (*ipv4, *ipv6) if has_ipv4 else ipv6:
        for address, whose in needed.items():
            if _takes(pool, address, routes):
                return (
                    f"needs {pool.subnet}, which contains {address}, the address of {whose}: the "
                    "node would be cut off; use another subnet"
                )
    return ""


def _has_ipv4(spec: NetworkSpec) -> bool:
    """Whether the bridge gets an IPv4 address."""
    return not is_on(spec.driver_opts, NO_ADDRESS)


def _taken_with_parent(
    spec: NetworkSpec, _pools: Sequence[IpamPool], needed: _Needed, routes: Sequence[_Route]
) -> str:
    parent = spec.driver_opts.get("parent", "")
    why = f"would take all packets of {parent}: the node would be cut off"
    is_needed = _leads_to(parent, needed, routes)
    return f"{why}; use another `parent` or `macvlan_mode`" if is_needed else ""


def _leads_to(interface: str, needed: _Needed, routes: Sequence[_Route]) -> bool:
    """Whether the machine reaches a needed address through the interface."""
    ways = ([one for one in routes if address in one.network] for address in needed)
    best = (max(way, key=lambda one: one.network.prefixlen) for way in ways if way)
    return any(one.interface == interface for one in best)


def _is_address_of(bridge: str, pool: IpamPool, routes: Sequence[_Route]) -> bool:
    """Whether the bridge has the gateway, with its prefix. If not, it loses its own for good."""
    there = {one.network for one in routes if one.interface == bridge}
    return ip_network(pool.subnet, strict=False) in there and is_here(str(_gateway(pool)))


def _takes(pool: IpamPool, address: _Address, routes: Sequence[_Route]) -> bool:
    subnet = ip_network(pool.subnet, strict=False)
    if address not in subnet:
        return False
    return address == _gateway(pool) or not any(
        address in one.network and one.network.prefixlen > subnet.prefixlen for one in routes
    )


def _gateway(pool: IpamPool) -> _Address:
    subnet = ip_network(pool.subnet, strict=False)
    first = ip_network(pool.ip_range or pool.subnet, strict=False).network_address
    is_skipped = first == subnet.network_address and subnet.num_addresses > 1
    return ip_address(pool.gateway) if pool.gateway else first + is_skipped


def _addresses_of(host: str) -> Sequence[_Address]:
    """Those of IPv4. Without any, those of IPv6 that belong to other machines."""
    found = [str(one[4][0]) for one in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    ipv4 = [one for one in found if ":" not in one]
    return [ip_address(one) for one in ipv4 or (one for one in found if not is_here(one))]


def _routes_in(tables: Path) -> Iterator[_Route]:
    """The kernel's main table, whose addresses are in the byte order of the machine."""
    with contextlib.suppress(OSError, ValueError):
        for line in (tables / "route").read_text(errors="replace").splitlines()[1:]:
            interface, start, router, _, _, _, _, mask, *_ = line.split()
            network = IPv4Network(f"{_address(start)}/{_address(mask)}", strict=False)
            yield _Route(interface, network, _address(router))


def _ipv6_routes_in(tables: Path) -> Iterator[_Route]:
    with contextlib.suppress(OSError, ValueError):
        for line in (tables / "ipv6_route").read_text(errors="replace").splitlines():
            start, prefix, _, _, router, *_, flags, interface = line.split()
            network = IPv6Network((int(start, 16), int(prefix, 16)), strict=False)
            is_advertised = bool(int(flags, 16) & _ADVERTISED)
            yield _Route(interface, network, IPv6Address(int(router, 16)), is_advertised)


def _address(digits: str) -> IPv4Address:
    return IPv4Address(int(digits, 16).to_bytes(4, sys.byteorder))
