"""Tasks that start together on a volume that the engine does not have yet."""

import asyncio
from pathlib import Path

import pytest

from agent.runtime.containers.runtime import DockerRuntime
from orb.spec import Mount, MountKind, VolumeSpec
from tests.docker.test_docker_runtime import assignment, ended, on

pytestmark = pytest.mark.docker


def test_each_task_writes_to_the_folder_that_its_own_options_name(
    cluster: str, tmp_path: Path
) -> None:
    async def write(runtime: DockerRuntime, task: int) -> None:
        folder = tmp_path / f"disk-{task}"
        folder.mkdir()
        options = {"type": "none", "o": "bind", "device": str(folder)}
        volume = VolumeSpec(name="data", driver_opts=options)
        mount = Mount(kind=MountKind.VOLUME, target="/data", source="data", volume=volume)
        command = ("touch", f"/data/{task}")
        await runtime.start(assignment(task, task, mounts=(mount,), command=command, entrypoint=()))
        await ended(runtime, task)

    async def steps(runtime: DockerRuntime) -> None:
        await asyncio.gather(*(write(runtime, task) for task in (1, 2, 3)))

    on(cluster, steps)

    written = sorted(str(file.relative_to(tmp_path)) for file in tmp_path.glob("disk-*/*"))
    assert written == ["disk-1/1", "disk-2/2", "disk-3/3"]
