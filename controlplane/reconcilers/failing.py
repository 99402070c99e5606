"""Decides when a replica has failed with the new revision of its service, and explains it."""

from typing import Final, NamedTuple

from controlplane.reconcilers import slow_dependencies
from controlplane.reconcilers.quitting import ends_unlike_before
from controlplane.reconcilers.replica_tasks import (
    FAILURES_OF_A_RELEASE_MAX,
    Place,
    has_completed,
    has_failed,
    is_between_runs,
    is_over,
    place_of,
)
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.reconcilers.updated import watch_ms
from controlplane.state import colocation
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import has_been_good, last_done
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.lost_work import is_awaited, is_one_time
from controlplane.state.replicas import HEALTHY_AFTER_MS
from controlplane.state.shares import steps_of
from controlplane.state.tables import ENDED_TASKS_PER_REPLICA_MAX, Release, Service, State, Task
from orb.colocation import service_in
from orb.ids import Millis, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.one_time_work import is_asked_for_health
from orb.sidecars import scaled_with
from orb.spec import FailureAction

RELAPSES: Final = 3
"""Consecutive tasks of a replica that fail after the monitoring period: a relapse."""
LIVED_MS: Final = Millis(5_000)
"""A task that was ready for less may have failed because of something missing at its start."""
RELAPSE_MS: Final = Millis(10 * 60_000)
"""How long after its end a release can still be undone because of a relapse."""

FAILED_AFTER_MS: Final = Millis(10_000)
"""The minimum age of a release that has failed: many services fail a few times until their
dependencies are up."""

assert RELAPSES <= ENDED_TASKS_PER_REPLICA_MAX  # noqa: S101 - what is counted is kept


class Failure(NamedTuple):
    """Why a release failed, or makes no progress."""

    why: str
    replica: str | None = ""
    """The failed replica, such as `web/1`; empty if not a single one, None if nothing failed."""


NO_FAILURE: Final = Failure("", None)


def has_failed_with_newest(survey: Survey, release: Release, place: Place) -> bool:
    """Whether the new revision cannot run here, or failed during the monitoring period."""
    if not place.ended or not survey.keeps(place.service, place.replica):
        return False
    if has_quit(survey, place) and not gets_another_try(survey, place):
        return True
    return _has_tried_enough(survey, release, place) or _failed_while_monitored(
        survey, release, place
    )


def has_quit(survey: Survey, place: Place) -> bool:
    """Whether the new version of a server has ended with exit code 0, and is not started again."""
    release = survey.release_of(place.service) if ends_unlike_before(survey.state, place) else None
    return release is not None and is_watched(survey.state, release, place.service)


def has_done_its_work(survey: Survey, place: Place) -> bool:
    """Whether the newest revision has completed here, and its exit code 0 was no failure."""
    if is_between_runs(place):
        return True
    if place.last is None or not has_completed(place, survey.now):
        return False
    return not (has_failed(place, place.last) or has_quit(survey, place))


def joins_failed(survey: Survey, release: Release, place: Place) -> bool:
    """Whether the replica cannot run because one that it joins, directly or not, has failed and has
    no task. Each attempt of that one starts it again, which must not keep the release open. Only a
    service that has changed counts: the release is not judged by the failures of others."""
    state, good = survey.state, last_done(survey.state, release.app, release.number)
    above = [*colocation.leaders(state, place.replica.key)]
    for key in above:
        leader = place_of(state, state.services[key.owner], key)
        if leader is None or any(task.node is not None for task in leader.wanted):
            continue
        has_changed = good is None or leader.service.release > good.number
        if has_changed and has_failed_with_newest(survey, release, leader):
            return True
        above += [one for one in colocation.leaders(state, key) if one not in above]
    return False


def _has_tried_enough(survey: Survey, release: Release, place: Place) -> bool:
    """Whether enough attempts with this revision failed, and none is in progress."""
    last, service = place.last, place.service
    if last is None or last.revision != service.revision or place.count(service.revision):
        return False
    if not has_failed(place, last):
        return False
    made_at = min(release.at, last.created_at) if last.revision == release.number else release.at
    tries = sum(at >= made_at for at in place.replica.failures)  # a new leader may be behind
    is_tried = release.status is ReleaseStatus.ROLLING  # it may be a retry, long after it was made
    began_at = release.status_since if is_tried else release.at
    is_old_enough = survey.now - began_at >= FAILED_AFTER_MS
    if tries >= FAILURES_OF_A_RELEASE_MAX and is_old_enough and not has_just_run_long(place):
        has_had_a_chance = last.created_at > slow_dependencies.started_at(survey, service)
        if has_had_a_chance:
            return True
    is_work = service.spec.is_job or bool(last.fails_as) or is_awaited(survey.state, service)
    is_work = is_work or is_one_time(survey.state, service.spec, last)
    was_interrupted = is_work and last.created_at >= began_at  # that is not among its failures
    return (tries > 0 or was_interrupted) and is_over(place, survey.now)


