"""Describes one node of the container network for the others."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from orb.ids import NodeName
from orb.lifecycle import NodeStatus
from orb.v1 import agent_pb2 as pb

ENCODED_MAX: Final = 32
"""Cached descriptions of one node; further ones are built each time."""


@dataclass(slots=True)
class Known:
    """A node, with the versions at which its parts last changed."""

    blocks: tuple[str, ...]
    status: NodeStatus
    kept: int = 0
    """The databases that are not given up, although it is lost."""
    part: pb.MeshPart | None = None
    at: int = 0
    """The version of its blocks, endpoint, key or state."""
    networks: dict[str, int] = field(default_factory=dict)
    """The version of each of its networks, including removed ones."""
    settled: int = 0
    """The newest number of its report whose subnets all other nodes have applied."""
    encoded: dict[frozenset[str], bytes] = field(default_factory=dict)
    """Its descriptions since its last change, by the networks that a receiver shares with it."""
    network_names: frozenset[str] = frozenset()
    """Those in `part`."""

    def has_changed(self, since: int, networks: frozenset[str]) -> bool:
        """Whether a receiver on *networks* that has this version must be told of it again."""
        if self.at > since:
            return True
        shared = networks.intersection(self.networks)
        return bool(shared) and max(map(self.networks.__getitem__, shared)) > since


def encoded(name: NodeName, known: Known, networks: frozenset[str]) -> bytes:
    """A serialized `Mesh` with only this node, for a receiver on *networks*. Thousands of them get
    the same one, and joined bytes are a message with all their nodes."""
    shared = networks & known.network_names
    found = known.encoded.get(shared)
    if found is None:
        found = pb.Mesh(set=[_node_of(name, known, shared)]).SerializeToString()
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
