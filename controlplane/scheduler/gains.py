"""Finds tasks that would be placed clearly better if they were placed again.

The criteria are those for new tasks: fewer others of the service in the zone, then on the node. The
fill level of nodes is no reason to move a task. Each move spreads a service more evenly, so the
moves end.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Final

from controlplane.scheduler.candidates import Places
from controlplane.scheduler.filters import admitted
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.room import Room
from controlplane.scheduler.scores import best
from controlplane.scheduler.spread import Spread, Where, spread_over
from controlplane.state.records import Cause
from controlplane.state.tables import Service, State, Task
from controlplane.state.view import Gain
from orb.host_paths import is_everywhere
from orb.ids import Millis, ReplicaKey, ServiceKey, TaskId
from orb.spec import MountKind
from orb.trust import CLOCK_FILES

TASKS_PER_PASS: Final = 500
"""The approximate number of tasks examined in a pass; with more, services take turns."""
TURN_MS: Final = 1_000
"""The length of a turn: longer than a pass and its pause."""
TRIES_MAX: Final = 8
"""Locations of a service for which a better one is searched, most crowded first."""


def gains(room: Room, now: Millis) -> dict[TaskId, Gain]:
    """Tasks for which *room* has a clearly better place, at most one per service. The room is
    reserved, so that it is enough for all of them. Another service comes first in each turn: one
    that is not moved, for example because it fails, must not keep the room from the others."""
    services = room.state.services.values()
    turns = 1 + len(room.state.tasks) // TASKS_PER_PASS
    turn, part = divmod(now // TURN_MS, turns)
    movable = [one for one in islice(services, part, None, turns) if _may_move(room.state, one)]
    first = turn % max(1, len(movable))
    found: dict[TaskId, Gain] = {}
    for service in (*movable[first:], *movable[:first]):
        found.update(islice(_of_service(room, service), 1))
    return found


def is_moving(task: Task) -> bool:
    """Whether the task was created to improve the placement, and has not been ready yet."""
    return task.cause is Cause.REBALANCE and task.served_since is None


def _may_move(state: State, service: Service) -> bool:
    """Whether the service can move: two copies do no harm, and no data ties it to a node."""
    spec, ties = service.spec, state.ties.get(service.key.owner, ())
    if spec.is_global or service.stops_first or service.key.service in ties:
        return False
    binds = (one for one in spec.task.container.mounts if one.kind is MountKind.BIND)
    return all(one.source in CLOCK_FILES and is_everywhere(one.source) for one in binds)


def _of_service(room: Room, service: Service) -> Iterator[tuple[TaskId, Gain]]:
    places = room.candidates.places(spread_over(service.spec.task.placement))
    rows = dict(_placed(room, service.key))
    spread = Spread(places.of_row[row] for row in rows.values())
    if _is_even(spread, places):
        return
    demand = room.demands.of((service.key, service.revision), service.spec.task)
    for task, row in _from_most_crowded(rows, spread, places):
        request = PlacementRequest(
            service.key, service.spec.priority, demand, current_nodes=(room.candidates.names[row],)
        )
        found = best(room, request, admitted(room, request, room.all), room.all)
        if found is None:
            continue
        here, there = places.of_row[row], places.of_row[found]
        if spread.crowd(there, (here,)) < spread.crowd(here, (here,)):
            room.take(request, found)
            why = _why(service.key, spread, here, there)
            yield task, Gain(node=room.candidates.names[found], why=why)


def _placed(room: Room, service: ServiceKey) -> Iterator[tuple[TaskId, int]]:
    """Its wanted tasks with a node, and their rows."""
    state, row_of = room.state, room.candidates.row_of
    for number in state.replicas_of_service.get(service, ()):
        for name in state.tasks_of_replica.get(ReplicaKey(*service, number), ()):
            task = state.tasks[name]
            if task.node in row_of and task.wanted:
                yield name, row_of[task.node]


def _is_even(spread: Spread, places: Places) -> bool:
    """Whether the groups of each level differ by at most one task, so that no move helps."""
    return all(
        max(level.values()) - (min(level.values()) if len(level) == groups else 0) <= 1
        for level, groups in zip(spread.levels, places.groups, strict=False)
    )


def _from_most_crowded(
    rows: dict[TaskId, int], spread: Spread, places: Places
) -> Iterator[tuple[TaskId, int]]:
    """The newest task from each location for which a move has a different effect."""
    kinds = {}
    for task, row in sorted(rows.items()):
        here = places.of_row[row]
        kinds[spread.crowd(here, (here,)), here[:-1]] = task, row
    ordered = sorted(kinds.items(), key=lambda kind: kind[0], reverse=True)
    return (found for _, found in ordered[:TRIES_MAX])


def _why(service: ServiceKey, spread: Spread, here: Where, there: Where) -> str:
    """The first difference that makes the new place better: `n3 has none of web, n1 has 2`."""
    levels = zip(spread.levels, range(1, len(here) + 1), strict=True)
    has = ((depth, level[there[:depth]], level[here[:depth]]) for level, depth in levels)
    depth, least, most = next(each for each in has if each[1] < each[2] - 1)
    name = service.service
    return f"{there[depth - 1]} has {least or 'none'} of {name}, {here[depth - 1]} has {most}"
