"""Keeps an old task while its successor would have to wait after `orb-server recover`."""

from dataclasses import replace

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.shared_data import writes_shared_data
from controlplane.state.tables import Task


def why_recovery_holds(survey: Survey, place: Place, revision: int) -> str:
    """Why the update of a placed task to *revision* could not start yet; empty if it could."""
    why = survey.view.why_data_waits
    for task in place.wanted if why else ():
        is_updated = task.node is not None and task.revision != revision
        if is_updated and would_wait(survey, task, revision):
            return f"the old {place.replica.key.name} stays: after the recovery, the new one {why}"
    return ""


def would_wait(survey: Survey, task: Task, revision: int) -> bool:
    """Whether the wait applies to a task of *revision* in the place of this one."""
    return writes_shared_data(survey.state, replace(task, revision=revision))