def has_just_run_long(place: Place) -> bool:
    """Whether too few attempts have failed since a long one. Work keeps the failures before that
    one only for its `max_attempts`."""
    own = [t for t in place.ended if t.revision == place.service.revision and has_failed(place, t)]
    return any(t.was_ready_ms >= HEALTHY_AFTER_MS for t in own[1 - FAILURES_OF_A_RELEASE_MAX :])


def _failed_while_monitored(survey: Survey, release: Release, place: Place) -> bool:
    """Whether a task that was already proven failed during the monitoring period."""
    service = place.service
    return is_watched(survey.state, release, service) and any(
        task.revision == service.revision
        and task.since >= release.status_since
        and task.since in place.replica.failures  # else it was lost with its node
        and has_failed(place, task)
        and PROVE_MS <= _served_ms(task) <= watch_ms(service)
        and _was_its_own_fault(survey, service, task)
        for task in place.ended
    )


def gets_another_try(survey: Survey, place: Place) -> bool:
    """Whether a release retries a replica that failed before it started, even if the restart policy
    allows no further attempt. This applies to what an earlier failed release left broken, and to
    its own tasks when it is resumed. Lost work is only repeated by what a person did after that."""
    service, last, release = place.service, place.last, survey.release_of(place.service)
    if release is None or last is None or release.status is not ReleaseStatus.ROLLING:
        return False
    if last.abandoned and (release.automatic or last.since >= release.status_since):
        return False
    good = last_done(survey.state, release.app, release.number)
    is_left = service.release > (0 if good is None else good.number)
    # The clock of a new leader may be behind the time of the release.
    is_first_try = last.revision == release.number and release.status_since == release.at
    is_older = last.created_at < release.status_since and not is_first_try
    is_from_before = last.revision == service.revision and is_older
    return is_left and is_from_before and (has_failed(place, last) or has_quit(survey, place))


def has_ended_within(survey: Survey, release: Release, period_ms: int) -> bool:
    """Whether the release is surely so recent. A clock that is set back makes old ones seem new."""
    return survey.view.jumps.greatest_age_ms(release.status_since, survey.now) <= period_ms


def may_relapse(survey: Survey, service: Service) -> bool:
    """Whether a replica has enough ended tasks for `relapse` to find something."""
    return service.spec.update.failure_action is FailureAction.ROLLBACK and any(
        len(place.ended) >= RELAPSES for place in survey.unsettled.get(service.key, ())
    )


def relapse(survey: Survey, release: Release, service: Service) -> Failure | None:
    """Why a completed release has failed after all; None if it has not.

    Its tasks run longer than the monitoring period and then fail repeatedly, which cannot be
    detected earlier. Excluded are services that ran well at first, because they may only have lost
    a dependency, and those that already failed before the release.
    """
    places = survey.unsettled.get(service.key, ())
    if not places or service.was_failing or not watch_ms(service):
        return None
    if not is_watched(survey.state, release, service):
        return None
    for place in places:
        last = place.ended[-RELAPSES:]
        has_relapsed = len(last) == RELAPSES and all(_has_relapsed(place, task) for task in last)
        if has_relapsed and not was_added(release, place) and _was_never_stable(place, release):
            times = f"{RELAPSES} times since its release, last on {last[-1].node}"
            name = place.replica.key.name
            return Failure(f"{name} was ready and then failed {times}: {_words(last[-1])}", name)
    return None


def failed_at_first(survey: Survey, release: Release, place: Place) -> bool:
    """Whether a replica of an app's first release, which is not monitored, has used up its attempts
    and first failed within the time of the monitoring period."""
    failures = [at for at in place.replica.failures if at >= release.status_since]
    is_early = bool(failures) and failures[0] - release.status_since <= watch_ms(place.service)
    return (
        is_early
        and not (place.last and place.last.abandoned)  # its version is not at fault
        and not has_completed(place, survey.now)  # the release would recover at once
        and not was_added(release, place)
        and survey.keeps(place.service, place.replica)
        and _has_tried_enough(survey, release, place)
    )


