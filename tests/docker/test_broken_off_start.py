"""A start that is repeated because the engine failed during the commands after it."""

import asyncio

import docker
import pytest

from agent.lifecycle import ENDED_IN_START
from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.runtime import DockerRuntime
from orb.container import Hook
from tests.docker.test_docker_runtime import IMAGE, assignment, ended, on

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


def test_the_signal_of_the_manifest_also_stops_a_program_whose_commands_fail(
    engine: docker.DockerClient, cluster: str
) -> None:
    model = engine.containers.create(IMAGE, ["true"], stop_signal="SIGINT")
    image = model.commit(f"orb-test-{cluster}", "sigint")
    model.remove()
    script = "trap 'exit 2' INT; trap 'exit 15' TERM; touch /up; while :; do sleep 0.1; done"
    hook = Hook(command=("sh", "-c", "until [ -e /up ]; do sleep 0.05; done; exit 1"))
    task = assignment(
        image=image.tags[0], command=("sh", "-c", script), post_start=(hook,), sigterm_set=True
    )

    async def steps(runtime: DockerRuntime) -> None:
        with pytest.raises(RuntimeFailure) as caught:
            await runtime.start(task)

        assert caught.value.ended is not None
        assert caught.value.ended.exit_code == 15

    try:
        on(cluster, steps)
    finally:
        engine.images.remove(image.tags[0], force=True)
