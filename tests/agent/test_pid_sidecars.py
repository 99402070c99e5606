"""The kernel kills a sidecar with `pid: service:NAME` when that service ends."""

import asyncio
from dataclasses import replace

import pytest

from agent.pid_sidecars import KILLED, STOPPED
from agent.runtime.base import RuntimeFailure
from agent.runtime.fake import FakeRuntime, FakeTimes
from orb.ids import Millis, TaskId
from orb.lifecycle import TaskState
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_worker import Bench, stopped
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


def ends(runtime: Kernel, *sidecars: Assignment, crash: int = 0) -> list[tuple[str, bool]]:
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
            await asyncio.sleep(5)
        assert bench.reporter.last(1).state is TaskState.STOPPED
        reports = [bench.reporter.last(one.task) for one in sidecars]
        return [(one.message, one.unseen) for one in reports]

    return run(main())


def test_sidecars_get_their_signal_first_and_use_up_no_attempt() -> None:
    runtime = Kernel()
    assert ends(runtime, a_sidecar(2), a_sidecar(3, of=2)) == [(STOPPED, True), (STOPPED, True)]
    assert runtime.stopped == [3, 2, 1]


@pytest.mark.parametrize(
    ("crash", "expected"), [(0, (KILLED, True)), (2, ("exited with 1", False))]
)
def test_one_in_the_same_network_serves_the_task_to_its_end(
    crash: int, expected: tuple[str, bool]
) -> None:
    runtime = Kernel()
    assert ends(runtime, a_sidecar(2, mode="service:a"), crash=crash) == [expected]
    assert runtime.stopped == [1]


def test_one_that_cannot_be_stopped_does_not_hold_up_the_task() -> None:
    assert ends(Kernel(refuses=2), a_sidecar(2)) == [(STOPPED, True)]


def test_other_sidecars_are_left_to_the_servers() -> None:
    runtime = Kernel()
    assert ends(runtime, a_sidecar(2, pid="", mode="service:a")) == [
        ("exited with 137 (SIGKILL)", False)
    ]
    assert runtime.stopped == [1]
