"""The health of a service, for which `apply` and `wait` wait."""

from collections.abc import Iterator
from enum import StrEnum
from typing import Final

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.copies import HAND_OVER_AFTER_MS
from controlplane.reconcilers.delay_reasons import awaited_stop, stuck_at
from controlplane.reconcilers.fitting import allowed_nodes, finds_node
from controlplane.reconcilers.releases import has_converged, is_settled
from controlplane.reconcilers.replica_tasks import Place, has_failed, is_over
from controlplane.reconcilers.steps import newest_ready, settling_ms, size
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.preempt import why_displaced
from controlplane.state import colocation, taken_copies
from controlplane.state.kept_databases import is_kept, why_kept
from controlplane.state.last_tasks import is_good_end, is_periodic
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Service, Task
from orb.ids import Millis
from orb.lifecycle import TaskState

STAYS_MS: Final = Millis(6_000)
"""How long the newest task must have been ready. New revisions are monitored for longer; this is
for first releases and for services that were undone or scaled."""
RETURN_STAYS_MS: Final = Millis(60_000)
"""The same for the tasks of a rollback, unless their monitoring period is shorter. Commands wait
for it, so it must be far below their timeout."""
FAILURES_MAX: Final = 3
"""Failures within FAILURES_MS after which a replica that is not ready is failing."""
FAILURES_MS: Final = Millis(5 * 60_000)
FINDS_NODE_MS: Final = Millis(30_000)
"""How long a task may wait for a node before its replica is failing."""
STOPS_MS: Final = Millis(2 * 60_000)
"""How long a stop may exceed its grace period before a replica that waits for it is failing."""


class Health(StrEnum):
    """The health of a service."""

    HEALTHY = "healthy"
    """All replicas that can run have been ready for a while; jobs have completed."""
    WATCHED = "watched"
    """All are ready, but the newest task not for long enough."""
    STARTING = "starting"
    """Some replicas are not ready yet."""
    FAILING = "failing"
    """More replicas than allowed will not become ready by themselves."""


def health_of(survey: Survey, service: Service) -> tuple[Health, str]:
    """The health of the service, and the reason if it is failing."""
    places = [
        place for place in survey.unsettled.get(service.key, ()) if not is_settled(survey, place)
    ]
    failing = [(place, why) for place in places if (why := _why_failing(survey, place))]
    if len(failing) > service.spec.update.max_failure_ratio * size(survey, service):
        return Health.FAILING, failing[0][1]
    if len(failing) < len(places) or not (failing or has_converged(survey, service)):
        waits_too_long = survey.waited_ms(service.since) > allowed_ms(service)
        if service.opened != service.revision and waits_too_long:
            return Health.FAILING, stuck_at(survey, service, places).why
        return Health.STARTING, ""
    if survey.now < _watched_until(survey, service):
        return Health.WATCHED, ""
    return Health.HEALTHY, ""


def _watched_until(survey: Survey, service: Service) -> Millis:
    """When its newest task has been ready for long enough. A rollback is done as soon as it is
    ready, but the former version may crash on what the failed one has left."""
    if service.spec.is_job or is_in_steps(service):
        return Millis(0)
    release, ready = survey.release_of(service), newest_ready(survey.state, service)
    stays = STAYS_MS
    if release is not None and release.automatic and service.release == release.number:
        is_its_task = release.at <= ready <= release.status_since + FAILURES_MS
        stays = RETURN_STAYS_MS if is_its_task else STAYS_MS
    return Millis(survey.view.jumps.shifted(ready) + min(settling_ms(service), stays))


def _why_failing(survey: Survey, place: Place) -> str:
    """Why a replica will not become ready by itself; empty if it may."""
    for task in (*place.wanted, *place.stopping):
        if is_kept(survey.state, task, survey.now):
            return why_kept(place.replica.key.name, task.node)
    return next(_failures(survey, place), "") or next(_delays(survey, place), "")


def _failures(survey: Survey, place: Place) -> Iterator[str]:
    name, last = place.replica.key.name, place.last
    recent = [at for at in place.replica.failures if survey.now - at <= FAILURES_MS]
    said = "" if last is None else f": {last.message or f'exit code {last.exit_code}'}"
    if len(recent) >= FAILURES_MAX:
        where = "" if last is None or last.node is None else f", last on {last.node}"
        yield f"{name} failed {len(recent)} times{where}{said}"
    is_at_its_end = last is not None and not place.wanted and is_over(place, survey.now)
    if is_at_its_end and last is not None and not is_good_end(place.service.spec, last):
        yield f"{name} failed, and its restart policy allows no further attempt{said}"
    if _awaits_run_after_failure(place):
        yield f"the last run of {name} failed{said}"


def _awaits_run_after_failure(place: Place) -> bool:
    """Whether it is a periodic task whose newest revision has failed in its last run."""
    last, service = place.last, place.service
    if last is None or place.wanted or last.revision != service.revision:
        return False
    return is_periodic(service.spec) and has_failed(place, last)


def _delays(survey: Survey, place: Place) -> Iterator[str]:
    name = place.replica.key.name
    if (stop := awaited_stop(survey, place)) is not None and _is_overdue(survey, stop[0]):
        yield f"{stop[1]}, which is overdue"
    for task in place.wanted:
        age = survey.waited_ms(task.since)
        if task.state is TaskState.NEW:
            if age > _finds_node_ms(survey, task) and not _is_about_to_get_room(survey, place):
                before = why_displaced(survey.state, place.replica.key)
                yield f"no node takes {name}{f': {before}' if before else ''}"
        elif not task.ready and age > allowed_ms(place.service):
            yield f"{name} does not become ready{f': {task.message}' if task.message else ''}"


def _finds_node_ms(survey: Survey, task: Task) -> int:
    """A replica whose copy another one has taken must first wait for the hand-over."""
    state, key = survey.state, task.replica
    unit = (key, *colocation.group(state, key)) if state.taken_on else ()
    is_taken = any(taken_copies.node_of(state, one) for one in unit)
    return FINDS_NODE_MS + (HAND_OVER_AFTER_MS if is_taken else 0)


def _is_overdue(survey: Survey, task: Task) -> bool:
    most = survey.state.spec_of(task).container.stop_ms_max + STOPS_MS
    return task.state is TaskState.STOPPING and survey.waited_ms(task.since) > most


def _is_about_to_get_room(survey: Survey, place: Place) -> bool:
    """Whether it fits once stopping tasks have ended, and some are stopping or may just have."""
    if any(task.node for task in place.wanted) or not finds_node(survey, place):
        return False
    release = survey.release_of(place.service)
    if release is not None and 0 <= survey.now - release.status_since <= FINDS_NODE_MS:
        return True
    nodes = (node for node in allowed_nodes(survey, place) if node.schedulable)
    return any(not task.wanted for node in nodes for task in survey.state.tasks_at(node.name))
