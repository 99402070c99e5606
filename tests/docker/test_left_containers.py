"""A start whose earlier call got no answer, and takes effect during the next attempt."""

import docker
import pytest

from agent.runtime.containers.body import Owner, container_body
from agent.runtime.containers.runtime import DockerRuntime
from tests.docker.engines import HOST
from tests.docker.test_docker_runtime import assignment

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

    runtime = DockerRuntime(HOST, owner, "127.0.0.1", resolving=resolving)
    try:
        seen = await runtime.start(task)
    finally:
        await runtime.close()

    assert (seen.container_id, seen.exit_code, [started_at()]) == (left, 0, starts)
