"""Detects releases that make no progress."""

from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.reconcilers.allowed_time import DEADLINE_MS, allowed_ms
from controlplane.reconcilers.awaited_databases import (
    waited_until,
    with_clients,
)
from controlplane.reconcilers.braked import (
    is_braked,
    joins_braked,
    without_brake,
)
from controlplane.reconcilers.data_in_use import holders_of_data
from controlplane.reconcilers.dependencies import is_opening, unmet
from controlplane.reconcilers.first_data import awaited_services
from controlplane.reconcilers.long_stops import long_stops
from controlplane.reconcilers.recovery_wait import would_wait
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.switched_on import first_created
from controlplane.state.last_tasks import ended_by_itself, has_succeeded
from controlplane.state.shares import is_in_steps
from controlplane.state.sidecars import arrivals
from controlplane.state.tables import Release, Service, Task
from orb.ids import Millis, ServiceKey
from orb.lifecycle import Desired, NodeStatus, TaskState
from orb.spec import RestartCondition

NEW_LEADER_WAITS_MS: Final = Millis(2 * 60_000)
"""A leader declares no release late for this long after the start of its term or a sleep of its
machine: without a leader, no release could make progress. The same holds for a service whose data
has waited because of a recovery."""


def overdue(
    survey: Survey, release: Release, services: Sequence[Service], late: Sequence[Service]
) -> Service | None:
    """The first of the *late* services whose deadline has passed without progress of the release.
    Excluded are services that wait for an approval or a silent node, that are being observed or run
    a job, and those that wait for one of these."""
    last, least = release.status_since, min(map(allowed_ms, late), default=DEADLINE_MS)
    leads_ms = survey.now - survey.view.leading_since
    if survey.now - last <= least or leads_ms < min(least, NEW_LEADER_WAITS_MS):
        return None
    excused = _excused(survey, services, late)
    stuck = [service for service in late if service.key not in excused]
    if not stuck:
        return None
    progress = (_last_progress(survey, service) for service in services)
    last = without_brake(survey, release, max([last, *progress]))
    working = [*late, *(one for one in services if _is_awaited_at_work(survey, one))]
    in_time = [service for service in working if survey.now - last <= allowed_ms(service)]
    databases = [one for one in late if _awaits_database(survey, release, one)]
    in_time += with_clients(survey.state, databases)
    waiting = _with_dependents(survey, late, in_time)
    stuck.sort(key=lambda service: bool(awaited_services(survey, service)))  # the cause first
    return next((service for service in stuck if service.key not in waiting), None)


def _awaits_database(survey: Survey, release: Release, service: Service) -> bool:
    """Whether it waits for a kept database to stop, or has done so within its deadline."""
    ends = (without_brake(survey, release, at) for at in waited_until(survey, service))
    return any(survey.now - at <= allowed_ms(service) for at in ends)


def _excused(
    survey: Survey, services: Sequence[Service], late: Sequence[Service]
) -> dict[ServiceKey, None]:
    """The late services that are slow for a good reason, and those that depend on them."""
    until = max(_keeps_open_until(survey, service) for service in services)
    until = max(until, survey.view.watching_since)  # a new leader watches the release again
    slow = [one for one in late if _may_be_slow(survey, one) or _recovers(survey, one, until)]
    return _with_dependents(survey, late, slow)


def _keeps_open_until(survey: Survey, service: Service) -> Millis:
    """Until when the release waits for its work, or for the end of a step; 0 if it does not."""
    is_at_step = is_in_steps(service) and service.rollout.reached_at is not None
    is_busy = is_at_step or is_at_work(survey, service)
    return survey.now if is_busy else result_awaited_until(survey, service)


def _recovers(survey: Survey, service: Service, until: Millis) -> bool:
    """Whether it was updated, and a replica has only had trouble since. Others have kept the
    release open *until* then, which must not use up the deadline of this one."""
    began, shifted = survey.now - allowed_ms(service), survey.view.jumps.shifted
    if not until or until < began or is_in_steps(service) or not survey.unsettled.get(service.key):
        return False
    new = [task for task in _tasks(survey, service) if task.revision == service.revision]
    return any(task.served_since for task in new) and all(
        task.revision == service.revision
        and (task.ready or shifted(task.unready_since or task.created_at) >= began)
        for task in _tasks(survey, service)
        if task.wanted
    )


def _with_dependents(
    survey: Survey, late: Sequence[Service], those: Sequence[Service]
) -> dict[ServiceKey, None]:
    """*those*, and the *late* services that depend on them or wait for their data or tasks."""
    found = {service.key: None for service in those}
    closed = [service for service in late if service.opened != service.revision]
    waits = {
        service.key: [key for key, _ in unmet(survey, service)]
        + [*survey.data_moves.former_users(service)]
        for service in closed
    }
    waits |= {one.key: awaited_services(survey, one) for one in late if one.key not in waits}
    while more := [k for k, on in waits.items() if k not in found and any(o in found for o in on)]:
        found.update(dict.fromkeys(more))
    return found


