"""The file server of a volume is away, and the engine waits for it with each mount."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from threading import Event
from typing import Any

import docker
import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import CHANGES_AT_ONCE_MAX
from agent.runtime.containers.runtime import DockerRuntime
from orb.spec import Mount, MountKind, VolumeSpec
from tests.docker.test_docker_runtime import assignment, on

pytestmark = pytest.mark.docker

PATIENCE_S = 90.0
SHARE = VolumeSpec(name="share", driver_opts={"type": "nfs", "device": ":/data"})
MOUNT = Mount(kind=MountKind.VOLUME, source="share", target="/m", volume=SHARE, no_copy=True)


@contextlib.asynccontextmanager
async def mounts_waiting(
    runtime: DockerRuntime, monkeypatch: pytest.MonkeyPatch, verb: str
) -> AsyncIterator[None]:
    """Meanwhile, as many tasks as may start at once wait in this call of the engine."""
    usual, has_given_up = getattr(docker.APIClient, verb), Event()
    loop, mounting = asyncio.get_running_loop(), asyncio.Semaphore(0)

    def wait(*_: Any) -> None:
        loop.call_soon_threadsafe(mounting.release)
        has_given_up.wait()
        raise docker.errors.DockerException

    monkeypatch.setattr(docker.APIClient, verb, wait)
    numbers = range(2, 2 + CHANGES_AT_ONCE_MAX)
    starts = (runtime.start(assignment(one, one, mounts=(MOUNT,))) for one in numbers)
    waiting = asyncio.gather(*starts, return_exceptions=True)
    try:
        async with asyncio.timeout(PATIENCE_S):
            for _ in numbers:
                await mounting.acquire()
            monkeypatch.setattr(docker.APIClient, verb, usual)
            yield
    finally:
        has_given_up.set()
        ends = await waiting
    assert [type(one) for one in ends] == [RuntimeFailure] * len(numbers)


@pytest.mark.parametrize("verb", ["create_container_from_config", "start"])
def test_tasks_that_wait_for_it_do_not_keep_others_from_starting(
    cluster: str, monkeypatch: pytest.MonkeyPatch, verb: str
) -> None:
    async def steps(runtime: DockerRuntime) -> None:
        async with mounts_waiting(runtime, monkeypatch, verb):
            assert (await runtime.start(assignment())).running

    on(cluster, steps)


def test_tasks_that_wait_for_it_do_not_keep_a_failed_start_from_ending(
    cluster: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its container is removed before the next attempt, as when its port was taken."""

    async def steps(runtime: DockerRuntime) -> None:
        async with mounts_waiting(runtime, monkeypatch, "start"):
            with pytest.raises(RuntimeFailure, match="/missing"):
                await runtime.start(assignment(entrypoint=("/missing",)))
            assert (await runtime.start(assignment())).running
            await runtime.remove(assignment().task)

    on(cluster, steps)
