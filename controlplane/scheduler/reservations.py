"""Reserves room for tasks that do not exist yet and have to be on a certain node.

Tasks of the same or a lower rank cannot use that room. Those of a higher rank use it if nothing
else is free: with a higher priority they would preempt the tasks if these already ran, and a
replica that is down had its room before them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from controlplane.scheduler.affinity import (
    has_served,
    is_tied,
    last_served,
    request_of_next_task,
)
from controlplane.scheduler.data_nodes import data_node
from controlplane.scheduler.drained import follows_a_move, is_on_its_way, room_for
from controlplane.scheduler.filters import admitted, meets_placement
from controlplane.scheduler.missing_members import (
    Searched,
    home_of_unit,
    missing_members,
    needs_no_task,
)
from controlplane.scheduler.named_homes import arrivals
from controlplane.scheduler.own_data import is_spared
from controlplane.scheduler.placement_request import Demands, PlacementRequest
from controlplane.scheduler.renamed_room import turnovers
from controlplane.scheduler.room import Room
from controlplane.scheduler.scores import best
from controlplane.state import colocation, homes
from controlplane.state.indexes import spec_key
from controlplane.state.last_tasks import without_outlived
from controlplane.state.tables import Service, State, Task
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import RUN, TERMINAL, TaskState
from orb.resources import Resources
from orb.spec import Priority, TaskSpec

Coming = dict[ReplicaKey, dict[NodeName, PlacementRequest]]
"""The requirements of tasks that do not exist yet, by replica and possible node."""


class Reservation(NamedTuple):
    """Room for one such task on one node."""

    replica: ReplicaKey
    row: int
    request: PlacementRequest


class Reservations:
    """The reservations of a pass, released for their own tasks or a higher rank."""

    def __init__(self, room: Room, coming: Coming) -> None:
        self._room = room
        self._kept: dict[ReplicaKey, dict[int, Reservation]] = {}
        """The reservations by replica and row, including those that are lifted."""
        self.lifts = 0
        """How often `lift_below` released room."""
        self._open_to = 0
        """Reservations below this rank are lifted: they use no room."""
        self._spared: dict[tuple[AppKey, int], list[Reservation]] = {}
        row_of = room.candidates.row_of
        self.hold(
            Reservation(replica, row_of[name], request)
            for replica, nodes in coming.items()
            for name, request in nodes.items()
            if name in row_of and not _is_given_up(room, request, row_of[name])
            if request.is_down or all(row_of[name] != each.row for each in self.spared_by(request))
        )
        for replica in coming:
            self.hold(_elsewhere(room, replica))
        self.hold(kept for kept in _for_return(room) if kept.replica not in coming)
        self.turnovers = turnovers(room.state)
        self._displaced: dict[AppKey, dict[int, Reservation]] = {}
        """The room of outgoing services by row; it is only held against some tasks."""
        for app, turnover in self.turnovers.items():
            for left in turnover.room(room.demands):
                kept = Reservation(ReplicaKey(*app, "", 0), row_of[left.node], left.request)
                if left.is_of_outgoing:
                    self._displaced.setdefault(app, {})[kept.row] = kept
                else:
                    self.hold([kept])

    def left_for(self, request: PlacementRequest) -> list[Reservation]:
        """The room of removed services that is held, and that *request* may use."""
        turnover = self.turnovers.get(request.service.owner)
        if turnover is None or not turnover.is_used_by(request.service):
            return []
        if request.was_preempted and turnover.is_given_up(request.service):
            return []  # it would be displaced again at once
        return self._in_reach(self._kept.get(ReplicaKey(*turnover.app.key, "", 0), {}), request)

    def of_heirs(self, request: PlacementRequest) -> list[Reservation]:
        """The part of that room which *request* leaves to services that take over data."""
        room, turnover = self._room, self.turnovers.get(request.service.owner)
        found = () if turnover is None else turnover.room_of_heirs(request, room.demands)
        key, row_of = ReplicaKey(*request.service.owner, "", 0), room.candidates.row_of
        return [Reservation(key, row_of[node], kept) for node, kept in found if node in row_of]

    def note_placed(self, request: PlacementRequest, nodes: Iterable[NodeName]) -> None:
        """Record that tasks of *request* and its companions have got these nodes."""
        if (turnover := self.turnovers.get(request.service.owner)) is not None:
            turnover.note_placed([one.service for one in (request, *request.companions)], nodes)

    def closed_to(self, request: PlacementRequest) -> list[Reservation]:
        """The room of outgoing services that the next task of *request* may not use."""
        task = self._room.state.tasks[request.tasks[request.settled]]
        return [
            kept
            for app, rows in self._displaced.items()
            if self.turnovers[app].keeps_out(task)
            for kept in self._in_reach(rows, request)
            if kept.request.priority >= request.priority
        ]

    def _in_reach(
        self, rows: Mapping[int, Reservation], request: PlacementRequest
    ) -> list[Reservation]:
        """Only that on its home if it has one: a global service has a request for each node."""
        if request.home is None:
            return list(rows.values())
        row = self._room.candidates.row_of.get(request.home)
        return [rows[row]] if row is not None and row in rows else []

    def spares_any(self, victims: Iterable[TaskId], task: Task) -> bool:
        """Whether one of the victims is of a removed service that keeps its room against *task*."""
        state = self._room.state
        return any(
            turnover.keeps_out(task) and task.priority <= state.services[key].spec.priority
            for key in (state.tasks[one].replica.owner for one in victims)
            if (turnover := self.turnovers.get(key.owner)) is not None
            if key.service in turnover.app.outgoing
        )

    def spared_by(self, request: PlacementRequest) -> Sequence[Reservation]:
        """The room that *request* leaves to replicas of its app that are down and need their node,
        although their priority is lower."""
        if request.priority <= Priority.NORMAL:
            return ()
        key = request.service.owner, request.priority
        if key not in self._spared:
            self._spared[key] = list(_spared(self._room, request))
        return self._spared[key]

    def hold(self, several: Iterable[Reservation]) -> None:
        """Reserve room."""
        for kept in several:
            self._kept.setdefault(kept.replica, {})[kept.row] = kept
            if kept.request.rank >= self._open_to:
                self._room.hold(kept.request, kept.row)

    def release(self, several: Iterable[Reservation]) -> list[Reservation]:
        """Release reservations; returns them."""
        released = list(several)
        for kept in released:
            del self._kept[kept.replica][kept.row]
            if kept.request.rank >= self._open_to:
                self._room.release(kept.request, kept.row)
        return released

    def on(self, row: int, rank: int) -> list[Reservation]:
        """The reservations on a node for tasks up to this rank."""
        return [kept for kept in self._all() if kept.row == row and kept.request.rank <= rank]

    def of(self, replicas: Iterable[ReplicaKey | None], row: int | None) -> list[Reservation]:
        """The reservations for these replicas on a node, or with None on any."""
        found = (self._kept.get(each, {}) for each in replicas if each is not None)
        return [kept for at in found for kept in at.values() if row in {None, kept.row}]

    def _all(self) -> Iterator[Reservation]:
        return (kept for at in self._kept.values() for kept in at.values())

    def lift_below(self, rank: int) -> bool:
        """Lift the reservations for lower ranks; returns whether there were any."""
        if rank <= self._open_to:
            return False
        less = [kept for kept in self._all() if self._open_to <= kept.request.rank < rank]
        for kept in less:
            self._room.release(kept.request, kept.row)
        self._open_to = rank
        self.lifts += bool(less)
        return bool(less)

    def restore(self, rank: int) -> None:
        """Restore the lifted reservations before a task of *rank* is placed."""
        if rank < self._open_to:
            for kept in self._all():
                if kept.request.rank < self._open_to:
                    self._room.hold(kept.request, kept.row)
            self._open_to = 0


def _spared(room: Room, request: PlacementRequest) -> Iterator[Reservation]:
    state, app, of_units = room.state, request.service.owner, Searched({}, {}, {})
    for owner in (ServiceKey(*app, name) for name in state.services_of_app.get(app, ())):
        if colocation.priority(state, owner) >= request.priority:
            continue
        for replica in state.replicas_in(owner) if is_spared(state, owner, request.service) else ():
            key = replica.key
            wanted = [task for task in state.tasks_in(key) if task.wanted]
            if any(task.node for task in wanted) or not has_served(state, key):
                continue
            node = data_node(state, key) or home_of_unit(state, key, of_units)
            if node in room.candidates.row_of and (wanted or _node_of_next_task(state, key)):
                for name, kept in _kept_on(state, room.demands, key, [node]).items():
                    yield Reservation(key, room.candidates.row_of[name], kept)


def _is_given_up(room: Room, request: PlacementRequest, row: int) -> bool:
    """Whether a global service gets no further task on the node. Its replica there may remain, as
    the record of its data."""
    is_global = room.state.services[request.service].spec.is_global
    return is_global and not meets_placement(room, request, row)


def _elsewhere(room: Room, key: ReplicaKey) -> list[Reservation]:
    """Room on another node for a replica that has stopped for its update, if its own node does not
    take the new version. It was stopped because there was such room. Replicas that are down may
    use it: it may be theirs."""
    state, service = room.state, room.state.services[key.owner]
    if is_on_its_way(state, key):
        return [Reservation(key, *kept) for kept in room_for(room, key)]
    if not service.stops_first or service.spec.is_global or homes.has_local_data(state, service):
        return []
    tasks = without_outlived(state.tasks_in(key))
    if not tasks or any(task.wanted for task in tasks) or not _is_updated(service, tasks[-1]):
        return []
    name = tasks[-1].node
    if name is None or name not in room.candidates.row_of or is_tied(state, tasks[-1]):
        return []
    request, own = request_of_next_task(state, room.demands, key), room.candidates.row_of[name]
    fits = _may_fit(state, key, request.priority, service.spec.task, name)
    if fits and meets_placement(room, request, own):
        return []
    others = admitted(room, request, room.all)
    others[own] = False
    row = best(room, request, others, room.all)
    return [] if row is None else [Reservation(key, row, replace(request, returns=False))]


def _for_return(room: Room) -> Iterator[Reservation]:
    """The former room of replicas that have stopped for their update and outgrown their node, while
    the new task waits: the old version may have to return. Replicas that are down may use it."""
    state, row_of = room.state, room.candidates.row_of
    for name in state.unplaced:
        new = state.tasks[name]
        if len(state.tasks_of_replica[new.replica]) == 1 or not new.wanted:
            continue
        key, tasks = new.replica, without_outlived(state.tasks_in(new.replica))
        old = next((task for task in reversed(tasks) if task.node), None)
        if old is None or not old.ended or old.successor != new.revision or old.node not in row_of:
            continue
        if new.id != tasks[-1].id or key.owner not in state.services or old.node is None:
            continue
        had = state.spec_of(old)
        is_outgrown = not _may_fit(state, key, new.priority, state.spec_of(new), old.node)
        if is_outgrown and _may_fit(state, key, new.priority, had, old.node):
            demand = room.demands.of(spec_key(old), had)
            request = PlacementRequest(key.owner, new.priority, demand, replica=key)
            yield Reservation(key, row_of[old.node], request)


def _is_updated(service: Service, last: Task) -> bool:
    """Whether the last task of a replica has to stop before that of the newest revision starts."""
    was_stopped = service.stops_first and last.desired is not RUN
    return was_stopped and service.is_open and last.revision != service.revision


def coming(state: State, demands: Demands) -> Coming:
    """The missing tasks of replicas and units that have a node, with the possible nodes."""
    between = list(_between_tasks(state))
    returning = ((key, _node_of_next_task(state, key)) for key in between)
    found = {key: _kept_on(state, demands, key, [node]) for key, node in returning if node}
    found |= {key: {} for key in between if key not in found and is_on_its_way(state, key)}
    found |= {key: _kept_on(state, demands, key, nodes) for key, nodes in missing_members(state)}
    for key, node in arrivals(state, between):
        found[key] = {**found.get(key, {}), **_kept_on(state, demands, key, [node])}
    return found


def _kept_on(
    state: State, demands: Demands, key: ReplicaKey, nodes: Iterable[NodeName]
) -> dict[NodeName, PlacementRequest]:
    """The room to keep for a replica on each node. A task that cannot fit gets none, or it would
    close the node to all others; a replica that is down then keeps what it had."""
    request, spec = request_of_next_task(state, demands, key), state.services[key.owner].spec.task
    served = last_served(state, key) if request.is_down or follows_a_move(state, key) else None
    found: dict[NodeName, PlacementRequest] = {}
    for node in nodes:
        if _may_fit(state, key, request.priority, spec, node):
            found[node] = request
        elif served is not None:
            old = state.spec_of(served)
            if _may_fit(state, key, request.priority, old, node):
                found[node] = replace(request, demand=demands.of(spec_key(served), old))
    return found


def _may_fit(state: State, key: ReplicaKey, priority: int, spec: TaskSpec, name: NodeName) -> bool:
    """Whether the node has room once each other replica has one task left, and those of lower
    priorities have none, unless it spares them."""
    node = state.nodes.get(name)
    if node is None:
        return False
    if spec.reservations.fits(node.facts.capacity - state.reserved.get(name, Resources())):
        return True
    staying = {
        task.replica: state.spec_of(task).reservations
        for task in state.tasks_at(name)
        if task.wanted and task.replica != key
        if task.priority >= priority or is_spared(state, task.replica.owner, key.owner)
    }
    return spec.reservations.fits(node.facts.capacity - sum(staying.values(), Resources()))


def _between_tasks(state: State) -> Iterator[ReplicaKey]:
    """Replicas between two tasks, in an update or after a failure. If a task that waits took their
    place meanwhile, a service would end that had served."""
    for key, tasks in state.tasks_of_replica.items():
        last = state.tasks[next(reversed(tasks))]
        is_wanted = last.desired is RUN and last.state not in TERMINAL
        if is_wanted and (last.node is not None or len(tasks) == 1):
            continue  # nearly all; this loop runs in each pass
        yield key


def _node_of_next_task(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the data of a replica without a task, or where its last task failed or was
    stopped for an update. While it finds no other node than one that it avoids: that one."""
    service, tasks = state.services.get(key.owner), without_outlived(state.tasks_in(key))
    if service is None:
        return None
    is_global = service.spec.is_global
    if key.number > service.spec.replicas and not is_global:
        return None
    if tasks[-1].avoid and tasks[-1].node is None and (node := _avoided(state, tasks)):
        return node
    tasks = _without_hopeless(state, service, tasks)
    if any(task.wanted for task in tasks) or needs_no_task(state, service, key):
        return None
    has_failed = tasks[-1].ended and tasks[-1].desired is RUN
    if has_failed and service.spec.restart.attempts_max:
        return None  # it may have been the last attempt
    placed = next((task for task in reversed(tasks) if task.node), tasks[-1])
    last = placed if placed.state is TaskState.LOST else tasks[-1]  # later ones waited in vain
    if is_global and last.revision != service.revision:
        return _node_of_old_global_task(state, service, last)
    if service.stops_first and not is_global and homes.has_local_data(state, service):
        return homes.data_home(state, key)
    is_updated = _is_updated(service, tasks[-1])
    return tasks[-1].node if (has_failed or is_updated) and has_served(state, key) else None


