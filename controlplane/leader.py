"""While this server leads, runs the reconcilers and the scheduler, and proposes their commands."""

import asyncio
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

from controlplane.clock_jumps import ClockJumps
from controlplane.entries import in_entries, packed
from controlplane.heard_nodes import HeardNodes
from controlplane.leadership import Leadership
from controlplane.metrics.advice import Advice
from controlplane.metrics.latest import Latest, Totals
from controlplane.metrics.workloads import TURN_MIN, Workloads
from controlplane.pace import Pace
from controlplane.placement import EmptyPlacement, Placement, Schedule
from controlplane.proposer import not_yet
from controlplane.raft.log import Log, LogStatus, Role
from controlplane.reconcilers import RECONCILERS, Reconciler, decide_each
from controlplane.reconcilers.isolation import FailedDecision, Isolation, in_steps
from controlplane.routing.baselines import Baselines
from controlplane.routing.outages import Outages
from controlplane.routing.step_counts import StepCounts
from controlplane.routing.traffic import Slice, Waiting, Window
from controlplane.routing.unheard_tasks import UnheardTasks
from controlplane.state.commands import Single
from controlplane.state.tables import SpecKey, State
from controlplane.state.view import Gain, Measured, View
from controlplane.state.vocabulary import Speaker, Words, agreed, lacking
from orb.clock import Clock
from orb.errors import OrbError, Unavailable, Unknown
from orb.ids import Millis, NodeName, ServiceKey, TaskId
from orb.logs import Logger
from orb.metrics import MetricsReport
from orb.routes import Traffic
from orb.telemetry import SECONDS, Histogram

TICK_MS: Final = 250
"""The usual time between two passes without changes: some decisions depend only on time."""
PAUSE_MS: Final = 20
"""The minimum pause between two passes; changes meanwhile are processed together."""
PAUSE_PER_PASS: Final = 2
"""The minimum pause as a multiple of the last pass's duration, which leaves time for other work."""
REST_PER_PASS: Final = 10
"""The same for a slowed leader whose log has not changed; at most a tick times its factor."""
STALL_MS: Final = 1_000
"""If the process stood still for this much longer than a tick, silent nodes are not to blame."""
SHORT_STALL_MS: Final = 3_000
"""Sessions outlast such a stall. A slowed leader only leaves out its time: if it measured silence
anew after each one, its long waits might never end."""

_log = Logger("leader")
_decide_seconds = Histogram("orb.leader.decide", "s", "What the reconcilers took", SECONDS)
_place_seconds = Histogram("orb.leader.place", "s", "What the scheduler took", SECONDS)
_propose_seconds = Histogram("orb.leader.propose", "s", "What agreement took", SECONDS)


