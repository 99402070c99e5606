"""One pass of the scheduler: every pending task gets a node, a reservation, or a reason to wait."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from heapq import heapify, heappop, heappush
from typing import Final

from controlplane.scheduler import affinity
from controlplane.scheduler.choice import choose, exchange_home, place
from controlplane.scheduler.explain import reachable, refusal, why_there
from controlplane.scheduler.gains import is_moving
from controlplane.scheduler.new_volumes import NewVolumes
from controlplane.scheduler.placement_request import Demand, PlacementRequest
from controlplane.scheduler.preempt import Preemption, costs_too_much, preempted_by
from controlplane.scheduler.reservations import Reservation, Reservations
from controlplane.scheduler.returning_apps import ReturningApps
from controlplane.scheduler.room import Room
from controlplane.scheduler.serving_half import ServingHalves
from controlplane.scheduler.waiting_joiners import display_name
from controlplane.state import colocation
from controlplane.state.commands import TASKS_PER_COMMAND_MAX, AssignTasks, Single, StopTasks
from controlplane.state.tables import State, Task
from orb.ids import TaskId

ROWS_EXPLAINED_MAX: Final = 50_000
"""Nodes examined for explanations in one pass; later groups get a short reason."""
NO_ROOM: Final = "no suitable node has room; `orbctl describe` gives the reason for each node"
OTHERS_FIRST: Final = "waits until each other new service of the release has a node"


@dataclass(slots=True)
class Pass:
    """One pass over all pending tasks."""

    state: State
    room: Room
    claims: list[PlacementRequest]
    """The groups for which other tasks are stopping."""
    reservations: Reservations
    new_volumes: NewVolumes
    halves: ServingHalves
    commands: list[Single] = field(default_factory=list)
    pending: dict[TaskId, str] = field(default_factory=dict)
    _preemption: Preemption | None = None
    _returning: ReturningApps = field(default_factory=ReturningApps)
    _full: dict[Demand, None] = field(default_factory=dict)
    """Demands without a suitable node: free room only shrinks during a pass."""
    _refusals: dict[tuple[Demand, bool], str] = field(default_factory=dict)
    """Demands without room, reservation or victims, with the reason."""
    _kept_out: dict[PlacementRequest, str] = field(default_factory=dict)
    """The groups that may not displace a removed service, although equal demands may, with their
    own reason if they have one."""
    _rows_explained: int = 0
    _down: set[PlacementRequest] = field(default_factory=set)
    """The groups of replicas that are down and whose turn is still to come."""

    def run(self, waiting: Iterable[PlacementRequest]) -> None:
        """Decide about all tasks in order.

        A group is placed as a whole when its oldest task is due. Its tasks without room wait or
        preempt in their own turns, so that the next pass has the same order.
        """
        turns = [(request.sort_key, request) for request in waiting]
        heapify(turns)
        self._down = {request for _, request in turns if request.is_down}
        while turns:
            _, request = heappop(turns)
            self.reservations.restore(request.rank)
            self._down.discard(request)
            request.settled += self._settle_in_left_room(request)
            if request.settled < len(request.tasks):
                heappush(turns, (request.sort_key, request))
        self.reservations.restore(0)

    def _settle_in_left_room(self, request: PlacementRequest) -> int:
        """Like `_settle`, with the room that removed services have left for it."""
        left = self.reservations.left_for(request)
        left = self.reservations.release([*left, *self.reservations.behind(left)])
        if not left:
            return self._settle_beside_spared(request)
        self._forget_refusals()
        count = self._settle_beside_spared(request)
        self.reservations.hold(left)
        return count

    def _forget_refusals(self) -> None:
        self._full.clear()
        self._refusals.clear()

    def _settle_beside_spared(self, request: PlacementRequest) -> int:
        """Like `_settle`, without the room of the replicas that it spares. Of two that are down and
        need the same node, the higher priority comes first."""
        is_first = request.is_down and request.home is not None
        spared = self.reservations.closed_to(request) + self.reservations.of_heirs(request)
        spared += () if is_first else self.reservations.spared_by(request)
        if not spared:
            return self._settle(request)
        for kept in spared:
            self.room.hold(kept.request, kept.row)
        count = self._settle(request)
        for kept in spared:
            self.room.release(kept.request, kept.row)
        self._forget_refusals()
        return count

    def _settle(self, request: PlacementRequest) -> int:
        """Decide about the next tasks of *request*; returns their number."""
        why = request.blocked or self.new_volumes.why_it_waits(request)
        if why := why or self.new_volumes.why_other_app_is_first(request):
            return self._leave(request, why)
        if self.halves.share(request) == 0:
            self._keep_home(request)
            return self._leave(request, OTHERS_FIRST)
        exchange_home(self.room, request)
        if count := self._place_beside_returning(request):
            return count
        if request.replica is not None:
            return self._settle_tied(request)
        if count := self._place_in_own_room(request):
            return count
        if request.tried_after != self.reservations.lifts or self._lift(request):
            request.tried_after = self.reservations.lifts
            return len(self._place(request))
        is_refused = _is_plain(request) and (request.demand, False) in self._refusals
        first = request.tasks[request.settled]
        waits = None if is_refused else self._wait(request, self.state.tasks[first])
        if waits is None:
            return self._leave(request, self._refuse(request))
        self.pending[first] = waits
        return 1

    def _place_beside_returning(self, request: PlacementRequest) -> int:
        """Place the tasks that fit without the room that their app is about to need at its data;
        returns their number. The others may use that room: the app may be waiting for them."""
        wanted = self._returning.room_to_leave(self.room, request)
        wanted = [kept for kept in wanted if not self.reservations.of([kept.replica], kept.row)]
        if not wanted:
            return 0
        for kept in wanted:
            self.room.hold(kept.request, kept.row)
        count = len(self._place(request))
        for kept in wanted:
            self.room.release(kept.request, kept.row)
        self._full.clear()
        return count

    def _place_in_own_room(self, request: PlacementRequest) -> int:
        """Place an older task that has no unit. It may use the room for its own newest revision."""
        task = self.state.tasks[request.tasks[request.settled]]
        own = [task.replica] if colocation.joins_as_before(self.state, task) else []
        mine = self.reservations.release(self.reservations.of(own, None))
        if not mine:
            return 0
        self._full.clear()
        went = self._place(request) or (self._place(request) if self._lift(request) else [])
        self.reservations.hold(kept for kept in mine if kept.row not in went)
        return len(went)

    def _lift(self, request: PlacementRequest) -> bool:
        """Lift reservations for lower ranks; returns whether there were any."""
        if not self.reservations.lift_below(request.rank):
            return False
        self._forget_refusals()
        return True

    def _settle_tied(self, request: PlacementRequest) -> int:
        """Decide about a unit; it may use the room reserved for its tasks."""
        row = None if request.home is None else self.room.candidates.row_of.get(request.home)
        members = [each.replica for each in (request, *request.companions)]
        mine = self.reservations.release(self.reservations.of(members, row))
        may_split = row is not None or request.home is None
        if self._down and may_split and self._place_without_newcomers(request, mine):
            return 1
        if went := self._place(request) or (self._lift(request) and self._place(request)):
            self.reservations.hold(kept for kept in mine if kept.row not in went)
            return 1
        waits = self._wait(request.after_stops, self.state.tasks[request.tasks[0]])
        if waits is None and row is not None:
            for alone in affinity.one_by_one(self.state, request):
                if self._place_alone(alone, row, mine):
                    left = (task for task in request.undecided_tasks if task not in alone.tasks)
                    self.pending.update(dict.fromkeys(left, str(refusal(self.room, request))))
                    return 1
        if waits is None and request.home is None and (went := self._place_as_before(request)):
            self.reservations.hold(kept for kept in mine if kept.row not in went)
            return 1
        waits = waits or self._wait_as_before(request)
        if waits is None:
            waits = self._refuse(request)
            self.reservations.hold(mine)
        return self._leave(request, waits)

    def _place_as_before(self, request: PlacementRequest) -> list[int]:
        """Place a replica that is down with its unit as that has served: it must not wait for
        members that are new or have grown. Returns its row, if it has one."""
        if not request.is_down or not request.companions:
            return []
        former = affinity.as_it_served(self.state, self.room.demands, request)
        went = self._place(former)
        if went:
            left = [task for task in request.companion_tasks if task not in former.companion_tasks]
            self.pending.update(dict.fromkeys(left, str(refusal(self.room, request))))
        return went

    def _wait_as_before(self, request: PlacementRequest) -> str | None:
        """Like `_place_as_before`, if others must stop first."""
        if not request.is_down or not request.companions:
            return None
        former = affinity.as_it_served(self.state, self.room.demands, request)
        return self._wait(former, self.state.tasks[request.tasks[0]])

    def _place_without_newcomers(
        self, request: PlacementRequest, mine: Sequence[Reservation]
    ) -> bool:
        """Like `_place_as_before`, while other replicas are down: members that are new or have
        grown get the room that these leave, in the next pass."""
        if not request.is_down or not request.companions:
            return False
        former = affinity.as_it_served(self.state, self.room.demands, request)
        if former.demand.needs == request.demand.needs:
            return False
        if request.home is None:
            if not self._place_where_all_fit(request, former, mine):
                return False
        elif self._place(former) or (self._lift(request) and self._place(former)):
            served = {each.replica: None for each in (former, *former.companions)}
            self.reservations.hold(kept for kept in mine if kept.replica not in served)
        else:
            return False
        left = [task for task in request.companion_tasks if task not in former.companion_tasks]
        self.pending.update(dict.fromkeys(left, "waits until replicas that are down have a node"))
        return True

    def _place_where_all_fit(
        self, unit: PlacementRequest, former: PlacementRequest, mine: Sequence[Reservation]
    ) -> bool:
        """Place *former* on a node with room for the whole unit, and reserve the rest."""
        row = choose(self.room, unit, self.room.all)
        if row is None and self._lift(unit):
            row = choose(self.room, unit, self.room.all)
        if row is None:
            return False
        self.room.take(former, row)
        self._assign(former, [row])
        self.reservations.hold(kept for kept in mine if kept.row != row)
        had = {each.replica: each.demand for each in former.companions}
        self.reservations.hold(
            Reservation(each.replica, row, replace(each, returns=False))
            for each in unit.companions
            if each.replica is not None and had.get(each.replica) is not each.demand
        )
        return True

    def _place_alone(self, alone: PlacementRequest, row: int, mine: Sequence[Reservation]) -> bool:
        """Place a task whose unit already has a node without room for all missing tasks: it goes
        there alone, and ignores reservations. Those for a higher rank stay, also those in *mine*,
        the released ones of its unit: such a task would preempt it at once, or stay down."""
        above = [kept for kept in mine if kept.request.rank > alone.rank]
        self.reservations.hold(above)
        others = self.reservations.release(self.reservations.on(row, alone.rank))
        is_placed = bool(self._place(alone))
        self.reservations.hold(others)
        if not is_placed:
            self.reservations.release(above)
            return False
        rest = (kept for kept in mine if kept not in above)
        self.reservations.hold(kept for kept in rest if kept.replica != alone.replica)
        return True

    def _keep_home(self, request: PlacementRequest) -> None:
        """Keep later tasks from the only node of one that lets others of its release go first."""
        row = None if request.home is None else self.room.candidates.row_of.get(request.home)
        if row is not None:
            self.room.hold(request, row)

    def _leave(self, request: PlacementRequest, reason: str) -> int:
        """Leave all remaining tasks without a node; returns their number."""
        self.pending.update(dict.fromkeys(request.undecided_tasks, reason))
        return len(request.tasks) - request.settled

    def _place(self, request: PlacementRequest) -> list[int]:
        """Place as many tasks of *request* as there is room for; returns their rows."""
        if (
            request.replica is None
            and request.cordoned_node is None
            and request.demand in self._full
        ):
            return []
        left = len(request.tasks) - request.settled
        count = min(left, self.halves.share(request) or left)
        rows = place(self.room, request, count)
        if len(rows) == count < left:
            request.tried_after = -1  # the others may fit too
        if rows:
            self._assign(request, rows)
        if len(rows) < count and _is_plain(request):
            self._full[request.demand] = None
        return rows

    def _assign(self, request: PlacementRequest, rows: list[int]) -> None:
        placed = request.tasks[request.settled : request.settled + len(rows)]
        self.halves.note((*placed, *request.companion_tasks))
        why = why_there(self.room, request, rows)
        nodes = [self.room.candidates.names[row] for row in rows]
        self.reservations.note_placed(request, nodes)
        for start in range(0, len(rows), TASKS_PER_COMMAND_MAX):
            some = nodes[start : start + TASKS_PER_COMMAND_MAX]
            tasks = request.tasks[request.settled + start : request.settled + start + len(some)]
            self.commands.append(AssignTasks(tasks=tuple(tasks), nodes=tuple(some), why=why))
            self.new_volumes.note_named(tasks)
        if request.replica is not None:
            self.new_volumes.note(request.undecided_tasks, nodes[0])
        for companion in request.companions:
            self.room.note(companion, rows[0])
        if request.companion_tasks:
            tasks, nodes = request.companion_tasks, nodes[:1] * len(request.companion_tasks)
            why = f"goes where {display_name(request.replica)} goes" if request.replica else ""
            self.commands.append(AssignTasks(tasks=tuple(tasks), nodes=tuple(nodes), why=why))
            self.new_volumes.note_named(tasks)

    def _wait(self, request: PlacementRequest, task: Task) -> str | None:
        """The reason why the task waits for room; None if neither waiting nor preemption helps."""
        if is_moving(task) and request.current_nodes:
            return "the node with more room was taken meanwhile: no task stops for it"
        at = reachable(self.room, request)
        if self._preemption is None:
            least = self.halves.last_to_stop()
            self._preemption = Preemption(self.room, request.priority, self.claims, least)
        waits = self._preemption.reserve_freed_room(request, at)
        if waits is not None:
            self.halves.note((task.id, *request.companion_tasks))
            return waits
        found = self._preemption.preempt(request, at)
        if found is None or costs_too_much(self.state, task, found[0]):
            return None
        victims, row = found
        stopped = tuple(victim.task for victim in victims)
        if self.reservations.spares_any(stopped, task):
            self._kept_out[request] = ""
            return None
        stopped += tuple(affinity.tasks_joining(self.state, stopped))
        joined = colocation.leaders_of(self.state, task)
        if any(self.state.tasks[each].replica in joined for each in stopped):
            return None  # it could not start without that container
        if why := self.halves.why_it_waits(request, stopped):
            self._kept_out[request] = why
            self._keep_home(request)
            return None
        self.halves.note((task.id, *request.companion_tasks), stopped)
        self.commands.append(
            StopTasks(tasks=stopped, reason=preempted_by(task), makes_room_for=task.id)
        )
        return self._preemption.evict(request, victims, row)

    def _spares(self, request: PlacementRequest) -> bool:
        return self._preemption is not None and self._preemption.spares(request)

    def _refuse(self, request: PlacementRequest) -> str:
        if own := self._kept_out.get(request):
            return own
        plain = _is_plain(request)
        known = self._refusals.get(request.refusal_key) if plain else None
        if known is not None:
            return known
        rows = len(self.room.candidates.names) if request.home is None else 1
        self._rows_explained += rows
        explained = self._rows_explained <= max(ROWS_EXPLAINED_MAX, rows)
        reason = str(refusal(self.room, request)) if explained else NO_ROOM
        if plain and not self._spares(request) and request not in self._kept_out:
            self._refusals[request.refusal_key] = reason
        return reason


def _is_plain(request: PlacementRequest) -> bool:
    """Whether the demand alone determines the result, so that equal ones have the same."""
    is_free = (
        request.home is None
        and request.cordoned_node is None
        and not (request.avoid or request.sibling_folders or request.needs_own_volumes)
        and request.replica is None
    )
    return is_free and not request.demand.per_node_max
