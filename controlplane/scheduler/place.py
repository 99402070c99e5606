"""The scheduler: prepares each pass over the pending tasks, and returns its decision."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from controlplane.scheduler.candidates import Candidates
from controlplane.scheduler.coming_tasks import coming
from controlplane.scheduler.foreign_data import ForeignData
from controlplane.scheduler.gains import gains
from controlplane.scheduler.moved_data import await_reports
from controlplane.scheduler.new_volumes import NewVolumes
from controlplane.scheduler.one_pass import Pass
from controlplane.scheduler.pending import placement_requests
from controlplane.scheduler.placement_request import Demands, PlacementRequest
from controlplane.scheduler.reservations import Reservations
from controlplane.scheduler.room import Room
from controlplane.scheduler.serving_half import ServingHalves
from controlplane.scheduler.shared_data import hold_back_writers
from controlplane.state import colocation
from controlplane.state.commands import Single
from controlplane.state.tables import State
from controlplane.state.view import Gain
from orb.ids import Millis, NodeName, TaskId


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of a pass: placements, preemptions, and why other tasks wait."""

    commands: tuple[Single, ...]
    pending: Mapping[TaskId, str]
    """The reason for each task without a node, in one line."""
    gains: Mapping[TaskId, Gain] = field(default_factory=dict)
    """Some tasks that would be placed clearly better on another node."""


class Scheduler:
    """Decides where pending tasks go. Between passes it keeps caches and `ForeignData`."""

    def __init__(
        self,
        foreign: Callable[[], Mapping[str, NodeName]] | None = None,
        why_data_waits: Callable[[], str] = lambda: "",
    ) -> None:
        self._why_data_waits = why_data_waits
        self._candidates = Candidates()
        self._demands = Demands()
        self._foreign = None if foreign is None else ForeignData(foreign)

    def schedule(self, state: State, now: Millis) -> Decision:
        """The decision for the pending tasks of *state*, and better places for running ones."""
        waiting = placement_requests(state, self._demands)
        if self._foreign is not None:
            self._foreign.hold_back(state, waiting, now)
        if why := self._why_data_waits():
            hold_back_writers(state, waiting, why)
            await_reports(state, waiting, now)
        if not waiting:
            self._candidates.refresh(state)
            room = Room(state, self._candidates, self._demands)
            return Decision((), {}, gains(room, now))
        done = self.begin(state, waiting)
        done.run(waiting)
        return Decision(tuple(done.commands), done.pending, gains(done.room, now))

    def begin(self, state: State, waiting: Sequence[PlacementRequest]) -> Pass:
        """A new pass over *state* for the *waiting* tasks, without decisions yet."""
        self._candidates.refresh(state)
        claims = [request.after_stops for request in waiting if request.reserved_node is not None]
        room = Room(state, self._candidates, self._demands)
        expected = coming(state, self._demands)
        last = [state.tasks[task].replica for one in waiting if one.gives_way for task in one.tasks]
        for key in (*last, *colocation.all_followers(state, last)):
            expected.pop(key, None)
        reservations = Reservations(room, expected)
        halves = ServingHalves(state, reservations.turnovers)
        return Pass(state, room, claims, reservations, NewVolumes(state), halves)


def schedule(state: State, now: Millis) -> Decision:
    """The decision of a new `Scheduler` without caches."""
    return Scheduler().schedule(state, now)
