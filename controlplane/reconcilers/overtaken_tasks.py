"""Finds tasks of older revisions that have not started yet when a release reaches their replica."""

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.state.tables import Task
from orb.lifecycle import TaskState


def overtaken(survey: Survey, place: Place) -> list[Task]:
    """Tasks of older revisions whose first start is still ahead. They might get the same unnamed
    volumes as the new one."""
    if survey.is_held(place.service):
        return []
    starting = (task for task in place.wanted if task.state < TaskState.RUNNING)
    return [task for task in starting if is_older(place, task) and is_first_start(survey, task)]


def is_older(place: Place, task: Task) -> bool:
    """Whether a task of an older revision was created before the release and its tasks. The order
    of creation counts, because leaders' clocks may differ."""
    service = place.service
    newest = [each.id for each in place.wanted if each.revision == service.revision]
    is_before = bool(newest) and task.id < min(newest) and task.created_at < service.since
    return is_before and task.revision != service.revision


def is_first_start(survey: Survey, task: Task) -> bool:
    """Whether the replica has never served with the revision of a task. A container that failed in
    its start has not told its unnamed volumes."""
    others = (each for each in survey.state.tasks_in(task.replica) if each.id != task.id)
    return all(each.revision != task.revision or each.served_since is None for each in others)
