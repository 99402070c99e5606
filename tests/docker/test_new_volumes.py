"""A new volume has the files of a waiting service's image before a setup step writes there."""

import asyncio
from dataclasses import replace

import pytest

from agent.runtime.containers.body import Owner
from agent.runtime.containers.runtime import DockerRuntime
from agent.runtime.task_files import Places
from orb.fillers import Filler
from orb.spec import Mount, MountKind
from tests.docker.engines import HOST
from tests.docker.test_docker_runtime import IMAGE, assignment

pytestmark = pytest.mark.docker

FILES = (
    "mkdir /empty /other /site /app && touch /site/index /app/main"
    " && chown 100 /empty && chown 200 /other"
)


@pytest.fixture
def image(engine, cluster):
    source = engine.containers.create(IMAGE, ["sh", "-c", FILES], entrypoint=[], user="0")
    source.start()
    assert source.wait()["StatusCode"] == 0
    name = f"orb-test-{cluster}:1"
    source.commit(*name.split(":"))
    source.remove()
    yield name
    engine.images.remove(name, force=True)


def step(number, script, image, folders, *, target="/volume", **mount):
    """A task of *image* with a filler for each of the *folders*."""
    mounts = (Mount(kind=MountKind.VOLUME, source="data", target=target, **mount),)
    settings = {"image": image, "entrypoint": (), "user": "0", "mounts": mounts}
    fillers = (Filler(service="web", image=image, folders={"data": at}) for at in folders)
    task = assignment(number, number, command=("sh", "-c", script), **settings)
    return replace(task, fillers=tuple(fillers))


def with_runtime(cluster, folder, work):
    async def main():
        places = Places(folder / "configs", None, folder / "volumes.json")
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1", places)
        try:
            return await work(runtime)
        finally:
            await runtime.close()

    return asyncio.run(main())


async def output(engine, runtime, task):
    container = engine.containers.get((await runtime.start(task)).container_id)
    container.wait()
    return container.logs().decode().split()


def helpers(engine, cluster):
    return engine.containers.list(all=True, filters={"name": f"orb-{cluster[:6]}-fill"})


@pytest.mark.parametrize(
    ("own", "folders", "wanted"),
    [
        ({}, ["/site"], ["0", "index"]),
        ({}, ["/missing", "/app", "/site"], ["0", "main"]),
        ({}, ["/empty", "/site"], ["100", "index"]),  # root takes no access away
        ({}, ["/empty"], ["100"]),
        ({"read_only": True}, ["/site"], ["0", "index"]),
        ({"target": "/app"}, ["/site"], ["0", "main"]),
        ({"target": "/app", "no_copy": True}, ["/site"], ["0", "index"]),
    ],
)
def test_the_first_image_with_files_fills_it(  # noqa: PLR0917
    engine, cluster, image, tmp_path, own, folders, wanted
):
    script = f"cd {own.get('target', '/volume')}; stat -c %u .; ls"
    task = step(1, script, image, folders, **own)
    assert with_runtime(cluster, tmp_path, lambda made: output(engine, made, task)) == wanted
    assert helpers(engine, cluster) == []


@pytest.mark.parametrize(("is_step", "wanted"), [(True, "200"), (False, "100")])
def test_only_a_step_leaves_an_empty_volume_to_the_owner_of_a_later_image(
    engine, cluster, image, tmp_path, is_step, wanted
):
    task = step(1, "stat -c %u /empty", image, ["/other"], target="/empty")
    task = replace(task, fillers_own=is_step)
    assert with_runtime(cluster, tmp_path, lambda made: output(engine, made, task)) == [wanted]


def test_further_steps_keep_that_owner_only_in_the_same_release(engine, cluster, image, tmp_path):
    steps = (step(n, "stat -c %u /empty", image, ["/other"], target="/empty") for n in (1, 2, 3))
    tasks = [replace(one, fillers_own=True, release=2 if one.task == 3 else 1) for one in steps]

    async def work(runtime):
        return [await output(engine, runtime, one) for one in tasks]

    assert with_runtime(cluster, tmp_path, work) == [["200"], ["200"], ["100"]]


@pytest.mark.parametrize(("script", "is_removed"), [("true", False), ("touch /volume/a", True)])
def test_a_volume_that_was_used_needs_no_other_image(
    engine, cluster, image, tmp_path, script, is_removed
):
    first, second = step(1, script, image, []), step(2, "true", image, ["/site"])

    async def work(runtime):
        before = await runtime.fillers(second)
        await output(engine, runtime, first)
        if is_removed:
            await runtime.remove(first.task)
        return before, await runtime.fillers(second)

    assert with_runtime(cluster, tmp_path, work) == ([*second.fillers], [])


def test_two_steps_that_start_together_both_find_the_files(engine, cluster, image, tmp_path):
    tasks = [step(n, f"touch /volume/{n}; ls /volume/index", image, ["/site"]) for n in (1, 2)]

    async def work(runtime):
        return await asyncio.gather(*(output(engine, runtime, task) for task in tasks))

    assert with_runtime(cluster, tmp_path, work) == [["/volume/index"]] * 2


@pytest.mark.parametrize("is_wanted", [True, False])
def test_the_container_that_a_killed_agent_has_left_is_removed(
    engine, cluster, image, tmp_path, is_wanted
):
    engine.containers.create(image, name=f"orb-{cluster[:6]}-fill.for-1", network_mode="none")
    task = step(1, "ls /volume", image, ["/site"])

    async def work(runtime):
        return await (output(engine, runtime, task) if is_wanted else runtime.remove(task.task))

    assert with_runtime(cluster, tmp_path, work) == (["index"] if is_wanted else None)
    assert helpers(engine, cluster) == []
