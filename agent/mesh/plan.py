"""The plan of a node's container network: all facts that it is set up from.

Addresses are parsed before they get here: no text of a user can reach a command or a firewall rule.
"""

import base64
import binascii
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields
from enum import StrEnum
from ipaddress import IPv4Address, IPv4Network, IPv6Address
from itertools import pairwise
from typing import Final

NO_SERVICES: Final = IPv4Network("0.0.0.4/30")
"""The range of services while this machine has none: no packet goes there."""
PORT: Final = 51_820
"""The default UDP port of the tunnel between nodes."""
WEIGHT_FULL: Final = 100
"""The weight of a task that gets its full share."""
MTU_MIN: Final = 576
"""RFC 791: every host accepts packets of this size."""
MTU_MAX: Final = 65_535
KEY_BYTES: Final = 32

_CLUSTER: Final = re.compile(r"[0-9a-f]{8,64}")


class Way(StrEnum):
    """How packets for containers travel between nodes."""

    WIREGUARD = "wireguard"
    """An encrypted tunnel. The default."""
    ROUTES = "routes"
    """Plain routes. All nodes must be on one trusted link."""
    VXLAN = "vxlan"
    """A UDP tunnel without encryption. The nodes may be on different links of a trusted network."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Peer:
    """Another machine of the cluster."""

    name: str
    """The name of its node, only for messages."""
    endpoint: IPv4Address | IPv6Address
    """The address at which this machine reaches the peer."""
    port: int = PORT
    key: str = ""
    """Its public key, as `wg` writes it. Only WireGuard needs one, and does not reach a peer
    without it."""
    address: IPv4Address
    """Its own address in the ranges of the cluster."""
    blocks: tuple[IPv4Network, ...]
    """The address blocks of its containers, and its own address."""
    is_lost: bool = False
    """The servers have declared it lost: connections to its containers are closed."""
    kept: int = 0
    """Its databases that still get connections, although it is lost."""
    boot: str = ""
    """Changes when the machine starts again; empty if unknown."""
    unknown_blocks: tuple[IPv4Network, ...] = ()
    """The blocks that this machine has got since the agent there fell silent."""

    def __post_init__(self) -> None:
        if self.key and not _is_key(self.key):
            raise ValueError(f"the public key of {self.name[:64]!r} is not 32 bytes in Base64")
        if not 0 < self.port < 65_536:
            raise ValueError(f"{self.port} is not a UDP port")


@dataclass(frozen=True, slots=True, kw_only=True)
class Zone:
    """A network of an app. Its containers reach each other on all nodes, and no other
    containers."""

    name: str
    """Unique in the cluster. Any text."""
    subnets: tuple[IPv4Network, ...]
    """Its subnets on all nodes."""
    is_internal: bool = False
    """Its containers reach nothing outside of the cluster's ranges."""
    open_subnets: tuple[IPv4Network, ...] = ()
    """Its subnets on this machine that are exempt from that."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Backend:
    """A running task that receives connections to a service."""

    address: IPv4Address
    """The address of its container; with several, the one in the network of the default route."""
    weight: int = WEIGHT_FULL
    """Its share, from 0 to `WEIGHT_FULL`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """A service with an address of its own."""

    address: IPv4Address
    zones: tuple[str, ...]
    """The names of the networks whose containers reach the service."""
    by_kernel: bool = False
    """Whether the kernel balances its connections. Otherwise they go to the node's proxy."""
    proxied: tuple[int, ...] = ()
    """TCP ports that go to the node's proxy even if the kernel balances the others: the ports of
    the service, and the ports at which the proxy listens for them."""
    backends: tuple[Backend, ...] = ()
    """Needed only if the kernel balances. Without a backend, connections are refused."""
    is_held: bool = False
    """Its only task is being replaced: if the kernel balances, callers wait instead of being
    refused."""
    starting: tuple[IPv4Address, ...] = ()
    """Its own containers on this machine, while the proxy has no task of it. The kernel balances
    their calls at the *proxied* ports too: their health checks may call the service."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The desired container network of this machine.

    Several nodes may share a machine. They then share one network: `blocks` has the blocks of all
    of them, and they are not peers of each other.
    """

    cluster: str
    """The fingerprint of the cluster, in hexadecimal digits."""
    version: int = 0
    """The version of the routes that the plan was derived from."""
    way: Way = Way.WIREGUARD
    mtu: int = 0
    """The size of packets between containers; 0: the largest that the path to the peers allows."""
    port: int = PORT
    """The UDP port of this machine."""
    ranges: tuple[IPv4Network, ...]
    """The address ranges of all containers of the cluster. Old ranges stay while a node uses
    them."""
    service_range: IPv4Network
    """The address range of all services of the cluster."""
    address: IPv4Address
    """The machine's own address. It is in one of its blocks and in no network of containers."""
    blocks: tuple[IPv4Network, ...]
    """The address blocks of containers on this machine."""
    peers: tuple[Peer, ...] = ()
    zones: tuple[Zone, ...] = ()
    services: tuple[Service, ...] = ()
    joined: tuple[tuple[IPv4Address, ...], ...] = ()
    """The addresses of each container, on any node, that is on several networks."""
    mixed: Mapping[IPv4Address, tuple[str, ...]] = field(default_factory=dict)
    """The names of all networks of each task on this machine that is on a network outside of
    `ranges` or on a shared one, by each of its addresses. These names need not be in `zones`."""
    free: frozenset[IPv4Address] | None = None
    """The addresses outside of `ranges` of the tasks on this machine that reach all services. Other
    containers there reach only what `mixed` gives them. None: all containers there reach all."""
    listed: frozenset[IPv4Address] | None = None
    """The addresses of the containers on this machine whose networks the plan has. Other callers
    have just started: they wait instead of being refused. None: nobody waits."""
    containers: Mapping[IPv4Address, tuple[IPv4Address, ...]] = field(default_factory=dict)
    """Some tasks on each other machine, by its address, to check that packets reach them."""

    @property
    def has_tunnel(self) -> bool:
        """Whether packets leave this machine through a network interface of the cluster."""
        return self.way is not Way.ROUTES and bool(self.peers)

    def has_way_to(self, peer: Peer) -> bool:
        """Whether packets can travel to the peer's endpoint: only WireGuard uses IPv6."""
        return self.way is Way.WIREGUARD or isinstance(peer.endpoint, IPv4Address)

    def joined_here(self) -> dict[IPv4Address, tuple[IPv4Address, ...]]:
        """The addresses of each container on this machine that is on several networks, by each of
        them."""
        here = (each for each in self.joined if any(each[0] in block for block in self.blocks))
        return {at: each for each in here for at in each}

    def differs_only_in_rules(self, other: Plan | None) -> bool:
        """Whether everything to set up besides the firewall table is the same in both plans."""
        return other is not None and _without_rules(self) == _without_rules(other)

    def __post_init__(self) -> None:
        if not _CLUSTER.fullmatch(self.cluster):
            raise ValueError(f"{self.cluster[:64]!r} is no fingerprint of a cluster")
        if fault := next(_faults(self), ""):
            raise ValueError(fault)


