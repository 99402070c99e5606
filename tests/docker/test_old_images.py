"""Removing images that Orb has brought: never one that somebody else has named or uses."""

import asyncio
import secrets
from collections.abc import Iterator
from pathlib import Path

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.image_tags import NEWEST
from agent.runtime.containers.images import Images
from orb.images import received_name
from orb.spec import ContainerSpec, TaskSpec
from tests.docker.conftest import IMAGE
from tests.docker.test_docker_runtime import HOST

pytestmark = pytest.mark.docker


@pytest.fixture
def image(engine: docker.DockerClient, tmp_path: Path) -> Iterator[str]:
    """The name of an image with a tag of Orb's own besides; both go in the end."""
    name = f"orb-old-{secrets.token_hex(4)}:v1"
    (tmp_path / "blob").write_bytes(secrets.token_bytes(16))
    (tmp_path / "Dockerfile").write_text(f"FROM {IMAGE}\nCOPY blob /blob\n")
    made, _ = engine.images.build(path=str(tmp_path), tag=name, rm=True)
    repository, _, tag = name.partition(":")
    made.tag(repository, f"{tag}{NEWEST}")
    yield name
    for left in engine.images.list(repository):
        engine.images.remove(left.id, force=True)


async def test_an_image_goes_unless_it_is_used_or_has_another_name(
    engine: docker.DockerClient, image: str
) -> None:
    images = Images(Engine(HOST))
    found = engine.images.get(image)
    container = engine.containers.create(image)
    with pytest.raises(RuntimeFailure, match="a container is made of it"):
        await images.remove(found.id, image)
    container.remove()
    found.tag(image.partition(":")[0], "mine")

    assert not await images.remove(found.id, image)
    found.reload()
    assert found.tags == [f"{image.partition(':')[0]}:mine"]

    assert await images.remove(found.id, f"{image.partition(':')[0]}:mine")
    assert not await images.remove(found.id, image)


async def test_an_image_that_releases_name_by_its_id_outlives_its_digest_in_a_registry(
    engine: docker.DockerClient, image: str
) -> None:
    images, found = Images(Engine(HOST)), engine.images.get(image)
    pin = f"{image.partition(':')[0]}@sha256:{'d' * 64}"
    await images.tag(found.id, received_name(pin))
    engine.images.remove(image)  # a later build has taken the name

    assert not await images.remove(pin, received_name(pin))
    found.reload()
    assert found.tags == [f"{image}{NEWEST}"]


async def test_an_image_that_is_named_by_the_id_of_another_engine_runs_under_the_id_of_this_one(
    engine: docker.DockerClient, image: str
) -> None:
    images, found, pin = Images(Engine(HOST)), engine.images.get(image), f"sha256:{'e' * 64}"
    await images.tag(found.id, received_name(pin))
    try:
        assert await images.name_of(ContainerSpec(image=pin, image_digest=pin)) == found.id
    finally:
        engine.images.remove(received_name(pin))


@pytest.mark.parametrize("failures", [1, 3])
async def test_the_last_good_image_keeps_a_tag_after_failed_releases(
    engine: docker.DockerClient, image: str, failures: int
) -> None:
    images = Images(Engine(HOST))
    good = engine.images.get(image)
    running = engine.containers.run(image, ["sleep", "600"], detach=True, network_mode="none")
    pins = []
    for number in range(failures + 1):
        pin = running.commit(*image.split(":"), changes=f"LABEL build={number}", pause=False).id
        pins.append(pin)
        spec = TaskSpec(container=ContainerSpec(image=image, image_digest=pin))
        await asyncio.gather(images.have(spec), images.have(spec))
    running.remove(force=True)
    for pin in pins:
        engine.images.remove(pin, force=True)

    good.reload()
    assert good.tags == [f"{image}-orb-earlier"]


async def test_releases_of_another_environment_take_no_tags(
    engine: docker.DockerClient, image: str
) -> None:
    images = Images(Engine(HOST))
    container = engine.containers.create(image)
    repository, _, tag = image.partition(":")
    pins = []
    for number, environment in enumerate(["prod"] * 2 + ["staging"] * 3):
        pins.append(container.commit(repository, tag, changes=f"LABEL build={number}").id)
        spec = TaskSpec(container=ContainerSpec(image=image, image_digest=pins[-1]))
        await images.have(spec, environment)
    container.remove()
    tags = [engine.images.get(pin).tags for pin in pins[:2]]
    for pin in pins:
        engine.images.remove(pin, force=True)

    assert tags == [[f"{repository}:prod_v1-orb-before"], [f"{repository}:prod_v1-orb-newest"]]
