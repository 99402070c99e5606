"""Refuses agents that do not belong to this cluster, and lists them for people."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from controlplane.dispatcher.unknown_tasks import WAIT_S_MAX
from controlplane.raft.log import LogStatus, Role
from controlplane.state.forgotten import how_to_return, is_forgotten, key_of_certificate
from controlplane.state.node_names import why_refused
from controlplane.state.tables import State
from orb.clock import Clock
from orb.concurrency import run_until_first_ends
from orb.errors import Conflict, Denied, OrbError, Unavailable
from orb.ids import Millis, NodeName
from orb.recoveries import LeftOver, is_left_over
from orb.tls import CLOCK_SLACK_MINUTES

REMEMBERED_S: Final = 60.0
"""How long a refused node is listed, in seconds; its agent retries much sooner."""
NODES_MAX: Final = 10_000
"""Nodes that are remembered; the oldest is dropped at the limit."""
_AHEAD: Final = (
    ". Its certificate is dated in the future: first correct the clocks of the servers and of the "
    "machine with the CA"
)
_UNRECORDED: Final = "this server has not recorded its recovery yet"
NAMING_PAUSE_S: Final = 0.1
NAMING_PAUSES_MAX: Final = 20
"""Pauses of an agent until the cluster has taken its identity; then it is asked to call again."""


class Forgotten(Denied):
    """The node was removed from the cluster after its certificate had been created."""

    is_new = False
    """Whether this server refuses it for the first time."""


class Belonging:
    """Tracks agents of other clusters or of a later recovery, and those of removed nodes."""

    def __init__(self, state: State, clock: Clock) -> None:
        self._state = state
        self._clock = clock
        self._refused: dict[NodeName, tuple[float, type[OrbError]]] = {}
        self._volumes: dict[NodeName, Sequence[str]] = {}
        self.own_recovery = ""
        """The identity of this server's recent recovery, if any."""
        self._former = ""
        """The identity that a node has learned after the recovered data was copied."""
        self._is_told = asyncio.Event()

    @property
    def _is_recovered(self) -> bool:
        """Whether the data was recovered, by this server or by one that it has joined."""
        return bool(self.own_recovery or self._state.recoveries)

    @property
    def _is_unrecorded(self) -> bool:
        return bool(self.own_recovery) and self.own_recovery not in self._state.recoveries

    async def identity(self, new: str) -> str:
        """The identity for a cluster that has none. Recovered data of the first release waits for
        the one that its nodes have learned since: with a *new* one, they would count as down."""
        if self._is_recovered and self._state.nodes:
            await run_until_first_ends(self._is_told.wait(), self._clock.sleep(WAIT_S_MAX))
        return self._former or new

    async def learn(self, node: NodeName, cluster: str) -> None:
        """Let recovered data without an identity take the *cluster* of one of its nodes."""
        if self._is_recovered and cluster and node in self._state.nodes:
            self._former = self._former or cluster
            self._is_told.set()
            for _ in range(NAMING_PAUSES_MAX):
                if not self._state.cluster:
                    await self._clock.sleep(NAMING_PAUSE_S)

    @property
    def others(self) -> tuple[NodeName, ...]:
        """The nodes of other clusters that were refused recently."""
        return self._recently(Conflict)

    @property
    def recovered(self) -> tuple[NodeName, ...]:
        """The nodes of a later recovery that were refused recently."""
        return self._recently(LeftOver)

    @property
    def volumes(self) -> Mapping[str, NodeName]:
        """The tracked volumes on the nodes of other clusters. If this cluster replaces theirs, its
        replicas must not start without that data."""
        return {name: node for node in self.others for name in self._volumes.get(node, ())}

    @property
    def forgotten(self) -> tuple[NodeName, ...]:
        """The removed nodes that were refused recently."""
        return self._recently(Forgotten)

    def _recently(self, kind: type[OrbError]) -> tuple[NodeName, ...]:
        since = self._clock.monotonic() - REMEMBERED_S
        return tuple(
            node for node, (at, why) in self._refused.items() if at >= since and why is kind
        )

    def check(
        self,
        node: NodeName,
        cluster: str,
        certified_at: Millis | None = None,
        volumes: Sequence[str] = (),
        ends: Millis | None = None,
    ) -> None:
        """Raises Conflict if *node*, which has these *volumes*, belongs to another *cluster*; an
        empty one means none yet. Raises Forgotten if it was removed after its certificate, which
        *ends* then, had been created."""
        mine = self._state.cluster
        _, before = self._refused.pop(node, (0.0, None))
        self._volumes.pop(node, None)
        if cluster not in {"", mine}:
            self._remember(node, Conflict)
            self._volumes[node] = volumes
            if not mine:
                raise Unavailable(
                    "this cluster has no identity yet, but the node belongs to a cluster"
                )
            raise Conflict(
                f"{node} belongs to the cluster {cluster}, but this is {mine}: its tasks are "
                "not changed. If this cluster replaces the other one, run `orb-agent "
                f"change-cluster` on {node}"
            )
        is_early = self._returns_early(node, certified_at)
        was_used = key_of_certificate(node, ends) in self._state.forgotten
        if is_early or was_used or is_forgotten(self._state, node, certified_at):
            self._remember(node, Forgotten)
            why = why_refused(self._state, node) or (
                f"{node} was removed with `orbctl forget`: its tasks end, and its volumes stay. To "
                f"add it again, run {how_to_return(self._state, node, self._clock.now())} and copy "
                f"the new certificate to it{_AHEAD if is_early else ''}"
            )
            refusal = Forgotten(why)
            refusal.is_new = before is not Forgotten
            raise refusal

    def _returns_early(self, node: NodeName, certified_at: Millis | None) -> bool:
        """Whether a removed node has a certificate from a clock that is ahead. It may have been
        created before the removal."""
        is_removed = node in self._state.forgotten and node not in self._state.nodes
        return is_removed and (certified_at or 0) > self._clock.now() + CLOCK_SLACK_MINUTES * 60_000

    def check_recorded(self, status: LogStatus) -> None:
        """Raises Unavailable until the only server has recorded its recovery: volumes that a node
        reports earlier would count as known to the copy. Beside servers of 0.1 it never could."""
        if self._is_unrecorded and status.role is Role.LEADER and len(status.members) == 1:
            raise Unavailable(_UNRECORDED)

    def check_recoveries(self, node: NodeName, recoveries: Sequence[str]) -> None:
        """Raises LeftOver if the *recoveries* that *node* knows have superseded this cluster, or
        Unavailable if it only seems so because this server has just begun to lead."""
        if is_left_over(self._state.recoveries, recoveries):
            if self._is_unrecorded:
                raise Unavailable(_UNRECORDED)
            self._remember(node, LeftOver)
            raise LeftOver(
                f"these servers are from before an `orb-server recover` that {node} knows: its "
                "tasks are not changed"
            )

    def _remember(self, node: NodeName, why: type[OrbError]) -> None:
        if len(self._refused) >= NODES_MAX:
            oldest = next(iter(self._refused))
            del self._refused[oldest]
            self._volumes.pop(oldest, None)
        self._refused[node] = (self._clock.monotonic(), why)
