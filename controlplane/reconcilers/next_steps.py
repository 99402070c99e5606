"""Explains what a replica without a task waits for."""

from typing import Final, NamedTuple

from controlplane.reconcilers.dependencies import awaited_at_start, starts_no_tasks, waits_for
from controlplane.reconcilers.last_attempts import saves_last_attempt
from controlplane.reconcilers.replica_tasks import (
    Place,
    is_between_runs,
    is_over,
    next_try_at,
    place_of,
    stops_first,
)
from controlplane.reconcilers.survey import Survey
from controlplane.state.last_tasks import is_good_end
from controlplane.state.tables import Service
from orb.ids import ReplicaKey


class Next(NamedTuple):
    """The next step of a replica without a wanted task."""

    words: str
    """The text for people; empty if there is nothing to report."""
    is_timed: bool = False
    """Whether the text counts seconds, so that it soon changes."""
    lacks_attempts: bool = False
    """Whether the replica stays down because it has no attempt left, or only one."""


NOTHING: Final = Next("")


def what_next(survey: Survey, key: ReplicaKey) -> str:
    """The next step of a replica without a wanted task; empty if there is nothing to report."""
    return next_step(survey, key).words


def next_step(survey: Survey, key: ReplicaKey) -> Next:
    """Like `what_next`, with the information whether the text counts seconds."""
    service = survey.state.services.get(key.owner)
    if service is None:
        return NOTHING
    if what := awaited_at_start(survey, service):
        return Next(f"waits for {what}")
    found = place_of(survey.state, service, key)
    if found is None or not service.opened:
        return Next(waits_for(survey, service) or "")
    if found.wanted:
        return NOTHING
    if starts_no_tasks(survey, service):
        return Next(waits_for(survey, service) or "")
    return _of_a_place(survey, service, found)


def _of_a_place(survey: Survey, service: Service, place: Place) -> Next:
    if not survey.keeps(service, place.replica):
        return NOTHING if place.stopping else Next("it is no longer needed")
    if place.last is not None and is_over(place, survey.now):
        is_done = is_good_end(service.spec, place.last)
        words = "it has completed" if is_done else "its restart policy allows no further attempt"
        return Next(words, lacks_attempts=not is_done)
    if not survey.may_start(service, place.replica):
        return Next(f"it waits until node {place.replica.home} takes tasks")
    if place.stopping and stops_first(survey.state, place):
        return Next("its old task must stop first")
    if saves_last_attempt(survey, place):
        return Next("its last attempt waits for the services it depends on", lacks_attempts=True)
    wait = next_try_at(place) - survey.now
    what = "run" if is_between_runs(place) else "try"
    return Next(f"next {what} in {-(-wait // 1000)} s", is_timed=True) if wait > 0 else NOTHING
