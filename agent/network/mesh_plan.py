"""Derives the container network plan of this machine from the servers' messages. Pure.

The messages name the other nodes, with the networks that this node shares with them.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, collapse_addresses, ip_address
from itertools import chain, islice, zip_longest
from typing import Final

from agent.mesh.plan import NO_SERVICES, Peer, Plan, Way
from agent.mesh.plan import Zone as PlannedZone
from agent.network.kernel_services import NOTHING_LED, Leading, Reached, services_of
from agent.network.mixed_callers import mixed_callers, outer_callers
from agent.network.reserved_ranges import without_machines
from agent.network.route_table import Table
from agent.runtime.zones import OnZone, Zone
from orb.address_blocks import blocks_with, effective_way
from orb.checksums import group_of
from orb.ids import ReplicaKey, ServiceKey, TaskId
from orb.logs import Logger
from orb.mesh_checksums import TableChecksums
from orb.v1 import agent_pb2 as pb

NODES_MAX: Final = 20_000
"""Nodes in the container network; a message with more is rejected."""

FEW_NODES: Final = 100
"""Up to so many nodes cost a new leader little more than their checksums."""

TASKS_CHECKED_MAX: Final = 3
"""Tasks on each other machine that are used to check whether packets arrive there."""

Everywhere = Mapping[str, Mapping[ServiceKey, Mapping[int, OnZone]]]
"""Containers by network, service and replica number."""

# Each plan has almost the same addresses as the one before, and parsing them is slow.
_network = lru_cache(maxsize=65_536)(IPv4Network)
_endpoint = lru_cache(maxsize=NODES_MAX)(ip_address)

log = Logger("mesh")


@dataclass(frozen=True, slots=True, kw_only=True)
class Ground:
    """The node's own facts for the plan."""

    name: str
    cluster: str
    machine: str
    version: int
    way: Way
    blocks: Sequence[str]
    zones: Sequence[Zone]
    tasks: Sequence[OnZone] | None = None
    """The node's containers on networks of any kind; None: they are not yet known."""
    leading: Leading = NOTHING_LED
    is_alone: bool = False
    """This machine has no tunnel to others."""
    machines: Sequence[str] = ()
    """The addresses of this machine and of the servers."""


