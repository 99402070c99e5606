"""Takes tasks off a node whose engine has stopped answering before it could start them."""

from collections.abc import Iterator
from typing import Final

from controlplane.reconcilers.replica_tasks import Place, stops_first
from controlplane.reconcilers.silent_nodes import may_have_stand_in
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation
from controlplane.state.commands import StopTasks
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import NodeStatus, TaskState

STRANDED_AFTER_MS: Final = Millis(10_000)
"""The time that a task waits at least, so that an engine can restart."""


def stranded(survey: Survey) -> Iterator[StopTasks]:
    """Stop those that another node could run. Their replicas then get new tasks."""
    for places in survey.unsettled.values():
        for place in places:
            for task in place.wanted:
                if _is_stranded(survey, task) and _can_leave(survey, place, task):
                    why = f"the engine of {task.node} does not answer"
                    yield StopTasks(tasks=(task.id,), reason=why)


def _is_stranded(survey: Survey, task: Task) -> bool:
    node = survey.node_of(task) if task.state <= TaskState.STARTING else None
    if node is None or node.status is not NodeStatus.READY or not node.facts.trouble:
        return False
    return survey.now - task.since >= STRANDED_AFTER_MS


def _can_leave(survey: Survey, place: Place, task: Task) -> bool:
    """An agent can end a task without its engine only before it has asked that for the start."""
    service, key = place.service, place.replica.key
    if service.spec.is_global or survey.data_home(key) is not None:
        return False
    if task.beside or any(colocation.leaders(survey.state, key)):
        return False  # it follows the container that it joins
    may_overlap = may_have_stand_in(service) and not stops_first(survey.state, place)
    return (task.state < TaskState.STARTING or may_overlap) and survey.has_other_node(service, ())
