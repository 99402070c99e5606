"""Finds databases that a drain has stopped, and that do not run on another node yet.

Only a start there shows whether that node has their bound folders. Until then, the draining node
may have the only copy.
"""

from collections.abc import Iterator
from typing import NamedTuple

from controlplane.api.look import Look
from controlplane.reconcilers.replica_tasks import has_failed, is_over, place_of
from controlplane.state import bound_paths, homes
from controlplane.state.tables import ENDED_TASKS_PER_REPLICA_MAX, Node
from orb.data_folders import database_folders
from orb.ids import ReplicaKey
from orb.lifecycle import Availability


class Move(NamedTuple):
    """A replica that has left the node with its folders."""

    replica: ReplicaKey
    has_failed: bool
    """Whether a start has failed since. The drain says so at once: the next may take a minute."""
    is_stuck: bool
    """Whether no node takes it, or as many starts have failed as there are other nodes, or as a
    replica remembers. Until then, the next node may have its files."""


def moves(look: Look, node: Node) -> Iterator[Move]:
    """Those of a draining node. Replicas with volumes do not move."""
    if node.availability is not Availability.DRAINING:
        return
    state = look.state
    for key in look.with_data_on(node.name):
        replica, service = state.replicas[key], state.services.get(key.owner)
        if service is None or key.number > service.spec.replicas or homes.data_home(state, key):
            continue
        is_its_node = bound_paths.node_with_copies(state, replica) == node.name
        if not is_its_node or database_folders(service.spec.task).isdisjoint(replica.local_paths):
            continue
        place, tasks = place_of(state, service, key), state.tasks_in(key)
        here = [one for one in tasks if one.node == node.name]
        if place is None or service.spec.is_global or not all(one.ended for one in here):
            continue
        later = [one for one in tasks if all(one.id > each.id for each in here)]
        failures = sum(has_failed(place, one) for one in later)
        enough = min(ENDED_TASKS_PER_REPLICA_MAX, max(1, len(state.nodes) - 1))
        if not is_over(place, look.now):
            is_pending = any(one.id in look.pending for one in later)
            yield Move(key, has_failed=failures > 0, is_stuck=is_pending or failures >= enough)
        elif failures:
            yield Move(key, has_failed=True, is_stuck=True)
