"""Notices that the servers' data has returned to an earlier state, such as a snapshot of a machine.

Assignments carry the index of the leader's state, and the agent repeats the last one in its hello.
That entry was agreed, so every later leader has it, unless `orb-server recover` has run since.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from controlplane.dispatcher.foreign_agents import REMEMBERED_S
from controlplane.state.tables import State
from orb.clock import Clock
from orb.ids import NodeName

WHY: Final = "the data of the servers is older than what nodes have obeyed, as after a snapshot"


class Obeyed(NamedTuple):
    """The state from which an agent has its assignments."""

    cluster: str = ""
    recoveries: Sequence[str] = ()
    entry: int = 0
    """Its index; 0: unknown."""
    blocks: Sequence[str] = ()
    """The address blocks that its containers use."""


NOTHING: Final = Obeyed()


class LostChanges:
    """Tracks the nodes that have obeyed changes that the servers lack.

    While there is one, no agent gets a session. Otherwise the replicas of such a node would start
    on the other nodes too, perhaps with the same data.
    """

    def __init__(self, state: State, clock: Clock) -> None:
        self._state = state
        self._clock = clock
        self._ahead: dict[NodeName, tuple[int, float]] = {}
        """The entry that each has obeyed, and when it last said so."""

    @property
    def nodes(self) -> tuple[NodeName, ...]:
        """The nodes that were ahead recently."""
        since = self._clock.monotonic() - REMEMBERED_S
        return tuple(node for node, (_, at) in self._ahead.items() if at >= since)

    @property
    def is_any(self) -> bool:
        """Whether there are such `nodes`; the last one has called last."""
        since = self._clock.monotonic() - REMEMBERED_S
        return bool(self._ahead) and next(reversed(self._ahead.values()))[1] >= since

    def lacks(self, obeyed: Obeyed, own_recovery: str) -> bool:
        """Whether the state lacks what was *obeyed*. Indexes from both sides of a recovery cannot
        be compared, even if this server has not recorded its *own_recovery* yet."""
        state = self._state
        is_same = (obeyed.cluster, tuple(obeyed.recoveries)) == (state.cluster, state.recoveries)
        is_recorded = not own_recovery or own_recovery in state.recoveries
        return bool(state.cluster) and is_same and is_recorded and obeyed.entry > state.index

    def note(self, node: NodeName, obeyed: Obeyed, *, is_lost: bool) -> None:
        """Process a hello. A node stays ahead when other changes take the log beyond its index."""
        before, _ = self._ahead.pop(node, (None, 0.0))
        if is_lost or (obeyed.cluster and obeyed.entry == before):
            self._ahead[node] = obeyed.entry, self._clock.monotonic()
