"""The messages about the container network, and what a session has got of them."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Final

from orb.v1 import agent_pb2 as pb

NODES_PER_MESSAGE_MAX: Final = 500
"""Nodes in one message; more are split."""


@dataclass(slots=True)
class Told:
    """What the agent of a session has been told."""

    version: int = -1
    way: str = ""
    networks: frozenset[str] = frozenset()
    settled: int = 0
    has_turn: bool = False
    """Whether it is to be told the rest now."""
    checksums: bytes = b""
    """Those of the nodes that it knows from an earlier session, until it gets its first list."""


def in_parts(head: pb.Mesh, nodes: Sequence[bytes]) -> Iterator[bytes]:
    """Serialized messages like *head* with these encoded nodes; each says that more follow. Each
    is joined only when it is sent: thousands of sessions may wait with a long list."""
    message = pb.ServerMessage(mesh=head)
    message.mesh.more = True
    first, size = message.SerializeToString(), NODES_PER_MESSAGE_MAX
    return (b"".join((first, *nodes[at : at + size])) for at in range(0, len(nodes), size))


def in_messages(head: pb.Mesh, nodes: Sequence[bytes], end: pb.Mesh) -> Iterator[bytes]:
    """A complete list, whose last message also has the fields of *end*. Protobuf merges joined
    messages, so nothing is parsed: that would cost more than all the rest."""
    last = max(0, len(nodes) - 1) // NODES_PER_MESSAGE_MAX * NODES_PER_MESSAGE_MAX
    fields = (pb.ServerMessage(mesh=one).SerializeToString() for one in (head, end))
    return chain(in_parts(head, nodes[:last]), map(b"".join, [(*fields, *nodes[last:])]))
