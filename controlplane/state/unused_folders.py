"""Records the bound folders of databases that a release, scaling or `down` has left unused.

Nobody must take such a node for empty, and a machine that replaces it must not create the folders.
The records lead no task anywhere.
"""

from collections.abc import Iterable, Iterator
from collections.abc import Set as AbstractSet
from dataclasses import replace

from controlplane.state import bound_paths, indexes
from controlplane.state.record_limits import LEFT_MAX
from controlplane.state.records import UnusedFolder
from controlplane.state.tables import Replica, Service, State, Task
from orb.data_folders import database_folders
from orb.ids import AppKey, NodeName, ServiceKey


def note_removed(state: State, service: Service) -> None:
    """Record the folders of a service that a release is about to remove."""
    others = state.services_of_app[service.key.owner].keys() - {service.key.service}
    if had := _copies(state, service):
        _add(state, service.key.owner, had - _copies_of(state, service.key.owner, others))


def note_deleted(state: State, replicas: Iterable[Replica]) -> None:
    """Record the folders of replicas that scaling or `down` deletes. The records that lead them
    back are dropped as soon as another service may have gone on with the data."""
    for replica in replicas:
        service = state.services[replica.key.owner]
        if replica.local_paths and not service.spec.is_global:
            paths = database_folders(service.spec.task)
            _add(state, service.key.owner, _of_replicas(state, [replica], paths))


def note_given_up(state: State, node: NodeName) -> None:
    """Record the folders on a node that is removed: their replicas may start empty elsewhere."""
    note_deleted(
        state, [one for one in state.replicas.values() if (one.returns_to or one.bound) == node]
    )


def note_changed(state: State, app: AppKey, before: Iterable[Service]) -> None:
    """Record the folders that services no longer bind, and forget those that are back in use."""
    has = _copies_of(state, app, state.services_of_app.get(app, ()))
    for old in (one for one in before if one.key in state.services):
        binds = {mount.source for mount in state.services[old.key].spec.task.container.mounts}
        _add(state, app, {one for one in _copies(state, old) if one[1] not in binds} - has)
    for node, path in has:
        _forget(state, node, {path})


def note_running(state: State, task: Task) -> None:
    """Forget the folders with which a database runs again, under any name and in any app."""
    node = state.nodes.get(task.node) if task.node else None
    service = state.services.get(task.replica.owner)
    if node and node.unused_folders and service and task.revision == service.revision:
        _forget(state, node.name, database_folders(service.spec.task))


def _copies_of(state: State, app: AppKey, names: Iterable[str]) -> set[tuple[NodeName, str]]:
    return {one for name in names for one in _copies(state, state.services[ServiceKey(*app, name)])}


def _copies(state: State, service: Service) -> set[tuple[NodeName, str]]:
    """The database folders of its replicas, each with its node. Only rules 3 know them."""
    paths = database_folders(service.spec.task)
    return {*_of_replicas(state, state.replicas_in(service.key), paths)} if paths else set()


def _of_replicas(
    state: State, replicas: Iterable[Replica], paths: set[str]
) -> Iterator[tuple[NodeName, str]]:
    for replica in replicas:
        node = replica.returns_to or bound_paths.node_with_copies(state, replica)
        if node is not None and node in state.nodes:
            yield from ((node, path) for path in paths.intersection(replica.local_paths))


def _add(state: State, app: AppKey, copies: Iterable[tuple[NodeName, str]]) -> None:
    for name, path in sorted(copies):
        node = state.nodes[name]
        record = UnusedFolder(environment=app.environment, app=app.app, path=path)
        if record not in node.unused_folders:
            folders = (*node.unused_folders, record)[-LEFT_MAX:]
            indexes.put_node(state, replace(node, unused_folders=folders))


def _forget(state: State, name: NodeName, paths: AbstractSet[str]) -> None:
    node = state.nodes[name]
    kept = tuple(one for one in node.unused_folders if one.path not in paths)
    if kept != node.unused_folders:
        indexes.put_node(state, replace(node, unused_folders=kept))
