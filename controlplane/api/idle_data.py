"""Finds the data that a drain leaves behind because no replica runs with it.

It is no obstacle: scaling to 0 is the way to empty a node for a repair. But nobody must take the
node for empty and wipe it.
"""

from collections.abc import Iterator

from controlplane.api.look import Look
from controlplane.reconcilers.replica_tasks import is_over, place_of
from controlplane.state import homes
from controlplane.state.left_data import folders_on
from controlplane.state.tables import Node, Service
from orb.data_folders import database_folders
from orb.ids import ReplicaKey, ServiceKey
from orb.lifecycle import Availability


def with_idle_data(look: Look, node: Node) -> list[ServiceKey]:
    """The services with volumes or folders of a database on a draining node, whose replicas were
    removed by scaling or have ended for good."""
    if node.availability is not Availability.DRAINING:
        return []
    return sorted({*_of_kept_replicas(look, node), *_of_removed_replicas(look, node)})


def _of_kept_replicas(look: Look, node: Node) -> Iterator[ServiceKey]:
    state = look.state
    for key in look.with_data_on(node.name):
        service = state.services.get(key.owner)
        if service is None or service.spec.is_global or not _is_idle(look, service, key):
            continue
        has_folders = state.replicas[key].bound == node.name and database_folders(service.spec.task)
        if has_folders or homes.data_home(state, key) == node.name:
            yield key.owner


def _is_idle(look: Look, service: Service, key: ReplicaKey) -> bool:
    place = place_of(look.state, service, key)
    has_ended = place is not None and not place.wanted and is_over(place, look.now)
    return has_ended or key.number > service.spec.replicas


def _of_removed_replicas(look: Look, node: Node) -> Iterator[ServiceKey]:
    for key, path in folders_on(node):
        service = look.state.services.get(key.owner)
        is_database = service is not None and path in database_folders(service.spec.task)
        if service is not None and is_database and _is_idle(look, service, key):
            yield key.owner
