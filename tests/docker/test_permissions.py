"""The folders of an image do not take away the access that a manifest gives."""

import asyncio
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import docker
import pytest

from agent.runtime.containers.body import Owner
from agent.runtime.containers.runtime import DockerRuntime
from agent.runtime.task_files import Places
from orb.contents import FOLDER_OPTIONS
from orb.spec import Mount, MountKind, VolumeSpec
from tests.docker.engines import HOST
from tests.docker.test_docker_runtime import IMAGE, assignment

pytestmark = pytest.mark.docker

FOLDERS = "mkdir /of-root /of-app && mkdir -m 2770 /closed && chown 100:101 /of-app /closed"


@pytest.fixture
def image(engine: docker.DockerClient, cluster: str) -> Iterator[str]:
    source = engine.containers.create(IMAGE, ["sh", "-c", FOLDERS], entrypoint=[], user="0")
    source.start()
    assert source.wait()["StatusCode"] == 0
    name = f"orb-test-{cluster}:1"
    source.commit(*name.split(":"))
    source.remove()
    yield name
    engine.images.remove(name, force=True)


def output_of(
    engine: docker.DockerClient, cluster: str, folder: Path, *tasks: tuple[str, dict[str, Any]]
) -> str:
    """Run these scripts one after the other; what the last one prints."""

    async def main() -> str:
        places = Places(folder / "configs", None, folder / "volumes.json")
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1", places)
        for number, (script, more) in enumerate(tasks, 1):
            task = assignment(number, number, command=("sh", "-c", script), entrypoint=(), **more)
            container = engine.containers.get((await runtime.start(task)).container_id)
            container.wait()
        await runtime.close()
        return bytes(container.logs()).decode().strip()

    return asyncio.run(main())


@pytest.mark.parametrize(
    ("step", "target", "user", "wanted"),
    [
        ("chown 1000:1000", "/of-app", "1000:1000", "1000:1000 755"),
        ("chown 1000:1000", "/of-root", "", "1000:1000 755"),
        ("chmod 777", "/of-app", "1000", "0:0 777"),
        ("ls", "/of-app", "0", "100:101 755"),  # its entrypoint may change to that user
        ("ls", "/of-app", "1000", "100:101 755"),
        ("chmod 777", "/closed", "100", "100:101 2770"),
    ],
)
def test_an_empty_volume_keeps_the_access_that_a_step_has_given(  # noqa: PLR0917
    engine, cluster, image, tmp_path, step, target, user, wanted
) -> None:
    def at(path: str) -> tuple[Mount]:
        return (Mount(kind=MountKind.VOLUME, source="data", target=path),)

    first = f"{step} /volume", {"mounts": at("/volume"), "user": "0"}
    second = f"stat -c '%u:%g %a' {target}", {"mounts": at(target), "user": user, "image": image}
    assert output_of(engine, cluster, tmp_path, first, second) == wanted


@pytest.mark.parametrize("folder", ["/closed", "/of-app", "/missing/folder"])
def test_each_user_can_read_a_sent_folder(engine, cluster, image, tmp_path, folder) -> None:
    settings = {"image": image, "user": "100", "tmpfs": {folder: FOLDER_OPTIONS}}
    assert output_of(engine, cluster, tmp_path, (f"stat -c %a {folder}", settings)) == "755"


def test_a_read_only_container_starts_although_its_folder_cannot_be_opened(
    engine, cluster, image, tmp_path
) -> None:
    settings = {"image": image, "read_only": True, "tmpfs": {"/closed": FOLDER_OPTIONS}}
    assert output_of(engine, cluster, tmp_path, ("ls /closed && echo read", settings)) == "read"


def test_a_folder_that_a_volume_names_gets_the_owner_of_the_image(
    engine, cluster, image, tmp_path
) -> None:
    """As under Compose: root without capabilities could not write to the folder of a person."""
    (device := tmp_path / "data").mkdir()
    os.chown(device, 1000, 1000)
    options = {"type": "none", "o": "bind", "device": str(device)}
    volume = VolumeSpec(name="data", driver_opts=options)
    mounts = (Mount(kind=MountKind.VOLUME, source="data", target="/of-root", volume=volume),)
    task = "stat -c %u /of-root", {"mounts": mounts, "image": image}
    assert output_of(engine, cluster, tmp_path, task) == "0"
