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
    request_of_next_task,
)
from controlplane.scheduler.coming_tasks import (
    Coming,
    is_stopped_for_update,
    kept_on,
    may_fit,
    node_of_next_task,
)
from controlplane.scheduler.data_nodes import data_node
from controlplane.scheduler.drained import is_on_its_way, room_for
from controlplane.scheduler.filters import admitted, meets_placement
from controlplane.scheduler.missing_members import (
    Searched,
    home_of_unit,
)
from controlplane.scheduler.own_data import is_spared
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.renamed_room import turnovers
from controlplane.scheduler.room import Room
from controlplane.scheduler.scores import best
from controlplane.state import colocation, homes
from controlplane.state.indexes import spec_key
from controlplane.state.last_tasks import without_outlived
from controlplane.state.tables import Task
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.spec import Priority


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

    def behind(self, left: Sequence[Reservation]) -> list[Reservation]:
        """The reservations of new replicas of other apps that only fit if they get the room in
        *left*. They wait for that room, so they must not keep out those for whom it is held."""
        short = {one.row: one for one in left if (self._room.free.table[:, one.row] < 0).any()}
        return [
            kept
            for kept in (self._all() if short else ())
            if (first := short.get(kept.row)) and kept.request.rank < first.request.rank
            if not kept.request.returns and kept.replica.owner.owner != first.replica.owner.owner
        ]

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
            if node in room.candidates.row_of and (wanted or node_of_next_task(state, key)):
                for name, kept in kept_on(state, room.demands, key, [node]).items():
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
    if (
        not tasks
        or any(task.wanted for task in tasks)
        or not is_stopped_for_update(service, tasks[-1])
    ):
        return []
    name = tasks[-1].node
    if name is None or name not in room.candidates.row_of or is_tied(state, tasks[-1]):
        return []
    request, own = request_of_next_task(state, room.demands, key), room.candidates.row_of[name]
    fits = may_fit(state, key, request.priority, service.spec.task, name)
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
        is_outgrown = not may_fit(state, key, new.priority, state.spec_of(new), old.node)
        if is_outgrown and may_fit(state, key, new.priority, had, old.node):
            demand = room.demands.of(spec_key(old), had)
            request = PlacementRequest(key.owner, new.priority, demand, replica=key)
            yield Reservation(key, row_of[old.node], request)
