"""Somebody pauses the container of a task, for example for a backup of its volume."""

import asyncio
import contextlib
import os
import signal
import subprocess

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.runtime import DockerRuntime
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
