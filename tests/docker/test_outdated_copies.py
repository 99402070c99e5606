"""A container keeps its folder when the data of the engine is copied."""

import asyncio
import shutil
from pathlib import Path

import docker
import pytest

from agent.runtime.containers.body import Owner
from agent.runtime.containers.runtime import DockerRuntime
from agent.runtime.task_files import Places
from orb.spec import Mount, MountKind
from tests.agent.test_outdated_copies import WARNING
from tests.docker.engines import HOST
from tests.docker.test_docker_runtime import assignment

pytestmark = pytest.mark.docker

DATA = Mount(kind=MountKind.VOLUME, target="/data", source="data")


def test_a_container_is_warned_of_once_its_volume_is_a_copy(
    engine: docker.DockerClient, cluster: str, tmp_path: Path
) -> None:
    places = Places(tmp_path / "configs", None, tmp_path / "volumes.json")
    runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1", places)

    async def trouble() -> str:
        await runtime.list()
        await runtime.facts()
        return runtime.trouble

    async def main() -> None:
        await runtime.start(assignment(1, mounts=(DATA,), command=("sleep", "600"), entrypoint=()))
        assert await trouble() == ""
        (volume,) = engine.volumes.list(filters={"label": f"orb.cluster={cluster}"})
        folder = volume.attrs["Options"]["device"]
        shutil.copytree(folder, tmp_path / "copy")
        shutil.rmtree(folder)  # as `mv` to another disk does
        shutil.copytree(tmp_path / "copy", folder)
        async with asyncio.timeout(30):
            while not (told := await trouble()):  # a look may take longer than a check waits
                pass
        assert told == WARNING.removesuffix("db") + volume.name
        await runtime.close()

    asyncio.run(main())
