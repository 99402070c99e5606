"""Images whose configuration the engine does not show, as Docker 28.2 to 29.1 may after a pull."""

from collections.abc import Iterator
from typing import Any

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.image_config import ImageConfigs
from agent.runtime.containers.runtime import DockerRuntime
from orb.ids import TaskId
from tests.docker.engines import HOST
from tests.docker.test_docker_runtime import IMAGE, LONG, assignment, on

pytestmark = pytest.mark.docker

SETTINGS = ["VOLUME /db", "EXPOSE 5432", 'HEALTHCHECK CMD ["true"]', "ENTRYPOINT []"]


@pytest.fixture(params=['CMD ["sleep", "1000"]', "CMD []"])
def image(
    engine: docker.DockerClient, cluster: str, request: pytest.FixtureRequest
) -> Iterator[str]:
    source, repository = engine.containers.create(IMAGE), f"orb-test-{cluster}"
    files = b"".join(source.export())
    source.remove()
    changes = [*SETTINGS, request.param]
    engine.api.import_image_from_data(files, repository, "1", changes=changes)
    yield f"{repository}:1"
    engine.images.remove(f"{repository}:1", force=True)


def test_tasks_keep_their_data_and_get_the_ports_and_the_health_check_of_the_image(
    engine: docker.DockerClient, cluster: str, image: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    inspect = docker.APIClient.inspect_image

    def hiding(api: docker.APIClient, name: str) -> dict[str, Any]:
        return {**inspect(api, name), "RootFS": {}, "Config": {}, "Os": "", "Architecture": ""}

    monkeypatch.setattr(docker.APIClient, "inspect_image", hiding)

    async def steps(runtime: DockerRuntime) -> None:
        for task, written in ((TaskId(1), "1"), (TaskId(2), "12")):
            running = await runtime.start(assignment(task, image=image, command=("sleep", "1000")))
            write = ("CMD-SHELL", f"echo -n {task} >>/db/x; cat /db/x")
            assert await runtime.probe(task, write, LONG) == (True, written)
            assert [port.container for port in running.ports] == [5432]
            assert running.image_healthcheck is not None
            assert running.image_healthcheck.test == ("CMD", "true")
            await runtime.stop(task, "SIGKILL", LONG)
            await runtime.remove(task)

    on(cluster, steps)

    assert engine.api.containers(all=True, filters={"ancestor": image}) == []


async def test_a_prune_at_the_wrong_moment_does_not_hide_the_volumes_of_the_image(
    image: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    inspect = docker.APIClient.inspect_container

    def pruned(api: docker.APIClient, container: str) -> dict[str, Any]:
        monkeypatch.undo()
        api.remove_container(container, v=True)
        return inspect(api, container)

    monkeypatch.setattr(docker.APIClient, "inspect_container", pruned)
    engine, hidden = Engine(HOST), {"Id": image, "RootFS": {}}
    configs = ImageConfigs(engine)
    try:
        with pytest.raises(RuntimeFailure) as failure:
            await configs.of(hidden)
        assert failure.value.temporary
        assert (await configs.of(hidden))["Volumes"] == {"/db": {}}
    finally:
        await engine.close()
