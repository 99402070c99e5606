"""Preemption: finds stopping tasks, chooses victims, and reserves their room.

Everything is derived from the state in each pass. A victim records the task that it makes room for
(`Task.makes_room_for`), so the next pass finds the reservation and stops no further task.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np

from controlplane.scheduler.amounts import Amounts, Holdings, Ints, Mask, Needs
from controlplane.scheduler.filters import suitable
from controlplane.scheduler.own_data import is_spared, needs_its_node
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.room import Room
from controlplane.scheduler.scores import best
from controlplane.state.indexes import spec_key
from controlplane.state.last_tasks import last_placed
from controlplane.state.tables import Node, State, Task
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Availability, Desired, NodeStatus
from orb.spec import Priority, RestartCondition

NODES_WEIGHED_MAX: Final = 8
"""Nodes whose victims are determined exactly for one task; of these, the best is used."""
COSTS: Final = 6
"""A victim can move (0), may lose its only run (2), or must wait for its node (4). The only replica
of a service costs one more."""
_CANNOT_MOVE: Final = 2


class Victim(NamedTuple):
    """A task that could be preempted."""

    task: TaskId
    level: int
    """Its place in the order of victims: by priority, and then by cost."""
    needs: Needs
    spared_by: AppKey | None
    """Its app, if the other services of that leave it its room."""


def preempted_by(task: Task) -> str:
    """The stop reason of victims of *task*. Servers of the first release read the task from it."""
    return f"preempted by {task.replica.app}.{task.replica.name} (task {task.id})"


def displacer_of(state: State, key: ReplicaKey) -> Task | None:
    """The task for which the last placed one of the replica was preempted, if it is still known."""
    last = last_placed(state, key)
    return None if last is None else state.tasks.get(last.makes_room_for)


def why_displaced(state: State, key: ReplicaKey) -> str:
    """For whom the last placed task of the replica was preempted; empty if it was not."""
    last = last_placed(state, key)
    if last is None or not last.makes_room_for:
        return ""
    other = displacer_of(state, key)
    name = "" if other is None else f" of {other.replica.app}.{other.replica.name}"
    return f"it was displaced by {'the' if name else 'a'} higher priority{name}"


def costs_too_much(state: State, task: Task, victims: Sequence[Victim]) -> bool:
    """Whether a victim could not just move, although the replica of the task has room elsewhere.
    That victim would stay down, because nothing moves the task back."""
    has_room = _is_second(state, task) or _may_return(state, task)
    return has_room and any(_would_stay_down(state, one) for one in victims)


def _is_second(state: State, task: Task) -> bool:
    """Whether the task only needs room beside another version of its replica."""
    others = (one for one in state.tasks_in(task.replica) if one.revision != task.revision)
    nodes = (state.nodes.get(one.node) for one in others if one.wanted and one.node)
    return any(node and _keeps_its_tasks(node) for node in nodes)


def _may_return(state: State, task: Task) -> bool:
    """Whether the task avoids a node only because earlier ones have failed there. If it finds no
    other, the next task avoids none."""
    replica = state.replicas[task.replica]
    names = (one for one in task.avoid if one in replica.failed_on and one not in replica.lacks)
    return any(node and node.schedulable for node in map(state.nodes.get, names))


def _keeps_its_tasks(node: Node) -> bool:
    is_well = node.status is NodeStatus.READY and not node.facts.trouble
    return is_well and node.availability is not Availability.DRAINING


def _would_stay_down(state: State, victim: Victim) -> bool:
    """Those with the priority `low` have agreed to that."""
    (priority, cost), task = divmod(victim.level, COSTS), state.tasks[victim.task]
    service = state.services.get(task.replica.owner)
    is_global = service is not None and service.spec.is_global
    is_tied = cost >= _CANNOT_MOVE or is_global or bool(state.spec_of(task).placement.constraints)
    return is_tied and priority > Priority.LOW


def room_being_made(state: State) -> dict[TaskId, NodeName]:
    """The node where tasks are stopping for each task that needs room."""
    return {
        task.makes_room_for: name
        for name, there in state.tasks_on_node.items()
        for task in map(state.tasks.__getitem__, there)
        if task.makes_room_for
    }


class Preemption:
    """The tasks on open nodes: which use room, which are stopping, and which could be preempted."""

    def __init__(
        self, room: Room, top: int, claims: Sequence[PlacementRequest], least: Mapping[TaskId, int]
    ) -> None:
        """*top* is the highest priority of waiting tasks; only lower ones can be preempted.
        *claims* are the groups for which others are stopping: their room is used last. Some
        tasks have a *least* cost."""
        self._room, self._least = room, least
        self._victims: dict[int, list[Victim]] = {}
        self._going: dict[int, int] = {}
        """The number of stopping tasks per row."""
        self._spared: dict[AppKey, dict[int, None]] = {}
        """The rows with victims that each app spares."""
        self._left_alone: dict[tuple[AppKey, int], tuple[Ints, Ints]] = {}
        """Caches the rows and amounts of these victims, by app and highest level."""
        going, below = self._survey(top)
        self._levels = sorted(below)
        room.coming = room.free.plus(going)
        self._spare = room.coming.copy()
        """The room that will become free and is not claimed."""
        for request in claims:
            claimed = (
                None
                if request.reserved_node is None
                else room.candidates.row_of.get(request.reserved_node)
            )
            if claimed is not None:
                self._spare.add(claimed, room.candidates.needs(request.demand), -1)
        self._reaches = [room.coming]
        """The room that will become free, then that plus the room of tasks up to each level."""
        self._singles: list[Amounts] = []
        """The room that will become free, plus the largest single task up to each level."""
        highest = Amounts(np.zeros_like(room.coming.table))
        for held in map(below.__getitem__, self._levels):
            self._reaches.append(self._reaches[-1].plus(held))
            highest = highest.highest(held)
            self._singles.append(Amounts(room.coming.table + highest.table))
        room.followers = [*self._reaches, *self._singles, self._spare]

    def _survey(self, top: int) -> tuple[Holdings, dict[int, Holdings]]:
        """The resources of stopping tasks on open nodes, and those of possible victims by level.
        Stores the victims."""
        state, candidates = self._room.state, self._room.candidates
        known: list[Needs] = []
        kinds: dict[tuple[tuple[str, ...], int], tuple[int, int, AppKey | None]] = {}
        going = Holdings(known)
        below: dict[int, Holdings] = defaultdict(lambda: Holdings(known))
        for name, there in state.tasks_on_node.items():
            row = candidates.row_of[name]
            if not candidates.open[row]:
                continue
            victims = self._victims[row] = []
            # With a full disk, the new task would not start, and the victims could not return.
            spared_from = 0 if candidates.nodes[row].facts.disk_full else top
            for task in map(state.tasks.__getitem__, there):
                is_going = task.desired is Desired.STOP
                if not is_going and task.priority >= spared_from:
                    continue
                # Equals the key of its spec, but is faster to build for each task.
                key = (task.replica[:3], task.revision)
                kind = kinds.get(key)
                if kind is None:
                    kind = kinds[key] = (len(known), *_ties_of(state, task.replica.owner))
                    known.append(self._needs_of(task))
                number, cost, app = kind
                if is_going:
                    going.add(row, number)
                    self._going[row] = self._going.get(row, 0) + 1
                    continue
                level = COSTS * task.priority + max(cost, self._least.get(task.id, 0))
                below[level].add(row, number)
                victims.append(Victim(task.id, level, known[number], app))
                if app is not None:
                    self._spared.setdefault(app, {})[row] = None
        return going, below

    def _needs_of(self, task: Task) -> Needs:
        key, room = spec_key(task), self._room
        return room.candidates.needs(room.demands.of(key, room.state.specs[key]))

    def reserve_freed_room(self, request: PlacementRequest, at: slice) -> str | None:
        """Reserve room that stopping tasks will free; returns the reason to wait, or None."""
        room = self._room
        needs = room.candidates.needs(request.demand)
        if not self._going:
            return None
        mask = room.with_room(room.coming, request, at)
        if not mask.any():
            return None
        mask &= suitable(room, request, at)
        row = (
            None
            if request.reserved_node is None
            else room.candidates.row_of.get(request.reserved_node)
        )
        if row is not None and at.start <= row < at.stop and mask[row - at.start]:
            self._spare.add(row, needs, 1)
        else:
            unclaimed = mask & room.with_room(self._spare, request, at)
            row = best(room, request, unclaimed if unclaimed.any() else mask, at)
        if row is None:
            return None
        room.promise(request, row)
        return self._waiting(row)

    def _waiting(self, row: int) -> str:
        count = self._going.get(row, 0)
        verb = "is" if count == 1 else "are"
        tasks = "a task" if count == 1 else f"{count} tasks"
        return (
            f"waits for room on {self._room.candidates.names[row]}, where {tasks} {verb} stopping"
        )

    def preempt(self, request: PlacementRequest, at: slice) -> tuple[list[Victim], int] | None:
        """The victims that make room for one task of *request*, and their row; None if that is
        impossible.

        Uses the lowest sufficient level, and the node with the fewest victims. The only replica of
        a service is not spared at the cost of all replicas of another one.
        """
        room, suits = self._room, suitable(self._room, request, at)
        for threshold, level in enumerate(self._levels):
            if level >= COSTS * request.priority:
                break
            allowed = self._allowed(request, suits, at, threshold)
            singles = room.with_room(self._singles[threshold], request, at) & allowed
            found = self._fewest(request, singles, at, threshold) if singles.any() else None
            if found is not None and len(found[0]) == 1:
                return found
            mask = room.with_room(self._reaches[threshold + 1], request, at) & allowed
            if mask.any():
                mask &= self._is_least(request, mask, at, threshold)
                several = self._fewest(request, mask, at, threshold)
                found = min(filter(None, (found, several)), key=lambda each: len(each[0]))
                spares_single = level % 2 == 0 and level + 1 in self._levels
                if not (spares_single and _has_whole_service(room.state, found[0])):
                    return found
        return None

    def spares(self, request: PlacementRequest) -> bool:
        """Whether it leaves tasks alone that an equal request of another app could preempt."""
        return request.priority > Priority.NORMAL and request.service.owner in self._spared

    def _allowed(self, request: PlacementRequest, suits: Mask, at: slice, threshold: int) -> Mask:
        """The rows of *suits* without those that only victims which it spares would free."""
        level, app = self._levels[threshold], request.service.owner
        if not self.spares(request):
            return suits
        if (app, level) not in self._left_alone:
            self._left_alone[app, level] = self._spared_up_to(app, level)
        rows, amounts = self._left_alone[app, level]
        reach = self._reaches[threshold + 1].copy()
        reach.table[:, rows] -= amounts
        allowed: Mask = suits & self._room.with_room(reach, request, at)
        return allowed

    def _spared_up_to(self, app: AppKey, level: int) -> tuple[Ints, Ints]:
        """The rows with victims up to *level* that the app spares, and what these hold there."""
        held = Amounts(np.zeros_like(self._room.coming.table))
        for row in self._spared[app]:
            for each in self._victims[row]:
                if each.spared_by == app and each.level <= level:
                    held.add(row, each.needs, 1)
        rows = np.flatnonzero(held.table.any(axis=0))
        return rows, held.table[:, rows]

    def _fewest(
        self, request: PlacementRequest, mask: Mask, at: slice, threshold: int
    ) -> tuple[list[Victim], int] | None:
        """Examine the nodes of *mask*, best first, until one needs a single victim."""
        found: tuple[list[Victim], int] | None = None
        left = mask.copy()
        for _ in range(NODES_WEIGHED_MAX):
            row = best(self._room, request, left, at)
            if row is None:
                break
            victims = self._pick(request, row, threshold)
            if found is None or len(victims) < len(found[0]):
                found = (victims, row)
            if len(found[0]) == 1:
                break
            left[row - at.start] = False
        return found

    def _is_least(self, request: PlacementRequest, mask: Mask, at: slice, threshold: int) -> Mask:
        """The rows of *mask* that need the fewest victims if the largest are preempted first."""
        room = self._room
        coming, singles = room.coming.table, self._singles[threshold].table
        least: Ints = np.ones(at.stop - at.start, np.int64)
        for place, needed in room.candidates.needs(request.demand).places:
            short = np.maximum(needed - coming[place, at], 0)
            largest = np.maximum(singles[place, at] - coming[place, at], 1)
            np.maximum(least, -(-short // largest), out=least)
        fewest: Mask = least == least[mask].min()
        return fewest

    def _pick(self, request: PlacementRequest, row: int, threshold: int) -> list[Victim]:
        """The victims on this row: a single one if that is enough, else the most helpful first."""
        short = self._shortage(request, row)
        level, app = self._levels[threshold], request.service.owner
        there = self._victims.get(row, ())
        candidates = [each for each in there if each.level <= level and each.spared_by != app]
        enough = candidates
        for place, missing in short:
            enough = [each for each in enough if each.needs.each[place] >= missing]
        if enough:
            return [min(enough, key=lambda each: (each.level, each.needs.each, -each.task))]
        chosen: list[Victim] = []
        left = short
        while left:
            following = max(
                candidates, key=lambda each: (_help(each, left), -each.level, each.task)
            )
            candidates.remove(following)
            chosen.append(following)
            left = [
                (place, missing - following.needs.each[place])
                for place, missing in left
                if missing > following.needs.each[place]
            ]
        for each in sorted(chosen, key=lambda each: (-each.level, each.task)):
            without = [other for other in chosen if other is not each]
            if _covers(without, short):
                chosen = without
        return chosen

    def _shortage(self, request: PlacementRequest, row: int) -> list[tuple[int, int]]:
        """The missing amounts on a row, by position of the resource."""
        coming = self._room.coming.table[:, row].tolist()
        places = self._room.candidates.needs(request.demand).places
        return [(place, need - coming[place]) for place, need in places if need > coming[place]]

    def evict(self, request: PlacementRequest, victims: list[Victim], row: int) -> str:
        """Mark the victims as stopping and reserve their room; returns the reason for *request*."""
        room = self._room
        gone = [victim.task for victim in victims]
        self._victims[row] = [each for each in self._victims[row] if each.task not in gone]
        for victim in victims:
            for amounts in (self._spare, *self._reaches[: self._levels.index(victim.level) + 1]):
                amounts.add(row, victim.needs, 1)
            if victim.spared_by is not None:
                for level in self._levels:
                    self._left_alone.pop((victim.spared_by, level), None)
        self._going[row] = self._going.get(row, 0) + len(victims)
        room.promise(request, row)
        coming = room.coming.table[:, row].tolist()
        for level, single in zip(self._levels, self._singles, strict=True):
            left = [each.needs for each in self._victims[row] if each.level <= level]
            single.set(row, coming, left)
        return self._waiting(row)


def _ties_of(state: State, key: ServiceKey) -> tuple[int, AppKey | None]:
    """The cost of preempting the tasks of a service, and the app that spares them."""
    service = state.services.get(key)
    is_alone = service is not None and not service.spec.is_global and service.spec.replicas == 1
    if needs_its_node(state, key):
        return 4 + is_alone, key.owner if is_spared(state, key, key) else None
    has_one_run = service is not None and service.spec.restart.condition is RestartCondition.NONE
    return 2 * has_one_run + is_alone, None


def _has_whole_service(state: State, victims: list[Victim]) -> bool:
    """Whether all replicas of a service are among them."""
    counts = Counter(state.tasks[each.task].replica.owner for each in victims)
    specs = ((state.services[key].spec, n) for key, n in counts.items() if key in state.services)
    return any(not spec.is_global and n >= spec.replicas for spec, n in specs)


def _covers(victims: list[Victim], short: list[tuple[int, int]]) -> bool:
    for place, missing in short:
        if sum([each.needs.each[place] for each in victims]) < missing:
            return False
    return True


def _help(victim: Victim, short: list[tuple[int, int]]) -> float:
    """The share of the shortage that the victim covers, summed over the resources."""
    return sum(min(victim.needs.each[place] / missing, 1.0) for place, missing in short)
