"""Notices that nodes may run tasks that the servers do not know, as after a restore from a copy.

Such a task may be the successor of a database, on another node and with the same data. Its agent
ends it. Until then, no task with data that several nodes reach may start.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from controlplane.dispatcher.sessions import Session
from controlplane.state.tables import State
from orb.clock import Clock
from orb.ids import NodeName, TaskId
from orb.lifecycle import TERMINAL, NodeStatus, TaskState
from orb.work import Report, Usage

CONNECT_S: Final = 15.0
"""The time for agents to find the leader, in seconds: the state may lack their nodes."""
KNOWN_CONNECT_S: Final = 60.0
"""The same for nodes that it has. An agent that comes later is not waited for."""
STOP_S_MAX: Final = 600.0
"""Unknown tasks that have not ended after this many seconds hang, and are no longer waited for."""


class UnknownTasks:
    """Compares what agents report at the start of their sessions with the state."""

    def __init__(self, state: State, clock: Clock) -> None:
        self._state = state
        self._clock = clock
        self._began_s = 0.0
        self._awaited: set[NodeName] = set()
        """The nodes that have not connected in this term, and were not down before it."""
        self._may_be_restored = False
        self._stopping: dict[NodeName, float] = {}
        """The nodes with unknown tasks, and since when."""

    def begin(self) -> None:
        """Start a term as leader."""
        nodes = self._state.nodes.values()
        self._began_s = self._clock.monotonic()
        self._awaited = {node.name for node in nodes if node.status is not NodeStatus.DOWN}
        self._may_be_restored = False
        self._stopping.clear()

    def connected(self, node: NodeName, reports: Sequence[Report]) -> None:
        """Process the reports of all tasks that the agent of *node* has."""
        self._awaited.discard(node)
        since = self._stopping.pop(node, self._clock.monotonic())
        if any(_may_run(one) and one.task not in self._state.tasks for one in reports):
            self._stopping[node] = since
        has_lost = _has_lost_tasks(self._state, node, {one.task: one for one in reports})
        self._may_be_restored |= has_lost or node in self._stopping

    def heard(self, session: Session, version: int, usage: Usage | None) -> None:
        """Process a heartbeat of an agent that has the assignments of this *version*. Agents do not
        report the end of a task without an assignment, but they count it until then."""
        if usage is not None and not usage.trouble and session.has_only_told(version, usage.tasks):
            self._stopping.pop(session.node, None)

    def why_data_waits(self) -> str:
        """Why tasks with data that several nodes reach must wait; empty if they may start."""
        now = self._clock.monotonic()
        for name, since in self._stopping.items():
            node = self._state.nodes.get(name)
            if now - since < STOP_S_MAX and (node is None or node.status is not NodeStatus.DOWN):
                return f"waits until {name} has stopped unknown tasks, which may have its data"
        patience = KNOWN_CONNECT_S if self._awaited else CONNECT_S
        if self._may_be_restored and now - self._began_s < patience:
            return "waits up to a minute for all nodes to connect: one may still use its data"
        return ""


def _may_run(report: Report) -> bool:
    return report.state >= TaskState.STARTING and report.state not in TERMINAL


def _has_lost_tasks(state: State, node: NodeName, reports: Mapping[TaskId, Report]) -> bool:
    """Whether started tasks of the node are gone, or were stopped without an order in the state. A
    restart of its machine looks the same."""
    return any(
        task.id not in reports or (task.wanted and reports[task.id].unseen)
        for task in state.tasks_at(node)
        if task.state >= TaskState.STARTING
    )
