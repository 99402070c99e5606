"""Tells which nodes have an agent that reports less than today's."""

from typing import Final

from controlplane.state.tables import State
from orb.ids import NodeName

FIRST_AGENT: Final = "0.1.0"


def has_first_agent(state: State, name: NodeName | None) -> bool:
    """Whether the node runs Orb 0.1. That reports no anonymous volumes, and not which bound paths
    it lacks or has created."""
    node = state.nodes.get(name) if name else None
    return node is not None and node.facts.agent_version == FIRST_AGENT
