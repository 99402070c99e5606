"""Containers that the engine shows as running although their program has ended."""

import asyncio
import os
import subprocess
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, cast

import pytest

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.missed_ends import MissedEnds
from agent.runtime.fake import FakeRuntime
from orb.clock import SystemClock
from orb.ids import Millis, TaskId
from orb.lifecycle import TaskState
from tests.agent.builders import an_assignment
from tests.agent.test_main_processes import IN_EVERY_GROUP
from tests.agent.test_worker import CHECK, Bench
from tests.virtual_time import LoopClock, run


class Engine:
    """It shows one container as running."""

    def __init__(self, container: str = IN_EVERY_GROUP) -> None:
        self.signals: list[str] = []
        self.has_containerd = True
        self.ends = MissedEnds(cast("Any", self))
        self.shown = Running(task=TaskId(1), container_id=container, started=True, running=True)

    async def connect(self) -> Engine:
        return self

    async def read(self, question: Any, *arguments: str) -> None:
        if not self.has_containerd:
            raise RuntimeFailure("unavailable", status=503)
        question(*arguments)

    def top(self, *_: str) -> None:
        """It reaches containerd."""

    def kill(self, _: str, signal: str) -> None:
        self.signals.append(signal)

    async def miss_an_end(self) -> None:
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:  # noqa: ASYNC220 - a test
            self.shown = replace(self.shown, pid=process.pid)
            assert await self.after(100) == (False, [])

    async def after(self, seconds: int) -> tuple[bool, list[str]]:
        """Whether the program counts as gone after that time, and all signals."""
        for _ in range(seconds):
            await self.ends.checked(self.shown)
            await asyncio.sleep(1)
        return (await self.ends.checked(self.shown)).is_gone, self.signals


def test_one_signal_follows_when_containerd_has_had_time_to_report_the_end() -> None:
    async def story() -> None:
        engine = Engine()
        await engine.miss_an_end()
        assert await engine.ends.checked(engine.shown) == replace(engine.shown, is_gone=True)
        assert await engine.after(20) == (True, [])
        engine.has_containerd = False
        assert await engine.after(100) == (True, [])
        engine.has_containerd = True
        assert await engine.after(10) == (True, [])
        assert await engine.after(100) == (True, ["SIGURG"])

    run(story())


def test_remote_and_restarted_containers_are_left_alone() -> None:
    async def story() -> None:
        remote, local = Engine("on-another-machine"), Engine()
        await remote.miss_an_end()
        await local.miss_an_end()
        await local.after(20)
        local.shown = replace(local.shown, pid=os.getpid(), started_at=Millis(2))
        assert await remote.after(100) == await local.after(100) == (False, [])

    run(story())


@pytest.mark.parametrize(("ago_ms", "code"), [(100_000, 0), (0, None)])
def test_only_an_end_before_the_signal_has_a_true_exit_code(ago_ms: int, code: int | None) -> None:
    async def story() -> Running:
        engine = Engine()
        await engine.miss_an_end()
        await engine.after(100)
        end = Millis(SystemClock().now() - ago_ms)
        ended = replace(engine.shown, running=False, pid=0, exit_code=0, finished_at=end)
        return await engine.ends.checked(ended)

    assert run(story()).exit_code == code


class Unaware(FakeRuntime):
    """Its containers count as running although their programs may be gone."""

    is_gone = False

    async def list(self) -> Sequence[Running]:
        return [replace(one, is_gone=self.is_gone) for one in await super().list()]

    async def probe(self, *_: object) -> tuple[bool, str]:
        return not self.is_gone, ""


@pytest.mark.parametrize("retries", [1, 30])
def test_a_health_check_does_not_fail_a_task_that_has_completed(retries: int) -> None:
    async def story() -> None:
        bench = Bench(runtime := Unaware(LoopClock()))
        async with bench.working() as worker:
            worker.take([an_assignment(1, healthcheck=replace(CHECK, retries=retries))])
            await asyncio.sleep(1)
            runtime.is_gone = True
            await asyncio.sleep(100)
            last = bench.reporter.last(1)
            assert (last.state, last.ready, last.unhealthy) == (TaskState.RUNNING, False, False)
            runtime.end(TaskId(1), 0)
            await asyncio.sleep(1)
            last = bench.reporter.last(1)
            assert (last.state, last.exit_code) == (TaskState.STOPPED, 0)

    run(story())


def test_a_listing_from_before_the_end_does_not_confirm_a_failed_check() -> None:
    class Slow(FakeRuntime):
        ends_in_listing = has_ended = False

        async def list(self) -> Sequence[Running]:
            listed = await super().list()
            if self.ends_in_listing and not self.has_ended:
                self.end(TaskId(1), 0)
                self.has_ended = True
                await asyncio.sleep(2 * CHECK.interval_ms / 1000)
            return listed

        async def probe(self, *_: object) -> tuple[bool, str]:
            return not self.has_ended, ""

    async def story() -> None:
        bench = Bench(runtime := Slow(LoopClock()))
        async with bench.working() as worker:
            worker.take([an_assignment(1, healthcheck=replace(CHECK, retries=1))])
            await asyncio.sleep(1)
            runtime.ends_in_listing = True
            await asyncio.sleep(100)
            last = bench.reporter.last(1)
            assert (last.state, last.exit_code) == (TaskState.STOPPED, 0)

    run(story())
