"""After `orb-server recover`, nodes may run tasks that the servers do not know.

Such a task may be the successor of a database, on another node and with the same data. Its agent
ends it. Until then, no task with data that several nodes reach may start.

Only the mark of that command begins the wait. Reports cannot tell a restore from a reboot, or from
a node that returns with tasks that were reaped.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from controlplane.dispatcher.lost_containers import may_run
from controlplane.dispatcher.sessions import Session
from controlplane.pace import Pace
from controlplane.raft.founding import RECOVERED
from controlplane.scheduler.shared_data import writes_shared_data
from controlplane.state.tables import State, Task
from orb.clock import Clock
from orb.ids import NodeName
from orb.lifecycle import Availability, NodeStatus, TaskState
from orb.work import Report, Usage

CONNECT_S: Final = 15.0
"""The time for agents to find the leader, in seconds: the state may lack their nodes."""
KNOWN_CONNECT_S: Final = 60.0
"""The same for cordoned nodes that it has. Others are waited for as long as the mark stays."""
WAIT_S_MAX: Final = 600.0
"""This many seconds after the first agent has called, nothing waits any more: unknown tasks that
have not ended by then hang, and nodes that have not connected are lost."""


class UnknownTasks:
    """Compares what agents report at the start of their sessions with the state."""

    def __init__(self, state: State, clock: Clock, pace: Pace) -> None:
        self._state = state
        self._clock = clock
        self._pace = pace
        self._is_recovered = False
        self._has_begun = False
        self._is_found = asyncio.Event()
        """Set once an agent has called this server or another leader."""
        self._began_s = clock.monotonic()
        self._awaited: set[NodeName] = set()
        """The nodes that have not connected in this term. One that is down may have returned since
        the copy, or this server has found it down before a restart."""
        self._stopping: set[NodeName] = set()
        """The nodes with unknown tasks."""

    async def run(self, folder: Path) -> None:
        """Let tasks wait for a while if the server's data *folder* was recovered. The mark stays
        until then, because the server may be restarted."""
        mark = folder / RECOVERED
        self._is_recovered = mark.exists()
        if self._is_recovered:
            await self._is_found.wait()
            await self._clock.sleep(WAIT_S_MAX)
            self._is_recovered = False
            with suppress(OSError):  # then the next start waits again
                mark.unlink()

    def begin(self) -> None:
        """Start a term as leader, when the first agent calls."""
        self._has_begun = True
        self._is_found.set()
        self._began_s = self._clock.monotonic()
        self._awaited = set(self._state.nodes)
        self._stopping.clear()

    def follow(self) -> None:
        """Another server leads. If agents call it, the mark must not stay for a much later term."""
        nodes = self._state.nodes.values()
        if self._is_recovered and any(node.status is NodeStatus.READY for node in nodes):
            self._is_found.set()

    def connected(self, node: NodeName, reports: Sequence[Report]) -> None:
        """Process the reports of all tasks that the agent of *node* has."""
        self._awaited.discard(node)
        self._stopping.discard(node)
        if any(may_run(one) and one.task not in self._state.tasks for one in reports):
            self._stopping.add(node)

    def heard(self, session: Session, version: int, usage: Usage | None) -> None:
        """Process a heartbeat of an agent that has the assignments of this *version*. Agents do not
        report the end of a task without an assignment, but they count it until then. One whose
        engine does not answer may not have taken its assignments. Only the facts tell that: the
        usage has other problems too."""
        can_work = session.facts is not None and not session.facts.trouble
        if usage is not None and can_work and session.has_only_told(version, usage.tasks):
            self._stopping.discard(session.node)

    def why_data_waits(self) -> str:
        """Why tasks with data that several nodes reach must wait; empty if they may start."""
        if not self._is_recovered:
            return ""
        for name in sorted(self._stopping):
            node = self._state.nodes.get(name)
            if node is None or node.status is not NodeStatus.DOWN:
                return f"waits until {name} has stopped unknown tasks, which may have its data"
        late = [self._state.nodes[name] for name in self._awaited if name in self._state.nodes]
        wait_s = (KNOWN_CONNECT_S if late else CONNECT_S) * self._pace.patience
        if not self._has_begun or self._clock.monotonic() - self._began_s < wait_s:
            return "waits for all nodes to connect: one may still use its data"
        active = (node.name for node in late if node.availability is Availability.ACTIVE)
        if (first := min(active, default=None)) is None:
            return ""
        return (
            f"waits up to ten minutes for {first} to connect, which may still use its data; if "
            f"that machine is off, `orbctl cordon {first}` ends the wait for it"
        )

    def must_wait(self, task: Task, *, reports_gone: bool) -> bool:
        """Whether a node that lacks its task must not get it yet. The restored state has placed it
        already, so the scheduler cannot let it wait. An agent that *reports_gone* does not start
        a task that has started before."""
        would_start = not reports_gone or task.state < TaskState.STARTING
        return would_start and bool(self.why_data_waits()) and writes_shared_data(self._state, task)

    def why_votes_wait(self) -> str:
        """Why no other server may get a vote yet; empty if it may. Only this server has the mark,
        so data would not wait under another leader."""
        state, why = self._state, self.why_data_waits()
        if not why or self._clock.monotonic() - self._began_s >= WAIT_S_MAX:  # no agent may call
            return ""
        if not self._has_begun:
            why = "waits for the first agent to connect; without one, the vote takes ten minutes"
        has_writers = any(writes_shared_data(state, task) for task in state.tasks.values())
        return f"after the recovery, a service {why}" if has_writers else ""
