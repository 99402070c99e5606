"""Keeps the last of a replica's `max_attempts` until the services that it requires are back.

After a reboot all services start at once. One that exits without its database would use up its
attempts within seconds, and stay down once the database has replayed its log.
"""

from operator import attrgetter
from typing import Final

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.unhealthy import down_dependencies
from controlplane.state.former_revisions import last_done
from controlplane.state.last_tasks import attempts, ended_by_itself
from controlplane.state.records import Cause
from controlplane.state.replicas import HEALTHY_AFTER_MS
from controlplane.state.tables import Service, State, Task
from orb.ids import Millis, ServiceKey

WAIT_MS_MAX: Final = Millis(5 * 60_000)
"""After this time the attempt is made anyway: the other service may itself wait for this one."""


def saves_last_attempt(survey: Survey, place: Place) -> bool:
    """Whether the replica waits. Not before a restart has failed, because it may do without the
    other service, and not with a new revision, whose release must learn of its failure."""
    state, service, last = survey.state, place.service, place.last
    if last is None or service.spec.is_job:
        return False
    if not 0 < service.spec.restart.attempts_max == len(attempts(place.replica, place.ended)):
        return False
    app = state.apps[service.key.owner]
    good = last_done(state, app.key, app.release + 1)
    if good is None or not last.revision == service.revision <= good.number:
        return False
    youngest = max(place.ended, key=lambda task: task.id)  # a stand-in ends before the old task
    if not any(_has_just_failed(survey, service, task) for task in (last, youngest)):
        return False
    return not all(_only_fails_its_check(state, one) for one in down_dependencies(state, service))


def waits_for_engine(state: State, place: Place, out: Task) -> bool:
    """Whether the last attempt is kept until the engine of the task that is *out* returns. Its
    stand-ins have failed, perhaps for want of a database that is out with the same engine."""
    policy = place.service.spec.restart
    youngest = max(place.ended, key=attrgetter("id"), default=out)
    if policy.window_ms or youngest.id <= out.id or not ended_by_itself(youngest):
        return False
    if not 0 < policy.attempts_max <= len(attempts(place.replica, place.ended)):
        return False
    others = state.tasks_at(out.node) if out.node else ()
    return any(x.wanted and not x.ready and x.replica.owner != out.replica.owner for x in others)


def _has_just_failed(survey: Survey, service: Service, task: Task) -> bool:
    """Whether the task has failed recently. With a single attempt, only a restart counts. That
    leaves the attempt if the end before it was no failure, as in a reboot."""
    if not ended_by_itself(task) or task.revision != service.revision:
        return False
    is_retry = task.cause in {Cause.RESTART, Cause.STAND_IN}
    has_lasted = task.was_ready_ms >= HEALTHY_AFTER_MS
    if service.spec.restart.attempts_max == 1 and (has_lasted or not is_retry):
        return False
    return 0 <= survey.waited_ms(task.since) < WAIT_MS_MAX


def _only_fails_its_check(state: State, service: ServiceKey) -> bool:
    """Whether a task that has been ready still runs. Its check may need the replica that waits."""
    return any(
        task.wanted and task.served_since is not None and not task.ready
        for replica in state.replicas_in(service)
        for task in state.tasks_in(replica.key)
    )
