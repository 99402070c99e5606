"""Judges the version of a global service that no node could try before its release was done."""

from collections.abc import Iterator
from itertools import islice
from typing import Final

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.deadlines import NEW_LEADER_WAITS_MS
from controlplane.reconcilers.dependencies import unmet
from controlplane.reconcilers.failing import (
    has_just_run_long,
    why_failed,
)
from controlplane.reconcilers.quitting import ends_unlike_before
from controlplane.reconcilers.replica_tasks import (
    FAILURES_OF_A_RELEASE_MAX,
    Place,
    has_failed,
    is_over,
)
from controlplane.reconcilers.steps import size
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.updated import watch_ms
from controlplane.state.diffs import by_name
from controlplane.state.last_tasks import is_success
from controlplane.state.own_commands import EndTrial
from controlplane.state.tables import FAILURES_PER_REPLICA_MAX, Release, Service, Task
from controlplane.state.untried import is_harmless
from orb.ids import Millis, ServiceKey
from orb.lifecycle import ReleaseStatus

FAILS_FOR_MS: Final = Millis(60_000)
"""How long a replica must have been failing. When nodes return, the services that it needs start
too."""


def trials(survey: Survey) -> Iterator[EndTrial]:
    """Accept such a version once it has served, or return to the one before if it fails first."""
    for service in survey.global_services:
        release = survey.release_of(service) if service.untried_after else None
        if release is None:
            continue
        if not _has_way_back(survey, service) or _has_served(survey, service):
            yield EndTrial(service=service.key, release=release.number)
        elif _may_follow(release, service) and (why := _why_it_fails(survey, release, service)):
            yield EndTrial(service=service.key, release=release.number, failure=why)


def _has_way_back(survey: Survey, service: Service) -> bool:
    """Whether the version before does no harm and suits a node. If not, it may never have run."""
    if not is_harmless(survey.state, service):
        return False
    then = by_name(survey.state.releases[service.key.owner][service.untried_after].spec)
    return bool(survey.suitability.count(then[service.key.service].task.placement, 1))


def _has_served(survey: Survey, service: Service) -> bool:
    """Whether a task of the newest revision has passed the monitoring period, or has completed."""
    state, began, shifted = survey.state, survey.now - watch_ms(service), survey.view.jumps.shifted
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    has_quit = any(ends_unlike_before(state, one) for one in survey.kept.get(service.key, ()))
    return any(
        (is_success(service.spec, task) and not has_quit)
        or (
            task.wanted
            and survey.is_proven(task)
            and shifted(task.ready_since or Millis(0)) <= began
        )
        for task in tasks
        if task.revision == service.revision
    )


def _may_follow(release: Release, service: Service) -> bool:
    """Whether a rollback may come after this release: it is done, or has itself rolled back to the
    untried version in vain. Other releases end first, and a pause stays."""
    failed, _, _ = (release.failed_replica or "").partition("/")
    is_stuck = release.automatic and release.status is ReleaseStatus.PAUSED
    return release.status is ReleaseStatus.DONE or (is_stuck and failed == service.key.service)


def _why_it_fails(survey: Survey, release: Release, service: Service) -> str:
    """Why more replicas fail than the service allows; empty if not, or if it lacks a dependency."""
    places = (
        one for one in survey.kept.get(service.key, ()) if one.replica.home not in survey.silent
    )
    needs = (ServiceKey(*service.key.owner, one.service) for one in service.spec.depends_on)
    met_at = max((_up_since(survey, key) for key in needs), default=Millis(0))
    allowed = int(service.spec.update.max_failure_ratio * size(survey, service))
    found = filter(None, (_of_replica(survey, release, place, met_at) for place in places))
    whys = list(islice(found, allowed + 1))  # each may read all tasks of the service
    if len(whys) <= allowed:
        return ""
    return "" if any(unmet(survey, service)) else whys[0]


def _up_since(survey: Survey, key: ServiceKey) -> Millis:
    """Since when a dependency has been ready or complete; now if it is starting or silent."""
    state, times = survey.state, []
    for task in (task for one in state.replicas_in(key) for task in state.tasks_in(one.key)):
        if task.wanted:
            since = None if task.node in survey.silent else task.ready_since
            times.append(since or survey.now)
        elif is_success(state.services[key].spec, task):
            times.append(task.since)
    return min(times, default=Millis(0))


def _of_replica(survey: Survey, release: Release, place: Place, met_at: Millis) -> str:
    """Why the replica cannot run the newest revision; empty if it still may. It gets its time and
    another attempt after *met_at*, when its dependencies came up."""
    service, home, failures = place.service, place.replica.home, place.replica.failures
    if home is None or not survey.may_start(service, place.replica):
        return ""
    back_at = max(survey.state.nodes[home].status_since, met_at)
    for task in (one for one in place.wanted if one.revision == service.revision):
        is_late = _is_late(survey, service, task, back_at)
        return f"{place.replica.key.name} was not ready within the deadline" if is_late else ""
    if ends_unlike_before(survey.state, place):
        return why_failed(release, place).why  # it is not started again, so waiting shows nothing
    last = place.last
    if last is None or last.revision != service.revision or not has_failed(place, last):
        return ""
    has_failed_often = len(failures) >= FAILURES_OF_A_RELEASE_MAX and last.created_at >= back_at
    has_tried = (has_failed_often and not has_just_run_long(place)) or is_over(place, survey.now)
    first = 0 if len(failures) >= FAILURES_PER_REPLICA_MAX else min(failures, default=survey.now)
    has_lasted = survey.waited_ms(Millis(max(first, back_at))) >= FAILS_FOR_MS
    return why_failed(release, place).why if has_tried and has_lasted else ""


def _is_late(survey: Survey, service: Service, task: Task, back_at: Millis) -> bool:
    """Whether the task has made no progress for the deadline, while its node and a leader ran."""
    is_known = survey.now - survey.view.leading_since >= NEW_LEADER_WAITS_MS
    last = max(task.since, task.unready_since or Millis(0), back_at)
    waits_ms = survey.waited_ms(last)
    return is_known and not task.ready and waits_ms > allowed_ms(service)