class MeshTable:
    """The latest state, assembled from all messages."""

    def __init__(self) -> None:
        self.version = 0
        self.way = ""
        """How packets travel between nodes; empty: the network is off."""
        self.ranges: tuple[str, ...] = ()
        self.nodes: Mapping[str, pb.MeshNode] = {}
        self.settled: int | None = None
        """The number of this node's part that all other nodes have applied; None: the server is
        older and does not report it."""
        self._coming: dict[str, pb.MeshNode] = {}
        self._is_whole = False
        self._checksums = TableChecksums()
        self._at_hello: Mapping[str, pb.MeshNode] = {}
        """What a partial list completes, even if a saved state has replaced it meanwhile."""

    def begin(self) -> bytes:
        """Start a session: the rest of an unfinished list will not come. Returns the checksums of
        the nodes; empty if there are only few."""
        self._coming, self._is_whole, self._at_hello = {}, False, self.nodes
        if not self.way or len(self.nodes) <= FEW_NODES:
            return b""
        return self._checksums.of(self.nodes).packed()

    def take(self, message: pb.Mesh) -> bool:
        """Merge a message; return whether the state is complete."""
        if message.full and not self._is_whole:
            self._coming, self._is_whole = {}, True
        elif not message.full and not self._coming:
            self._coming = dict(self.nodes)
        for node in message.set:
            known = self.nodes.get(node.name)
            if not node.HasField("part") and known is not None and known.HasField("part"):
                node.part.CopyFrom(known.part)  # the servers will hear of it again
            self._coming[node.name] = node
        self._coming = self._kept_by(message) | self._coming
        for name in message.remove:
            self._coming.pop(name, None)
        if len(self._coming) > NODES_MAX:
            log.warning("the servers name too many nodes", more_than=NODES_MAX)
            self._coming, self._is_whole = {}, False
            return False
        if message.more:
            return False
        self.nodes, self._coming, self._is_whole = self._coming, {}, False
        self.version, self.way = message.version, effective_way(message.way)
        self.ranges = tuple(message.ranges)
        self.settled = message.settled if message.HasField("settled") else None
        return True

    def _kept_by(self, message: pb.Mesh) -> dict[str, pb.MeshNode]:
        """The nodes that stay, if the message ends a list that replaces only some groups."""
        if not (message.full and message.HasField("only")):
            return {}
        sent = frozenset(message.only.numbers)
        return {name: one for name, one in self._at_hello.items() if group_of(name) not in sent}

    def on_machine(self, here: Iterable[Zone], machine: str) -> Sequence[Zone]:
        """The networks in *here*, which are those of this node, and of all other nodes on its
        machine: one agent manages the firewall for all."""
        found = {zone.name: zone for zone in here}
        for node in self.nodes.values():
            if machine and node.part.machine == machine:
                for one in node.part.networks:
                    if one.subnets:
                        found.setdefault(one.name, Zone(one.name, (), one.internal))
        return tuple(found.values())

    def hand_over(self, machine: str) -> tuple[str, ...]:
        """Return the blocks of the nodes on a machine, and forget their subnets: other networks may
        get them."""
        there = [node for node in self.nodes.values() if machine and node.part.machine == machine]
        for network in (network for node in there for network in node.part.networks):
            network.ClearField("subnets")
        self._checksums = TableChecksums()  # it does not notice changes within a node
        return tuple(block for node in there for block in node.blocks)

    def beside(self, peers: Collection[str]) -> Iterator[str]:
        """All nodes on these machines; each machine is given by one of its nodes."""
        nodes = self.nodes
        machines = {nodes[name].part.machine for name in peers if name in nodes} - {""}
        return (
            name for name, node in nodes.items() if name in peers or node.part.machine in machines
        )

    def apart(self, machine: str, *, is_alone: bool) -> Iterator[str]:
        """The nodes on other machines that have no tunnel; all of them if this one *is_alone*."""
        connected = {
            node.part.machine
            for node in self.nodes.values()
            if node.part.key or self.way != Way.WIREGUARD
        }
        return (
            name
            for name, node in self.nodes.items()
            if node.HasField("part")
            and node.part.machine != machine
            and (is_alone or node.part.machine not in connected)
        )

    def networks(self) -> Iterator[tuple[str, pb.MeshNetwork]]:
        """Each network of the other nodes, with the name of its node."""
        for name, node in self.nodes.items():
            yield from ((name, network) for network in node.part.networks)

    def running(self, here: Iterable[Zone]) -> Mapping[ServiceKey, Sequence[OnZone]]:
        """The containers of each service, each on the first network that it shares with this node.
        Those of its app come before those that several apps may share."""
        everywhere = self.everywhere(here)
        found: dict[ServiceKey, dict[int, OnZone]] = {}
        for name in sorted(everywhere, key=lambda name: (name.startswith("/"), name)):
            for key, numbered in everywhere[name].items():
                if name.startswith((f"{key.environment}/{key.app}/", "/")):
                    found[key] = {**numbered, **found.get(key, {})}
        return {key: tuple(numbered.values()) for key, numbered in found.items()}

    def everywhere(self, here: Iterable[Zone], without: Collection[str] = ()) -> Everywhere:
        """The containers on each network of this node, on all nodes. The last report of a lost
        node counts only for replicas that no other node runs."""
        everywhere: dict[str, dict[ServiceKey, dict[int, OnZone]]] = {}
        for zone in here:
            on = everywhere.setdefault(zone.name, {})
            for one in zone.containers:
                on.setdefault(one.replica.owner, {})[one.replica.number] = one
        for node, network in sorted(self.networks(), key=lambda each: self.nodes[each[0]].lost):
            if network.name in everywhere and node not in without:
                on = everywhere[network.name]
                for each in network.containers:
                    one = _on_zone(each)
                    on.setdefault(one.replica.owner, {}).setdefault(each.number, one)
        return everywhere


def members_in(
    everywhere: Everywhere, service: ServiceKey, asker: ServiceKey | None
) -> Mapping[int, str]:
    """The container addresses of a service by replica number, each on the first network that it
    shares with the asking service. During a release, replicas may differ in their networks."""
    found: dict[int, OnZone] = {}
    for name in sorted(everywhere):
        on = everywhere[name]
        if service in on and (asker is None or asker in on):
            found = {**on[service], **found}
    return {number: one.address for number, one in found.items()}


