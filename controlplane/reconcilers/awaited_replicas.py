"""Finds the replicas of a dependency that must meet its condition."""

from collections.abc import Iterator

from controlplane.reconcilers.conditions import has_completed
from controlplane.reconcilers.replica_tasks import Place, place_of
from controlplane.reconcilers.survey import Survey
from controlplane.state.externals import with_stored_of
from controlplane.state.former_revisions import last_done
from controlplane.state.tables import Service, State
from orb.ids import ReplicaKey
from orb.lifecycle import ReleaseStatus


def awaited_replicas(survey: Survey, service: Service) -> Iterator[Place | None]:
    """The wanted replicas of a service with their tasks; None for one that does not exist yet.
    That of a global service on a cordoned node counts during its release, which updates it."""
    state = survey.state
    if service.spec.is_global:
        homes = {replica.home: replica for replica in state.replicas_in(service.key)}
        is_new = not was_complete(state, service)
        for node in state.nodes.values():
            replica = homes.get(node.name)
            counts = node.schedulable or (is_new and replica and survey.may_start(service, replica))
            if counts and survey.belongs_on(service, node.name):
                yield None if replica is None else place_of(state, service, replica.key)
        return
    for number in range(1, service.spec.replicas + 1):
        yield place_of(state, service, ReplicaKey(*service.key, number))


def was_complete(state: State, other: Service) -> bool:
    """Whether a good release has included the newest revision. Then one replica is enough: releases
    of other services must not wait for a replica that has failed or lost its node since."""
    app = state.apps.get(other.key.owner)
    good = None if app is None else last_done(state, app.key, app.release)
    return good is not None and other.revision <= good.number


def has_no_open_node(survey: Survey, service: Service) -> bool:
    """Whether it is global, and no node that suits it takes its tasks."""
    return service.spec.is_global and not list(awaited_replicas(survey, service))


def is_left_undone(survey: Survey, work: Service) -> bool:
    """Whether a new version of global *work* has completed nowhere, and all its nodes are closed.
    Work that suits no node has nothing to do."""
    state = survey.state
    if not has_no_open_node(survey, work) or _is_former_version(state, work):
        return False
    places = (place_of(state, work, replica.key) for replica in state.replicas_in(work.key))
    if any(place and has_completed(place) for place in places):
        return False
    return any(survey.belongs_on(work, name) for name in state.nodes)


def _is_former_version(state: State, work: Service) -> bool:
    """Whether a good release had it, apart from stored secrets: these do not repeat work."""
    return any(
        one.name == work.spec.name and one.task.runs_as(with_stored_of(good.spec, work.spec).task)
        for good in state.releases[work.key.owner].values()
        if good.status is ReleaseStatus.DONE
        for one in good.spec.services
    )
