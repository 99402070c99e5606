"""When the leader has last heard each node."""

from typing import Final

from controlplane.state.tables import State
from orb.ids import Millis, NodeName
from orb.lifecycle import NodeStatus

HEARTBEATS_MAX: Final = 25_000
"""Nodes whose heartbeat is kept; at the limit, those that are not in the state are dropped."""


class HeardNodes:
    """The sources of `View.heard`, `View.receiving_at` and `View.arrived_at`."""

    def __init__(self, state: State) -> None:
        self.at: dict[NodeName, Millis] = {}
        self.receiving_at: dict[NodeName, Millis] = {}
        self.arrived_at = Millis(0)
        self._state = state

    def note(self, node: NodeName, now: Millis, *, is_slowed: bool) -> None:
        """Record a heartbeat."""
        nodes = self._state.nodes
        if is_slowed and node not in self.at:
            known = nodes.get(node)
            if known is not None and known.status is NodeStatus.READY:
                self.arrived_at = now
        self.at[node] = now
        if len(self.at) > HEARTBEATS_MAX:
            self.at = {name: at for name, at in self.at.items() if name in nodes}
            self.receiving_at.clear()

    def leave_out(self, gap_ms: int, now: Millis) -> None:
        """Do not count the last *gap_ms* as silence."""
        for name, at in self.at.items():
            self.at[name] = Millis(min(at + gap_ms, now))
        if self.arrived_at:
            self.arrived_at = Millis(min(self.arrived_at + gap_ms, now))

    def clear(self) -> None:
        """Forget all heartbeats."""
        self.at.clear()
        self.receiving_at.clear()
        self.arrived_at = Millis(0)