def _on_zone(told: pb.MeshContainer) -> OnZone:
    key = told.service
    replica = ReplicaKey(key.environment, key.app, key.service, told.number)
    return OnZone(replica, told.address, TaskId(told.task))


def plan_of(ground: Ground, table: MeshTable, routes: Table | None) -> Plan:
    """The plan of this machine; all nodes that share it derive the same one. Raises ValueError."""
    beside = {
        name: node
        for name, node in table.nodes.items()
        if name == ground.name or (ground.machine and node.part.machine == ground.machine)
    }
    others = [node for name, node in table.nodes.items() if name not in beside]
    on_machine = {name: tuple(node.blocks) for name, node in beside.items() if node.blocks}
    on_machine[ground.name] = tuple(ground.blocks)
    blocks = _networks(block for name in sorted(on_machine) for block in on_machine[name])
    peers = () if ground.is_alone else _without_shared_keys(tuple(_peers(others, ground.way)))
    zones = tuple(_zones(ground.zones, table))
    direct = frozenset(map(str, blocks)) | ground.leading.direct
    reached = Reached(ground.leading, direct, _by_service(ground.tasks or ()))
    known = without_machines(
        table.ranges,
        machines=(*ground.machines, *(node.part.endpoint for node in others)),
        blocks=(*map(str, blocks), *(block for node in others for block in node.blocks)),
    )
    ranges = _ranges(known, [*blocks, *(block for one in peers for block in one.blocks)])
    callers = tuple(_callers(ground, beside))
    mixed = mixed_callers(callers, routes, ranges) if routes else {}
    outer = _outer(ground, beside, routes, ranges)
    mixed = {at: names for at, names in (outer or {}).items() if names} | mixed
    names = dict.fromkeys(chain((zone.name for zone in zones), *mixed.values()))
    return Plan(
        cluster=ground.cluster,
        version=ground.version,
        way=ground.way,
        ranges=ranges,
        service_range=IPv4Network(routes.network) if routes else NO_SERVICES,
        address=blocks[0][1],
        blocks=blocks,
        peers=peers,
        zones=zones,
        services=tuple(services_of(routes, names, reached)) if routes else (),
        joined=tuple(_joined(ground, table)),
        mixed=mixed,
        free=None if outer is None else frozenset(at for at in outer if not outer[at]),
        listed=frozenset(IPv4Address(one.address) for _, one in callers),
        containers=_some_tasks(routes, peers) if routes else {},
    )


def _by_service(tasks: Iterable[OnZone]) -> Mapping[ServiceKey, Sequence[str]]:
    found: dict[ServiceKey, list[str]] = {}
    for one in tasks:
        found.setdefault(one.replica.owner, []).append(one.address)
    return found


def _outer(
    ground: Ground, beside: Collection[str], routes: Table | None, ranges: Sequence[IPv4Network]
) -> Mapping[IPv4Address, tuple[str, ...]] | None:
    """The networks of the tasks outside of *ranges*, if the firewall can stay up to date with them.
    This node hears late of the tasks of other nodes on its machine. Nothing is limited where the
    kernel does not balance, as when the container network is turned off."""
    is_shared = any(name != ground.name for name in beside)
    if routes is None or ground.tasks is None or is_shared or not ground.leading.is_on:
        return None
    return outer_callers(ground.tasks, routes, ranges)


def _callers(ground: Ground, beside: Mapping[str, pb.MeshNode]) -> Iterator[tuple[str, OnZone]]:
    """The containers of all nodes on this machine, each with the name of its network."""
    for zone in ground.zones:
        yield from ((zone.name, one) for one in zone.containers)
    for node in (node for name, node in beside.items() if name != ground.name):
        for network in node.part.networks:
            yield from ((network.name, _on_zone(each)) for each in network.containers)


def _some_tasks(routes: Table, peers: Sequence[Peer]) -> dict[IPv4Address, tuple[IPv4Address, ...]]:
    """A few tasks on each peer, by the address of the peer."""
    machines = {str(block): peer.address for peer in peers for block in peer.blocks}
    found: dict[IPv4Address, dict[ServiceKey, list[str]]] = {}
    for key, route in routes.routes.items():
        for address in (task.ports[0].direct for task in route.targets if task.ports):
            for block in blocks_with(address) & machines.keys() if "." in address else ():
                found.setdefault(machines[block], {}).setdefault(key, []).append(address)
    return {machine: _in_turn(services.values()) for machine, services in found.items()}


