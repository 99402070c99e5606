"""The kernel kills a sidecar with `pid: service:NAME` when that service ends."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

import pytest

from agent.pid_sidecars import KILLED, STOPPED
from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.data_disks import DataDisks
from agent.runtime.fake import FakeRuntime, FakeTimes
from orb.ids import Millis, TaskId
from orb.lifecycle import TaskState
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_worker import CHECK, Bench, stopped
from tests.virtual_time import LoopClock, run

MAIN = an_assignment(1)


class Kernel(FakeRuntime):
    """All tasks have the processes of the first one."""

    def __init__(self, *, refuses: int = 0) -> None:
        super().__init__(LoopClock(), FakeTimes(stop_ms=1_000))
        self.refuses = refuses
        self.stopped: list[int] = []

    async def stop(self, task: TaskId, signal: str, grace_ms: Millis) -> None:
        if task == self.refuses:
            raise RuntimeFailure("the container is damaged")
        await super().stop(task, signal, grace_ms)
        self.stopped.append(task)
        for one in await self.list() if task == MAIN.task else ():
            if one.running:
                self.end(one.task, 137)


def a_sidecar(number: int, of: int = 1, *, pid: str = "service:a", mode: str = "") -> Assignment:
    made = an_assignment(number)
    own = made.spec.container
    security, networking = replace(own.security, pid=pid), replace(own.networking, mode=mode)
    spec = replace(made.spec, container=replace(own, security=security, networking=networking))
    return replace(made, spec=spec, beside={"a": TaskId(of)})


def ends(
    runtime: Kernel, *sidecars: Assignment, crash: int = 0, seconds: int = 5
) -> list[tuple[str, bool]]:
    """Stop the first task. The message of each sidecar, and whether it is not to blame."""

    async def main() -> list[tuple[str, bool]]:
        bench = Bench(runtime)
        async with bench.working() as worker:
            worker.take([MAIN, *sidecars])
            await asyncio.sleep(2)
            worker.change([stopped(MAIN)], [])
            await asyncio.sleep(0.5)
            if crash:
                runtime.end(TaskId(crash), 1)
            await asyncio.sleep(seconds)
        assert bench.reporter.last(1).state is TaskState.STOPPED
        reports = [bench.reporter.last(one.task) for one in sidecars]
        return [(one.message, one.unseen) for one in reports]

    return run(main())


def test_sidecars_get_their_signal_first_and_use_up_no_attempt() -> None:
    runtime = Kernel()
    assert ends(runtime, a_sidecar(2), a_sidecar(3, of=2)) == [(STOPPED, True), (STOPPED, True)]
    assert runtime.stopped == [3, 2, 1]


def test_one_in_the_same_network_stops_first_as_in_compose() -> None:
    runtime = Kernel()
    assert ends(runtime, a_sidecar(2, mode="service:a")) == [(STOPPED, True)]
    assert runtime.stopped == [2, 1]


def test_a_crash_before_its_signal_counts() -> None:
    found = ends(Kernel(), a_sidecar(2), a_sidecar(3, of=2), crash=2)
    assert found == [("exited with 1", False), (STOPPED, True)]


def test_one_that_cannot_be_stopped_does_not_hold_up_the_task() -> None:
    assert ends(Kernel(refuses=2), a_sidecar(2)) == [(KILLED, True)]


def test_other_sidecars_are_left_to_the_servers() -> None:
    runtime = Kernel()
    assert ends(runtime, a_sidecar(2, pid="", mode="service:a")) == [
        ("exited with 137 (SIGKILL)", False)
    ]
    assert runtime.stopped == [1]


def slow(made: Assignment, grace_s: int) -> Assignment:
    """It uses all of its grace period."""
    own = replace(
        made.spec.container, image="fake/stubborn", stop_grace_period_ms=Millis(grace_s * 1_000)
    )
    return replace(made, spec=replace(made.spec, container=own))


@pytest.mark.parametrize(("grace_s", "end_s"), [(10, 60 + 10), (100, 100 + 100)])
def test_a_slow_chain_holds_up_the_task_for_a_limited_time(grace_s: int, end_s: int) -> None:
    async def main() -> None:
        bench, first = Bench(Kernel()), slow(MAIN, grace_s)
        async with bench.working() as worker:
            worker.take([first, a_sidecar(2), slow(a_sidecar(3, of=2), 3_600)])
            await asyncio.sleep(2)
            worker.change([stopped(first)], [])
            await asyncio.sleep(end_s - 1)
            assert await bench.here() == [(1, True), (2, True), (3, True)]
            await asyncio.sleep(2)
            assert await bench.here() == [(1, False), (2, False), (3, False)]
        reports = map(bench.reporter.last, (2, 3))
        assert [(one.message, one.unseen) for one in reports] == [(KILLED, True), (KILLED, True)]

    run(main())


def test_a_process_is_left_to_the_servers() -> None:
    runtime = Kernel()
    runtime.name = "process"
    ends(runtime, a_sidecar(2))
    assert runtime.stopped == [1]


class Saving(Kernel):
    """A sidecar answers no health check after its signal."""

    is_told = False

    async def stop(self, task: TaskId, signal: str, grace_ms: Millis) -> None:
        self.is_told = True
        await super().stop(task, signal, grace_ms)

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        is_well, answer = await super().probe(task, test, timeout_ms)
        return is_well and not self.is_told, answer


def test_one_that_fails_its_check_while_it_stops_uses_up_no_attempt() -> None:
    made = slow(a_sidecar(2), 10)
    checked = replace(made, spec=replace(made.spec, healthcheck=CHECK))
    assert ends(Saving(), checked, seconds=20) == [(STOPPED, True)]


@pytest.mark.parametrize("mode", ["", "service:a"])
def test_none_starts_in_a_task_that_is_stopping(mode: str) -> None:
    async def main() -> None:
        bench, first = Bench(Kernel()), slow(MAIN, 10)
        async with bench.working() as worker:
            worker.take([first])
            await asyncio.sleep(2)
            worker.change([stopped(first)], [])
            await asyncio.sleep(1)
            worker.change([a_sidecar(2, mode=mode)], [])
            await asyncio.sleep(2)
            assert await bench.here() == [(1, True)]

    run(main())


class Hooks(Kernel):
    """The start of one task takes *delay_s*, and its `post_start` ends only with its container."""

    def __init__(self, task: int, *, delay_s: int = 0, fails: bool = False) -> None:
        super().__init__()
        self.task, self.delay_s, self.fails = task, delay_s, fails

    async def start(self, assignment: Assignment) -> Running:
        if assignment.task != self.task:
            return await super().start(assignment)
        await asyncio.sleep(self.delay_s)
        while (seen := await super().start(assignment)).running:  # noqa: ASYNC110 - virtual time
            await asyncio.sleep(0.1)
        if self.fails:  # as after exit code 0
            failure = RuntimeFailure("the container ended before its `post_start` did")
            failure.ended = seen
            raise failure
        return seen


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize("delay_s", [0, 3])
def test_one_that_is_starting_gets_its_signal_too(delay_s: int, *, fails: bool) -> None:
    assert ends(Hooks(2, delay_s=delay_s, fails=fails), a_sidecar(2)) == [(STOPPED, True)]


def test_a_start_that_hangs_holds_up_the_task_for_a_limited_time() -> None:
    assert ends(Hooks(2, delay_s=3_600), a_sidecar(2), seconds=62) == [("", False)]


def test_a_start_that_fails_by_itself_keeps_its_reason() -> None:
    made = a_sidecar(2)
    spec = replace(made.spec, container=replace(made.spec.container, image="fake/broken"))
    assert ends(Hooks(2, delay_s=3), replace(made, spec=spec)) == [
        ("the image fake/broken cannot be started", False)
    ]


def test_a_task_that_repeats_its_post_start_stops_its_sidecars_first() -> None:
    async def main() -> None:
        first = Bench(Hooks(1))
        async with first.working() as worker:
            worker.take([MAIN, a_sidecar(2)])
            await asyncio.sleep(2)
        second = Bench(first.runtime, first.store)
        async with second.working() as worker:
            worker.take([MAIN, a_sidecar(2)])
            await asyncio.sleep(2)
            worker.change([stopped(MAIN)], [])
            await asyncio.sleep(5)
        last = second.reporter.last(2)
        assert (last.message, last.unseen) == (STOPPED, True)

    run(main())


class SlowDisks(DataDisks):
    async def check(self, *_: object) -> bool:
        await asyncio.sleep(3)
        return False


def test_none_starts_if_the_stop_begins_while_it_gets_ready_to_start() -> None:
    async def main() -> None:
        bench, first = Bench(Kernel()), slow(MAIN, 10)
        bench.store.disks = SlowDisks()
        async with bench.working() as worker:
            worker.take([first, a_sidecar(2)])
            await asyncio.sleep(5)
            worker.change([stopped(first)], [])
            await asyncio.sleep(5)
            assert await bench.here() == [(1, True)]

    run(main())


def test_a_task_that_is_wanted_again_before_it_runs_gets_its_sidecar() -> None:
    async def main() -> None:
        bench = Bench(FakeRuntime(LoopClock(), FakeTimes(start_ms=3_000)))
        async with bench.working() as worker:
            for assignments in ([MAIN], [], [MAIN, a_sidecar(2)]):
                worker.take(assignments)
                await asyncio.sleep(1)
            await asyncio.sleep(5)
            assert await bench.here() == [(1, True), (2, True)]

    run(main())


class Listing(Kernel):
    """It lists the second container as a sidecar of the first."""

    async def list(self) -> Sequence[Running]:
        here = await super().list()
        return [replace(one, pid_container="fake-1") if one.task == 2 else one for one in here]


@pytest.mark.parametrize(("grace_s", "end_s"), [(10, 10 + 1), (3_600, 60 + 1)])
def test_an_unknown_container_waits_for_its_sidecar(grace_s: int, end_s: int) -> None:
    async def main() -> None:
        bench = Bench(Listing())
        for one in (MAIN, slow(a_sidecar(2), grace_s)):
            await bench.runtime.start(one)
        async with bench.working() as worker:
            worker.take([])
            await asyncio.sleep(end_s - 2)
            assert await bench.here() == [(1, True), (2, True)]
            await asyncio.sleep(3)
            assert [task for task, runs in await bench.here() if runs] == []

    run(main())
