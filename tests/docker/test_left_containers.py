"""A start finds the container of an earlier attempt whose call got no answer."""

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner, container_body
from agent.runtime.containers.runtime import DockerRuntime
from tests.docker.engines import HOST
from tests.docker.test_docker_runtime import assignment, runtime

pytestmark = pytest.mark.docker


async def test_work_that_has_run_meanwhile_does_not_run_again(
    engine: docker.DockerClient, cluster: str
) -> None:
    api, owner, task = engine.api, Owner(cluster, "n1"), assignment(command=("echo", "done"))
    body = container_body(api.api_version, owner, task, "127.0.0.1", ())
    left = api.create_container_from_config(dict(body))["Id"]
    starts: list[str] = []

    def started_at() -> str:
        return str(api.inspect_container(left)["State"]["StartedAt"])

    def resolving() -> None:
        """The attempt asks for its DNS after it has found the container."""
        if not starts:
            api.start(left)
            api.wait(left)
            starts.append(started_at())

    made = DockerRuntime(HOST, owner, "127.0.0.1", resolving=resolving)
    try:
        seen = await made.start(task)
    finally:
        await made.close()

    assert (seen.container_id, seen.exit_code, [started_at()]) == (left, 0, starts)


async def test_a_container_that_the_engine_has_not_finished_is_created_anew(
    engine: docker.DockerClient, cluster: str
) -> None:
    api, task = engine.api, assignment(command=("true",))
    body = container_body(api.api_version, Owner(cluster, "n1"), task, "127.0.0.1", ())
    left = api.create_container_from_config(dict(body))["Id"]
    for network in api.inspect_container(left)["NetworkSettings"]["Networks"]:
        api.disconnect_container_from_network(left, network)

    async with runtime(cluster) as made:
        with pytest.raises(RuntimeFailure, match="has not finished") as caught:
            await made.start(task)
        seen = await made.start(task)

    assert (caught.value.temporary, seen.container_id == left) == (True, False)
