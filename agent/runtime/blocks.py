"""Manages the address blocks that the cluster has assigned to this node, and the subnets of apps in
them.

Subnets are small and do not overlap with other networks of the machine. An engine's default subnets
are so large that only about 30 networks fit.
"""

import asyncio
import contextlib
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from ipaddress import IPv4Address, IPv4Network, collapse_addresses
from pathlib import Path
from typing import Final

from agent.runtime.zones import Zones
from orb.address_blocks import BLOCKS_PER_NODE_MAX, ROUTED_MAX, span_of
from orb.errors import InvalidInput
from orb.logs import Logger

WAIT_SECONDS: Final = 5.0
"""A network waits this long for another block; then its subnet comes from the node's own ranges."""

log = Logger("blocks")

LARGE: Final = 24
"""The prefix of a subnet for 253 containers; half of a range is reserved for these."""
SMALL: Final = 27
"""The prefix of a subnet for 29 containers, used once all large ones are taken."""
ROUTE_PREFIX_MIN: Final = 8
"""A route with a shorter prefix is a default route and does not show which addresses are in use."""

_FOUND: Final = re.compile(r"\|-- (\S+)((?:\n\s+/\d+ .*)+)")
"""An address in the kernel's routing table, and its interface."""
_PREFIX: Final = re.compile(r"\n\s+/(\d+) ")
_RESOLVER: Final = re.compile(r"^\s*nameserver\s+([\d.]+)\s*$", re.MULTILINE)


def reached(
    proc: Path = Path("/proc"), resolvers: Path = Path("/etc/resolv.conf")
) -> Iterator[IPv4Network]:
    """The networks that this machine reaches: routes of all tables, its addresses, its
    resolvers."""
    with contextlib.suppress(OSError):
        yield from routes_in((proc / "net/fib_trie").read_text())
    with contextlib.suppress(OSError, ValueError):
        for address in _RESOLVER.findall(resolvers.read_text(errors="replace")):
            yield IPv4Network(IPv4Address(address))


