"""Notices agents that return with containers of tasks that were lost meanwhile.

Such a task counts as ended, but its container writes its data until the agent has stopped it.
Agents do not report that, but they count the task until then.
"""

from collections.abc import Sequence

from controlplane.dispatcher.sessions import Session
from controlplane.state.tables import State
from orb.lifecycle import TERMINAL, NodeStatus, TaskState
from orb.work import Report, Usage


def may_run(report: Report) -> bool:
    """Whether the container of the task may run, by the report of its agent."""
    return report.state >= TaskState.STARTING and report.state not in TERMINAL


def connected(state: State, session: Session, reports: Sequence[Report]) -> None:
    """Process the reports of all tasks that the agent has."""
    tasks = (state.tasks.get(one.task) for one in reports if may_run(one))
    session.lost_containers.may_run = any(task is None or task.ended for task in tasks)


def heard(state: State, session: Session) -> None:
    """Process any message: the session of a frozen agent can outlast its tasks."""
    node = state.nodes.get(session.node)
    is_down = node is not None and node.status is NodeStatus.DOWN
    session.lost_containers.may_run |= is_down and session.lost_containers.was_up
    session.lost_containers.was_up = not is_down


def counted(state: State, session: Session, version: int, usage: Usage | None) -> None:
    """Process a heartbeat of an agent that has the assignments of this *version*. While its engine
    does not answer, it may not have taken them."""
    can_work = session.facts is not None and not session.facts.trouble
    if session.lost_containers.may_run and usage is not None and (can_work or not usage.tasks):
        is_clean = session.has_only_told(version, usage.tasks) and not session.is_behind(state)
        session.lost_containers.may_run = not is_clean
