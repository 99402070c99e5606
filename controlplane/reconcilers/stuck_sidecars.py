"""Keeps a service as it is while its sidecar cannot leave it.

A release that has a sidecar join a service away from its data fails at its deadline. An update of
the service that it still joins would take it down until then, and might take its room for good.
"""

from collections.abc import Mapping, Sequence

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.split_data import why_it_cannot_join
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation
from controlplane.state.former_revisions import is_outgoing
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
        for place in survey.kept.get(key, ())
        if _is_stuck(survey, place)
        for task in place.wanted
        for joined in task.beside
        if joined in state.tasks
    }


def _is_stuck(survey: Survey, place: Place) -> bool:
    """Whether it serves beside another service than it is to join, and no update moves that one.
    A rollback is never held up: it must replace the version that has failed."""
    state, service, release = survey.state, place.service, survey.release_of(place.service)
    if release is None or release.automatic or release.restores:
        return False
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
