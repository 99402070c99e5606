"""Somebody stops the container of a task and starts it again, as a backup script does."""

import asyncio

import docker
import docker.errors
import pytest

from agent.runtime.containers.runtime import DockerRuntime
from agent.runtime.docker_endpoints import NO_START
from orb.ids import TaskId
from orb.spec import Mount, MountKind
from tests.docker.test_docker_runtime import assignment, ended, on

pytestmark = pytest.mark.docker

DATA = (Mount(kind=MountKind.VOLUME, source="data", target="/data"),)


def test_an_ended_container_cannot_start_beside_its_successor(
    engine: docker.DockerClient, cluster: str
) -> None:
    async def steps(runtime: DockerRuntime) -> None:
        old = (await runtime.start(assignment(mounts=DATA))).container_id
        await asyncio.to_thread(engine.api.stop, old, timeout=0)
        await ended(runtime)
        await runtime.start(assignment(2, mounts=DATA))

        with pytest.raises(docker.errors.APIError, match=NO_START):
            engine.api.start(old)

        assert {one.task: one.running for one in await runtime.list()} == {1: False, 2: True}
        await runtime.remove(TaskId(1))
        assert [one.task for one in await runtime.list()] == [2]

    on(cluster, steps)


def test_an_operator_can_let_it_start(engine: docker.DockerClient, cluster: str) -> None:
    async def steps(runtime: DockerRuntime) -> None:
        old = (await runtime.start(assignment(mounts=DATA))).container_id
        await asyncio.to_thread(engine.api.stop, old, timeout=0)
        await ended(runtime)

        engine.api.disconnect_container_from_network(old, NO_START, force=True)
        engine.api.start(old)

        assert [one.running for one in await runtime.list()] == [True]

    on(cluster, steps)
