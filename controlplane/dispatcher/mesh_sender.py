"""Sends changes of the container network at a rate that leaves the leader time for heartbeats.

Some changes concern all nodes, and after a change of the leader every node has one. So sessions
take turns, and each gets all changes since its last turn.
"""

from typing import Final

from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.sessions import Sessions
from controlplane.state.tables import State
from orb.clock import Clock
from orb.ids import NodeName

EVERY_S: Final = 0.1
"""The shortest pause between two batches, in seconds."""
PAUSE_PER_BATCH: Final = 5
"""The pause is at least this multiple of the time that it took to choose the last batch."""
MESSAGES_MAX: Final = 50
"""Messages from each of the two queues in one batch."""
NODES_PER_MESSAGE: Final = 200
"""So many changed nodes cost about as much as one more message with its acknowledgement."""
SMALL_NETWORK_NODES: Final = 100
"""The nodes of networks up to this size need not wait for the turn of all others."""


class MeshSender:
    """Wakes the sessions that lack changes."""

    def __init__(self, mesh: Mesh, state: State, sessions: Sessions, clock: Clock) -> None:
        self._mesh, self._state, self._sessions, self._clock = mesh, state, sessions, clock
        self._urgent: dict[NodeName, None] = {}
        """Nodes for which a new container may wait."""
        self._round: dict[NodeName, None] = {}
        """The rest of a round over all sessions."""
        self._round_for = (0, "")
        """The version and the transport at the start of that round."""

    async def run(self) -> None:
        """Send batches until cancelled."""
        took = 0.0
        while True:
            await self._clock.sleep(max(EVERY_S, PAUSE_PER_BATCH * took))
            began = self._clock.monotonic()
            self.wake_batch()
            took = min(self._clock.monotonic() - began, 2 * EVERY_S)  # the machine may have stalled

    def wake_batch(self) -> None:
        """Wake the sessions whose turn it is."""
        mesh, way = self._mesh, self._state.container_way
        if len(self._sessions) and way:
            mesh.catch_up()
        self._urgent.update(dict.fromkeys((*mesh.concerned(SMALL_NETWORK_NODES), *mesh.settle())))
        if not self._round and self._round_for != (mesh.version, way):
            self._round, self._round_for = dict.fromkeys(self._sessions.nodes), (mesh.version, way)
        self._wake(self._urgent)
        self._wake(self._round)

    def _wake(self, queue: dict[NodeName, None]) -> None:
        spent = 0
        for node in list(queue):
            if spent >= MESSAGES_MAX:
                return
            del queue[node]
            session = self._sessions.get(node)
            if session is not None and session.lacks_mesh(self._mesh, self._state.container_way):
                changed = min(self._mesh.version - session.mesh_version, len(self._state.nodes))
                spent += 1 + changed // NODES_PER_MESSAGE
                session.give_mesh_turn()
