"""Asks other nodes whether the databases of a silent node still accept connections.

Firewalls open the ports of tasks only to nodes, so a server cannot try them itself.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

from controlplane.dispatcher.answering_ports import AnsweringPorts
from controlplane.dispatcher.sessions import Sessions
from controlplane.pace import Pace
from controlplane.state.kept_databases import endpoints, may_be_kept
from controlplane.state.tables import State, Task
from orb.clock import Clock
from orb.errors import Unavailable
from orb.ids import NodeName, TaskId
from orb.lifecycle import NodeStatus
from orb.v1 import agent_pb2 as pb
from orb.work import TRIED_ENDPOINTS_MAX

EVERY_S: Final = 2.0
"""The time between two questions about a task, in seconds."""
COUNTS_S: Final = 15.0
"""For so many seconds after its last connection a task counts as running. An overloaded leader
reads answers late, and multiplies this by its patience."""
WITNESSES: Final = 3
"""The nodes that are asked about a task in turn, beside the last one that has reached it."""


class Witnesses:
    """What other nodes have seen of the databases on silent nodes."""

    def __init__(self, state: State, sessions: Sessions, clock: Clock, pace: Pace) -> None:
        self._state, self._sessions, self._clock, self._pace = state, sessions, clock, pace
        self._reached: dict[TaskId, tuple[float, NodeName]] = {}
        """When each task last accepted a connection, and from which node."""
        self._asked: dict[TaskId, int] = {}
        """The last round in which each task was asked for."""
        self._round = 0
        self.ports: Final = AnsweringPorts(state)
        """Only for people: a task counts as running whichever of its ports answers."""

    async def run(self) -> None:
        """Ask until cancelled. Only a leader has sessions."""
        while True:
            await self._clock.sleep(EVERY_S)
            self.ask()

    def reached(self) -> Collection[TaskId]:
        """The tasks that have lately accepted a connection."""
        oldest = self._clock.monotonic() - COUNTS_S * self._pace.patience
        return {task for task, (at, _) in self._reached.items() if at >= oldest}

    def heard(
        self, node: NodeName, tasks: Iterable[int], where: Iterable[pb.TaskEndpoint] = ()
    ) -> None:
        """Process the answer of a node; skips tasks for which nobody has asked."""
        for task in map(TaskId, tasks):
            if task in self._asked:
                self._reached[task] = (self._clock.monotonic(), node)
        self.ports.heard(where, self._round)

    def ask(self) -> None:
        """Send one round of questions. Tasks that do not fit in come first in the next one."""
        tasks = list(self._doubtful()) if len(self._sessions) else []
        self._round += 1
        self._asked = {task.id: self._asked.get(task.id, 0) for task in tasks}
        self._reached = {task: self._reached[task] for task in self.reached()}
        if len(self._sessions) or not self._reached:  # else the agents may just reconnect
            self.ports.follow(tasks)
        nodes = list(self._able()) if tasks else []
        questions: dict[NodeName, list[pb.TaskEndpoint]] = {node: [] for node in nodes}
        for task in sorted(tasks, key=lambda one: self._asked[one.id]):
            own = [
                pb.TaskEndpoint(task=task.id, address=address, port=port)
                for address, port in endpoints(self._state, task)
            ]
            for node in self._chosen(task.id, nodes):
                if node in questions and len(questions[node]) + len(own) <= TRIED_ENDPOINTS_MAX:
                    questions[node] += own
                    self._asked[task.id] = self._round
        for node, asked in questions.items():
            if asked:
                message = pb.ServerMessage(try_tasks=pb.TryTasks(endpoints=asked))
                with suppress(Unavailable):  # its queue is full; the others answer
                    self._sessions.tell(node, message)

    def _doubtful(self) -> Iterator[Task]:
        state = self._state
        for node in state.nodes.values():
            if node.status is not NodeStatus.READY:
                yield from (task for task in state.tasks_at(node.name) if may_be_kept(state, task))

    def _able(self) -> Iterator[NodeName]:
        for session in self._sessions:
            node = self._state.nodes.get(session.node)
            if node and node.status is NodeStatus.READY and not session.is_first_release:
                yield node.name

    def _chosen(self, task: TaskId, nodes: Sequence[NodeName]) -> Iterable[NodeName]:
        """Other nodes in each round: some may be cut off from the task."""
        first = task + self._round * WITNESSES
        chosen = [nodes[(first + at) % len(nodes)] for at in range(min(WITNESSES, len(nodes)))]
        if task in self._reached:
            chosen.append(self._reached[task][1])
        return dict.fromkeys(chosen)
