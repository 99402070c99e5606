"""Finds the images that other nodes should have before a drain stops replicas.

The scheduler chooses a node only once the replica has stopped, so this is a forecast.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple

from controlplane.api.early_images import EarlyImage
from controlplane.reconcilers.replica_tasks import place_of, repeats_work, stops_first
from controlplane.scheduler.candidates import Candidates
from controlplane.scheduler.choice import choose
from controlplane.scheduler.placement_request import Demands, PlacementRequest
from controlplane.scheduler.room import Room
from controlplane.state import colocation, homes
from controlplane.state.indexes import spec_key
from controlplane.state.last_tasks import runs_once
from controlplane.state.tables import State, Task
from orb.ids import NodeName
from orb.lifecycle import Availability, NodeStatus

MOVES_MAX: Final = 500
"""Moves of each kind in a forecast: those that stop first, and the others."""


class _Move(NamedTuple):
    """Tasks that go to one node together; those that join no container come first."""

    origin: NodeName
    tasks: list[Task]
    interrupts: bool
    """Whether one of them serves now, and stops before its successor starts."""


def moving_images(state: State, drained: Collection[NodeName]) -> list[EarlyImage]:
    """One for each image and each node that will probably need it; at most two for a replica."""
    usual = _first_moves(state, drained)
    if not any(move.interrupts for move in usual):
        return []
    candidates, found = Candidates(), dict[tuple[NodeName, str], EarlyImage]()
    candidates.refresh(state)
    candidates.open[[candidates.row_of[name] for name in drained if name in state.nodes]] = False
    for order in (usual, usual[::-1]):  # where room is tight, it matters which task ends first
        for move, node in _forecast(Room(state, candidates, Demands()), order):
            for task in move.tasks if move.interrupts else ():
                spec, environment = state.spec_of(task), task.replica.environment
                if pin := spec.container.image_digest:
                    early = EarlyImage(node, spec, environment, origin=move.origin)
                    found.setdefault((node, pin), early)
    return list(found.values())


def _first_moves(state: State, drained: Collection[NodeName]) -> list[_Move]:
    """In the usual order: the tasks that start first get their nodes before the others."""
    moves: dict[bool, list[_Move]] = {False: [], True: []}
    for name in sorted(drained):
        for move in _moves(state, name):
            moves[move.interrupts].append(move)
        if len(moves[True]) >= MOVES_MAX:
            break
    return [*moves[False][:MOVES_MAX], *moves[True][:MOVES_MAX]]


def _moves(state: State, name: NodeName) -> Iterator[_Move]:
    """What a drain takes off the node. Nothing is worth a wait if that has begun, or the node is
    in trouble."""
    node = state.nodes.get(name)
    if node is None or node.status is not NodeStatus.READY or node.facts.trouble:
        return
    if node.availability is Availability.DRAINING:
        return
    left = {task.replica: task for task in state.tasks_at(name) if _goes_on(state, task)}
    while left:
        first = next(iter(left))
        keys = [key for key in (first, *colocation.group(state, first)) if key in left]
        keys.sort(key=lambda key: bool(colocation.leaders(state, key)))
        tasks = [left.pop(key) for key in keys]
        if not any(homes.ties_to_node(state, task) for task in tasks):
            yield _Move(name, tasks, any(_is_interrupted(state, task) for task in tasks))


def _goes_on(state: State, task: Task) -> bool:
    """Whether it gets a successor elsewhere: jobs finish, and global services stop."""
    service = state.services.get(task.replica.owner)
    if service is None or not task.wanted:
        return False
    return not (service.spec.is_global or runs_once(service.spec))


def _is_interrupted(state: State, task: Task) -> bool:
    place = place_of(state, state.services[task.replica.owner], task.replica)
    if place is None or not task.ready:
        return False
    return stops_first(state, place) or repeats_work(place.service)


def _forecast(room: Room, moves: Sequence[_Move]) -> Iterator[tuple[_Move, NodeName]]:
    """The nodes that the scheduler would choose in this order; without moves that find none."""
    for move in moves:
        parts = (room.demands.of(spec_key(one), room.state.spec_of(one)) for one in move.tasks)
        first, demand = move.tasks[0], room.demands.sum(tuple(parts))
        request = PlacementRequest(
            first.replica.owner, first.priority, demand, current_nodes=(move.origin,)
        )
        if (row := choose(room, request, room.all)) is not None:
            room.hold(request, row)
            yield move, room.candidates.names[row]
