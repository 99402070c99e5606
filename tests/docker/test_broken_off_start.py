"""A start that is repeated because the engine failed during the commands after it."""

import asyncio

import docker
import pytest

from agent.lifecycle import ENDED_IN_START
from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.runtime import DockerRuntime
from orb.container import Hook
from tests.docker.test_docker_runtime import assignment, ended, on

pytestmark = pytest.mark.docker


@pytest.mark.parametrize("has_hooks", [True, False])
def test_work_that_has_ended_meanwhile_without_its_commands_has_failed(
    engine: docker.DockerClient, cluster: str, *, has_hooks: bool
) -> None:
    command = ("sh", "-c", "until [ -e /end ]; do sleep 0.05; done")
    hooks = (Hook(command=("true",)),) if has_hooks else ()
    task = assignment(command=command, post_start=hooks)

    async def steps(runtime: DockerRuntime) -> None:
        container = engine.containers.get(
            (await runtime.start(assignment(command=command))).container_id
        )
        await asyncio.to_thread(container.exec_run, ["touch", "/end"])
        seen = await ended(runtime)
        if not has_hooks:
            assert await runtime.start(task) == seen
            return

        with pytest.raises(RuntimeFailure) as caught:
            await runtime.start(task)

        failure = caught.value
        assert (str(failure), failure.temporary, failure.ended) == (ENDED_IN_START, False, seen)

    on(cluster, steps)
