"""Chooses subnets for the networks of an engine: from the node's blocks, else from its own ranges.

Fixed addresses are kept free: the engine assigns other containers only addresses from a part
without them.
"""

import contextlib
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from itertools import islice
from typing import Any, Final

from docker import types

from agent.runtime.base import RuntimeFailure
from agent.runtime.blocks import LARGE, SMALL, Blocks, free_subnet
from agent.runtime.containers.engine import Engine
from orb.container import Ipam, IpamPool, NetworkSpec
from orb.routes import CONTAINER_RANGES, SERVICE_NETWORK

SUBNETS_TRIED_MAX: Final = 5
"""An engine that rejects a network on this many subnets has another reason."""
NOT_FOR_CONTAINERS: Final = 3
"""The reserved addresses of each subnet: network, gateway, broadcast."""

Make = Callable[[types.IPAMConfig], Awaitable[str]]

PARTS_MAX: Final = 4_096
"""Parts of a subnet that are examined."""
IPV6_RANGE: Final = 112
"""The prefix length of a chosen range for IPv6. It lies at the start of its subnet: Docker Engine
20 assigns no address from the upper half of a large one."""

Network = IPv4Network | IPv6Network
Address = IPv4Address | IPv6Address
Listed = Mapping[str, Any]
"""A network as the engine lists it."""


class Subnets:
    """Finds free subnets on this engine and machine."""

    def __init__(
        self,
        engine: Engine,
        ranges: Sequence[str] = CONTAINER_RANGES,
        blocks: Blocks | None = None,
    ) -> None:
        """*ranges* are in order of preference."""
        self._engine = engine
        self._ranges = tuple(ranges)
        self._blocks = blocks or Blocks()
        self._former: dict[IPv4Network, str] = {}
        """The names of removed networks by their subnets."""

    def note_removed(self, network: Listed) -> None:
        """Keep the subnet for the next network of this name, while others are free. A network is
        removed whenever all its containers are replaced at once, and programs such as Redis Cluster
        then look for each other at their former addresses."""
        self._former |= dict.fromkeys(subnets_of(network), str(network.get("Name")))

    async def make(self, name: str, make: Make, prefix: int = SMALL) -> str:
        """Create a network on a free subnet, one with *prefix* if it is from a block. If another
        node that shares the engine takes the subnet at the same moment, the next one is used.
        Raises RuntimeFailure."""
        tried: list[IPv4Network] = []
        while True:
            subnet = await self._free(name, prefix, tried)
            if subnet is None:
                ranges = " and ".join(self._ranges)
                why = f"no subnet of {ranges} is free for another network on this node"
                remedy = "name another range in `container-ranges` of its agent"
                raise RuntimeFailure(f"{why}: {remedy}")
            tried.append(subnet)
            try:
                made = await make(types.IPAMConfig(pool_configs=[types.IPAMPool(str(subnet))]))
            except RuntimeFailure as failure:
                if failure.temporary or len(tried) == SUBNETS_TRIED_MAX:
                    raise
                continue
            self._former = {
                one: whose
                for one, whose in self._former.items()
                if whose != name and not one.overlaps(subnet)
            }
            return made

    async def refusal(self, failure: RuntimeFailure, spec: NetworkSpec) -> RuntimeFailure:
        """A failure to create a network, with the network that is in its way."""
        why = str(failure)
        if not failure.temporary:
            with contextlib.suppress(RuntimeFailure):
                api = await self._engine.connect()
                why = explained(failure, spec, await self._engine.read(api.networks))
        return RuntimeFailure(why, temporary=failure.temporary)

    def in_blocks(self, network: Mapping[str, Any]) -> list[str]:
        """The subnets of a listed network that are in blocks."""
        return [str(one) for one in subnets_of(network) if self._blocks.is_guarded(one)]

    async def is_late(self, network: Mapping[str, Any]) -> bool:
        """Whether a listed network would get a subnet of a block now, but has another one: its
        block came too late."""
        if self.in_blocks(network) or not self._blocks.known:
            return False
        return self._blocks.free(SMALL, await self._taken()) is not None

    async def _free(
        self, name: str, prefix: int, tried: Sequence[IPv4Network]
    ) -> IPv4Network | None:
        taken, blocks = [*tried, *await self._taken()], self._blocks
        if not blocks.wanted:
            return free_subnet(self._ranges, taken)
        own = [one for one, whose in self._former.items() if whose == name]
        kept = self._former.keys() - own
        held = blocks.held.difference(own)
        found = blocks.free(prefix, [*taken, *held, *kept], own)
        found = found or blocks.free(prefix, [*taken, *held])
        while found is None and await blocks.more():
            # Orb's route to a new container network counts as taken until a block lies in it.
            taken = [*tried, *await self._taken()]
            found = blocks.free(prefix, [*taken, *held])
        found = found or blocks.free(SMALL, [*taken, *held]) or blocks.free(SMALL, taken)
        if found is None:
            return free_subnet(self._ranges, taken)
        if blocks.free(SMALL, [*taken, found]) is None:
            blocks.ask()  # request it before the next network needs it
        return found

    async def _taken(self) -> Sequence[IPv4Network]:
        """The networks that this machine already reaches, and the subnets of all the engine's
        networks."""
        api = await self._engine.connect()
        found = [IPv4Network(SERVICE_NETWORK)]
        for network in await self._engine.read(api.networks):
            found += subnets_of(network)
        return [*found, *self._blocks.in_use()]


