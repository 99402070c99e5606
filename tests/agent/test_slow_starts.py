"""A task is stopped while the engine still works on a start whose call has timed out."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import docker.errors
import pytest

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.images import Images
from agent.runtime.containers.tasks import TaskContainers
from agent.runtime.fake import FakeRuntime
from orb.container import Hook
from orb.ids import Millis, TaskId
from orb.lifecycle import TaskState
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_docker_tasks import OWNER, Listing, listed
from tests.agent.test_worker import Bench, stopped
from tests.factories import a_task_spec
from tests.virtual_time import LoopClock, run

SILENCE = RuntimeFailure("no answer", temporary=True)


class Starting(Listing):
    """It lists the container as created. An inspection gives this *answer*, a state or an error."""

    def __init__(self, answer: str | Exception, kind: str, *, writes: bool) -> None:
        mounts = [{"Type": kind, "RW": writes}]
        super().__init__({**listed("task", 10, state="created"), "Mounts": mounts})
        self.answer = answer

    def inspect(self, _identity: str) -> Any:
        if isinstance(self.answer, Exception):
            raise self.answer
        is_running = self.answer == "running" and not self.killed
        return {"State": {"Status": self.answer, "Running": is_running}}


def signals(answer: str | Exception, kind: str = "volume", *, writes: bool = True) -> list[str]:
    engine = Starting(answer, kind, writes=writes)
    run(TaskContainers(engine, OWNER, Images(engine)).stop(TaskId(1), "SIGTERM", Millis(1_000)))
    return [signal for _, signal in engine.killed]


def test_the_program_is_stopped_once_it_has_started() -> None:
    assert signals("running") == ["SIGTERM"]


@pytest.mark.parametrize("kind", ["volume", "bind"])
def test_the_stop_is_not_over_while_the_start_may_still_succeed(kind: str) -> None:
    with pytest.raises(RuntimeFailure, match="may still start") as caught:
        signals(SILENCE, kind)
    assert caught.value.temporary


def test_a_task_that_writes_to_no_mount_is_not_waited_for() -> None:
    assert signals(SILENCE, writes=False) == []


def test_a_task_that_writes_only_to_its_own_memory_is_not_waited_for() -> None:
    assert signals(SILENCE, "tmpfs") == []


@pytest.mark.parametrize(
    "answer",
    ["created", docker.errors.NotFound("no such container"), RuntimeFailure("broken", status=500)],
)
def test_a_container_that_does_not_start_needs_no_signal(answer: str | Exception) -> None:
    assert signals(answer) == []


@pytest.mark.parametrize(
    ("answer", "state"),
    [("running", "running"), ("created", "created"), (docker.errors.NotFound("gone"), None)],
)
def test_a_start_that_the_engine_could_not_store_counts(answer, state) -> None:
    engine = Starting(answer, "volume", writes=True)
    found = run(TaskContainers(engine, OWNER, Images(engine)).current(TaskId(1)))
    assert (found and found["State"]) == state


class Slow(FakeRuntime):
    """While it `is_starting`, it lists the container as created, and answers no start or stop."""

    is_starting = True
    starts = 0

    async def start(self, assignment: Assignment) -> Running:
        self.starts += 1
        await super().start(assignment)
        raise SILENCE

    async def stop(self, task: TaskId, signal: str, grace_ms: Millis) -> None:
        if self.is_starting:
            raise SILENCE
        await super().stop(task, signal, grace_ms)

    async def list(self) -> Sequence[Running]:
        found = await super().list()
        if self.is_starting:
            return [replace(one, started=False, running=False) for one in found]
        return found


def test_a_stop_that_is_repeated_keeps_saying_why_it_waits() -> None:
    async def main() -> list[str]:
        bench = Bench(Slow(LoopClock()))
        async with bench.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(1)
            worker.take([stopped(an_assignment(1))])
            await asyncio.sleep(120)
        reports = bench.reporter.history[1]
        return [report.message for report in reports if report.state is TaskState.STOPPING]

    assert run(main()) == ["", "no answer"]


def test_the_next_agent_goes_on_waiting_for_the_start() -> None:
    async def main() -> None:
        runtime = Slow(LoopClock())
        first = Bench(runtime)
        async with first.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(1)
            worker.take([stopped(an_assignment(1))])
            await asyncio.sleep(30)
        second = Bench(runtime, first.store)
        async with second.working():
            await asyncio.sleep(30)
            assert second.reporter.last(1).state is TaskState.STOPPING
            runtime.is_starting = False
            await asyncio.sleep(60)
            assert second.reporter.last(1).state is TaskState.STOPPED
            assert await second.here() == [(1, False)]

    run(main())


def test_the_next_agent_does_not_start_a_task_that_the_servers_have_given_up() -> None:
    """Its record still says that it is to run, and another node may have its data by now."""

    async def main() -> None:
        runtime = Slow(LoopClock())
        first = Bench(runtime)
        async with first.working() as worker:
            worker.take([an_assignment(1)])
            await asyncio.sleep(1)
            worker.take([])
            await asyncio.sleep(30)
        second, runtime.starts = Bench(runtime, first.store), 0
        async with second.working() as worker:
            await asyncio.sleep(30)
            runtime.is_starting = False
            worker.take([])
            await asyncio.sleep(30)
            assert (runtime.starts, await second.here()) == (0, [])

    run(main())


def test_a_task_that_ran_before_its_stop_is_no_unfinished_start() -> None:
    class Lingering(FakeRuntime):
        async def stop(self, task: TaskId, signal: str, grace_ms: Millis) -> None:
            await asyncio.sleep(grace_ms / 1000)
            await super().stop(task, signal, grace_ms)

        async def list(self) -> Sequence[Running]:
            return [replace(each, stopped=False) for each in await super().list()]

    async def main() -> None:
        runtime, spec = Lingering(LoopClock()), a_task_spec()
        container = replace(spec.container, post_start=(Hook(command=("warm",)),))
        made = an_assignment(1, spec=replace(spec, container=container))
        first = Bench(runtime)
        async with first.working() as worker:
            worker.take([made])
            await asyncio.sleep(5)
            worker.take([stopped(made)])
            await asyncio.sleep(1)
        runtime.end(TaskId(1), 0)
        second = Bench(runtime, first.store)
        async with second.working():
            await asyncio.sleep(5)
        last = second.reporter.last(1)
        assert (last.state, last.message, last.unseen) == (TaskState.STOPPED, "", True)

    run(main())
