"""Finds room for replicas that a drain or new labels have stopped, before their next task exists.

They were stopped because another node had room. Other tasks must not take that meanwhile.
"""

from dataclasses import replace

from controlplane.scheduler.affinity import last_served, request_of_next_task
from controlplane.scheduler.filters import admitted
from controlplane.scheduler.placement_request import Demand, PlacementRequest
from controlplane.scheduler.room import Room
from controlplane.scheduler.scores import best
from controlplane.state import colocation, homes
from controlplane.state.former_revisions import retained_revision
from controlplane.state.indexes import spec_key
from controlplane.state.last_tasks import gets_no_next_task, without_outlived
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State, Task
from orb.ids import ReplicaKey
from orb.lifecycle import RUN, Availability


def is_on_its_way(state: State, key: ReplicaKey) -> bool:
    """Whether the replica has stopped to leave its node, and its next task may go to any node."""
    service, tasks = state.services.get(key.owner), without_outlived(state.tasks_in(key))
    if service is None or not tasks or (last := tasks[-1]).desired is RUN:
        return False
    if service.spec.is_global or key.number > service.spec.replicas or not service.is_open:
        return False
    if any(task.wanted for task in tasks) or not _had_to_leave(state, service, last):
        return False
    if colocation.leaders(state, key) or gets_no_next_task(state, service, key):
        return False
    return not any(_is_bound(state, each) for each in (key, *colocation.group(state, key)))


def _had_to_leave(state: State, service: Service, task: Task) -> bool:
    """Whether its node is being drained, or its labels no longer suit the service."""
    node = None if task.node is None else state.nodes.get(task.node)
    if node is None or node.availability is Availability.DRAINING:
        return node is not None
    suits, specs = Suitability(state.nodes).suits, (state.spec_of(task), service.spec.task)
    return not any(suits(spec.placement, node.name) for spec in specs)


def _is_bound(state: State, key: ReplicaKey) -> bool:
    has_data = homes.has_local_data(state, state.services[key.owner])
    return has_data and homes.data_home(state, key) is not None


def room_for(room: Room, key: ReplicaKey) -> list[tuple[int, PlacementRequest]]:
    """The row to keep for such a replica and its sidecars, if there is one. Replicas that are down
    may use it. If a release has begun and the expected version fits nowhere, the other may come."""
    state, demands = room.state, room.demands
    request = request_of_next_task(state, demands, key)
    sidecars = [
        each
        for each in colocation.all_followers(state, [key])
        if not gets_no_next_task(state, state.services[each.owner], each)
    ]
    unit = (key, *sidecars)
    usual = tuple(_demand(room, each, is_old=_moves_as_it_is(state, each)) for each in unit)
    other = tuple(_demand(room, each, is_old=not _moves_as_it_is(state, each)) for each in unit)
    for parts in dict.fromkeys((usual, other)):
        request.demand = demands.sum(parts) if sidecars else parts[0]
        row = best(room, request, admitted(room, request, room.all), room.all)
        if row is not None:
            return [(row, replace(request, returns=False))]
    return []


def _moves_as_it_is(state: State, key: ReplicaKey) -> bool:
    """Whether a release leaves the replica its old version until it has moved."""
    served = last_served(state, key)
    if served is None or served.successor:
        return False
    return served.revision == retained_revision(state, state.services[key.owner])


def _demand(room: Room, key: ReplicaKey, *, is_old: bool) -> Demand:
    """What the version that has served needs, or the newest one."""
    service, served = room.state.services[key.owner], last_served(room.state, key)
    if is_old and served is not None:
        return room.demands.of(spec_key(served), room.state.spec_of(served))
    return room.demands.of((service.key, service.revision), service.spec.task)


def follows_a_move(state: State, key: ReplicaKey) -> bool:
    """Whether it is a sidecar that still serves on a node that is being drained."""
    nodes = (state.nodes.get(one.node) for one in state.tasks_in(key) if one.wanted and one.node)
    return any(node and node.availability is Availability.DRAINING for node in nodes)
