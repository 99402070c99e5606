"""Free room during one pass: that of the candidates minus what the pass has used."""

from collections.abc import Iterator
from functools import cached_property
from typing import Final

import numpy as np

from controlplane.scheduler.amounts import Amounts, Ints, Mask
from controlplane.scheduler.candidates import EMPTINESS_UNIT, Candidates
from controlplane.scheduler.placement_request import Demand, Demands, HostPort, PlacementRequest
from controlplane.scheduler.process_nodes import PROCESSES
from controlplane.state.indexes import spec_key
from controlplane.state.tables import State
from orb.ids import NodeName, ReplicaKey, ServiceKey

_ROW_BITS: Final = 17
_EMPTINESS_BITS: Final = EMPTINESS_UNIT.bit_length() - 1
_LEFT_BITS: Final = 26
_WASTE_BITS: Final = 4
_FIT_SHIFT: Final = _ROW_BITS
_WASTE_SHIFT: Final = _FIT_SHIFT + _EMPTINESS_BITS + _LEFT_BITS
LACKING: Final = 1 << (_WASTE_SHIFT + _WASTE_BITS)
"""Added to the key of a node without the volumes, so that it comes after all that have them."""
NEVER: Final = 1 << 62
"""More than any key."""
_LEFT_MAX: Final = (1 << _LEFT_BITS) - 1
_EMPTINESS_MAX: Final = EMPTINESS_UNIT - 1
_AT_ONCE: Final = 2_048
"""Rows processed at once, so that temporary arrays fit into the processor's cache."""
_WASTE_MAX: Final = (1 << _WASTE_BITS) - 1
_SEARCHES_MAX: Final = 16
"""Up to this many volumes in a pass, searching the nodes is faster than building an index."""


