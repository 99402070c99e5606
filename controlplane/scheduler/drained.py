"""Finds room for replicas that a drain has stopped before their next task exists.

They were stopped because another node had room. Other tasks must not take that meanwhile.
"""

from dataclasses import replace

from controlplane.scheduler.affinity import is_tied, request_of_next_task
from controlplane.scheduler.filters import admitted
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.room import Room
from controlplane.scheduler.scores import best
from controlplane.state import homes
from controlplane.state.last_tasks import gets_no_next_task
from controlplane.state.tables import State
from orb.ids import ReplicaKey
from orb.lifecycle import RUN, Availability


def is_on_its_way(state: State, key: ReplicaKey) -> bool:
    """Whether the replica has stopped on a draining node, and its next task may go to any node."""
    service, tasks = state.services.get(key.owner), state.tasks_in(key)
    if service is None or not tasks or (last := tasks[-1]).node not in state.nodes:
        return False
    if state.nodes[last.node].availability is not Availability.DRAINING:
        return False
    if last.desired is RUN or any(task.wanted for task in tasks) or is_tied(state, last):
        return False
    if service.spec.is_global or key.number > service.spec.replicas or not service.is_open:
        return False
    is_bound = homes.has_local_data(state, service) and homes.data_home(state, key) is not None
    return not (is_bound or gets_no_next_task(state, service, key))


def room_for(room: Room, key: ReplicaKey) -> list[tuple[int, PlacementRequest]]:
    """The row to keep for such a replica, if there is one. Replicas that are down may use it."""
    request = request_of_next_task(room.state, room.demands, key)
    row = best(room, request, admitted(room, request, room.all), room.all)
    return [] if row is None else [(row, replace(request, returns=False))]
