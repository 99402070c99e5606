"""Data in a `VOLUME` of the image, beside containers that this agent has not created."""

import asyncio
import contextlib
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import docker
import docker.errors
import pytest
from docker.models.containers import Container

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.runtime import DockerRuntime
from orb.ids import ReplicaKey, TaskId
from orb.spec import Mount, MountKind, VolumeSpec
from tests.docker.test_docker_runtime import IMAGE, LONG, assignment, on

pytestmark = pytest.mark.docker

WRITE, READ = ("CMD-SHELL", "echo kept >/db/x"), ("CMD", "cat", "/db/x")


@pytest.fixture
def image(
    engine: docker.DockerClient, cluster: str, request: pytest.FixtureRequest
) -> Iterator[str]:
    """An image with `VOLUME /db`, or with the folder of the test's parameter."""
    source, name = engine.containers.create(IMAGE), f"orb-test-{cluster}:1"
    source.commit(*name.split(":"), changes=f"VOLUME {getattr(request, 'param', '/db')}")
    source.remove()
    yield name
    engine.images.remove(name, force=True)


def left(engine: docker.DockerClient, cluster: str, image: str, **more: Any) -> Container:
    """A container of an older agent that has written to `/db` and ended."""
    labels = {
        "orb.cluster": cluster,
        "orb.owner": f"{cluster}/n1",
        "orb.task": "1",
        "orb.replica": "default/shop/web/1",
    }
    command = ["sh", "-c", WRITE[1]]
    old = engine.containers.create(image, command, entrypoint=[], labels=labels, **more)
    old.start()
    old.wait()
    return old


@pytest.mark.parametrize("is_removed_before", [False, True])
def test_what_an_older_agent_left_there_is_taken_over(
    engine: docker.DockerClient, cluster: str, image: str, *, is_removed_before: bool
) -> None:
    left(engine, cluster, image)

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


def test_the_next_task_waits_for_a_recreated_container_and_then_has_its_data(
    engine: docker.DockerClient, cluster: str, image: str
) -> None:
    async def steps(runtime: DockerRuntime) -> None:
        first = (await runtime.start(assignment(1, image=image))).container_id
        assert (await runtime.probe(TaskId(1), WRITE, LONG))[0]
        was = engine.api.inspect_container(first)
        engine.api.remove_container(first, force=True)
        settings = {**was["Config"], "HostConfig": was["HostConfig"]}
        copy = engine.api.create_container_from_config(settings)["Id"]
        engine.api.start(copy)
        with pytest.raises(RuntimeFailure, match=f"waiting for the container {copy[:12]}") as waits:
            await runtime.start(assignment(2, image=image))
        assert waits.value.temporary
        engine.api.stop(copy, timeout=0)
        await runtime.start(assignment(2, image=image))
        assert await runtime.probe(TaskId(2), READ, LONG) == (True, "kept")

    on(cluster, steps)


def test_a_committed_copy_is_left_alone_after_its_image_was_removed(
    engine: docker.DockerClient, cluster: str, image: str
) -> None:
    async def steps(runtime: DockerRuntime) -> None:
        first = (await runtime.start(assignment(1, image=image))).container_id
        committed = engine.api.commit(first)["Id"]
        copy = engine.containers.create(committed)
        try:
            engine.images.remove(committed, force=True)
            await runtime.remove(TaskId(1))
            assert await runtime.list() == []
        finally:
            copy.remove(force=True, v=True)

    on(cluster, steps)


def test_a_renamed_task_is_found_after_its_image_was_removed(
    engine: docker.DockerClient, cluster: str
) -> None:
    source = engine.containers.create(IMAGE)
    source.commit(f"orb-test-{cluster}", "2")
    source.remove()

    async def before(runtime: DockerRuntime) -> None:
        first = (await runtime.start(assignment(1, image=f"orb-test-{cluster}:2"))).container_id
        await runtime.stop(TaskId(1), "SIGKILL", LONG)
        engine.api.rename(first, f"renamed-{cluster}")
        engine.images.remove(f"orb-test-{cluster}:2", force=True)

    async def after(runtime: DockerRuntime) -> None:
        assert [each.task for each in await runtime.list()] == [1]

    on(cluster, before)
    on(cluster, after)