def _without_hopeless(state: State, service: Service, tasks: list[Task]) -> list[Task]:
    """The tasks without the last one, if that is of the newest revision and does not fit where the
    old one has failed. `restart` then brings the old revision back."""
    if len(tasks) == 1 or service.stops_first:
        return tasks
    old, new = tasks[-2:]
    waits = new.wanted and new.node is None and old.revision < new.revision == service.revision
    if not waits or old.node is None or not old.ended or old.desired is not RUN:
        return tasks
    fits = _may_fit(state, new.replica, new.priority, service.spec.task, old.node)
    return tasks if fits else tasks[:-1]


def _node_of_old_global_task(state: State, service: Service, last: Task) -> NodeName | None:
    """Its node, unless the new version may exclude that, or the task had to leave it."""
    may_stay = state.spec_of(last).placement == service.spec.task.placement
    is_replaced = last.desired is RUN or bool(last.successor)
    return last.node if may_stay and is_replaced and has_served(state, last.replica) else None


def _avoided(state: State, tasks: Sequence[Task]) -> NodeName | None:
    """The node where a replica that is down has served, if that takes tasks and its waiting ones
    or those of its unit avoid it. `restart` soon replaces them with tasks that may go there."""
    served = last_served(state, tasks[-1].replica)
    node = None if served is None or served.node is None else state.nodes.get(served.node)
    if node is None or not node.schedulable or node.name not in tasks[-1].avoid:
        return None
    wanted = [task for task in tasks if task.wanted]
    if any(task.node for task in wanted):
        return None
    unit = (t for key in colocation.group(state, tasks[-1].replica) for t in state.tasks_in(key))
    others = (t for t in unit if t.wanted and t.node is None and t.replica != tasks[-1].replica)
    stays_away = all(node.name in task.avoid for task in wanted)
    return node.name if stays_away or any(node.name in task.avoid for task in others) else None
