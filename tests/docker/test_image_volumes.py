"""Data in a `VOLUME` of the image, beside containers that this agent has not created."""

from collections.abc import Iterator

import docker
import pytest

from agent.runtime.containers.runtime import DockerRuntime
from orb.ids import TaskId
from tests.docker.test_docker_runtime import IMAGE, LONG, assignment, on

pytestmark = pytest.mark.docker

WRITE, READ = ("CMD-SHELL", "echo kept >/db/x"), ("CMD", "cat", "/db/x")


@pytest.fixture
def image(engine: docker.DockerClient, cluster: str) -> Iterator[str]:
    """An image with `VOLUME /db`."""
    source, name = engine.containers.create(IMAGE), f"orb-test-{cluster}:1"
    source.commit(*name.split(":"), changes="VOLUME /db")
    source.remove()
    yield name
    engine.images.remove(name, force=True)


@pytest.mark.parametrize("is_removed_before", [False, True])
def test_what_an_older_agent_left_there_is_taken_over(
    engine: docker.DockerClient, cluster: str, image: str, *, is_removed_before: bool
) -> None:
    labels = {
        "orb.cluster": cluster,
        "orb.owner": f"{cluster}/n1",
        "orb.task": "1",
        "orb.replica": "default/shop/web/1",
    }
    old = engine.containers.create(image, ["sh", "-c", WRITE[1]], entrypoint=[], labels=labels)
    old.start()
    old.wait()

    async def steps(runtime: DockerRuntime) -> None:
        if is_removed_before:
            await runtime.remove(TaskId(1))
        await runtime.start(assignment(2, image=image))
        await runtime.remove(TaskId(1))
        assert await runtime.probe(TaskId(2), READ, LONG) == (True, "kept")

    on(cluster, steps)


@pytest.mark.parametrize("has_its_volumes", [False, True])
def test_a_committed_copy_that_runs_does_not_keep_the_next_task_from_its_data(
    engine: docker.DockerClient, cluster: str, image: str, *, has_its_volumes: bool
) -> None:
    async def steps(runtime: DockerRuntime) -> None:
        first = (await runtime.start(assignment(1, image=image))).container_id
        assert (await runtime.probe(TaskId(1), WRITE, LONG))[0]
        committed = engine.api.commit(first)["Id"]
        volumes = [f"{first}:ro"] if has_its_volumes else []
        copy = engine.containers.run(committed, detach=True, volumes_from=volumes)
        try:
            await runtime.stop(TaskId(1), "SIGKILL", LONG)
            await runtime.remove(TaskId(1))
            await runtime.start(assignment(2, image=image))
            assert await runtime.probe(TaskId(2), READ, LONG) == (True, "kept")
        finally:
            copy.remove(force=True, v=True)
            engine.images.remove(committed)

    on(cluster, steps)