class Blocks:
    """The blocks of the node, and the number it needs."""

    def __init__(
        self,
        wake: Callable[[], None] = lambda: None,
        reaches: Callable[[], Iterable[IPv4Network]] = reached,
    ) -> None:
        """*wake* is called when the servers must hear of `wanted` or `network`."""
        self._wake = wake
        self._reaches = reaches
        self._changed = asyncio.Event()
        self.known: tuple[str, ...] = ()
        """The assigned blocks."""
        self.network = ""
        """The last network from which the cluster took blocks; empty: none."""
        self.beside: tuple[str, ...] = ()
        """Blocks of other nodes on this machine whose networks this node must tell the firewall."""
        self.held: frozenset[IPv4Network] = frozenset()
        """Subnets to which machines without their agent may still send: not for other networks."""
        self.wanted = 0
        """How many blocks it needs; 0: none."""
        self.routed: tuple[str, ...] = ()
        """The networks that the machine reached at the last check."""
        self._foreign: set[IPv4Network] = set()
        """The same before they were merged."""
        self._reserved: frozenset[IPv4Network] = frozenset()
        """The ranges to which the container network has routes on this machine."""
        self.zones: Final = Zones()
        """The networks that are part of the container network."""
        self._may_come = False
        """Whether the servers may have another block."""

    def ask(self) -> None:
        """Request one more block."""
        if self.wanted > len(self.known) or self.wanted >= BLOCKS_PER_NODE_MAX:
            return
        self._note_routes(self._reaches())
        self.wanted = len(self.known) + 1
        self._wake()

    def note_reserved(self, ranges: Iterable[IPv4Network]) -> None:
        """Note the ranges that Orb routes here. After a change of the cluster's network, the blocks
        of this node do not show them."""
        before, self._reserved = self._reserved, frozenset(ranges)
        if before != self._reserved:
            self._note_routes(self._foreign)

    def _note_routes(self, routes: Iterable[IPv4Network]) -> None:
        self._foreign = {one for one in routes if not self._is_own(one)}
        largest = sorted(collapse_addresses(self._foreign), key=lambda one: one.prefixlen)
        self.routed = tuple(str(one) for one in sorted(largest[:ROUTED_MAX]))

    def free(
        self, prefix: int, taken: Iterable[IPv4Network], preferred: Iterable[IPv4Network] = ()
    ) -> IPv4Network | None:
        """A free subnet with that prefix: a *preferred* one, else the first; None: there is
        none."""
        if not self.known:
            return None
        machine = IPv4Network((int(IPv4Network(self.known[0])[1]), 32))
        areas = [*map(str, filter(self.has, preferred)), *self.known]
        return first_free(areas, prefix, [machine, *taken])

    def in_use(self) -> Iterator[IPv4Network]:
        """The networks that the machine reaches now, without Orb's routes to the node's blocks."""
        return (one for one in self._reaches() if not self.is_way_here(one))

    def is_way_here(self, route: IPv4Network) -> bool:
        """Whether the route covers a whole block of this node: then Orb has added it."""
        return any(IPv4Network(block).subnet_of(route) for block in self.known)

    def has(self, subnet: IPv4Network) -> bool:
        """Whether a network is in a block of this node."""
        return any(subnet.subnet_of(IPv4Network(block)) for block in self.known)

    def is_guarded(self, subnet: IPv4Network) -> bool:
        """Whether the firewall must learn of a network from this node."""
        return any(subnet.subnet_of(IPv4Network(block)) for block in (*self.known, *self.beside))

    def _is_own(self, route: IPv4Network) -> bool:
        return route in self._reserved or self.is_way_here(route) or self.has(route)

    def take(self, blocks: Iterable[str], network: str = "") -> None:
        """Replace the assigned blocks and the cluster's network. Raises InvalidInput."""
        known = tuple(blocks)
        try:
            for block in known:
                span_of(block)
        except ValueError as error:
            raise InvalidInput(f"the servers give a block that is none: {error}") from None
        if known != self.known:
            log.info("this node has blocks of addresses", blocks=", ".join(known))
        is_first = not self.known
        self.known, self._may_come = known, True
        if is_first:  # after a restart, it could not tell its own routes from others until now
            self._note_routes(self._foreign)
        self.wanted = max(self.wanted, len(known))
        self._changed.set()
        if network not in {"", self.network}:  # new servers may not have chosen one yet
            self.network = network
            self._wake()

    async def more(self) -> bool:
        """Wait for one more block, if the servers may have one; return whether it arrived."""
        count = len(self.known)
        self.ask()
        if not self._may_come:
            return False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT_SECONDS):
                while len(self.known) == count:
                    self._changed.clear()
                    await self._changed.wait()
        self._may_come = len(self.known) > count
        return self._may_come


def free_subnet(ranges: Sequence[str], taken: Iterable[IPv4Network]) -> IPv4Network | None:
    """The first free subnet: a large one if possible; None if all are taken."""
    used = _spans(taken)
    halves = [list(IPv4Network(text).subnets(prefixlen_diff=1)) for text in ranges]
    places = (*((half, LARGE) for half, _ in halves), *((half, SMALL) for _, half in halves))
    found = (_first_free(half, max(prefix, half.prefixlen), used) for half, prefix in places)
    return next(filter(None, found), None)


def first_free(
    areas: Iterable[str], prefix: int, taken: Iterable[IPv4Network]
) -> IPv4Network | None:
    """The first free subnet with that prefix in any of *areas*; None: there is none."""
    used = _spans(taken)
    found = (_first_free(IPv4Network(area), prefix, used) for area in areas)
    return next(filter(None, found), None)


def _spans(networks: Iterable[IPv4Network]) -> Sequence[tuple[int, int]]:
    return sorted((int(each.network_address), int(each.broadcast_address)) for each in networks)


def _first_free(
    area: IPv4Network, prefix: int, used: Sequence[tuple[int, int]]
) -> IPv4Network | None:
    size = 1 << (32 - prefix)
    at, end = int(area.network_address), int(area.broadcast_address)
    for first, last in used:
        if first >= at + size:
            break
        if last >= at:
            at = (last // size + 1) * size
    return IPv4Network((at, prefix)) if at + size - 1 <= end else None


def routes_in(text: str) -> Iterator[IPv4Network]:
    """Parse the kernel's routing table, without default routes."""
    for address, ways in _FOUND.findall(text):
        for prefix in map(int, _PREFIX.findall(ways)):
            if prefix >= ROUTE_PREFIX_MIN:
                yield IPv4Network((address, prefix), strict=False)