def _in_turn(services: Iterable[Sequence[str]]) -> tuple[IPv4Address, ...]:
    """One task of each service comes first: a service may have a firewall in its containers."""
    tasks = dict.fromkeys(filter(None, chain.from_iterable(zip_longest(*services))))
    return tuple(map(IPv4Address, islice(tasks, TASKS_CHECKED_MAX)))


def _networks(texts: Iterable[str]) -> tuple[IPv4Network, ...]:
    return tuple(dict.fromkeys(map(_network, texts)))


def _ranges(known: Iterable[str], blocks: Iterable[IPv4Network]) -> tuple[IPv4Network, ...]:
    """The cluster's address range, and blocks that nodes still have from an older range. These are
    merged where they touch: each range costs firewall rules."""
    present = _networks(known)
    older = (block for block in blocks if not any(map(block.subnet_of, present)))
    return (*present, *collapse_addresses(older))


def _peers(nodes: Iterable[pb.MeshNode], way: Way) -> Iterator[Peer]:
    """The other machines that take part. A machine with several nodes is one peer."""
    machines: dict[str, list[pb.MeshNode]] = {}
    for node in nodes:
        if node.blocks and node.part.endpoint:
            machines.setdefault(node.part.machine or node.name, []).append(node)
    for found in machines.values():
        found.sort(key=lambda node: node.name)
        speaker = next((node for node in found if node.part.key), found[0])
        if way is Way.WIREGUARD and not speaker.part.key:
            continue  # it has no tunnel
        blocks = _networks(block for node in found for block in node.blocks)
        yield Peer(
            name=speaker.name,
            endpoint=_endpoint(speaker.part.endpoint),
            port=speaker.part.port,
            key=speaker.part.key,
            address=blocks[0][1],
            blocks=blocks,
            is_lost=all(node.lost for node in found),
            kept=sum(node.kept for node in found),
            boot=speaker.part.machine,
        )


def _without_shared_keys(peers: Sequence[Peer]) -> tuple[Peer, ...]:
    """WireGuard cannot tell machines with one key apart, so proxies forward to them. One keeps the
    key if the others are lost."""
    times = Counter(peer.key for peer in peers)
    live = Counter(peer.key for peer in peers if not peer.is_lost)
    return tuple(
        replace(peer, key="") if (times if peer.is_lost else live)[peer.key] > 1 else peer
        for peer in peers
    )


def _zones(here: Iterable[Zone], table: MeshTable) -> Iterator[PlannedZone]:
    """The networks of this node, each with its subnets on all nodes."""
    subnets = {zone.name: dict.fromkeys(zone.subnets) for zone in here}
    for _, network in table.networks():
        if network.name in subnets:
            subnets[network.name].update(dict.fromkeys(network.subnets))
    for zone in here:
        yield PlannedZone(
            name=zone.name,
            subnets=_networks(subnets[zone.name]),
            is_internal=zone.is_internal,
            open_subnets=_networks(zone.open_subnets),
        )


def _joined(ground: Ground, table: MeshTable) -> Iterator[tuple[IPv4Address, ...]]:
    """The addresses of each container that is on several networks. During a release, a node may
    have two containers of a replica."""
    found: dict[tuple[object, ...], dict[str, str]] = {}
    for zone in ground.zones:
        for one in zone.containers:
            found.setdefault((ground.name, *one.replica, one.task), {})[zone.name] = one.address
    for name, network in table.networks():
        for each in network.containers:
            key = each.service
            replica = (name, key.environment, key.app, key.service, each.number)
            found.setdefault((*replica, each.task), {})[network.name] = each.address
    yield from _several(found)


def _several(
    found: Mapping[tuple[object, ...], Mapping[str, str]],
) -> Iterator[tuple[IPv4Address, ...]]:
    for addresses in found.values():
        if len(addresses) > 1:
            yield tuple(IPv4Address(addresses[name]) for name in sorted(addresses))
