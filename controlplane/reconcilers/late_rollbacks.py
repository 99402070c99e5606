"""Rolls back an update that never became ready, after its release has failed without a rollback.

The clients of a database that is down can fail first, if they are scaled or restarted meanwhile.
They have no version to return to, and the database must still get its whole deadline.
Nobody can pause such a rollback, and no command waits for it, so it takes no risk with data.
"""

from collections.abc import Iterator, Sequence

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.awaited_databases import unless_it_loses_one
from controlplane.reconcilers.deadlines import is_at_work, overdue
from controlplane.reconcilers.delay_reasons import why_late
from controlplane.reconcilers.failing import (
    RELAPSE_MS,
    Failure,
    has_ended_within,
    has_failed_with_newest,
    why_failed,
)
from controlplane.reconcilers.survey import Survey
from controlplane.state.commands import RollBack
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.restored import risks_data
from controlplane.state.rollouts import after_rollback, may_return_late
from controlplane.state.tables import Release, Service
from orb.spec import FailureAction


def late_rollback(survey: Survey, release: Release, services: Sequence[Service]) -> RollBack | None:
    """The rollback of a failed release for one of its *services*, if one is due and possible."""
    if any(one.spec.update.failure_action is FailureAction.CONTINUE for one in services):
        return None  # such a release is meant to fail without one
    if any(is_at_work(survey, one) for one in services):
        return None  # it would stop a job halfway
    state = survey.state
    for service, fault in _failures(survey, release, services):
        back = RollBack(
            app=release.app,
            number=release.number,
            cause=fault.why,
            failed_replica=fault.replica,
            service=service.key.service,
        )
        if not may_return_late(state, release, back):
            continue
        is_safe = not risks_data(state, release, after_rollback(state, release, back))
        if is_safe and unless_it_loses_one(survey, release, back) == back:
            return back
    return None


def _failures(
    survey: Survey, release: Release, services: Sequence[Service]
) -> Iterator[tuple[Service, Failure]]:
    skipped_ms = survey.view.jumps.shifted(release.status_since) - release.status_since
    for service in services:
        deadline_ms = allowed_ms(service) + skipped_ms  # as `overdue` counts it
        is_recent = has_ended_within(survey, release, deadline_ms + RELAPSE_MS)
        if not is_recent or not _is_down_for_update(survey, service):
            continue
        places = survey.unsettled.get(service.key, ())
        failed = [one for one in places if has_failed_with_newest(survey, release, one)]
        if failed and not service.spec.update.max_failure_ratio:
            yield service, why_failed(release, failed[0])
        elif overdue(survey, release, [service], [service]):
            yield service, why_late(survey, release, service)


def _is_down_for_update(survey: Survey, service: Service) -> bool:
    """Whether it has tried a version that may be rolled back, and that has never worked."""
    if service.spec.update.failure_action is not FailureAction.ROLLBACK or service.spec.is_job:
        return False
    if not service.stops_first or not survey.unsettled.get(service.key):
        return False
    each = (survey.state.tasks_in(one.key) for one in survey.state.replicas_in(service.key))
    tasks = [task for some in each for task in some if task.node]
    new = [task for task in tasks if task.revision == service.revision]
    has_worked = any(task.served_since or has_succeeded(task) for task in new)
    return 0 < len(new) < len(tasks) and not has_worked
