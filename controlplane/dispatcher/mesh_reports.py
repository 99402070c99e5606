"""Limits what a node reports about the container network to what other nodes may trust."""

from collections.abc import Iterable
from typing import Final

from orb.address_blocks import Span, span_of
from orb.v1 import agent_pb2 as pb

NETWORKS_MAX: Final = 2_000
"""Networks of one node; more are ignored."""
CONTAINERS_MAX: Final = 10_000
"""Containers of one network on one node; the names of more are ignored."""
PEERS_MAX: Final = 5_000
"""Peers whose last handshake a node reports."""
NAME_CHARACTERS_MAX: Final = 512
TROUBLE_CHARACTERS_MAX: Final = 300


def checked_part(part: pb.MeshPart, blocks: Iterable[str]) -> pb.MeshPart:
    """The node's report without networks and containers outside of its blocks, to which others
    would send packets. Nodes that share an engine all see the same ones."""
    own = [span_of(block) for block in blocks]
    checked = pb.MeshPart()
    checked.CopyFrom(part)
    del checked.networks[:]
    del checked.peers[PEERS_MAX:]
    checked.trouble = part.trouble[:TROUBLE_CHARACTERS_MAX]
    for network in part.networks[:NETWORKS_MAX]:
        subnets = [one for one in network.subnets if _is_in(one, own)]
        if subnets and len(network.name) <= NAME_CHARACTERS_MAX:
            there = [one for one in network.containers if _is_in(one.address, own)]
            checked.networks.add(
                name=network.name,
                subnets=subnets,
                internal=network.internal,
                containers=there[:CONTAINERS_MAX],
            )
    return checked


def _is_in(text: str, spans: Iterable[Span]) -> bool:
    try:
        inner = span_of(text)
    except ValueError:
        return False
    return any(one.first <= inner.first and inner.last <= one.last for one in spans)