def test_data_of_an_older_agent_outlives_a_release_without_that_volume(
    engine: docker.DockerClient, cluster: str, image: str
) -> None:
    left(engine, cluster, image)

    async def steps(runtime: DockerRuntime) -> None:
        await runtime.start(assignment(2))
        await runtime.remove(TaskId(1))
        await runtime.start(assignment(3, image=image))
        assert await runtime.probe(TaskId(3), READ, LONG) == (True, "kept")

    on(cluster, steps)


def test_own_data_is_taken_over_from_a_container_with_volumes_of_another(
    engine: docker.DockerClient, cluster: str, image: str
) -> None:
    mounts = [{"Type": "volume", "Target": "/files"}]
    other = engine.containers.create(IMAGE, mounts=mounts, labels={"orb.cluster": cluster})
    left(engine, cluster, image, volumes_from=[other.id])

    async def steps(runtime: DockerRuntime) -> None:
        await runtime.start(assignment(2, image=image))
        assert await runtime.probe(TaskId(2), READ, LONG) == (True, "kept")

    on(cluster, steps)


@pytest.mark.parametrize("is_of_image", [False, True])
def test_a_task_with_the_volumes_of_another_does_not_take_them_away(
    engine: docker.DockerClient, cluster: str, image: str, *, is_of_image: bool
) -> None:
    mounts = [] if is_of_image else [{"Type": "volume", "Target": "/db"}]
    left(engine, cluster, image, mounts=mounts)
    backup = replace(
        assignment(2, volumes_from=("web",)),
        replica=ReplicaKey("default", "shop", "backup", 1),
        beside={"web": TaskId(1)},
    )

    async def steps(runtime: DockerRuntime) -> None:
        await runtime.start(backup)
        await runtime.remove(TaskId(2))
        await runtime.start(assignment(3, image=image))
        assert await runtime.probe(TaskId(3), READ, LONG) == (True, "kept")

    on(cluster, steps)


def test_an_external_volume_keeps_its_data_although_the_engine_has_named_it(
    engine: docker.DockerClient, cluster: str
) -> None:
    """People go on with the anonymous volume that Compose has left."""
    name = engine.volumes.create(labels={"orb.cluster": cluster}).name
    volume = VolumeSpec(name="data", external=True, outside_name=name)
    mounts = (Mount(kind=MountKind.VOLUME, source="data", target="/db", volume=volume),)

    async def steps(runtime: DockerRuntime) -> None:
        await runtime.start(assignment(1, mounts=mounts))
        assert (await runtime.probe(TaskId(1), WRITE, LONG))[0]
        await runtime.remove(TaskId(1))
        await runtime.start(assignment(2, mounts=mounts))
        assert await runtime.probe(TaskId(2), READ, LONG) == (True, "kept")

    on(cluster, steps)


def test_a_volume_of_an_older_agent_stays_where_a_release_has_made_it_external(
    engine: docker.DockerClient, cluster: str, image: str
) -> None:
    name = left(engine, cluster, image).attrs["Mounts"][0]["Name"]
    volume = VolumeSpec(name="data", external=True, outside_name=name)
    mounts = (Mount(kind=MountKind.VOLUME, source="data", target="/db", volume=volume),)

    async def steps(runtime: DockerRuntime) -> None:
        await runtime.start(assignment(2, mounts=mounts))
        await runtime.remove(TaskId(1))
        await runtime.start(assignment(3, mounts=mounts))
        assert await runtime.probe(TaskId(3), READ, LONG) == (True, "kept")

    on(cluster, steps)


