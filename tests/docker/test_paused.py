"""Somebody pauses the container of a task, for example for a backup of its volume."""

import asyncio

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.runtime import DockerRuntime
from orb.ids import Millis, TaskId
from tests.docker.test_docker_runtime import assignment, on

pytestmark = pytest.mark.docker

TASK = TaskId(1)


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