def subnets_of(network: Mapping[str, Any]) -> Sequence[IPv4Network]:
    """The IPv4 subnets of a network, as the engine lists it. One whose addresses the engine does
    not manage (IPAM driver `null`, as for DHCP) has none, but is listed with 0.0.0.0/0."""
    pools = (network.get("IPAM") or {}).get("Config") or ()
    texts = [pool.get("Subnet", "") for pool in pools]
    found = (IPv4Network(text, strict=False) for text in texts if is_ipv4(text))
    return [subnet for subnet in found if subnet.prefixlen]


def is_ipv4(subnet: str) -> bool:
    """Whether a listed subnet is for IPv4. One for IPv6 may have dots too: `fd00::10.9.0.0/112`."""
    return "." in subnet and ":" not in subnet


def room_of(network: Mapping[str, Any]) -> int | None:
    """The number of containers that a small network has addresses for; None: enough."""
    subnets = subnets_of(network)
    if not subnets or min(one.prefixlen for one in subnets) <= LARGE:
        return None
    return sum(one.num_addresses - NOT_FOR_CONTAINERS for one in subnets)


def explained(failure: RuntimeFailure, spec: NetworkSpec, there: Sequence[Listed] = ()) -> str:
    """Why a network was not created beside those that are *there*. The engine names neither of the
    two. Its own words stay: some versions permit what others refuse."""
    start, parent = f"the network {spec.name} needs", spec.driver_opts.get("parent")
    for one in there:
        is_same = (one.get("Options") or {}).get("parent") == parent
        if parent and is_same and one.get("Driver") == spec.driver:
            return (
                f"{start} the parent interface {parent}, which the network {one['Name']} of this "
                "node has: to change its settings, run `orbctl down APP -e ENV` for its app "
                f"first; to share it, give it the same `name` in all apps ({failure})"
            )
    for subnet in (pool.subnet for pool in spec.ipam.pools):
        if other := next((one for one in there if _overlaps(subnet, one)), None):
            return (
                f"{start} {subnet}, which overlaps the network {other['Name']} of this node: use "
                f"another subnet, or remove that network ({failure})"
            )
    return str(failure)


def _overlaps(subnet: str, network: Listed) -> bool:
    for pool in (network.get("IPAM") or {}).get("Config") or ():
        with contextlib.suppress(ValueError):  # one of the two has no subnet
            ours, theirs = (ip_network(one, strict=False) for one in (subnet, pool.get("Subnet")))
            if ours.version == theirs.version and ours.overlaps(theirs):
                return True
    return False


def ipam_body(ipam: Ipam, reserved: Sequence[str] = ()) -> types.IPAMConfig | None:
    """The `IPAM` settings of a network; None: the engine chooses all. Containers without a fixed
    address get none of the *reserved* ones."""
    if ipam == Ipam():
        return None
    pools = [
        types.IPAMPool(
            subnet=pool.subnet or None,
            iprange=pool.ip_range or None,
            gateway=pool.gateway or None,
            aux_addresses=dict(pool.aux_addresses) or None,
        )
        for pool in (sparing(pool, reserved) for pool in ipam.pools)
    ]
    return types.IPAMConfig(ipam.driver or "default", pools, dict(ipam.options) or None)


def sparing(pool: IpamPool, reserved: Sequence[str]) -> IpamPool:
    """The pool with the largest range that has no *reserved* address. The pool is unchanged if its
    range has none, or if nothing would be left."""
    text = pool.ip_range or pool.subnet
    if not text:
        return pool
    whole = ip_network(text, strict=False)
    taken = [each for each in map(ip_address, reserved) if each in whole]
    if not taken:
        return pool
    subnet = ip_network(pool.subnet or text, strict=False)
    others = {ip_address(one) for one in pool.aux_addresses.values() if one}
    gateway = pool.gateway or _first(subnet, {*map(ip_address, reserved), *others})
    kept = {subnet.network_address, subnet.broadcast_address, *others}
    kept |= {ip_address(gateway)} if gateway else set()
    is_large = whole.version == 6 and whole.prefixlen < IPV6_RANGE
    free = (_first_free(whole, taken) if is_large else None) or _largest_free(whole, taken, kept)
    if free is None:
        return pool
    return replace(pool, ip_range=str(free), gateway=gateway)


def _first_free(whole: Network, taken: Sequence[Address]) -> Network | None:
    parts: Iterable[Network] = islice(whole.subnets(new_prefix=IPV6_RANGE), PARTS_MAX)
    return next((part for part in parts if not any(one in part for one in taken)), None)


def _largest_free(
    whole: Network, taken: Sequence[Address], kept: Collection[Address]
) -> Network | None:
    """The first of the largest parts without *taken* addresses. *kept* addresses are never
    assigned, so the part must have others."""
    parts: list[Network] = [whole]
    looked = 0
    while parts and looked < PARTS_MAX:
        looked += len(parts)
        for part in parts:
            is_free = not any(address in part for address in taken)
            if is_free and sum(address in part for address in kept) < part.num_addresses:
                return part
        parts = [half for part in parts if part.num_addresses > 1 for half in part.subnets()]
    return None


def _first(subnet: Network, taken: Iterable[Address]) -> str:
    """The engine's default gateway if no range is set; empty if the address is taken."""
    first = subnet.network_address + (subnet.num_addresses > 1)
    return "" if first in taken else str(first)
