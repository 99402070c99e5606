"""Finds the data that a drain or `forget` leaves behind.

Data with which no replica runs is no obstacle to a drain: scaling to 0 is the way to empty a node
for a repair. But nobody must take the node for empty and wipe it.
"""

from collections.abc import Iterator

from controlplane.api.look import Look
from controlplane.reconcilers.replica_tasks import is_over, place_of
from controlplane.state import homes, last_uses
from controlplane.state.bound_paths import node_with_copies
from controlplane.state.left_data import FOLDERS, WHOLE_SERVICE, folders_on
from controlplane.state.records import UnusedFolder
from controlplane.state.tables import Node, Service, State
from orb.data_folders import database_folders, has_database
from orb.ids import AppKey, ReplicaKey, ServiceKey
from orb.lifecycle import Availability, NodeStatus
from orb.work import written_paths


def with_idle_data(look: Look, node: Node) -> list[ServiceKey]:
    """The services with volumes or folders of a database on a draining or silent node, whose
    replicas were removed by scaling or have ended for good."""
    if not _may_leave(node):
        return []
    removed = (*_of_removed_replicas(look, node), *_of_missing_replicas(look.state, node))
    return sorted({*_of_kept_replicas(look, node), *removed})


def with_databases(look: Look, node: Node) -> list[ServiceKey]:
    """The known databases with data on such a node. Those with named volumes wait for it also after
    `forget`, but only until they are scaled down or their app is deleted."""
    keys = look.with_data_on(node.name) if _may_leave(node) else ()
    return sorted({key.owner for key in keys if _is_database_on(look.state, key, node)})


def _is_database_on(state: State, key: ReplicaKey, node: Node) -> bool:
    service, replica = state.services.get(key.owner), state.replicas[key]
    if service is None:
        return False
    task = service.spec.task
    if database_folders(task) and node.name in {replica.bound, node_with_copies(state, replica)}:
        return True
    named = (one.target for one in task.container.mounts if one.is_local and not one.read_only)
    is_known = any(has_database(task, "", target) for target in (*named, *service.keeps))
    return is_known and homes.data_home(state, key) == node.name


def with_former_data(state: State, node: Node) -> list[AppKey]:
    """The apps that have left data on such a node when they were deleted, or when a release removed
    a service, a volume or the folder of a database. `apply` and `undo` can use it again."""
    if not _may_leave(node):
        return []
    named = {  # by `with_idle_data`
        (key.owner.owner, path)
        for key, path in _left_by_databases(state, node)
        if key.number > state.services[key.owner].spec.replicas
    }
    folders = (one for one in node.unused_folders if not _is_outdated(state, node, one))
    unused = ((AppKey(one.environment, one.app), one.path) for one in folders)
    found = {app: None for app, path in unused if (app, path) not in named}
    for record in _records(node):
        word, _, folder = record.partition(" ")
        if word.startswith("name:"):
            continue  # the volume has a record with its app too
        environment, app, name = word.removeprefix(FOLDERS).rpartition("/")[0].split(".", 2)
        key = AppKey(environment, app)
        if folder:
            service = state.services.get(ServiceKey(*key, name))
            is_used = service is not None and _still_has(service, word, folder)
        else:
            services = (ServiceKey(*key, one) for one in state.services_of_app.get(key, ()))
            is_used = any(name in state.services[one].spec.task.named_volumes for one in services)
        if not is_used:
            found[key] = None
    return sorted(found)


def _records(node: Node) -> Iterator[str]:
    """The records of left data, and the last uses of volumes in the same form: a node that has
    joined again has only those for the replicas that were deleted meanwhile."""
    yield from node.left
    for use in node.used:
        word, _, rest = use.key.partition(" ")
        if use.resumed_by == () and (not rest or rest.startswith(("/", "name:"))):
            yield use.key if rest.startswith("/") else word


def _is_outdated(state: State, node: Node, record: UnusedFolder) -> bool:
    """Whether it tells of a volume that another node has replaced, and that is in use again or
    deleted. Nodes with many volumes may not report those of deleted apps."""
    if last_uses.node_with(state, record.path) == node.name:
        return True
    app, (volume, _, number) = AppKey(record.environment, record.app), record.path.partition("/")
    is_named = volume.startswith(f"{app.environment}.{app.app}.") and number.isdecimal()
    is_known = node.status is NodeStatus.READY and not node.facts.trouble and app in state.apps
    return is_named and is_known and volume not in node.facts.volumes


def _still_has(service: Service, word: str, folder: str) -> bool:
    """Whether it has the folder of a record. Those of a whole service tell of no data."""
    if not word.startswith(FOLDERS):
        return folder in service.keeps
    is_bound = any(one.source == folder for one in service.spec.task.container.mounts)
    return is_bound or word.endswith(f"/{WHOLE_SERVICE}")


def _may_leave(node: Node) -> bool:
    """A silent node can be forgotten without a drain."""
    return node.availability is Availability.DRAINING or node.status is not NodeStatus.READY


def _of_kept_replicas(look: Look, node: Node) -> Iterator[ServiceKey]:
    state = look.state
    for key in look.with_data_on(node.name):
        service = state.services.get(key.owner)
        if service is None or service.spec.is_global or not _is_idle(look, service, key):
            continue
        sleeps = service.spec.autoscale and not service.spec.replicas  # it shows no move yet
        is_of_value = (sleeps and written_paths(service.spec.task)) or database_folders(
            service.spec.task
        )
        has_folders = state.replicas[key].bound == node.name and is_of_value
        if has_folders or homes.data_home(state, key) == node.name:
            yield key.owner


def _is_idle(look: Look, service: Service, key: ReplicaKey) -> bool:
    place = place_of(look.state, service, key)
    has_ended = place is not None and not place.wanted and is_over(place, look.now)
    return has_ended or key.number > service.spec.replicas


def _of_removed_replicas(look: Look, node: Node) -> Iterator[ServiceKey]:
    for key, _ in _left_by_databases(look.state, node):
        if _is_idle(look, look.state.services[key.owner], key):
            yield key.owner


def _left_by_databases(state: State, node: Node) -> Iterator[tuple[ReplicaKey, str]]:
    """The folders of removed replicas that their service still has for its database."""
    for key, path in folders_on(node):
        service = state.services.get(key.owner)
        if service is not None and path in database_folders(service.spec.task):
            yield key, path


def _of_missing_replicas(state: State, node: Node) -> Iterator[ServiceKey]:
    """The users of volumes that were left, if they have returned with fewer replicas."""
    for record in (one for one in _records(node) if not one.startswith(("name:", FOLDERS))):
        word, _, folder = record.partition(" ")
        data, _, number = word.rpartition("/")
        environment, app, name = data.split(".", 2)
        key = AppKey(environment, app)
        services = (ServiceKey(*key, one) for one in state.services_of_app.get(key, ()))
        users = [
            one
            for one in (state.services[each] for each in services)
            if (one.key.service == name and folder in one.keeps)
            or (not folder and name in one.spec.task.named_volumes)
        ]
        if not any(one.spec.is_global or int(number) <= one.spec.replicas for one in users):
            yield from (one.key for one in users)