def was_added(release: Release, place: Place) -> bool:
    """Whether autoscaling added this replica to those in the release. If it fails while the others
    serve, the cause may be a lack of resources."""
    declared = by_name(release.spec)
    spec = declared.get(place.service.key.service)
    spec = spec and (scaled_with(spec, declared) or spec)
    if spec is None or spec.autoscale is None:
        return False
    return place.number > max(1, spec.autoscale.bounded(spec.replicas))


def _has_relapsed(place: Place, task: Task) -> bool:
    service = place.service
    return (
        task.revision == service.revision
        and task.since in place.replica.failures
        and has_failed(place, task)
        and not has_succeeded(task)
        and _served_ms(task) >= max(watch_ms(service), LIVED_MS)
    )


def _was_never_stable(place: Place, release: Release) -> bool:
    """Whether its first task after the release ended as soon as the later ones did."""
    first = next((at for at in place.replica.failures if at >= release.status_since), None)
    shortest = min(map(_served_ms, place.ended[-RELAPSES:]))
    return first is not None and first - release.status_since <= 2 * shortest


def is_watched(state: State, release: Release, service: Service) -> bool:
    """Whether new tasks are monitored before the release is done: only if an earlier good release
    exists, and this one does not return to it."""
    good = last_done(state, release.app, release.number)
    if good is None or not _is_newer(state, service, good):
        return False
    return not (release.restores and has_been_good(state, service.key, service.spec))


def _is_newer(state: State, service: Service, good: Release) -> bool:
    """Whether the service got its revision after the *good* release. Times alone do not tell: after
    the leader's clock was set back, they are equal or in the wrong order."""
    made = state.releases[good.app].get(service.revision)
    is_made_later = made is not None and made.number > good.number and service.since >= made.at
    return is_made_later or service.since > good.at


def _was_its_own_fault(survey: Survey, service: Service, task: Task) -> bool:
    """Whether the revision caused the failure. With a health check, it did. Without one, the task
    may have failed because another service of its app started only later. A task that succeeds
    repeatedly is meant to end."""
    spec = survey.state.specs[service.key, service.revision]
    if steps_of(service) or is_asked_for_health(spec):
        return True
    if has_succeeded(task):
        return False
    return not any(
        _came_after(survey.state, ServiceKey(*service.key.owner, name), task)
        for name in survey.state.services_of_app.get(service.key.owner, ())
        if name != service.key.service
    )


def _came_after(state: State, other: ServiceKey, task: Task) -> bool:
    """Whether a task of the other service became ready only after this one, or is not ready."""
    since = task.served_since
    return any(
        each.wanted and (each.served_since is None or since is None or each.served_since > since)
        for replica in state.replicas_in(other)
        for each in state.tasks_in(replica.key)
    )


def _served_ms(task: Task) -> int:
    return -1 if task.served_since is None else task.since - task.served_since


def why_failed(release: Release, place: Place) -> Failure:
    """The message, such as `web/1 failed 3 times, last on n2: exit code 1`."""
    last, name = place.last, place.replica.key.name
    if last is None:
        return Failure(f"{name} failed", name)
    tries = len([at for at in place.replica.failures if at >= release.at])
    where = f" on {last.node}" if last.node else ""
    times = "failed" if tries <= 1 else f"failed {tries} times, last"
    return Failure(f"{name} {times}{where}: {_words(last)}{_in_same_network(place, last)}", name)


def _in_same_network(place: Place, failed: Task) -> str:
    """What may help a sidecar that has failed beside its old task; else empty. Only its program
    knows whether it listens."""
    service = place.service
    old = (task for task in place.wanted if task.revision != failed.revision)
    is_beside = bool(failed.beside) and any(task.beside == failed.beside for task in old)
    joins = service_in(service.spec.task.container.networking.mode)
    if not (is_beside and joins) or failed.exit_code is None or service.stops_first:
        return ""
    remedy = f"give {service.key.service} `order: stop-first` in `update_config`"
    return f" (its old task runs in the same network: if both need one port, {remedy})"


def _words(task: Task) -> str:
    """Why a task failed."""
    if task.message:
        return task.message
    if task.exit_code == 0:  # only for a service that must keep running
        return 'it ended with exit code 0; if it is meant to run once, give it `restart: "no"`'
    return "it did not start" if task.exit_code is None else f"exit code {task.exit_code}"