def _without_rules(plan: Plan) -> list[object]:
    rules = {"version", "zones", "services", "containers", "joined", "mixed", "free", "listed"}
    return [getattr(plan, one.name) for one in fields(plan) if one.name not in rules]


def _is_key(text: str) -> bool:
    try:
        return len(base64.b64decode(text, validate=True)) == KEY_BYTES and text.isascii()
    except binascii.Error, ValueError:
        return False


def _faults(plan: Plan) -> Iterator[str]:
    """Contradictions in the plan, for which a firewall or `wg` would reject all of it."""
    if plan.mtu and not MTU_MIN <= plan.mtu <= MTU_MAX:
        yield f"an MTU of {plan.mtu} is not between {MTU_MIN} and {MTU_MAX}"
    if not 0 < plan.port < 65_536:
        yield f"{plan.port} is not a UDP port"
    if not plan.ranges:
        yield "there are no addresses for containers"
    yield from _overlaps("ranges of addresses", (*plan.ranges, plan.service_range))
    if not any(plan.address in block for block in plan.blocks):
        yield f"the machine's address {plan.address} is in none of its blocks"
    blocks = [*plan.blocks, *(block for peer in plan.peers for block in peer.blocks)]
    for block in blocks:
        if not any(map(block.subnet_of, plan.ranges)):
            yield f"the block {block} is outside of {', '.join(map(str, plan.ranges))}"
    yield from _overlaps("blocks", blocks)
    yield from _overlaps("subnets", (net for zone in plan.zones for net in zone.subnets))
    yield from _repeated("network", (zone.name for zone in plan.zones))
    yield from _repeated("service address", (str(one.address) for one in plan.services))
    yield from _repeated("public key", (peer.key for peer in plan.peers if peer.key))


def _overlaps(what: str, networks: Iterable[IPv4Network]) -> Iterator[str]:
    ordered = sorted(networks, key=lambda one: (int(one.network_address), one.prefixlen))
    for one, other in pairwise(ordered):
        if other.network_address in one:
            yield f"the {what} {one} and {other} share addresses"


def _repeated(what: str, values: Iterable[str]) -> Iterator[str]:
    for value, times in Counter(values).items():
        if times > 1:
            yield f"the {what} {value[:64]!r} occurs {times} times"
