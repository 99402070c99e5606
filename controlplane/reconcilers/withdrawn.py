"""Replaces the tasks of a canary that a newer release with steps has withdrawn.

Where such a task has replaced the old one, nothing else would end it before a step reaches its
replica. The replica returns to the last good revision. If it has data, it gets the newest one.
"""

from collections.abc import Sequence
from dataclasses import replace

from controlplane.reconcilers.dependencies import is_opening
from controlplane.reconcilers.fitting import why_it_fits_nowhere
from controlplane.reconcilers.replica_tasks import Place, is_over, next_try_at, stops_first
from controlplane.reconcilers.returning import has_failed_canary, has_finished_with, is_withdrawn
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.updated import has_data
from controlplane.state.last_tasks import ended_by_itself
from controlplane.state.tables import Service
from orb.lifecycle import ReleaseStatus


def to_replace(survey: Survey, service: Service, places: Sequence[Place]) -> list[Place]:
    """The replicas whose withdrawn tasks are replaced now, each with the revision to get."""
    state = survey.state
    found = [
        place
        for place in places
        if place.wanted and all(is_withdrawn(state, service, task) for task in place.wanted)
    ]
    stays_at = _target(survey, service, places) if found else None
    if stays_at is None:
        return []
    targets = (replace(place, stays_at=stays_at) for place in found)
    due = [place for place in targets if _may_try(survey, place)]
    if not service.stops_first:
        return due
    down = [place for place in due if not any(task.ready for task in place.wanted)]
    if any(_could_not_return(place, stays_at) for place in places):
        return down  # the others would get the newest revision too, outside of its steps
    return down or due[: _may_stop(survey, service, places)]


def _could_not_return(place: Place, revision: int) -> bool:
    """Whether a task of the older *revision* has failed to start during this release."""
    tried = (t for t in place.ended if t.revision == revision and t.since >= place.service.since)
    return any(ended_by_itself(task) and task.served_since is None for task in tried)


def _target(survey: Survey, service: Service, places: Sequence[Place]) -> int | None:
    """The older revision to return to, or 0 for the newest; None if the replicas stay as they are.
    The newest must have reached its step first."""
    release, good = survey.release_of(service), survey.retained_revision(service)
    status = survey.status_for(service)
    if release is None or good is None or release.paused_by:
        return None
    if status is ReleaseStatus.FAILED:
        may_return = has_failed_canary(service, status)
        return good if may_return and not has_data(survey.state, service, good) else None
    if is_opening(survey, service):
        return None  # its first step chooses replicas in the next pass
    if not has_data(survey.state, service, good):
        return good
    old = (task for place in places for task in place.wanted if task.revision != service.revision)
    if all(is_withdrawn(survey.state, service, task) for task in old):
        return None  # the newest would get all requests before its first step has passed
    is_reached = service.opened == service.revision and service.rollout.reached_at is not None
    return 0 if is_reached and status is ReleaseStatus.ROLLING else None


def _may_try(survey: Survey, place: Place) -> bool:
    if not survey.may_start(place.service, place.replica) or survey.now < next_try_at(place):
        return False
    if has_finished_with(survey.state, place, place.revision, survey.now):
        return False
    is_beside = not stops_first(survey.state, place)
    return is_beside or not why_it_fits_nowhere(survey, place, place.revision)


def _may_stop(survey: Survey, service: Service, places: Sequence[Place]) -> int:
    """How many replicas that serve may stop now: within `parallelism`, but not the last old one."""
    down = sum(
        not any(map(survey.is_proven, place.wanted))
        for place in places
        if service.is_stateful or _is_expected(survey, place)
    )
    replicas = survey.state.replicas_in(service.key)
    kept = (one.key for one in replicas if survey.keeps(service, one))
    tasks = ([task for task in survey.state.tasks_in(key) if task.wanted] for key in kept)
    old = ([task for task in some if task.revision != service.revision] for some in tasks)
    serving = sum(any(map(survey.is_proven, some)) for some in old)
    parallelism = service.spec.update.parallelism
    return max(0, min(serving - 1, parallelism - down if parallelism else serving))


def _is_expected(survey: Survey, place: Place) -> bool:
    """Whether the replica should serve soon."""
    may_run = survey.may_start(place.service, place.replica) and not survey.lacks_node(place)
    return may_run and not is_over(place, survey.now)
