"""Whether one replica meets a condition of `depends_on`."""

from dataclasses import replace

from controlplane.reconcilers.failing import gets_another_try
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.state.finishing import is_meant_to_end
from controlplane.state.last_tasks import has_succeeded, is_periodic
from orb.lifecycle import Desired, TaskState
from orb.spec import Condition


def meets(survey: Survey, place: Place, condition: Condition) -> bool:
    """Whether the replica meets the condition. A server that has ended with exit code 0 and is
    started again has shown no health."""
    if condition is Condition.STARTED and _was_abandoned(place):
        return not gets_another_try(survey, place)
    if condition is Condition.STARTED and _has_had_a_run(place):
        return True
    if condition is Condition.HEALTHY:
        done = (task for task in place.ended if is_meant_to_end(place.service.spec, task))
        place = replace(place, ended=tuple(done))
    return has_completed(place) or _runs(place, condition)


def _was_abandoned(place: Place) -> bool:
    """Whether its only run had started, and was lost or interrupted."""
    last = place.last
    if last is None or not last.abandoned or last.desired is not Desired.RUN or place.wanted:
        return False
    return last.revision == place.service.revision and last.served_since is not None


def _has_had_a_run(place: Place) -> bool:
    """Whether it is a periodic task whose newest revision has started. The next run may be a day
    away."""
    runs = (task for task in place.ended if task.revision == place.service.revision)
    return is_periodic(place.service.spec) and any(one.served_since is not None for one in runs)


def _runs(place: Place, condition: Condition) -> bool:
    return any(
        task.revision == place.service.revision
        and task.state is TaskState.RUNNING
        and (task.ready or condition is Condition.STARTED)
        for task in place.wanted
    )


def has_completed(place: Place) -> bool:
    """Whether a task of its newest revision has succeeded."""
    return any(
        has_succeeded(task) and task.revision == place.service.revision for task in place.ended
    )
