"""Address blocks: each node has some of its own, from which its containers get their addresses."""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, ip_address
from typing import Final, NamedTuple

NETWORKS: Final = ("10.216.0.0/13", "10.88.0.0/13", "172.24.0.0/14")
"""The default networks for the blocks of a cluster: the one that the fewest nodes already reach is
used, the first on a tie."""
NETWORK_PREFIXES: Final = range(8, 25)
"""The permitted prefix lengths of such a network."""
BLOCK_PREFIX: Final = 26
"""The default prefix length of a node's first block: two networks of 29 containers."""
BLOCK_PREFIXES: Final = range(20, 28)
"""The permitted prefix lengths of a block."""
BLOCKS_PER_NODE_MAX: Final = 32
"""The most blocks of one node."""
ROUTED_MAX: Final = 200
"""The networks that a node reports as already reached; it leaves out the smallest ones."""
PART_PREFIX: Final = 20
"""The prefix length of the smallest part of the network that nodes reserve."""
AUTO: Final = "auto"
"""Use `wireguard`; if no node supports it, do not report that as a problem."""
WAYS: Final = (AUTO, "wireguard", "vxlan", "routes")
"""The ways in which packets of containers may travel between nodes."""
OFF: Final = "off"
"""Replaces the network: nodes get no more blocks."""


def effective_way(said: str) -> str:
    """The way that results from the servers' setting *said*."""
    return "wireguard" if said == AUTO else said


way_of = effective_way  # the former name


class Span(NamedTuple):
    """The first and the last address of a network, as numbers."""

    first: int
    last: int

    def overlaps(self, other: Span) -> bool:
        """Whether two networks have an address in common."""
        return self.first <= other.last and other.first <= self.last

    def meets(self, other: Span) -> bool:
        """The former name of `overlaps`."""
        return self.overlaps(other)


@lru_cache(maxsize=65_536)
def span_of(network: str) -> Span:
    """The first and last address of a network. Raises ValueError."""
    read = IPv4Network(network)
    return Span(int(read.network_address), int(read.broadcast_address))


def networks_of(hosts: Iterable[str]) -> Iterator[str]:
    """A network of one address for each of *hosts* that is an IPv4 address."""
    for host in hosts:
        try:
            span_of(f"{host}/32")
        except ValueError:
            continue
        yield f"{host}/32"


@lru_cache(maxsize=16)
def used_part(network: str, last: int) -> str:
    """The part of *network* from its begin that contains the address *last*. Nodes reserve only
    this part, because the rest may be in use behind their gateway."""
    whole = IPv4Network(network)
    for prefix in range(PART_PREFIX, whole.prefixlen, -1):
        part = IPv4Network((whole.network_address, prefix))
        if last <= int(part.broadcast_address):
            return str(part)
    return network


@lru_cache(maxsize=65_536)
def blocks_with(address: str) -> frozenset[str]:
    """All blocks that may contain an address. Raises ValueError."""
    number = int(IPv4Address(address))
    return frozenset(
        str(IPv4Network((number >> (32 - prefix) << (32 - prefix), prefix)))
        for prefix in BLOCK_PREFIXES
    )


def container_network(text: str) -> str:
    """The network of all blocks, or OFF. Raises ValueError with the problem."""
    if text == OFF:
        return OFF
    try:
        network = IPv4Network(text)
    except ValueError:
        raise ValueError(f"{text[:40]!r} is no IPv4 network like {NETWORKS[0]}") from None
    if network.prefixlen not in NETWORK_PREFIXES:
        first, last = NETWORK_PREFIXES[0], NETWORK_PREFIXES[-1]
        raise ValueError(f"{network} is too large or too small: /{first} to /{last} will do")
    return str(network)


def is_ip(text: str) -> bool:
    """Whether it is an IP address without a zone, which could contain any text."""
    try:
        return "%" not in text and bool(ip_address(text))
    except ValueError:
        return False
