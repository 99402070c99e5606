"""Replicas that do not exist yet, and must go to the node with their data."""

from collections.abc import Iterator
from typing import Final

from controlplane.scheduler.own_data import related
from controlplane.state import homes, last_uses
from controlplane.state.former_revisions import data_of, last_done
from controlplane.state.left_data import folders_left, node_with_external, unnamed_left
from controlplane.state.tables import App, Service, State
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import ReleaseStatus

REPLICAS_MAX: Final = 100
"""The most replicas of an app whose room is left free: each costs time for each request."""


def without_tasks(state: State, app: AppKey) -> Iterator[ReplicaKey]:
    """The replicas of the services that have none yet."""
    for name in state.services_of_app.get(app, ()):
        service = state.services[ServiceKey(*app, name)]
        if not service.spec.is_global and not state.replicas_of_service.get(service.key):
            count = min(service.spec.replicas, REPLICAS_MAX)
            yield from (ReplicaKey(*service.key, number) for number in range(1, count + 1))


def node_with_data(state: State, key: ReplicaKey) -> NodeName | None:
    """The node to which data will lead such a replica."""
    spec = state.services[key.owner].spec.task
    return (
        homes.node_with_volumes(state, key.owner, key.number, spec)
        or unnamed_left(state, key)[0]
        or last_uses.node_of(state, key, spec)
        or node_with_external(state, key)
        or folders_left(state, key)[0]
    )


def heirs(state: State) -> Iterator[tuple[ReplicaKey, NodeName]]:
    """Those that take over the data of a service that has been removed for them, as in a rename.
    They have a right to its room: if a task that waits took it, neither could run again."""
    for app in state.apps.values():
        release = state.releases.get(app.key, {}).get(app.release)
        is_rolling = release is not None and release.status is ReleaseStatus.ROLLING
        left = _data_of_removed(state, app) if is_rolling else set()
        for key in without_tasks(state, app.key) if left else ():
            service = state.services[key.owner]
            if left.isdisjoint(data_of(service.spec.task)) or _awaits_unplaced(state, service):
                continue
            if (node := node_with_data(state, key)) is not None:
                yield key, node


def _data_of_removed(state: State, app: App) -> set[str]:
    """The data of services that the former or the last good release had, and that are gone."""
    before = (state.releases[app.key].get(app.release - 1), last_done(state, app.key, app.release))
    had = (one for release in before if release is not None for one in release.spec.services)
    gone = (one for one in had if ServiceKey(*app.key, one.name) not in state.services)
    return {data for one in gone for data in data_of(one.task)}


def _awaits_unplaced(state: State, service: Service) -> bool:
    """Whether a task that it may wait for has no node. That one may need the room first."""
    app = service.key.owner
    keys = [one.key for one in related(state, service.key)]
    for key in keys:
        needed = (ServiceKey(*app, one.service) for one in state.services[key].spec.depends_on)
        keys += [one for one in needed if one in state.services and one not in keys]
    replicas = (one for key in keys for one in state.replicas_in(key))
    tasks = (task for one in replicas for task in state.tasks_in(one.key))
    return any(task.wanted and task.node is None for task in tasks)
