"""Finds tasks that have run for long enough without becoming ready."""

from typing import Final

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.fitting import would_fit
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import NodeStatus, TaskState

RETURN_SETTLE_MS: Final = Millis(10_000)
"""How long a returned node must answer before stand-ins for its tasks stop. So a node that
repeatedly disconnects costs its replicas one stand-in each, not one each time."""

HOPELESS_AFTER_MS: Final = Millis(60_000)
"""How long several tasks of one revision may run without becoming ready, before one is enough."""

PLACED_MS: Final = Millis(5_000)
"""How long a new task may wait for a node before it counts as having no room."""


def in_the_way(survey: Survey, place: Place) -> list[Task]:
    """Older tasks of a server that have had their time and never served, if the newest one waits
    for their room. Without a health check that ends them, a repair would wait for ever."""
    service = place.service
    new = [task for task in place.wanted if task.revision == service.revision]
    old = [task for task in place.wanted if task not in new]
    is_server = not service.spec.is_job and bool(service.spec.task.ports or service.spec.ingress)
    if not (is_server and new) or any(task.served_since is not None for task in old):
        return []
    if any(task.node or survey.now - task.since < PLACED_MS for task in new):
        return []
    within_ms = min(HOPELESS_AFTER_MS, allowed_ms(service) // 2)  # else the repair fails first
    if not all(has_had_its_time(survey, task, within_ms) for task in old):
        return []
    nodes = filter(None, map(survey.node_of, old))  # only these get more room
    return old if any(would_fit(survey, place, service.revision, one, ()) for one in nodes) else []


def has_had_its_time(survey: Survey, task: Task, within_ms: int = HOPELESS_AFTER_MS) -> bool:
    """Never without an engine: the task may have ended, and must not outlast its stand-in."""
    node = survey.node_of(task)
    if node is not None and node.facts.trouble:
        return False
    runs = task.state is TaskState.RUNNING and is_settled(survey, task)
    return runs and survey.waited_ms(task.since) >= within_ms


def is_settled(survey: Survey, task: Task) -> bool:
    """Whether the task's node, if any, has answered for a while."""
    node = survey.node_of(task)
    if node is None:
        return True
    answers = node.status is NodeStatus.READY
    return answers and survey.now - node.status_since >= RETURN_SETTLE_MS * survey.view.patience
