"""Sends changes of the container network at a rate that leaves the leader time for heartbeats.

Some changes concern all nodes, and after a change of the leader every node has one. So sessions
take turns, and each gets all changes since its last turn.

A new leader first gathers the reports. Agents that know the other nodes from its predecessor wait
meanwhile, and then get only what differs.
"""

from typing import Final

from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.sessions import Sessions
from controlplane.dispatcher.spare_time import until_spare_time
from controlplane.dispatcher.turns import Turns
from controlplane.state.tables import State
from orb.clock import Clock
from orb.ids import NodeName
from orb.lifecycle import NodeStatus

EVERY_S: Final = 0.1
"""The shortest pause between two batches, in seconds."""
PAUSE_PER_BATCH: Final = 5
"""The pause is at least this multiple of the time that it took to choose the last batch."""
CHECKS_PER_BATCH: Final = 500
"""If more nodes wait for others to apply their subnets, not every batch checks them."""
BUSY_PAUSE_S_MAX: Final = 1.0
"""A batch waits up to this much longer while the leader has other work, in seconds."""
MESSAGES_MAX: Final = 50
"""Messages from each of the two queues in one batch."""
NODES_PER_MESSAGE: Final = 1_000
"""So many changed nodes cost about as much as one more message with its acknowledgement."""
NODES_PER_MESSAGE_IN_JOINS: Final = 100
"""The same for a round while nodes join: long lists would delay them, and be outdated at once."""
SMALL_NETWORK_NODES: Final = 100
"""The nodes of networks up to this size need not wait for the turn of all others."""
UNREPORTED_MAX: Final = 100
"""The reports of so many nodes are not waited for."""
GATHER_S_MAX: Final = 60.0
"""The longest wait for reports, in seconds."""
QUIET_S: Final = 3.0
"""The wait also ends if no report has come for this long, in seconds."""
GATHER_NODES: Final = 1_500
"""Both times grow in proportion for clusters of more nodes. While they connect, each whole list
delays the others."""
SUSPECT_S: Final = 12.0
"""Large clusters are told of a node that has been suspect for this long, in seconds, once it has no
session. It would be down by then, unless the brake holds."""


class MeshSender:
    """Wakes the sessions that lack changes."""

    def __init__(self, mesh: Mesh, state: State, sessions: Sessions, clock: Clock) -> None:
        self._mesh, self._state, self._sessions, self._clock = mesh, state, sessions, clock
        self._urgent: dict[NodeName, bool] = {}
        """Nodes for which a new container may wait; True: also while reports are gathered."""
        self._round: dict[NodeName, bool] = {}
        """The rest of a round over all sessions."""
        self._round_for: tuple[int, str, bool] | None = None
        """The version, the transport and `is_gathering` at the start of that round."""
        self._suspect_since: dict[NodeName, float] = {}
        self._unreported = self._may_check = self._connected = 0
        self._gathers_until = self._expects_until = 0.0

    async def run(self, turns: Turns) -> None:
        """Send batches until cancelled, and no faster than the sessions get their *turns*."""
        took = 0.0
        while True:
            await self._clock.sleep(max(EVERY_S, PAUSE_PER_BATCH * took))
            await until_spare_time(self._clock, len(self._sessions), BUSY_PAUSE_S_MAX)
            await turns.take(is_urgent=True)
            began = self._clock.monotonic()
            self.wake_batch()
            took = min(self._clock.monotonic() - began, 2 * EVERY_S)  # the machine may have stalled

    def wake_batch(self) -> None:
        """Wake the sessions whose turn it is."""
        mesh, way = self._mesh, self._state.container_way
        if len(self._sessions) and way:
            mesh.catch_up()
        self._tell_of_suspects()
        mesh.is_gathering = self._is_gathering(mesh.count_unreported())
        concerned, settled = mesh.concerned(SMALL_NETWORK_NODES), self._settle()
        if len(settled) > SMALL_NETWORK_NODES:  # the next round tells them
            settled, self._round_for = [], None
        for node, is_new in (*concerned.items(), *((node, False) for node in settled)):
            self._urgent[node] = is_new or self._urgent.get(node, False)
        now = mesh.version, way, mesh.is_gathering
        if not self._round and self._round_for != now:
            self._round, self._round_for = dict.fromkeys(self._sessions.nodes, False), now
        before, self._connected = self._connected, len(self._sessions)
        are_joining = self._connected > before
        self._wake(self._urgent, NODES_PER_MESSAGE)
        self._wake(self._round, NODES_PER_MESSAGE_IN_JOINS if are_joining else NODES_PER_MESSAGE)

    def _settle(self) -> list[NodeName]:
        self._may_check += CHECKS_PER_BATCH
        if self._may_check < len(self._mesh.unsettled):
            return []
        self._may_check = 0
        return self._mesh.settle()

    def _tell_of_suspects(self) -> None:
        """Other nodes must not reuse the subnets to which the containers there still send."""
        nodes = self._state.nodes if len(self._sessions) and self._state.container_way else {}
        suspects = [name for name, node in nodes.items() if node.status is NodeStatus.SUSPECT]
        before, self._suspect_since = self._suspect_since, {}
        for name in suspects:
            now = self._clock.monotonic()
            since = self._suspect_since[name] = before.get(name, now)
            if now - since >= SUSPECT_S and name not in self._sessions:
                self._mesh.tell_status(nodes[name])

    def _is_gathering(self, unreported: int) -> bool:
        before, self._unreported = self._unreported, unreported
        if unreported <= UNREPORTED_MAX:
            return False
        now, factor = self._clock.monotonic(), max(1, len(self._state.nodes) / GATHER_NODES)
        if before <= UNREPORTED_MAX:
            self._gathers_until = now + GATHER_S_MAX * factor
        if unreported != before:
            self._expects_until = now + QUIET_S * factor
        return now < min(self._gathers_until, self._expects_until)

    def _wake(self, queue: dict[NodeName, bool], nodes_per_message: int) -> None:
        mesh, spent = self._mesh, 0
        for node in list(queue):
            if spent >= MESSAGES_MAX:
                return
            is_new, session = queue.pop(node), self._sessions.get(node)
            if session is None or not session.lacks_mesh(mesh, self._state.container_way):
                continue
            told = session.mesh_told
            if is_new or not (mesh.is_gathering and told.checksums):
                spent += 1 + mesh.backlog(node, told) // nodes_per_message
                session.give_mesh_turn()
