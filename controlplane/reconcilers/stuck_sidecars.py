"""Keeps a service as it is while its sidecar cannot leave it.

A release that has a sidecar join a service away from its data fails at its deadline. An update of
the service that it still joins would take it down until then, and might take its room for good.
The same holds for a sidecar with data whose update waits for a service that finds no node.
"""

from collections.abc import Mapping, Sequence

from controlplane.reconcilers.dependencies import unmet
from controlplane.reconcilers.fitting import fits_after
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.split_data import why_it_cannot_join
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import home_of
from orb.ids import AppKey, ReplicaKey, ServiceKey


def without_held(survey: Survey, chosen: Sequence[Place]) -> list[Place]:
    """The replicas that are *chosen* for an update, without those that must wait."""
    apps = dict.fromkeys(place.service.key.owner for place in chosen)
    held = {key for app in apps for key in _held(survey, app)}
    return [place for place in chosen if place.replica.key not in held]


def holding_sidecars(survey: Survey, service: ServiceKey) -> list[ServiceKey]:
    """The sidecars for which the update of a service waits."""
    return [by for key, by in _held(survey, service.owner).items() if key.owner == service]


def _held(survey: Survey, app: AppKey) -> Mapping[ReplicaKey, ServiceKey]:
    """The replicas whose update must wait, each with the sidecar for which it waits."""
    state, ties = survey.state, survey.state.ties.get(app)
    sidecars = (ServiceKey(*app, name) for name in (ties.follows if ties else ()))
    return {
        state.tasks[joined].replica: key
        for key in sidecars
        for place in _stuck(survey, key)
        for task in place.wanted
        for joined in task.beside
        if joined in state.tasks
    }


def _stuck(survey: Survey, sidecar: ServiceKey) -> list[Place]:
    """The replicas of a sidecar that hold what they join. A rollback is never held up: it must
    replace the version that has failed."""
    places = survey.kept.get(sidecar, ())
    release = survey.release_of(places[0].service) if places else None
    if release is None or release.automatic or release.restores:
        return []
    waiting = [place for place in places if _waits_with_data(survey, place)]
    if waiting and _waits_in_vain(survey, waiting[0]):
        return waiting
    return [place for place in places if _is_stuck(survey, place)]


def _waits_with_data(survey: Survey, place: Place) -> bool:
    """Whether its update waits, and it serves with data that it would lose with that."""
    if place.service.is_open or is_outgoing(survey.state, place.service.key):
        return False
    old = (task for task in place.wanted if survey.left_data(place.service, task.revision))
    return any(task.ready and task.node == home_of(survey.state, task) for task in old)


def _waits_in_vain(survey: Survey, place: Place) -> bool:
    """Whether it depends on another service than those that it joins, and the next replica of that
    would find no node even if all those of the app that change had stopped."""
    leaders = {one.owner for one in colocation.all_leaders(survey.state, place.replica.key)}
    app = place.service.key.owner
    going = [one for key, places in survey.kept.items() if key.owner == app for one in places]
    for key in {key for key, _ in unmet(survey, place.service)} - leaders:
        due = (one for one in survey.kept.get(key, ()) if not _has_new_place(one))
        if (first := next(due, None)) is not None and not fits_after(survey, first, going):
            return True
    return False


def _has_new_place(place: Place) -> bool:
    return any(task.node and task.revision == place.service.revision for task in place.wanted)


def _is_stuck(survey: Survey, place: Place) -> bool:
    """Whether it serves beside another service than it is to join, and no update moves that."""
    state, service = survey.state, place.service
    if not any(task.ready and colocation.joins_as_before(state, task) for task in place.wanted):
        return False
    if is_outgoing(state, service.key) or not why_it_cannot_join(state, place, service.revision):
        return False
    return all(
        task.revision == state.services[leader.owner].revision
        for leader in colocation.all_leaders(state, place.replica.key)
        for task in state.tasks_in(leader)
        if task.wanted
    )
