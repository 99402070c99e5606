"""Reserves room for tasks that do not exist yet and have to be on a certain node.

Tasks of the same or a lower priority cannot use that room. Those of a higher priority use it if
nothing else is free, as they would preempt the tasks if these already ran.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import NamedTuple

from controlplane.scheduler.affinity import (
    data_node,
    has_done_its_work,
    request_of_next_task,
)
from controlplane.scheduler.placement_request import Demands, PlacementRequest
from controlplane.scheduler.room import Room
from controlplane.state import colocation, homes
from controlplane.state.former_revisions import earlier_spec
from controlplane.state.tables import Service, State, Task
from orb.colocation import Ties
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import RUN, TERMINAL

Coming = dict[ReplicaKey, dict[NodeName, PlacementRequest]]
"""The requirements of tasks that do not exist yet, by replica and possible node."""


class Reservation(NamedTuple):
    """Room for one such task on one node."""

    replica: ReplicaKey
    row: int
    request: PlacementRequest


class Reservations:
    """The reservations of a pass, released for their own tasks or a higher priority."""

    def __init__(self, room: Room, coming: Coming) -> None:
        self._room = room
        self._kept: dict[ReplicaKey, dict[int, Reservation]] = {}
        """The reservations by replica and row."""
        self.lifts = 0
        """How often `lift_below` released room."""
        self._open_to = 0
        """The priority for which lower reservations are released."""
        self._lifted: list[Reservation] = []
        """The reservations that are released for the current task."""
        row_of = room.candidates.row_of
        self.hold(
            Reservation(replica, row_of[name], request)
            for replica, nodes in coming.items()
            for name, request in nodes.items()
            if name in row_of
        )

    def hold(self, several: Iterable[Reservation]) -> None:
        """Reserve room."""
        for kept in several:
            self._kept.setdefault(kept.replica, {})[kept.row] = kept
            self._room.hold(kept.request, kept.row)

    def release(self, several: Iterable[Reservation]) -> list[Reservation]:
        """Release reservations; returns them."""
        released = list(several)
        for kept in released:
            del self._kept[kept.replica][kept.row]
            self._room.release(kept.request, kept.row)
        return released

    def on(self, row: int, priority: int) -> list[Reservation]:
        """The reservations on a node for tasks up to this priority."""
        there = (kept for kept in self._all() if kept.row == row)
        return [kept for kept in there if kept.request.priority <= priority]

    def of(self, replicas: Iterable[ReplicaKey | None], row: int | None) -> list[Reservation]:
        """The reservations for these replicas on a node, or with None on any."""
        found = (self._kept.get(each, {}) for each in replicas if each is not None)
        return [kept for at in found for kept in at.values() if row in {None, kept.row}]

    def _all(self) -> Iterator[Reservation]:
        return (kept for at in self._kept.values() for kept in at.values())

    def lift_below(self, priority: int) -> bool:
        """Release the reservations for lower priorities; returns whether there were any."""
        if priority <= self._open_to:
            return False
        self._open_to = priority
        less = [kept for kept in self._all() if kept.request.priority < priority]
        self._lifted += self.release(less)
        self.lifts += bool(less)
        return bool(less)

    def restore(self, priority: int) -> None:
        """Restore the released reservations before a task of *priority* is placed."""
        if priority < self._open_to:
            self._open_to = 0
            back, self._lifted = self._lifted, []
            self.hold(back)


def coming(state: State, demands: Demands) -> Coming:
    """The missing tasks of replicas and units that have a node, with the possible nodes."""
    found: Coming = dict(_returning(state, demands))
    for app, ties in state.ties.items():
        for name, count in ties.counts.items():
            service = state.services[ServiceKey(*app, name)]
            for number in range(1, count + 1):
                key = ReplicaKey(*app, name, number)
                nodes = list(dict.fromkeys(_where_it_comes(state, ties, service, key)))
                if nodes:
                    request = request_of_next_task(state, demands, key)
                    found[key] = dict.fromkeys(nodes, request)
    return found


def _returning(
    state: State, demands: Demands
) -> Iterator[tuple[ReplicaKey, dict[NodeName, PlacementRequest]]]:
    """Replicas between two tasks, in an update or after a failure, and where they return to. If a
    task that waits took their place meanwhile, a service would end that had served."""
    for key, tasks in state.tasks_of_replica.items():
        last = state.tasks[next(reversed(tasks))]
        if last.desired is RUN and last.state not in TERMINAL:
            continue  # nearly all; this loop runs in each pass
        node = _node_of_next_task(state, key)
        if node is not None:
            yield key, {node: request_of_next_task(state, demands, key)}


def _node_of_next_task(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the data of a replica without a task, or where its last task failed."""
    service, tasks = state.services.get(key.owner), state.tasks_in(key)
    if service is None:
        return None
    is_global = service.spec.is_global
    if key.number > service.spec.replicas and not is_global:
        return None
    if any(task.wanted for task in tasks) or _needs_no_task(state, service, tasks):
        return None
    has_failed = tasks[-1].ended and tasks[-1].desired is RUN
    if has_failed and service.spec.restart.attempts_max:
        return None  # it may have been the last attempt
    if is_global and tasks[-1].revision != service.revision:
        return None  # the new version may exclude this node
    if service.stops_first and not is_global and homes.has_local_data(state, service):
        return homes.data_home(state, key)
    has_served = any(task.served_since is not None for task in tasks)
    return tasks[-1].node if has_failed and has_served else None


def _needs_no_task(state: State, service: Service, tasks: Sequence[Task]) -> bool:
    """Whether the replica has done the work of the newest revision, or of the open one. The newest
    then waits for its dependencies, which may need the room."""
    if has_done_its_work(service, tasks):
        return True
    if service.is_open or not tasks:
        return False
    spec = earlier_spec(state, service, service.opened) or service.spec
    return has_done_its_work(replace(service, revision=service.opened, spec=spec), tasks)


def _where_it_comes(
    state: State, ties: Ties, service: Service, key: ReplicaKey
) -> Iterator[NodeName]:
    tasks = state.tasks_in(key)
    living = [task for task in tasks if not task.ended]
    if not living and _needs_no_task(state, service, tasks):
        return
    if key.service not in ties.follows:
        if all(task.node is None for task in living):
            members = (key, *colocation.group(state, key))
            homes = (data_node(state, each) for each in members)
            yield from islice((home for home in homes if home is not None), 1)
        return
    mine = {other for task in living if task.wanted for other in task.beside}
    leaving = {task.node: None for task in living if _leaves_room(state, service, task)}
    for leader in colocation.leaders(state, key):
        placed = [t for t in state.tasks_in(leader) if t.wanted and t.node is not None]
        for task in placed:
            if task.node is not None and task.id not in mine and task.node not in leaving:
                yield task.node
        if not placed and key.number <= service.spec.replicas:
            yield from _where_it_comes(state, ties, state.services[leader.owner], leader)


def _leaves_room(state: State, service: Service, task: Task) -> bool:
    """Whether the task will have ended before its successor needs the room."""
    if task.node is None:
        return False
    others = (state.tasks.get(each) for each in task.beside)
    is_alone = any(other is None or other.ended for other in others)
    return not task.wanted or is_alone or service.stops_first
