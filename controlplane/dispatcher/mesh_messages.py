"""The messages about the container network, and what a session has got of them."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from orb.ids import NodeName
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


def in_messages(
    head: pb.Mesh, nodes: Sequence[bytes], gone: Sequence[NodeName]
) -> list[pb.ServerMessage]:
    """One or more messages like *head* with these encoded nodes."""
    messages = []
    for start in range(0, max(1, len(nodes)), NODES_PER_MESSAGE_MAX):
        message = pb.ServerMessage(mesh=head)
        message.mesh.more = start + NODES_PER_MESSAGE_MAX < len(nodes)
        message.mesh.MergeFromString(b"".join(nodes[start : start + NODES_PER_MESSAGE_MAX]))
        messages.append(message)
    messages[-1].mesh.remove.extend(gone)
    return messages