def _may_be_slow(survey: Survey, service: Service) -> bool:
    if is_in_steps(service) and service.rollout.reached_at is not None:
        return True
    if _waits_for_brake(survey, service) or _has_waited_for_recovery(survey, service):
        return True
    return is_at_work(survey, service) or _is_on_silent_nodes(survey, service)


def _has_waited_for_recovery(survey: Survey, service: Service) -> bool:
    """Whether its new tasks could not start until a moment ago, because of their data."""
    if survey.now - survey.view.data_waited_at >= min(allowed_ms(service), NEW_LEADER_WAITS_MS):
        return False
    return any(would_wait(survey, task, service.revision) for task in _tasks(survey, service))


def _waits_for_brake(survey: Survey, service: Service) -> bool:
    """Whether the brake holds up its data, or a replica while all other new tasks work."""
    if survey.state.brake_since is None:
        return False
    holders = holders_of_data(survey, service) if service.opened != service.revision else ()
    leaving = (task for task in holders if not task.wanted or task.replica.owner == service.key)
    if any(task.node in survey.silent for task in leaving):
        return True
    wanted = (task for task in _tasks(survey, service) if task.wanted)
    new = [task for task in wanted if task.revision == service.revision]
    others = [task for task in new if not joins_braked(survey, task)]
    is_held_up = any(is_braked(survey, place) for place in survey.kept.get(service.key, ()))
    return (is_held_up or len(others) < len(new)) and all(map(survey.is_proven, others))


def _is_on_silent_nodes(survey: Survey, service: Service) -> bool:
    """Whether a new task is on a node that does not answer, which is not the release's fault. It is
    replaced when the node is given up, which the brake may delay."""
    nodes = (
        survey.node_of(task)
        for task in _tasks(survey, service)
        if task.wanted and task.revision == service.revision
    )
    return any(node is not None and node.status is not NodeStatus.READY for node in nodes)


def is_at_work(survey: Survey, service: Service) -> bool:
    """Whether a job of the service runs; its result is known only when it ends."""
    return service.spec.is_job and _runs(survey, service)


def _is_awaited_at_work(survey: Survey, service: Service) -> bool:
    """Whether others wait for it to complete. It counts as ready meanwhile, and so is not late."""
    return service.key in survey.awaited and _runs(survey, service)


def result_awaited_until(survey: Survey, service: Service) -> Millis:
    """How long a release watches a running migration although no changed service is held up by it.
    That ends at the deadline without a failure, because a rollback would stop it halfway."""
    can_complete = service.spec.restart.condition is not RestartCondition.ANY
    if not can_complete or not _is_awaited_at_work(survey, service):
        return Millis(0)
    return Millis(survey.view.jumps.shifted(_last_progress(survey, service)) + allowed_ms(service))


def _runs(survey: Survey, service: Service) -> bool:
    return any(task.wanted and task.state is TaskState.RUNNING for task in _tasks(survey, service))


def _last_progress(survey: Survey, service: Service) -> Millis:
    """When the revision was opened, a new task last became ready, got a sidecar, completed or
    looked for a path, or any was lost with its node: the release may have had to wait for that."""
    if is_opening(survey, service):
        return survey.now
    tasks = list(_tasks(survey, service))
    new = [task for task in tasks if task.revision == service.revision]
    served = (task.served_since for task in new if task.served_since is not None)
    done = (task.since for task in new if has_succeeded(task) or _has_looked(survey, task))
    lost = (task.since for task in tasks if task.state is TaskState.LOST)
    joined = (at for task in new if task.served_since for at in arrivals(survey.state, task))
    worked = _interrupted_at(survey, service, new)
    last = max(service.rollout.began_at, service.since, *served, *joined, *done, *lost, *worked)
    last = max([last, *first_created(survey, service)])
    return max([last, *long_stops(survey, service, last)])


def _interrupted_at(survey: Survey, service: Service, tasks: Sequence[Task]) -> Iterator[Millis]:
    """Until when the *tasks* of a job ran that a drain has stopped, or that were one of a limited
    number of attempts. Unlimited attempts do not count: only the deadline ends them."""
    policy = service.spec.restart
    is_limited = policy.attempts_max > 0 and not policy.window_ms
    for task in tasks if service.spec.is_job else ():
        has_run = task.served_since is not None or task.started_at is not None
        if has_run and (task.drained or (is_limited and ended_by_itself(task))):
            yield _ran_until(survey, task)


def _ran_until(survey: Survey, task: Task) -> Millis:
    """A stop counts only for its grace period: it may hang."""
    if task.state is not TaskState.STOPPING:
        return task.since if task.ended else survey.now
    grace_ms = survey.state.spec_of(task).container.stop_ms_max
    return Millis(min(survey.now, survey.view.jumps.shifted(task.since) + grace_ms))


def _has_looked(survey: Survey, task: Task) -> bool:
    """Whether it has ruled out one more node for its paths, which had to pull the image first."""
    is_no_attempt = task.state is TaskState.FAILED and task.desired is Desired.STOP
    return is_no_attempt and task.node in survey.state.replicas[task.replica].lacks


def _tasks(survey: Survey, service: Service) -> Iterator[Task]:
    for replica in survey.state.replicas_in(service.key):
        yield from survey.state.tasks_in(replica.key)
