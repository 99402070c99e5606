"""Finds databases that a drain has stopped, and that do not run on another node yet.

Only a start there shows whether that node has their bound folders. Until then, the draining node
may have the only copy.
"""

from collections.abc import Iterator
from typing import NamedTuple

from controlplane.api.look import Look
from controlplane.reconcilers.replica_tasks import is_over, place_of
from controlplane.state import homes
from controlplane.state.tables import Node
from orb.data_folders import database_folders
from orb.ids import ReplicaKey
from orb.lifecycle import Availability


class Move(NamedTuple):
    """A replica that has left the node with its folders."""

    replica: ReplicaKey
    is_stuck: bool
    """Whether another node has lacked its files since, or none takes it."""


def moves(look: Look, node: Node) -> Iterator[Move]:
    """Those of a draining node. Replicas with volumes do not move."""
    if node.availability is not Availability.DRAINING:
        return
    state = look.state
    left = (key for key, one in state.replicas.items() if one.bound == node.name)
    for key in sorted(left):
        replica, service = state.replicas[key], state.services.get(key.owner)
        if service is None or key.number > service.spec.replicas or homes.data_home(state, key):
            continue
        if database_folders(service.spec.task).isdisjoint(replica.local_paths):
            continue
        place, tasks = place_of(state, service, key), state.tasks_in(key)
        here = [one for one in tasks if one.node == node.name]
        if place is None or service.spec.is_global or not all(one.ended for one in here):
            continue
        later = [one for one in tasks if all(one.id > each.id for each in here)]
        is_refused = any(one.ended and one.node in replica.lacks for one in later)
        if is_refused or not is_over(place, look.now):
            yield Move(key, is_refused or any(one.id in look.pending for one in later))
