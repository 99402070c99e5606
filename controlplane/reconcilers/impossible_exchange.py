"""Finds reasons not to begin an exchange of data: its services all stop before any starts."""

from collections.abc import Iterator
from itertools import chain

from controlplane.reconcilers.data_moves import Services
from controlplane.reconcilers.fitting import objections, why_it_finds_no_data
from controlplane.reconcilers.replica_tasks import Place, has_succeeded, runs_once
from controlplane.reconcilers.returning import was_scaled_away
from controlplane.reconcilers.survey import Survey
from controlplane.state import releases
from controlplane.state.former_revisions import is_outgoing
from orb.ids import ServiceKey


def why_exchange_waits(survey: Survey, ring: Services) -> str | None:
    """Why the services may not begin to exchange data: one of them would find its new data on
    several nodes, or no node after it has stopped. The latter does not hold up a repair."""
    kept = [place for key in ring for place in survey.kept.get(key, ()) if place.wanted]
    for why in filter(None, (why_it_finds_no_data(survey, place) for place in kept)):
        return f"waits for its data: {why}"
    if any(_may_be_repaired(survey, key) for key in ring):
        return None
    stopping = [place for place in kept if _runs_with_left_data(survey, place)]
    if not any(objections(survey, stopping, kept)):
        return None
    going = chain(kept, _changing(survey))  # these may wait for the exchange in turn
    return next((f"waits for a node: {why}" for why in objections(survey, stopping, going)), None)


def _may_be_repaired(survey: Survey, key: ServiceKey) -> bool:
    """Whether the exchange may bring a service back: it is down, or a rollback or an undo finds one
    of its replicas down."""
    places = survey.kept.get(key, ())
    if not any(_is_down(survey, place) for place in places):
        return False
    release = releases.current(survey.state, key.owner)
    is_return = release is not None and release.restores > 0
    return is_return or not any(task.ready for place in places for task in place.wanted)


def _is_down(survey: Survey, place: Place) -> bool:
    """Whether the replica does not serve. Work that has completed is not down, nor is a replica
    that was added with the exchange, also if it had tasks before a scale-down."""
    if any(task.ready for task in place.wanted) or was_scaled_away(survey.state, place):
        return False
    if runs_once(place.service.spec) and place.last is not None and has_succeeded(place.last):
        return False
    tasks = (*place.wanted, *place.stopping, *place.ended)
    return any(task.created_at < place.service.since for task in tasks)


def _runs_with_left_data(survey: Survey, place: Place) -> bool:
    return any(t.node and survey.left_data(place.service, t.revision) for t in place.wanted)


def _changing(survey: Survey) -> Iterator[Place]:
    """The replicas whose tasks a release replaces or removes, which frees their room and ports."""
    for key, places in survey.kept.items():
        is_removed = is_outgoing(survey.state, key)
        for place in places:
            if is_removed or any(task.revision != place.service.revision for task in place.wanted):
                yield place
