"""Somebody pauses the container of a task, for example for a backup of its volume."""

import asyncio
import contextlib
import os
import signal
import subprocess
from typing import Any

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.runtime import DockerRuntime
from agent.runtime.containers.streams import Command, Relayed
from orb.container import Hook
from orb.ids import Millis, TaskId
from tests.docker.test_docker_runtime import LONG, assignment, on

pytestmark = pytest.mark.docker

TASK = TaskId(1)
TRIES_MAX = 300


@pytest.mark.parametrize("is_over", [False, True])
def test_a_health_test_that_a_pause_interrupts_does_not_count(
    engine: docker.DockerClient, cluster: str, *, is_over: bool
) -> None:
    async def steps(runtime: DockerRuntime) -> None:
        container = (await runtime.start(assignment())).container_id
        test = ("CMD-SHELL", "touch /tmp/asked; sleep 60")
        asking = asyncio.ensure_future(runtime.probe(TASK, test, Millis(4_000)))
        wait = "until [ -e /tmp/asked ]; do sleep 0.05; done"
        await asyncio.to_thread(engine.containers.get(container).exec_run, ["sh", "-c", wait])
        engine.api.pause(container)
        if is_over:
            engine.api.unpause(container)

        with pytest.raises(RuntimeFailure) as caught:
            await asking

        assert (str(caught.value), caught.value.temporary) == ("its container is paused", True)

    on(cluster, steps)


def waiting_starts(container: str) -> list[str]:
    """The processes of runc that start a command in the container."""
    words = ["pgrep", "--full", f"^runc .* exec .* {container}$"]
    return subprocess.run(words, capture_output=True, text=True, check=False).stdout.split()


def test_a_pause_during_the_start_of_a_health_test_can_be_ended(
    engine: docker.DockerClient, cluster: str
) -> None:
    async def ask(runtime: DockerRuntime) -> None:
        with contextlib.suppress(RuntimeFailure):
            await runtime.probe(TASK, ("CMD", "true"), LONG)

    async def steps(runtime: DockerRuntime) -> None:
        container = (await runtime.start(assignment())).container_id
        for number in range(TRIES_MAX):
            asking = asyncio.ensure_future(ask(runtime))
            await asyncio.sleep(number % 30 / 300)  # tries each moment of the start
            await asyncio.to_thread(engine.api.pause, container)
            await asyncio.wait({asking}, timeout=1)
            if not asking.done() and waiting_starts(container):
                break
            await asyncio.to_thread(engine.api.unpause, container)
            await asking
        else:
            pytest.skip("no pause met the start of a command")
        try:
            await runtime.list()

            assert waiting_starts(container) == []
        finally:  # a container that stays frozen could not be removed
            for pid in waiting_starts(container):
                os.kill(int(pid), signal.SIGKILL)
        assert engine.api.inspect_container(container)["State"]["Status"] == "paused"
        engine.api.unpause(container)
        await asking
        assert (await runtime.probe(TASK, ("CMD", "true"), LONG))[0]

    on(cluster, steps)


@pytest.mark.parametrize("is_taken_over", [False, True])
def test_the_commands_after_the_start_wait_for_the_end_of_a_pause(
    engine: docker.DockerClient,
    cluster: str,
    monkeypatch: pytest.MonkeyPatch,
    *,
    is_taken_over: bool,
) -> None:
    """With *is_taken_over* the start begins anew during the pause, as with a new agent."""
    task = assignment(post_start=tuple(Hook(command=("touch", f"/{one}")) for one in "ab"))
    start, paused = Command.start, asyncio.Queue[str]()

    async def pausing(on_engine: Engine, container: str, words: list[str], **more: Any) -> Command:
        if "/b" not in words:
            return await start(on_engine, container, words, **more)
        monkeypatch.undo()
        engine.api.pause(container)
        try:
            return await start(on_engine, container, words, **more)
        finally:
            paused.put_nowait(container)

    async def steps(runtime: DockerRuntime) -> None:
        starting = asyncio.ensure_future(runtime.start(task))
        container = await paused.get()
        if is_taken_over:
            starting.cancel()
            starting = asyncio.ensure_future(runtime.start(task))
        await asyncio.wait({starting}, timeout=1)
        assert not starting.done()
        engine.api.unpause(container)

        assert (await starting).running
        assert (await runtime.probe(TASK, ("CMD", "cat", "/a", "/b"), LONG))[0]

    monkeypatch.setattr(Command, "start", pausing)
    on(cluster, steps)


@pytest.mark.parametrize("is_late", [False, True])
def test_a_command_in_a_paused_container_says_how_to_continue_it(
    engine: docker.DockerClient, cluster: str, monkeypatch: pytest.MonkeyPatch, *, is_late: bool
) -> None:
    start = Relayed.start

    async def after_pause(own: Engine, container: str, *more: Any, **options: Any) -> Any:
        engine.api.pause(container)
        return await start(own, container, *more, **options)

    async def steps(runtime: DockerRuntime) -> None:
        container = (await runtime.start(assignment())).container_id
        if is_late:
            monkeypatch.setattr(Relayed, "start", after_pause)
        else:
            engine.api.pause(container)
        with pytest.raises(RuntimeFailure, match=f"is paused: `docker unpause {container[:12]}`"):
            await runtime.execute(TASK, ["true"], tty=False, stdin=False)

    on(cluster, steps)


def test_a_paused_container_runs_its_commands_before_the_stop(
    engine: docker.DockerClient, cluster: str
) -> None:
    task = assignment(pre_stop=(Hook(command=("sh", "-c", "echo saved >/proc/1/fd/1")),))

    async def steps(runtime: DockerRuntime) -> None:
        container = (await runtime.start(task)).container_id
        engine.api.pause(container)
        await runtime.stop(TASK, "SIGKILL", LONG)
        assert engine.api.logs(container).splitlines()[-1:] == [b"saved"]

    on(cluster, steps)
