"""Describes one node of the container network for the others."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import filterfalse
from typing import Final

from orb.ids import NodeName
from orb.lifecycle import NodeStatus
from orb.v1 import agent_pb2 as pb

ENCODED_MAX: Final = 32
"""Cached descriptions of one node; further ones are built each time."""
FEW_NODES: Final = 50
"""A list of so many nodes is not worth a table."""
LARGE_SHARE: Final = 0.2
"""A network is large if more than this share of the nodes have or had it."""
TABLES_MAX: Final = 16
"""Cached tables of all nodes; the one that was unused for the longest time is dropped."""


@dataclass(slots=True)
class Known:
    """What the leader knows of a node."""

    blocks: tuple[str, ...]
    status: NodeStatus
    kept: int = 0
    """The databases that are not given up, although it is lost."""
    part: pb.MeshPart | None = None
    networks: dict[str, None] = field(default_factory=dict)
    """Its networks, including removed ones."""
    settled: int = 0
    """The newest number of its report whose subnets all other nodes have applied."""
    encoded: dict[frozenset[str], bytes] = field(default_factory=dict)
    """Its descriptions since its last change, by the networks that a receiver shares with it."""
    network_names: frozenset[str] = frozenset()
    """Those in `part`."""


class Descriptions:
    """Describes thousands of nodes for each of thousands of receivers.

    Most nodes share only large networks with a receiver. So all receivers on the same large
    networks use one table, and only the members of their other networks are looked at one by one.
    """

    def __init__(
        self, known: Mapping[NodeName, Known], members: Mapping[str, dict[NodeName, int]]
    ) -> None:
        self._known, self._members = known, members
        self._tables: dict[frozenset[str], _Table] = {}
        """By large networks; the one that was used last is last."""

    def forget(self, name: NodeName) -> None:
        """The node has changed, or was removed."""
        if known := self._known.get(name):
            known.encoded.clear()
        for table in self._tables.values():
            table.pop(name, None)

    def of(self, names: dict[NodeName, None], networks: frozenset[str]) -> list[bytes]:
        """The `encoded` nodes for a receiver on *networks*; they must be known."""
        known, members = self._known, self._members
        if len(names) <= FEW_NODES:
            return [encoded(name, known[name], networks) for name in names]
        large = frozenset(one for one in networks if len(members[one]) > LARGE_SHARE * len(known))
        near = set[NodeName]().union(*(members[one] for one in networks - large))
        found = list(map(self._table(large).__getitem__, filterfalse(near.__contains__, names)))
        return found + [encoded(n, known[n], networks) for n in sorted(names.keys() & near)]

    def _table(self, networks: frozenset[str]) -> _Table:
        table = self._tables.pop(networks, None) or _Table(self._known, networks)
        if len(self._tables) >= TABLES_MAX:
            del self._tables[next(iter(self._tables))]
        self._tables[networks] = table
        return table


class _Table(dict[NodeName, bytes]):
    """The `encoded` nodes for the receivers on some networks. It adds those that are asked for."""

    def __init__(self, known: Mapping[NodeName, Known], networks: frozenset[str]) -> None:
        self._known, self._networks = known, networks

    def __missing__(self, name: NodeName) -> bytes:
        found = self[name] = encoded(name, self._known[name], self._networks)
        return found


def encoded(name: NodeName, known: Known, networks: frozenset[str]) -> bytes:
    """A serialized `ServerMessage` with only this node, for a receiver on *networks*. Thousands of
    them get the same one, and joined bytes are a message with all their nodes."""
    shared = networks & known.network_names
    found = known.encoded.get(shared)
    if found is None:
        mesh = pb.Mesh(set=[_node_of(name, known, shared)])
        found = pb.ServerMessage(mesh=mesh).SerializeToString()
        if len(known.encoded) < ENCODED_MAX:
            known.encoded[shared] = found
    return found


def described(name: NodeName, known: Known) -> pb.MeshNode:
    """The node with all its networks."""
    return _node_of(name, known, known.network_names)


def _node_of(name: NodeName, known: Known, networks: frozenset[str]) -> pb.MeshNode:
    node = pb.MeshNode(name=name, blocks=known.blocks, lost=known.status is NodeStatus.DOWN)
    node.silent = known.status is not NodeStatus.READY
    node.kept = known.kept if node.lost else 0
    if known.part is not None:
        part = known.part
        node.part.endpoint, node.part.port = part.endpoint, part.port
        node.part.key, node.part.machine = part.key, part.machine
        node.part.networks.extend(_shared(part, networks))
    return node


def _shared(part: pb.MeshPart, networks: frozenset[str]) -> Iterator[pb.MeshNetwork]:
    """The networks that both nodes have; also the other networks with containers, because packets
    may come from any of their addresses."""
    shared = [one for one in part.networks if one.name in networks]
    yield from shared
    there = {_replica(each): None for one in shared for each in one.containers}
    for other in part.networks:
        if other.name not in networks:
            found = [each for each in other.containers if _replica(each) in there]
            if found:
                yield pb.MeshNetwork(name=other.name, containers=found)


def _replica(container: pb.MeshContainer) -> tuple[str, str, str, int]:
    key = container.service
    return key.environment, key.app, key.service, container.number