@pytest.mark.parametrize("image", ["/db", "/db/"], indirect=True)
def test_a_second_writer_is_refused_however_the_image_writes_its_folder(
    engine: docker.DockerClient, cluster: str, image: str
) -> None:
    name = engine.volumes.create(f"orb-test-{cluster}", labels={"orb.cluster": cluster}).name
    volume = VolumeSpec(name=name, external=True)
    mounts = (Mount(kind=MountKind.VOLUME, source=name, target="/db", volume=volume),)
    other = engine.containers.run(image, detach=True, volumes=[f"{name}:/db"])

    async def steps(runtime: DockerRuntime) -> None:
        with pytest.raises(RuntimeFailure, match=f"still writes to {name}"):
            await runtime.start(assignment(1, image=image, mounts=mounts))

    try:
        on(cluster, steps)
    finally:
        other.remove(force=True)


@pytest.mark.parametrize(
    ("policy", "then"),
    [("always", "update"), ("always", "remove"), ("always", "move"), ("on-failure", "start")],
)
def test_a_stopped_container_is_named_while_the_engine_would_start_it_on_the_data(
    engine: docker.DockerClient, cluster: str, image: str, policy: str, then: str
) -> None:
    name = engine.volumes.create(f"orb-test-{cluster}", labels={"orb.cluster": cluster}).name
    volume = VolumeSpec(name=name, external=True)
    mounts = (Mount(kind=MountKind.VOLUME, source=name, target="/db", volume=volume),)
    other, harmless = (
        engine.containers.run(
            image, detach=True, volumes=[f"{name}:/db"], restart_policy={"Name": one}
        )
        for one in (policy, "unless-stopped")
    )
    for one in (other, harmless):
        one.kill()
        one.wait()
    stopped = (
        f"the stopped container {other.name} has `restart: {policy}` and the data of "
        f"default/shop/web/1 in {name}: at the engine's next start both write there, which "
        f"damages the data; `docker update --restart=no {other.name}` on this node prevents that"
    )
    runs = (
        f"the container {other.name} runs again on the data of default/shop/web/1 in {name}, "
        "which damages it: stop their clients, make a dump in each before you stop any of them, "
        "then restore into an empty folder"
    )

    async def steps(runtime: DockerRuntime) -> None:
        assert (await runtime.start(assignment(1, image=image, mounts=mounts))).running
        await runtime.list()
        assert runtime.trouble == stopped
        if then == "move":
            await runtime.remove(TaskId(1))
            await runtime.start(assignment(2, image=image))
        elif then == "remove":
            other.remove()
        else:
            if then == "start":
                other.start()
            other.update(restart_policy={"Name": "no"})
        async with asyncio.timeout(LONG):
            while await runtime.list() and runtime.trouble == stopped:
                pass
        assert runtime.trouble == (runs if then == "start" else "")
        (task,) = await runtime.list()
        engine.containers.get(task.container_id).stop(timeout=0)
        await runtime.list()
        assert runtime.trouble == ""  # one that runs alone does no harm

    try:
        on(cluster, steps)
    finally:
        for one in (other, harmless):
            with contextlib.suppress(docker.errors.NotFound):
                one.remove(force=True)


def test_a_second_writer_is_refused_after_an_interrupted_start(
    engine: docker.DockerClient, cluster: str, image: str
) -> None:
    name = engine.volumes.create(f"orb-test-{cluster}", labels={"orb.cluster": cluster}).name
    volume = VolumeSpec(name=name, external=True)
    mounts = (Mount(kind=MountKind.VOLUME, source=name, target="/db", volume=volume),)
    labels = {"orb.cluster": cluster, "orb.owner": f"{cluster}/n1", "orb.task": "1"}
    engine.containers.create(image, labels=labels, volumes=[f"{name}:/db"])
    other = engine.containers.run(image, detach=True, volumes=[f"{name}:/db"])

    async def steps(runtime: DockerRuntime) -> None:
        task = assignment(1, image=image, mounts=mounts)
        with pytest.raises(RuntimeFailure, match=f"still writes to {name}"):
            await runtime.start(task)
        other.kill()
        other.wait()
        assert (await runtime.start(task)).running

    try:
        on(cluster, steps)
    finally:
        other.remove(force=True)
