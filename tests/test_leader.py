import asyncio
import heapq
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace

import pytest

from controlplane.entries import AUTHOR, in_entries, packed
from controlplane.leader import Leader
from controlplane.raft.log import LogStatus, Role
from controlplane.reconcilers import RECONCILERS, Reconciler
from controlplane.reconcilers.survey import Survey
from controlplane.state.apply import apply
from controlplane.state.codec import decode_entry
from controlplane.state.commands import (
    ApplyApp,
    AssignTasks,
    Batch,
    Entry,
    OpenService,
    RegisterNode,
    Single,
    StopTasks,
)
from controlplane.state.machine import Machine
from controlplane.state.tables import State
from controlplane.state.view import Gain
from orb.errors import NoQuorum, NotLeader, Unknown
from orb.ids import Millis, NodeName, ServerName, TaskId
from orb.lifecycle import NodeStatus
from tests.factories import NOW, a_service_key, a_service_spec, an_app_spec, some_facts


class ManualClock:
    """Time passes when a test says so."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self.jumped_ms = 0
        self._sleepers: list[tuple[float, int, asyncio.Future[None]]] = []
        self._count = 0

    def now(self) -> Millis:
        return Millis(NOW + self.jumped_ms + round(self.seconds * 1000))

    def monotonic(self) -> float:
        return self.seconds

    async def sleep(self, seconds: float) -> None:
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._count += 1
        heapq.heappush(self._sleepers, (self.seconds + seconds, self._count, future))
        await future

    async def advance(self, seconds: float) -> None:
        """Wake the sleepers in order, each at its own time."""
        end = self.seconds + seconds
        await _let_others_run()
        while self._sleepers and self._sleepers[0][0] <= end:
            at, _, future = heapq.heappop(self._sleepers)
            self.seconds = max(self.seconds, at)
            if not future.done():
                future.set_result(None)
            await _let_others_run()
        self.seconds = end
        await _let_others_run()

    def freeze(self, seconds: float) -> None:
        """Time passes, and nobody runs."""
        self.seconds += seconds


async def _let_others_run() -> None:
    for _ in range(30):
        await asyncio.sleep(0)


@dataclass
class FakeLog:
    """Agrees with everything at once, unless it is told to fail."""

    machine: Machine
    entries: list[Entry] = field(default_factory=list)
    failing: list[Exception] = field(default_factory=list)
    """Raised by the next proposals, one each."""
    barriers: int = 0
    current: LogStatus = field(
        default_factory=lambda: LogStatus(
            role=Role.LEADER,
            leader=ServerName("s1"),
            term=1,
            committed=0,
            applied=0,
            quorum=True,
            members=(),
        )
    )
    changed: asyncio.Event = field(default_factory=asyncio.Event)

    async def run(self) -> None:
        await asyncio.Event().wait()

    async def propose(self, entry: bytes) -> bytes:
        if self.failing:
            raise self.failing.pop(0)
        self.entries.append(decode_entry(entry))
        answer = self.machine.apply(self.machine.state.index + 1, entry)
        self.changed.set()
        return answer

    async def barrier(self) -> None:
        self.barriers += 1

    def status(self) -> LogStatus:
        return self.current

    async def changes(self) -> AsyncIterator[LogStatus]:
        while True:
            yield self.current
            await self.changed.wait()
            self.changed.clear()

    def become(self, role: Role, term: int, *, quorum: bool = True) -> None:
        self.current = replace(self.current, role=role, term=term, quorum=quorum)
        self.changed.set()


@dataclass(frozen=True)
class Placed:
    commands: Sequence[Single] = ()
    pending: Mapping[TaskId, str] = field(default_factory=dict)
    gains: Mapping[TaskId, Gain] = field(default_factory=dict)


def places_on_n1(state: State, _: Millis) -> Placed:
    tasks = tuple(state.unplaced)
    nodes = tuple(NodeName("n1") for _ in tasks)
    return Placed((AssignTasks(tasks=tasks, nodes=nodes),) if tasks else ())


def places_nothing(state: State, _: Millis) -> Placed:
    return Placed(pending=dict.fromkeys(state.unplaced, "no node has room"))


@dataclass
class Stage:
    clock: ManualClock
    log: FakeLog
    state: State
    leader: Leader

    def kinds(self) -> list[str]:
        """The kinds of all commands proposed, in order."""
        batches = [entry.command for entry in self.log.entries]
        return [
            type(command).__name__
            for batch in batches
            if isinstance(batch, Batch)
            for command in batch.commands
        ]


def play(
    scene: Callable[[Stage], Coroutine[None, None, None]],
    schedule: Callable[[State, Millis], Placed] = places_on_n1,
    *,
    nodes: Sequence[str] = ("n1",),
    role: Role = Role.LEADER,
    reconcilers: Sequence[Reconciler] = RECONCILERS,
) -> None:
    async def stage() -> None:
        state, clock = State(), ManualClock()
        for name in nodes:
            register = RegisterNode(facts=some_facts(name))
            apply(state, Entry(command=register, now=NOW), state.index + 1)
        log = FakeLog(Machine(state))
        log.current = replace(log.current, role=role)
        leader = Leader(log, state, schedule, clock, reconcilers=reconcilers)
        running = asyncio.ensure_future(leader.run())
        await clock.advance(0.1)
        await scene(Stage(clock, log, state, leader))
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    asyncio.run(stage())


def an_app(replicas: int = 2, name: str = "shop") -> Entry:
    spec = an_app_spec(a_service_spec(replicas=replicas), name=name)
    return Entry(command=ApplyApp(environment="default", spec=spec), now=NOW)


def test_a_new_app_is_opened_given_tasks_and_placed() -> None:
    async def scene(stage: Stage) -> None:
        apply(stage.state, an_app(), stage.state.index + 1)
        stage.log.changed.set()
        await stage.clock.advance(0.2)
        assert stage.kinds() == ["OpenService", "CreateTasks", "AssignTasks"]
        assert {entry.author for entry in stage.log.entries} == {AUTHOR}
        assert stage.log.barriers == 1

    play(scene)


def test_what_cannot_be_placed_is_explained() -> None:
    async def scene(stage: Stage) -> None:
        apply(stage.state, an_app(replicas=1), stage.state.index + 1)
        stage.log.changed.set()
        await stage.clock.advance(0.2)
        (task,) = stage.state.unplaced
        assert stage.leader.pending == {task: "no node has room"}

    play(scene, places_nothing)


def test_a_follower_decides_nothing() -> None:
    async def scene(stage: Stage) -> None:
        apply(stage.state, an_app(), stage.state.index + 1)
        stage.log.changed.set()
        await stage.clock.advance(5)
        assert (stage.kinds(), stage.leader.leads, stage.log.barriers) == ([], False, 0)

    play(scene, role=Role.FOLLOWER)


def test_a_leader_without_quorum_decides_nothing() -> None:
    async def scene(stage: Stage) -> None:
        stage.log.become(Role.LEADER, 1, quorum=False)
        await stage.clock.advance(0.1)
        apply(stage.state, an_app(), stage.state.index + 1)
        await stage.clock.advance(5)
        assert (stage.kinds(), stage.leader.leads) == ([], False)

    play(scene)


def test_it_survives_every_way_in_which_agreement_fails_and_goes_on() -> None:
    async def scene(stage: Stage) -> None:
        stage.log.failing = [NotLeader(None), NoQuorum("no quorum"), Unknown("no answer")]
        apply(stage.state, an_app(), stage.state.index + 1)
        stage.log.changed.set()
        await stage.clock.advance(2)
        assert stage.kinds() == ["OpenService", "CreateTasks", "AssignTasks"]
        assert stage.log.barriers == 4

    play(scene)


def test_it_survives_a_bug_in_the_scheduler() -> None:
    calls: list[Millis] = []

    def breaks_twice(state: State, now: Millis) -> Placed:
        calls.append(now)
        if len(calls) < 3:
            raise ZeroDivisionError
        return places_on_n1(state, now)

    async def scene(stage: Stage) -> None:
        apply(stage.state, an_app(), stage.state.index + 1)
        await stage.clock.advance(3)
        assert stage.kinds() == ["OpenService", "CreateTasks", "AssignTasks"]

    play(scene, breaks_twice)


def test_a_reconciler_that_always_fails_costs_only_its_own_decisions() -> None:
    def broken(_: Survey) -> list[Single]:
        raise KeyError("a row that is not there")

    async def scene(stage: Stage) -> None:
        apply(stage.state, an_app(), stage.state.index + 1)
        stage.log.changed.set()
        await stage.clock.advance(0.2)
        assert stage.kinds() == ["OpenService", "CreateTasks", "AssignTasks"]
        assert [(fault.decision, fault.app) for fault in stage.leader.faults] == [("broken", None)]

    play(scene, reconcilers=(broken, *RECONCILERS))


def test_an_app_that_a_decision_fails_at_is_left_out_and_the_others_go_on() -> None:
    def stops_what_is_left(survey: Survey) -> list[Single]:
        for key in survey.state.services:
            if key.app == "bad":
                raise ZeroDivisionError
        return [StopTasks(tasks=tuple(survey.state.tasks), reason="test")]

    def picky(state: State, now: Millis) -> Placed:
        if any(state.tasks[task].replica.app == "bad" for task in state.unplaced):
            raise ZeroDivisionError
        return places_on_n1(state, now)

    async def scene(stage: Stage) -> None:
        for name in ("a", "bad", "c", "d"):
            apply(stage.state, an_app(1, name), stage.state.index + 1)
        stage.log.changed.set()
        await stage.clock.advance(0.2)
        placed = {task.replica.app: task.node for task in stage.state.tasks.values()}
        assert placed == {"a": "n1", "bad": None, "c": "n1", "d": "n1"}
        assert sorted((fault.decision, fault.app) for fault in stage.leader.faults) == [
            ("scheduler", ("default", "bad")),
            ("stops_what_is_left", ("default", "bad")),
        ]

    play(scene, picky, reconcilers=(*RECONCILERS, stops_what_is_left))


def test_a_silent_node_becomes_suspect_while_another_is_heard() -> None:
    async def scene(stage: Stage) -> None:
        for _ in range(12):
            for name in ("n1", "n2"):
                stage.leader.heard(NodeName(name), stage.clock.now())
            await stage.clock.advance(0.5)
        statuses = {name: node.status for name, node in stage.state.nodes.items()}
        assert statuses == {
            "n1": NodeStatus.READY,
            "n2": NodeStatus.READY,
            "n3": NodeStatus.SUSPECT,
        }

    play(scene, nodes=("n1", "n2", "n3"))


def test_a_new_term_gives_the_nodes_time_to_find_the_leader() -> None:
    async def scene(stage: Stage) -> None:
        await stage.clock.advance(4)
        stage.log.become(Role.FOLLOWER, 2)
        await stage.clock.advance(10)
        stage.log.become(Role.LEADER, 3)
        await stage.clock.advance(4)
        assert stage.kinds() == []
        await stage.clock.advance(2)
        assert stage.kinds() == ["SetBrake", "SetNodeStatus"]

    play(scene)


def test_a_server_that_did_not_run_blames_no_node_for_it() -> None:
    async def scene(stage: Stage) -> None:
        for name in ("n1", "n2", "n3"):
            stage.leader.heard(NodeName(name), stage.clock.now())
        await stage.clock.advance(0.5)
        stage.clock.freeze(60)
        await stage.clock.advance(1)
        assert stage.kinds() == []

    play(scene, nodes=("n1", "n2", "n3"))


def test_a_quiet_cluster_costs_no_entry() -> None:
    async def scene(stage: Stage) -> None:
        for _ in range(20):
            stage.leader.heard(NodeName("n1"), stage.clock.now())
            await stage.clock.advance(1)
        assert stage.log.entries == []

    play(scene)


def test_commands_go_together_up_to_the_bound_and_in_order() -> None:
    stops = [StopTasks(tasks=tuple(map(TaskId, range(2_000))), reason=str(n)) for n in range(5)]
    assert [list(some) for some in in_entries(stops)] == [stops[:2], stops[2:4], stops[4:]]


def test_nothing_makes_no_entry() -> None:
    assert list(in_entries([])) == []


def test_an_entry_that_is_too_large_becomes_several() -> None:
    stops = [StopTasks(tasks=(), reason="x" * 1_000_000) for _ in range(10)]
    sizes = [len(entry) for entry in packed(stops, NOW)]
    assert len(sizes) == 4
    assert max(sizes) < 4 * 1024 * 1024


def test_an_entry_says_who_asks_and_when() -> None:
    opens = OpenService(service=a_service_key(), revision=1)
    (entry,) = packed([opens], NOW)
    assert decode_entry(entry) == Entry(
        command=Batch(commands=(opens,)), now=NOW, author=AUTHOR, trace=""
    )


def test_it_goes_on_if_the_majority_only_seemed_lost_during_a_long_pass() -> None:
    async def scene(stage: Stage) -> None:
        stage.log.become(Role.LEADER, 1, quorum=False)
        await stage.clock.advance(0.5)
        apply(stage.state, an_app(), stage.state.index + 1)
        await stage.clock.advance(0.5)
        assert stage.kinds() == []
        stage.log.current = replace(stage.log.current, quorum=True)  # Raft has seen no change
        await stage.clock.advance(1)
        assert stage.kinds() == ["OpenService", "CreateTasks", "AssignTasks"]

    play(scene)


def test_the_result_of_a_long_pass_waits_until_the_other_servers_are_heard_again() -> None:
    logs: list[FakeLog] = []

    def slow(state: State, now: Millis) -> Placed:
        if state.unplaced:
            logs[0].current = replace(logs[0].current, quorum=False)
            logs[0].failing = [NoQuorum("no majority of the servers answers")]
        return places_on_n1(state, now)

    async def scene(stage: Stage) -> None:
        logs.append(stage.log)
        apply(stage.state, an_app(), stage.state.index + 1)
        for _ in range(20):
            await stage.clock.advance(0.1)
            stage.log.current, stage.log.failing = replace(stage.log.current, quorum=True), []
        assert stage.kinds() == ["OpenService", "CreateTasks", "AssignTasks"]
        assert stage.log.barriers == 1

    play(scene, slow)


@pytest.mark.parametrize(
    ("patience", "has_changes", "gap_s"), [(1, False, 0.3), (8, False, 1.25), (8, True, 0.3)]
)
def test_a_slowed_leader_rests_between_passes_unless_the_log_changes(patience, has_changes, gap_s):
    stages, times = [], []

    def slow(_state: State, _now: Millis) -> Placed:
        for stage in stages:
            times.append(stage.clock.seconds)
            stage.clock.freeze(0.1)
            if has_changes:
                stage.log.changed.set()
        return Placed()

    async def scene(stage: Stage) -> None:
        stages.append(stage)
        stage.leader.pace.patience = patience
        await stage.clock.advance(5)
        assert times[3] - times[2] == pytest.approx(gap_s)

    play(scene, slow, nodes=())
