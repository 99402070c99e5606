"""What people, engines and our own mistakes do behind the back of a worker."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import replace

import pytest

from agent.forgotten_starts import START_FORGOTTEN, with_known_start
from agent.lifecycle import ENDED_IN_START
from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.observed import running_as_listed
from agent.runtime.fake import FakeRuntime, FakeTimes
from agent.store import Kept
from agent.task_record import TaskRecord
from orb.container import Hook
from orb.ids import Millis, TaskId
from orb.lifecycle import TaskState
from orb.spec import Healthcheck, Port
from orb.work import Assignment, BoundPort, Report
from tests.agent.builders import an_assignment
from tests.agent.test_worker import CHECK, Bench, stopped, with_bench
from tests.factories import a_task_spec, a_volume
from tests.virtual_time import LoopClock, run

S = TaskState


def test_an_ended_container_that_somebody_starts_again_is_stopped() -> None:
    async def story(bench: Bench) -> None:
        async with bench.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(1)
            bench.runtime.end(TaskId(1), 137)
            await asyncio.sleep(1)
            ended = bench.reporter.last(1)
            bench.runtime.start_again(TaskId(1))
            await asyncio.sleep(1)
            assert await bench.here() == [(1, False)]
            assert bench.reporter.last(1) == ended

    with_bench(story)


def test_a_container_that_was_started_again_while_the_agent_was_away_is_stopped() -> None:
    async def story(bench: Bench) -> None:
        async with bench.working() as worker:
            worker.take([an_assignment(1, "fake/crash:1")])
            await asyncio.sleep(2)
        bench.runtime.start_again(TaskId(1))
        async with Bench(bench.runtime, bench.store).working():
            await asyncio.sleep(1)
            assert await bench.here() == [(1, False)]

    with_bench(story)


def test_a_replacement_waits_while_somebody_has_started_the_old_container_again() -> None:
    async def story(bench: Bench) -> None:
        spec = a_task_spec(image="fake/stubborn", mounts=(a_volume(),))
        old = an_assignment(1, spec=spec)
        new = replace(an_assignment(2, spec=spec), replica=old.replica)
        async with bench.working() as worker:
            worker.take([old])
            await asyncio.sleep(1)
            bench.runtime.end(TaskId(1), 137)
            await asyncio.sleep(1)
            bench.runtime.start_again(TaskId(1))
            worker.take([stopped(old), new])
            await asyncio.sleep(5)
            assert await bench.here() == [(1, True)]
            await asyncio.sleep(10)
            assert await bench.here() == [(1, False), (2, True)]

    with_bench(story)


class Mistaken(FakeRuntime):
    """Its *verb* meets an error that nobody expects, so many times."""

    def __init__(self, verb: str, times: int) -> None:
        super().__init__(LoopClock(), FakeTimes(stop_ms=300))
        self.verb = verb
        self.times = times

    def _meet(self, verb: str) -> None:
        if verb == self.verb and self.times:
            self.times -= 1
            raise KeyError(verb)

    async def prepare(self, assignment: Assignment) -> None:
        self._meet("prepare")
        await super().prepare(assignment)

    async def start(self, assignment: Assignment) -> Running:
        self._meet("start")
        return await super().start(assignment)

    async def stop(self, task: TaskId, signal: str, grace_ms: Millis) -> None:
        self._meet("stop")
        await super().stop(task, signal, grace_ms)

    async def remove(self, task: TaskId) -> None:
        self._meet("remove")
        await super().remove(task)

    async def list(self) -> Sequence[Running]:
        self._meet("list")
        return await super().list()

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        self._meet("probe")
        return await super().probe(task, test, timeout_ms)


@pytest.mark.parametrize("verb", ["prepare", "start"])
def test_an_unexpected_error_that_stays_fails_the_task_and_is_its_message(verb: str) -> None:
    async def main() -> None:
        bench = Bench(Mistaken(verb, 1_000))
        async with bench.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(1)
            error = f"KeyError: '{verb}'"
            why = f"unexpected error in the agent: {error}; the agent's log has the details"
            assert bench.reporter.last(1).message == why
            await asyncio.sleep(20)
            assert (bench.reporter.last(1).state, bench.reporter.last(1).message) == (S.FAILED, why)

    run(main())


@pytest.mark.parametrize("verb", ["prepare", "start", "stop", "remove", "list", "probe"])
def test_an_unexpected_error_that_passes_costs_no_task(verb: str) -> None:
    async def main() -> None:
        bench = Bench(Mistaken(verb, 3))
        task = an_assignment(1, healthcheck=CHECK)
        async with bench.working() as worker:
            worker.take([task])
            await asyncio.sleep(20)
            last = bench.reporter.last(1)
            assert (last.state, last.ready, last.message) == (S.RUNNING, True, "")
            worker.take([])
            await asyncio.sleep(30)
            assert (await bench.here(), worker.count) == ([], 0)

    run(main())


class Opening(FakeRuntime):
    """Its task opens and closes a port all the time, and is ill."""

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        del task, test, timeout_ms
        return False, "ill"

    async def list(self) -> Sequence[Running]:
        is_open = int(asyncio.get_running_loop().time()) % 2 == 0
        port = BoundPort(container=21_100, host=61_000, address="10.0.0.1")
        self._changed.set()
        return [replace(each, ports=(port,) * is_open) for each in await super().list()]


def test_ports_that_open_and_close_do_not_put_off_the_questions_after_health() -> None:
    async def main() -> None:
        bench = Bench(Opening(LoopClock()))
        check = replace(CHECK, interval_ms=Millis(10_000))
        async with bench.working() as worker:
            worker.take([an_assignment(1, healthcheck=check)])
            await asyncio.sleep(5)
            assert {report.ports for report in bench.reporter.history[1][-4:]} > {()}
            await asyncio.sleep(40)
            last = bench.reporter.last(1)
            assert (last.state, last.message) == (S.FAILED, "unhealthy: ill")

    run(main())


class Silent(FakeRuntime):
    """An engine that cannot ask its tasks for their health."""

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        del task, test, timeout_ms
        raise RuntimeFailure("its container is paused", temporary=True)


def test_a_task_that_cannot_be_asked_is_not_unhealthy_and_says_why() -> None:
    async def main() -> None:
        bench = Bench(Silent(LoopClock()))
        async with bench.working() as worker:
            worker.take([an_assignment(1, healthcheck=CHECK)])
            await asyncio.sleep(600)
            last = bench.reporter.last(1)
            why = "its health is unknown: its container is paused"
            assert (last.state, last.message) == (S.RUNNING, why)

    run(main())


class Hanging(FakeRuntime):
    """Its `post_start` hangs until the container ends; how often a start was asked for."""

    starts = 0
    hangs = True

    async def start(self, assignment: Assignment) -> Running:
        self.starts += 1
        running = await super().start(assignment)
        while self.hangs and self._containers[assignment.task].running:
            await self._changed.wait()
        return running


def test_a_command_after_the_start_that_hangs_does_not_hold_up_a_stop() -> None:
    async def main() -> None:
        bench = Bench(Hanging(LoopClock(), FakeTimes(stop_ms=300)))
        async with bench.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(5)
            assert bench.reporter.last(1).state is S.STARTING
            worker.take([])
            await asyncio.sleep(2)
            assert (await bench.here(), worker.count) == ([], 0)

    run(main())


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_container_whose_start_the_engine_broke_off_is_stopped_before_its_task_ends(
    *, is_removed: bool
) -> None:
    """Its successor starts as soon as the task has ended, and a removal kills without a signal."""
    signals: list[TaskState] = []

    class BreaksOff(FakeRuntime):
        async def start(self, assignment: Assignment) -> Running:
            await super().start(assignment)
            raise RuntimeFailure("the engine does not answer", temporary=True)

        async def stop(self, task: TaskId, signal: str, grace_ms: Millis) -> None:
            await super().stop(task, signal, grace_ms)
            signals.append(bench.reporter.last(1).state)

    bench = Bench(BreaksOff(LoopClock(), FakeTimes(stop_ms=300)))

    async def main() -> None:
        async with bench.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(1)
            worker.take([] if is_removed else [stopped(an_assignment(1))])
            await asyncio.sleep(30)
            assert signals == [S.STOPPING]
            assert await bench.here() == ([] if is_removed else [(1, False)])
            assert bench.reporter.last(1).state is (S.STOPPING if is_removed else S.STOPPED)

    run(main())


def test_a_start_that_an_agent_did_not_finish_is_finished_by_the_next() -> None:
    async def main() -> None:
        runtime = Hanging(LoopClock())
        first = Bench(runtime)
        async with first.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(1)
        runtime.hangs = False
        async with Bench(runtime, first.store).working():
            await asyncio.sleep(1)
        async with Bench(runtime, first.store).working():
            await asyncio.sleep(1)
        assert runtime.starts == 2

    run(main())


@pytest.mark.parametrize(
    ("hooks", "is_stopped", "expected"),
    [
        ((Hook(command=("warm",)),), False, (S.FAILED, ENDED_IN_START, False)),
        ((Hook(command=("warm",)),), True, (S.STOPPED, "", True)),
        ((), False, (S.STOPPED, "", False)),
    ],
)
def test_work_has_not_completed_if_it_ends_while_no_agent_finishes_its_start(
    hooks: tuple[Hook, ...], *, is_stopped: bool, expected: tuple[TaskState, str, bool]
) -> None:
    class Telling(Hanging):
        async def list(self) -> Sequence[Running]:
            return [replace(each, stopped=is_stopped) for each in await super().list()]

    async def main() -> None:
        runtime, spec = Telling(LoopClock()), a_task_spec()
        spec = replace(spec, container=replace(spec.container, post_start=hooks))
        first = Bench(runtime)
        async with first.working() as worker:
            worker.take([an_assignment(1, spec=spec)])
            await asyncio.sleep(1)
        runtime.end(TaskId(1), 0)
        second = Bench(runtime, first.store)
        async with second.working():
            await asyncio.sleep(1)
        last = second.reporter.last(1)
        assert (last.state, last.message, last.unseen) == expected

    run(main())


@pytest.mark.parametrize(
    ("is_starting", "has_ended", "expected"),
    [
        (True, True, (S.FAILED, ENDED_IN_START, 1)),
        (False, True, (S.STOPPED, "", 1)),
        (True, False, (S.RUNNING, "", 2)),
        (False, False, (S.RUNNING, "", 1)),
    ],
)
def test_an_agent_without_its_store_hears_of_an_unfinished_start_from_the_servers(
    *, is_starting: bool, has_ended: bool, expected: tuple[TaskState, str, int]
) -> None:
    class Telling(Hanging):
        hangs = False

        async def list(self) -> Sequence[Running]:
            return [replace(each, stopped=False) for each in await super().list()]

    async def main() -> None:
        runtime, spec = Telling(LoopClock()), a_task_spec()
        container = replace(spec.container, post_start=(Hook(command=("warm",)),))
        made = an_assignment(1, spec=replace(spec, container=container))
        await runtime.start(made)
        if has_ended:
            runtime.end(TaskId(1), 0)
        bench = Bench(runtime)
        async with bench.working() as worker:
            worker.take([replace(made, started=True, starting=is_starting)])
            await asyncio.sleep(1)
        last = bench.reporter.last(1)
        assert (last.state, last.message, runtime.starts) == expected

    run(main())


def test_a_start_that_fails_after_the_program_ran_reports_that_it_has_output() -> None:
    """Servers read the output only of tasks that have a time of their start."""

    class Failing(FakeRuntime):
        async def start(self, assignment: Assignment) -> Running:
            await super().start(assignment)
            self.end(assignment.task, 143)
            failure = RuntimeFailure("`post_start`: warm failed with 3")
            (failure.ended,) = await self.list()
            raise failure

    async def main() -> None:
        bench = Bench(Failing(LoopClock()))
        async with bench.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(1)
            (kept,), last = await bench.runtime.list(), bench.reporter.last(1)
            assert (last.state, last.message) == (S.FAILED, "`post_start`: warm failed with 3")
            assert (last.started_at, last.exit_code) == (kept.started_at, None)
            worker.take([])
            await asyncio.sleep(1)
            assert await bench.here() == []

    run(main())


def listed(container: Running) -> Mapping[str, str]:
    return {"Id": container.container_id, "State": "running", "ImageID": container.image_id}


class Overloaded(FakeRuntime):
    """It lists its containers and does not show them while it is `busy`."""

    busy = False

    async def list(self) -> Sequence[Running]:
        found = await super().list()
        if not self.busy:
            return found
        return [running_as_listed(listed(each), each.task, None, "") for each in found]


def test_an_engine_that_is_too_slow_for_a_new_agent_costs_no_task_its_ports() -> None:
    async def story(_: Bench) -> None:
        runtime = Overloaded(LoopClock())
        bench = Bench(runtime)
        async with bench.working() as worker:
            worker.take([an_assignment(1, ports=(Port(target=80),))])
            await asyncio.sleep(1)
            running = bench.reporter.last(1)
        runtime.busy = True
        later = Bench(runtime, bench.store)
        async with later.working():
            await asyncio.sleep(1)
            assert replace(later.reporter.last(1), message="") == running
            assert "it takes too long" in later.reporter.last(1).message

    with_bench(story)


class Keeping(FakeRuntime):
    """Its containers have data in a volume without a name."""

    async def list(self) -> Sequence[Running]:
        return [replace(each, keeps=("/var/lib/db",)) for each in await super().list()]


def test_what_replaces_a_lost_task_waits_for_the_data_that_it_has_without_a_name() -> None:
    async def story(_: Bench) -> None:
        bench = Bench(Keeping(LoopClock(), FakeTimes(stop_ms=5_000)))
        old = an_assignment(1)
        async with bench.working() as worker:
            worker.take([old])
            await asyncio.sleep(11)
            worker.take([replace(an_assignment(2), replica=old.replica)])
            await asyncio.sleep(4)
            assert await bench.here() == [(1, True)]
            await asyncio.sleep(4)
            assert await bench.here() == [(2, True)]

    with_bench(story)


def test_volumes_are_free_once_a_container_has_ended_that_the_agent_has_forgotten() -> None:
    async def story(bench: Bench) -> None:
        spec = a_task_spec(mounts=(a_volume(),))
        old = an_assignment(1, spec=spec)
        async with bench.working() as worker:
            worker.take([old])
            await asyncio.sleep(1)
        slow = FakeTimes(stop_ms=5_000)
        bench.runtime._times = slow
        async with Bench(bench.runtime).working() as worker:  # a full disk has kept nothing
            worker.take([replace(an_assignment(2, spec=spec), replica=old.replica)])
            await asyncio.sleep(4)
            assert await bench.here() == [(1, True)]
            await asyncio.sleep(4)
            assert await bench.here() == [(2, True)]

    with_bench(story)


def test_a_listing_from_before_its_start_does_not_fail_a_task() -> None:
    class Late(FakeRuntime):
        is_late = False

        async def list(self):
            was_late, self.is_late = self.is_late, False
            found = await super().list()
            return (
                [replace(one, started=False, running=False) for one in found] if was_late else found
            )

    async def main() -> None:
        bench = Bench(Late(LoopClock()))
        async with bench.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(1)
            bench.runtime.is_late = True
            await asyncio.sleep(30)
        assert (bench.runtime.is_late, bench.reporter.last(1).state) == (False, S.RUNNING)

    run(main())


@pytest.mark.parametrize("may_answer", [True, False])
def test_a_slow_inspection_does_not_end_a_running_container_that_is_listed_as_created(may_answer):
    before = Running(task=TaskId(1), container_id="c", started=True, running=True)
    listed = {"Id": "c", "State": "created"}
    seen = running_as_listed(listed, TaskId(1), before, "", may_answer=may_answer)
    assert seen.running is may_answer


@pytest.mark.parametrize(
    ("stored", "told", "remark", "runs"),
    [
        (S.RUNNING, {}, "", False),
        (S.STARTING, {"started": True}, "", False),
        (S.STARTING, {"started": True, "starting": True}, "", True),
        (S.STARTING, {"started": True}, "it cannot be inspected", False),
    ],
)
def test_a_container_whose_start_the_engine_has_forgotten_does_not_run_again(
    stored, told, remark, runs
) -> None:
    class Rebooted(FakeRuntime):
        async def list(self):
            created = Running(task=TaskId(1), container_id="c", started=False, running=False)
            return await super().list() or [replace(created, remark=remark)]

    async def main() -> None:
        bench = Bench(Rebooted(LoopClock()))
        bench.store.keep(Kept(an_assignment(1), Report(task=TaskId(1), state=stored)))
        async with bench.working() as worker:
            worker.take([replace(an_assignment(1), **told)])
            await asyncio.sleep(65 if remark else 5)
        last = bench.reporter.last(1)
        expected = (S.RUNNING, "", False) if runs else (S.FAILED, START_FORGOTTEN, True)
        assert (last.state, last.message, last.unseen) == expected

    run(main())


def test_a_start_that_may_be_late_is_stopped_also_if_the_servers_know_of_it() -> None:
    created = Running(task=TaskId(1), container_id="c", started=False, running=False)
    made = replace(stopped(an_assignment(1)), started=True)

    async def story(bench: Bench) -> None:
        kept = Kept(made, Report(task=TaskId(1), state=S.STOPPING))
        record = TaskRecord(kept, bench.store, bench.reporter, LoopClock())
        assert with_known_start(created, record) is created

    with_bench(story)


@pytest.mark.parametrize("stored", [S.PREPARING, S.STARTING])
@pytest.mark.parametrize("seconds", [0, 20])
def test_a_job_with_an_outdated_record_does_not_run_again_if_its_container_goes(
    stored: TaskState, seconds: int
) -> None:
    class Damaged(FakeRuntime):
        left = (
            Running(task=TaskId(1), container_id="c", started=False, running=False, remark="?"),
        )

        async def list(self):
            return await super().list() or [*self.left]

    async def main() -> None:
        bench = Bench(Damaged(LoopClock()))
        bench.store.keep(Kept(an_assignment(1), Report(task=TaskId(1), state=stored)))
        async with bench.working() as worker:
            worker.take([replace(an_assignment(1), started=True)])
            await asyncio.sleep(seconds)
            bench.runtime.left = ()
            await asyncio.sleep(100)
        assert (bench.reporter.last(1).state, await bench.here()) == (S.FAILED, [])

    run(main())


def test_a_new_agent_spares_a_running_container_that_only_the_list_shows_as_created() -> None:
    class Slow(FakeRuntime):
        unclear = 0

        async def list(self):
            found, self.unclear = await super().list(), self.unclear - 1
            listed = {"started": False, "running": False, "remark": "it takes too long"}
            return [replace(one, **listed) for one in found] if self.unclear >= 0 else found

    async def main() -> None:
        bench = Bench(Slow(LoopClock()))
        await bench.runtime.start(an_assignment(1))
        bench.store.keep(Kept(an_assignment(1), Report(task=TaskId(1), state=S.RUNNING)))
        bench.runtime.unclear = 3
        async with bench.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(120)
        assert (bench.reporter.last(1).state, await bench.here()) == (S.RUNNING, [(1, True)])

    run(main())


def test_a_new_agent_asks_an_old_task_at_once_despite_a_long_start_interval() -> None:
    check = Healthcheck(test=("CMD", "x"), start_period_ms=600_000, start_interval_ms=120_000)
    task = an_assignment(1, healthcheck=check)

    async def main() -> None:
        bench = Bench()
        await bench.runtime.start(task)
        bench.store.keep(Kept(task, Report(task=TaskId(1), state=S.RUNNING)))
        await asyncio.sleep(1_000)
        async with bench.working() as worker:
            worker.take([task])
            await asyncio.sleep(10)
        assert bench.reporter.last(1).ready

    run(main())