class Room:
    """The resources during one pass. Keys order the nodes: smallest first, without equals."""

    def __init__(self, state: State, candidates: Candidates, demands: Demands) -> None:
        self.state = state
        self.candidates = candidates
        self.demands = demands
        self.all = slice(0, len(candidates.names))
        self.free = Amounts(candidates.free.copy())
        self.coming = self.free
        """The room that is or will become free, without reservations."""
        self.followers: list[Amounts] = []
        """Amounts that shrink with every placement and reservation, besides the free ones."""
        self._keys: dict[tuple[str, ...], Ints] = {}
        self.fixed: dict[tuple[tuple[str, ...], str], Mask] = {}
        """Cached results of filters that never change in a pass, by their input."""
        self.without_copies: dict[frozenset[NodeName], Mask] = {}
        """Caches the rows of all other nodes than those with the copies of a folder."""
        self._census: dict[ServiceKey, dict[int, int]] = {}
        self._copies: dict[ServiceKey, dict[int, int]] = {}
        """The number of tasks on each row beside another task of the same replica."""
        self._replaced: dict[ServiceKey, dict[ReplicaKey, list[int]]] = {}
        """The rows with old tasks that a higher limit allowed, and that have a successor elsewhere.
        They stay during a canary, and do not count towards the lower limit."""
        self._searched: dict[str, list[int]] = {}
        self._ports: dict[HostPort, list[int]] | None = None
        self._fit = self.fit_of(np.arange(len(candidates.names)), self.free.table)

    @cached_property
    def mixed_engines(self) -> Mask | None:
        """The rows with an engine; None if all have one, or none."""
        nodes = self.candidates.nodes
        mask: Mask = np.array([node.facts.runtime != PROCESSES for node in nodes], np.bool_)
        return mask if mask.any() and not mask.all() else None

    # --- keys -------------------------------------------------------------------------------
    def fit_of(self, rows: Ints, free: Ints) -> Ints:
        """How full *rows* are if *free* (resource by row) remains; the fullest is lowest."""
        if len(rows) <= _AT_ONCE:
            return self._fit_of(rows, free)
        parts = [
            self._fit_of(rows[start : start + _AT_ONCE], free[:, start : start + _AT_ONCE])
            for start in range(0, len(rows), _AT_ONCE)
        ]
        return np.concatenate(parts)

    def _fit_of(self, rows: Ints, free: Ints) -> Ints:
        factors = self.candidates.factors.table.take(rows, 2)
        left, empty = (np.maximum(free, 0) * factors).sum(axis=1).astype(np.int64)
        fit: Ints = np.minimum(left, _LEFT_MAX) << _EMPTINESS_BITS
        fit |= np.minimum(empty, _EMPTINESS_MAX)
        return fit

    def _fit_at(self, row: int) -> int:
        """Like `fit_of` for one row, without arrays."""
        left, empty = 0.0, 0.0
        amounts = self.free.table[:, row].tolist()
        for amount, by_left, by_empty in zip(
            amounts, *self.candidates.factors.of_row[row], strict=True
        ):
            if amount > 0:
                left += amount * by_left
                empty += amount * by_empty
        return (min(int(left), _LEFT_MAX) << _EMPTINESS_BITS) | min(int(empty), _EMPTINESS_MAX)

    def keys(self, demand: Demand) -> Ints:
        """The key of each row: idle devices, then remaining room, fullness, name."""
        keys = self._keys.get(demand.kinds)
        if keys is None:
            waste = np.zeros(len(self.candidates.names), np.int64)
            for place, resource in enumerate(self.candidates.resources[2:], 2):
                if resource not in demand.kinds:
                    waste += self.candidates.capacity[place] > 0
            keys = np.minimum(waste, _WASTE_MAX) << _WASTE_SHIFT
            keys += (self._fit << _FIT_SHIFT) + np.arange(len(waste))
            self._keys[demand.kinds] = keys
        return keys if not demand.volumes else keys + LACKING * self._lacking(demand.volumes)

    def with_data(self, demand: Demand) -> Mask:
        """The rows that report one of its volumes, except those of file servers and plugins."""
        mask: Mask = np.zeros(len(self.candidates.names), np.bool_)
        for volume in demand.volumes:
            if volume not in demand.remote_volumes:
                mask[self._rows_with(volume)] = True
        return mask

    def _lacking(self, volumes: tuple[str, ...]) -> Mask:
        found = np.zeros(len(self.candidates.names), np.int64)
        for volume in volumes:
            found[self._rows_with(volume)] += 1
        return found < len(volumes)

    def _rows_with(self, volume: str) -> list[int]:
        if volume not in self._searched and len(self._searched) < _SEARCHES_MAX:
            nodes = enumerate(self.candidates.nodes)
            self._searched[volume] = [row for row, node in nodes if volume in node.facts.volumes]
        rows = self._searched.get(volume)
        return self._rows_of_volume.get(volume, []) if rows is None else rows

    @cached_property
    def _rows_of_volume(self) -> dict[str, list[int]]:
        rows: dict[str, list[int]] = {}
        for row, node in enumerate(self.candidates.nodes):
            for volume in node.facts.volumes:
                rows.setdefault(volume, []).append(row)
        return rows

    def keys_after(self, demand: Demand, rows: Ints, times: Ints) -> Ints:
        """The keys of *rows* after they take the demand *times* over."""
        needed: Ints = np.array(self.candidates.needs(demand).each, np.int64)
        after = self.free.table.take(rows, 1) - needed[:, None] * times
        change = self.fit_of(rows, after) - self._fit[rows]
        result: Ints = self.keys(demand)[rows] + (change << _FIT_SHIFT)
        return result

    # --- giving away ------------------------------------------------------------------------
    def take(self, request: PlacementRequest, row: int) -> None:
        """Place one task of *request* on a row."""
        needs = self.candidates.needs(request.demand)
        for amounts in (self.free, *self.followers):
            amounts.add(row, needs, -1)
        self._note(request, {row: 1})
        self._refit(row)

    def take_many(self, request: PlacementRequest, rows: Ints) -> None:
        """Place a task of *request* on each of *rows*, which may contain a row several times."""
        needs = self.candidates.needs(request.demand)
        placed = dict.fromkeys(rows.tolist(), 1)
        unique, times = rows, np.ones_like(rows)
        if len(placed) < len(rows):
            counts = np.bincount(rows)
            unique = np.flatnonzero(counts)
            times = counts.take(unique)
            placed = dict(zip(unique.tolist(), times.tolist(), strict=True))
        for amounts in (self.free, *self.followers):
            amounts.take_many(unique, needs, times)
        self._note(request, placed)
        fit = self.fit_of(unique, self.free.table.take(unique, 1))
        change = (fit - self._fit.take(unique)) << _FIT_SHIFT
        self._fit[unique] = fit
        for keys in self._keys.values():
            keys[unique] += change

    def promise(self, request: PlacementRequest, row: int) -> None:
        """Reserve room on a row for a task that waits until others have stopped."""
        needs = self.candidates.needs(request.demand)
        for amounts in self.followers:
            amounts.add(row, needs, -1)
        self.free.lower_to(row, self.coming)
        self._note(request, {row: 1})
        self._refit(row)

    def hold(self, request: PlacementRequest, row: int) -> None:
        """Reserve room on a row for a task that is still to come."""
        self.neighbours(request)
        self.take(request, row)

    def release(self, request: PlacementRequest, row: int) -> None:
        """Undo `hold`."""
        needs = self.candidates.needs(request.demand)
        for amounts in (self.free, *self.followers):
            amounts.add(row, needs, 1)
        self.neighbours(request)
        census = self._census[request.service]
        census[row] -= 1
        if not census[row]:
            del census[row]
        if any(self.candidates.row_of.get(name) == row for name in request.current_nodes):
            self._copies[request.service][row] -= 1
        for port in request.demand.ports:
            self._taken_ports()[port].remove(row)
        self._refit(row)

    def note(self, request: PlacementRequest, row: int) -> None:
        """Record a task of *request* on a row, if another one already reserved the room for
        both."""
        self.neighbours(request)
        self._note(request, {row: 1})

    def _note(self, request: PlacementRequest, placed: dict[int, int]) -> None:
        """Record the new tasks on each row, for later questions about neighbours and ports."""
        census = self._census.get(request.service)
        if census:
            for row, count in placed.items():
                census[row] = census.get(row, 0) + count
        elif census is not None:
            census.update(placed)
        if census is not None and request.current_nodes:
            copies = self._copies.setdefault(request.service, {})
            own = {self.candidates.row_of.get(name): None for name in request.current_nodes}
            for row, count in placed.items():
                if row in own:
                    copies[row] = copies.get(row, 0) + count
        for port in request.demand.ports:
            self._taken_ports().setdefault(port, []).extend(placed)

    def _refit(self, row: int) -> None:
        fit = self._fit_at(row)
        change = (fit - self._fit.item(row)) << _FIT_SHIFT
        self._fit[row] = fit
        for keys in self._keys.values():
            keys[row] += change

    # --- what a filter must know -------------------------------------------------------
    def with_room(self, amounts: Amounts, request: PlacementRequest, at: slice) -> Mask:
        """The rows of *at* where *amounts* has enough for a task of *request*."""
        return amounts.hold(self.candidates.needs(request.demand), at)

    def census(self, request: PlacementRequest) -> dict[int, int]:
        """The number of tasks of the service on each row. Call it before adding the first one."""
        census = self._census.get(request.service)
        if census is None:
            census = self._census[request.service] = (
                {} if request.alone else self._count(request.service)
            )
        return census

    def neighbours(self, request: PlacementRequest) -> dict[int, int]:
        """The number of tasks of the service's other replicas on each row; leaves out 0."""
        census = self.census(request)
        if not request.current_nodes:
            return census
        others = dict(census)
        for name in request.current_nodes:
            row = self.candidates.row_of.get(name)
            if row is not None and others.get(row):
                others[row] -= 1
        return {row: count for row, count in others.items() if count}

    def other_replicas(self, request: PlacementRequest) -> dict[int, int]:
        """The number of the service's other replicas on each row. Unlike in `neighbours`, an old
        task and its successor count once, so an update needs no more nodes than the service."""
        neighbours = self.neighbours(request)
        copies = dict(self._copies.get(request.service, ()))
        mine = {self.state.tasks[task].replica: None for task in request.tasks}
        for replica, rows in self._replaced.get(request.service, {}).items():
            for each in rows if replica not in mine else ():
                copies[each] = copies.get(each, 0) + 1
        if not copies:
            return neighbours
        own = [self.candidates.row_of.get(name) for name in request.current_nodes]
        for row in dict.fromkeys(own):
            if row in copies:
                copies[row] -= own.count(row) - 1
        return {row: count - copies.get(row, 0) for row, count in neighbours.items()}

    def _count(self, service: ServiceKey) -> dict[int, int]:
        state, row_of = self.state, self.candidates.row_of
        census: dict[int, int] = {}
        copies = self._copies.setdefault(service, {})
        for number in state.replicas_of_service.get(service, ()):
            key, rows = ReplicaKey(*service, number), list[int]()
            for name in state.tasks_of_replica.get(key, ()):
                task = state.tasks[name]
                if task.node is not None and task.wanted and task.node in row_of:
                    row = row_of[task.node]
                    census[row] = census.get(row, 0) + 1
                    if row in rows:
                        copies[row] = copies.get(row, 0) + 1
                    rows.append(row)
            if len(rows) > 1 and (replaced := list(self._replaced_rows(key))):
                self._replaced.setdefault(service, {})[key] = replaced
        return census

    def _replaced_rows(self, key: ReplicaKey) -> Iterator[int]:
        """The rows for `_replaced` of one replica."""
        state, service = self.state, self.state.services.get(key.owner)
        most = 0 if service is None else service.spec.task.placement.max_replicas_per_node
        tasks = [task for task in state.tasks_in(key) if task.wanted and task.node is not None]
        if service is None or not most:
            return
        new = {task.node: None for task in tasks if task.revision == service.revision}
        for task in tasks:
            allowed = state.spec_of(task).placement.max_replicas_per_node
            if new and task.node not in new and task.node and (not allowed or allowed > most):
                yield self.candidates.row_of[task.node]

    def taken(self, port: HostPort) -> list[int]:
        """The rows on which *port* is in use."""
        return self._taken_ports().get(port, [])

    def _taken_ports(self) -> dict[HostPort, list[int]]:
        if self._ports is None:
            self._ports = {}
            for port, row in self._open_ports():
                self._ports.setdefault(port, []).append(row)
        return self._ports

    def _open_ports(self) -> Iterator[tuple[HostPort, int]]:
        """All open ports, including those of stopping tasks and deleted services."""
        state = self.state
        ports_of = {
            key: ports
            for key, spec in state.specs.items()
            if spec.ports and (ports := self.demands.of(key, spec).ports)
        }
        for node, names in state.tasks_on_node.items() if ports_of else ():
            row = self.candidates.row_of[node]
            for task in map(state.tasks.__getitem__, names):
                for port in ports_of.get(spec_key(task), ()):
                    yield port, row
