"""Finds the updates that a service with data awaits through other services.

Members of a database cluster may each name only the one before. If a release leaves out one of
them, those before and after it must still not stop together.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from typing import Final

from controlplane.reconcilers.cluster_members import is_member
from controlplane.reconcilers.failing import has_failed_with_newest
from controlplane.reconcilers.member_likeness import needed_healthy
from controlplane.reconcilers.replica_tasks import Place, is_over, place_of
from controlplane.reconcilers.survey import Survey
from controlplane.state.tables import Service
from orb.ids import Millis
from orb.spec import FailureAction

SERVED_MS: Final = Millis(60_000)
"""A replica that crashes after it has served for so long is expected to return as it was."""
RETURNS_WITHIN_MS: Final = Millis(60_000)
"""If it is not ready so long after that crash, it may need the new version."""


def first_links(survey: Survey, service: Service) -> list[str]:
    """The dependencies behind which it awaits updates, if it has data and has run. One that failed
    before its release and is down has nothing to lose, and that release may be its repair."""
    if not service.opened or not takes_turns(survey, service):
        return []
    state = survey.state
    places = (place_of(state, service, one.key) for one in state.replicas_in(service.key))
    is_down = service.was_failing and not any(one and _is_alive(survey, one) for one in places)
    return [] if is_down else needed_healthy(service.spec)


def takes_turns(survey: Survey, service: Service) -> bool:
    """Whether it has data. Bound folders count only for members: most hold logs or settings."""
    return service.is_stateful or is_member(survey, service)


def _is_alive(survey: Survey, place: Place) -> bool:
    """Whether the replica has served with its present task, or starts again after one crash."""
    last = place.last
    if any(task.served_since for task in place.wanted):
        return True
    if last is None or last.served_since is None or last.since - last.served_since < SERVED_MS:
        return False
    is_recent = survey.now - last.since < RETURNS_WITHIN_MS
    return is_recent and (bool(place.wanted) or not is_over(place, survey.now))


def is_given_up(survey: Survey, service: Service, places: Sequence[Place | None], of: int) -> bool:
    """Whether these *of* so many replicas have failed, and their release goes on without them."""
    release, update = survey.release_of(service), service.spec.update
    if release is None or not service.is_open:
        return False
    is_too_many = len(places) > update.max_failure_ratio * of
    if is_too_many and update.failure_action is not FailureAction.CONTINUE:
        return False
    return all(place and has_failed_with_newest(survey, release, place) for place in places)


def updates_ahead(
    services: Iterable[Service], is_updating: Callable[[Service], bool]
) -> Mapping[str, str]:
    """For the *services* of an app by name: one that *is_updating*, and that they are or need
    healthy, perhaps through others. Empty if they depend on each other in a cycle."""
    by_name = {service.key.service: service for service in services}
    needs = {name: needed_healthy(service.spec) for name, service in by_name.items()}
    try:
        order = [name for name in TopologicalSorter(needs).static_order() if name in by_name]
    except CycleError:
        return {}
    found: dict[str, str] = {}
    for name in order:
        if is_updating(by_name[name]):
            found[name] = name
        elif ahead := next((found[one] for one in needs[name] if one in found), None):
            found[name] = ahead
    return found