class Leader:
    """Runs the passes while this server leads, and holds the data that only a leader has."""

    def __init__(
        self,
        log: Log,
        state: State,
        schedule: Schedule,
        clock: Clock,
        why_data_waits: Callable[[], str] = lambda: "",
        reconcilers: Sequence[Reconciler] = RECONCILERS,
    ) -> None:
        self.pending: Mapping[TaskId, str] = {}
        """Why each task without a node waits, as of the last pass."""
        self.reached: Callable[[], Collection[TaskId]] = tuple
        """Returns `View.reached`."""
        self.metrics: Final = Latest()
        self.advice: Final = Advice()
        self.pace: Final = Pace()
        self.totals: Final = Totals(state)
        self._agreement, self._state, self._schedule, self._clock = log, state, schedule, clock
        self._reconcilers = reconcilers
        self._why_data_waits, self._data_waited_at = why_data_waits, Millis(0)
        self._isolation = Isolation(_tell)
        self._gains: Mapping[TaskId, Gain] = {}
        self._heard = HeardNodes(state)
        self._window = Window()
        self._steps = StepCounts(state)
        self._baselines = Baselines(state)
        self._unheard = UnheardTasks(state)
        self._outages = Outages()
        self._workloads = Workloads()
        self._asked = Waiting()
        self._leadership: Leadership | None = None
        self._jumps = ClockJumps()
        self._status: LogStatus | None = None
        self._paced_term = -1
        self._waiting: set[str] = set()
        """Features of newer releases that commands have waited for; each is logged once."""
        self._wake, self._rests_until = asyncio.Event(), 0.0
        self._ran_at = (clock.now(), clock.monotonic())

    @property
    def leads(self) -> bool:
        """Whether this server leads and its state holds all acknowledged changes."""
        return self._leadership is not None

    @property
    def view(self) -> View:
        """The input of decisions at this moment; if this server does not lead, only the state."""
        term = self._leadership or Leadership(0, Millis(0), Millis(0))
        if why := self._why_data_waits():
            self._data_waited_at = self._clock.now()
        return View(
            state=self._state,
            heard=self._heard.at,
            receiving_at=self._heard.receiving_at,
            arrived_at=self._heard.arrived_at,
            patience=self.pace.patience,
            reached=self.reached(),
            leading_since=term.since,
            watching_since=term.watching_since,
            jumps=self._jumps,
            why_data_waits=why,
            data_waited_at=self._data_waited_at,
            traffic=self._measured(),
            step_traffic=self._steps.sums(),
            left_out_at=self._unheard.left_out_at,
            baselines=self._baselines.known,
            used=self._window.used,
            outages=self._outages.known(self._clock.now()),
            gains=self._gains,
            usage=self.metrics.tasks,
            workloads=self._workloads.known,
            waiting=self._asked.known(self._clock.now()),
        )

    @property
    def faults(self) -> Sequence[FailedDecision]:
        """The reconcilers that fail now because of a bug in Orb."""
        return self._isolation.faults()

    def heard(self, node: NodeName, now: Millis) -> None:
        """Record a heartbeat of a node."""
        self._heard.note(node, now, is_slowed=self.pace.patience > 1)

    def receiving(self, node: NodeName, now: Millis) -> None:
        """Record that the assignments of a node are still on their way."""
        self._heard.receiving_at[node] = now

    def measured(
        self, traffic: Sequence[Traffic], now: Millis, node: NodeName = NodeName("")
    ) -> None:
        """Record what the proxy of a node has counted since its last report."""
        since = self._leadership.watching_since if self._leadership else now
        judged = self._unheard.without(traffic, self._heard.at, since, now)
        self._window.add(judged, now)
        self._steps.add(judged, now)
        self._outages.add(traffic, now)
        self._workloads.counted(node, traffic, now)
        self.totals.add(traffic)
        self.totals.note_open(node, traffic, now)

    def waited(self, services: Sequence[ServiceKey], now: Millis) -> None:
        """Record that requests wait at a proxy for these services, which have no ready task."""
        if self._asked.heard(services, now):
            self._wake.set()

    def metered(self, node: NodeName, report: MetricsReport, now: Millis) -> None:
        """Record the usage of a node and its tasks."""
        self.metrics.put(node, report, now)
        for one in report.tasks:
            task = self._state.tasks.get(one.task)
            if task is not None and task.ready:
                self.advice.add(task.replica.owner, one, now)

    def waiting(self, service: ServiceKey, amount: float | None, most: int | None) -> None:
        """Record the amount of work that waits for a service (None if unknown), and the number of
        replicas beyond which more are of no use."""
        self._workloads.waiting(service, amount, most, self._clock.now())

    def counted(self, slices: int) -> list[Slice]:
        """The proxies' counts in the last completed slices of time."""
        return self._window.slices_before(self._clock.now(), slices)

    @property
    def measured_ms(self) -> int:
        """The length of the window that `View.traffic` covers."""
        return self._window.length_ms(self._clock.now())

    async def run(self) -> None:
        """Run passes whenever this server leads, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watch(), name="leader-watch")
            group.create_task(self._tick(), name="leader-tick")
            group.create_task(self._pass_after_pass(), name="leader-passes")

    async def _watch(self) -> None:
        async for status in self._agreement.changes():
            self._status = status
            self._wake.set()

    async def _tick(self) -> None:
        while True:
            began = self._clock.monotonic()
            await self._clock.sleep(TICK_MS / 1000)
            self._notice_a_stall()
            if self.leads:
                self._adapt_pace(self._clock.monotonic() - began)
            if self.pace.patience == 1 or self._clock.monotonic() >= self._rests_until:
                self._wake.set()

    def _adapt_pace(self, tick_s: float) -> None:
        before = self.pace.heartbeat_ms
        self.pace.note(tick_s, tick_s - TICK_MS / 1000, len(self._state.nodes))
        if (now := self.pace.heartbeat_ms) > before:
            _log.warning("this server is overloaded: it notices lost nodes later", heartbeat_ms=now)
        elif now < before:
            _log.info("this server has time for more heartbeats", heartbeat_ms=now)

    async def _pass_after_pass(self) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            started = self._clock.monotonic()
            try:
                await self._one_pass()
            except (Unavailable, Unknown) as error:
                self._step_down(str(error))
            except Exception as error:  # noqa: BLE001 - a bug in one decision must not end the server: it is told, and the next pass tries again
                _log.failure("a pass has failed", error)
                await self._clock.sleep(TICK_MS / 1000)
            took = self._clock.monotonic() - started
            rest = min(took * REST_PER_PASS, self.pace.patience * TICK_MS / 1000)
            self._rests_until = started + took + (rest if self._may_rest() else 0)
            await self._clock.sleep(max(PAUSE_MS / 1000, took * PAUSE_PER_PASS))

    def _may_rest(self) -> bool:
        """Not if sampling takes several passes: counts of requests would expire unseen."""
        services = self._state.services.values()
        return sum(one.spec.autoscale is not None for one in services) <= TURN_MIN

    async def _one_pass(self) -> None:
        """Run the reconcilers and propose their commands; then the scheduler and its commands."""
        self.metrics.forget_old(self._clock.now())
        if self._status is not None and not self._status.quorum:
            # It may only have seemed lost after a long pass.
            self._status = self._agreement.status()
        status = self._status
        if status is None or status.role is not Role.LEADER or not status.quorum:
            self._step_down("another server leads, or none can")
            if status is None or status.role is not Role.LEADER:
                self.pace.begin(0)
            return
        if self._leadership is None or self._leadership.term != status.term:
            await self._begin(status.term)
        self._notice_a_stall()
        self._baselines.update(self._measured(), self._clock.now())
        with _timed(self._clock, _decide_seconds):
            now, view = self._clock.now(), self.view
            self._sample(view, now)
            decided = decide_each(view, now, self._isolation, self._reconcilers)
        await self._propose(decided)
        with _timed(self._clock, _place_seconds):
            now = self._clock.now()
            nothing: Placement = EmptyPlacement()
            placement = self._isolation.run(
                "scheduler", lambda state: self._schedule(state, now), self._state, now, nothing
            )
        self.pending, self._gains = placement.pending, placement.gains
        await self._propose(placement.commands)

    async def _begin(self, term: int) -> None:
        """Start to lead: first apply all acknowledged entries. Earlier silence of nodes is ignored,
        because they had no time to connect."""
        self._step_down("a new term has begun")
        await self._agreement.barrier()
        now = self._clock.now()
        self._leadership = Leadership(term, now, now)
        if term != self._paced_term:  # else the sessions, and their slow heartbeats, have gone on
            self._paced_term = term
            self._jumps = ClockJumps().with_jump(min(0, now - self._state.latest), now)
            self.pace.begin(len(self._state.nodes))
        _log.info("this server leads", term=term)

    def _step_down(self, why: str) -> None:
        if self._leadership is not None:
            _log.info("this server is no longer the leader", term=self._leadership.term, why=why)
        self._leadership = None
        self._heard.clear()
        for counts in (self._window, self._steps, self._baselines, self._outages):
            counts.clear()
        self._workloads.clear()
        self._asked.clear()
        self.totals.clear()
        self._isolation.clear()
        self.pending, self._gains = {}, {}

    def _measured(self) -> Mapping[SpecKey, Measured]:
        """The request counts. After an error they are reset: decisions work without them."""
        try:
            return self._window.sums(self._clock.now())
        except Exception as error:  # noqa: BLE001 - decisions and answers go on without counts
            _log.failure("the request counts were wrong and are reset", error)
            self._window.clear()
            return {}

    def _sample(self, view: View, now: Millis) -> None:
        """Update the loads for autoscaling; after an error they are reset."""
        try:
            self._workloads.sample(view, now)
        except Exception as error:  # noqa: BLE001 - without samples the numbers of replicas stay
            _log.failure("the loads of services were wrong and are reset", error)
            self._workloads.clear()

    def _notice_a_stall(self) -> None:
        """After this process stood still or its clock jumped, measure the silence of nodes from now
        on."""
        then, now = self._ran_at, (self._clock.now(), self._clock.monotonic())
        self._ran_at = now
        ran_ms = (now[1] - then[1]) * 1000
        has_stalled = ran_ms > TICK_MS + STALL_MS
        jump_ms = int(now[0] - then[0] - ran_ms)
        if abs(jump_ms) > STALL_MS:
            self._jumps = self._jumps.with_jump(jump_ms, now[0])
        if (has_stalled or abs(jump_ms) > STALL_MS) and self._leadership is not None:
            if has_stalled:
                _log.warning("this server did not run for a while", milliseconds=int(ran_ms))
            else:
                _log.warning("the clock of this server jumped", milliseconds=jump_ms)
            if self.pace.patience > 1 and ran_ms <= SHORT_STALL_MS and abs(jump_ms) <= STALL_MS:
                self._heard.leave_out(int(ran_ms), now[0])
                self._leadership = self._leadership.without(int(ran_ms), now[0])
            else:
                self._heard.clear()
                self._leadership = self._leadership.after_gap(ran_ms + abs(jump_ms), now[0])

    async def _propose(self, commands: Sequence[Single]) -> None:
        """Propose the commands in order. Refusals are ignored: the next pass decides again."""
        words = agreed(self._state)
        steps = [step for command in commands for step in in_steps(command)]
        if words is not None:
            steps = self._known_to_all(steps, words)
        speaker = None if words is None else Speaker(words)
        for some in in_entries(steps):
            with _timed(self._clock, _propose_seconds):
                for entry in packed(some, self._clock.now(), speaker):
                    await self._propose_one(entry)

    async def _propose_one(self, entry: bytes) -> None:
        """Propose an entry. One that can never be stored is logged and skipped."""
        if not self._agreement.status().quorum:  # after a long pass, its answers are still unread
            await self._clock.sleep(TICK_MS / 1000)
        try:
            await self._agreement.propose(entry)
        except Unavailable, Unknown:
            raise
        except OrbError as error:
            _log.failure("commands of the leader cannot be stored", error)

    def _known_to_all(self, commands: Sequence[Single], words: Words) -> list[Single]:
        """The commands that all servers can read; the others wait for the end of an upgrade."""
        known = []
        for command in commands:
            missing = lacking(command, words)
            if not missing:
                known.append(command)
            elif not self._waiting.issuperset(missing):
                self._waiting.update(missing)
                why = not_yet(missing, self._agreement.status())
                _log.warning("a decision waits for an upgrade", why=why.message)
        return known


def _tell(fault: FailedDecision) -> None:
    where = "" if fault.app is None else "/".join(fault.app)
    _log.failure("a decision fails", fault.error, decision=fault.decision, app=where)


@contextmanager
def _timed(clock: Clock, into: Histogram) -> Iterator[None]:
    started = clock.monotonic()
    yield
    into.record(clock.monotonic() - started)
