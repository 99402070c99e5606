"""A second server of PostgreSQL does not start in the folder of a running one."""

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import docker
import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.runtime import DockerRuntime
from orb.ids import ReplicaKey, TaskId
from orb.spec import Mount, MountKind, VolumeSpec
from orb.work import Assignment
from tests.docker.test_docker_runtime import IMAGE, assignment, on

pytestmark = pytest.mark.docker

DATA = "/pg/data"
PROGRAMS = (
    "mkdir -p /fake; cd /fake; printf '#!/bin/sh\\nexec sleep 1000\\n' > postgres; "
    "cp postgres docker-entrypoint.sh; chmod +x *"
)


@pytest.fixture
def image(engine: docker.DockerClient, cluster: str) -> Iterator[str]:
    """One with the settings of the official image."""
    source = engine.containers.run(IMAGE, entrypoint=["sh", "-c", PROGRAMS], user=0, detach=True)
    source.wait()
    settings = 'ENTRYPOINT ["docker-entrypoint.sh"]\nCMD ["postgres"]'
    name = f"orb-test-{cluster}:1"
    source.commit(*name.split(":"), changes=f"ENV PATH=/fake:/bin PGDATA={DATA}\n{settings}")
    source.remove()
    yield name
    engine.images.remove(name, force=True)


def bind(source: Path, target: str = DATA) -> Mount:
    return Mount(kind=MountKind.BIND, source=str(source), target=target)


def a_task(number: int, image: str, *mounts: Mount, **changes: Any) -> Assignment:
    task = assignment(number, image=image, mounts=mounts)
    container = replace(task.spec.container, **{"entrypoint": None, "command": None, **changes})
    key = ReplicaKey("default", f"app{number}", "db", 1)
    return replace(task, replica=key, spec=replace(task.spec, container=container))


async def outcome(runtime: DockerRuntime, task: Assignment) -> str:
    try:
        await runtime.start(task)
    except RuntimeFailure as failure:
        return str(failure) if failure.temporary else f"for good: {failure}"
    return "starts"


def refusal(folder: Path, number: int = 1) -> str:
    return (
        f"default/app{number}/db/1 runs PostgreSQL in {folder} on this node, and two would damage "
        "the data: run one replica in each folder, or stop that one first (a service: apply it "
        "with `replicas: 0`)"
    )


def pause(folder: Path) -> str:
    return f"waiting a moment: the PostgreSQL that ran in {folder} may be restarting"


def test_every_way_to_the_folder_waits(cluster: str, image: str, tmp_path: Path) -> None:
    (data := tmp_path / "data").mkdir()
    (link := tmp_path / "link").symlink_to(data)
    options = {"type": "none", "o": "bind", "device": str(data)}
    volume = VolumeSpec(name="data", driver_opts=options)
    others = [
        a_task(2, image, bind(link)),
        a_task(3, image, bind(tmp_path, "/pg")),
        a_task(4, image, Mount(kind=MountKind.VOLUME, source="data", target=DATA, volume=volume)),
        a_task(5, image, bind(data, "/db"), command=("postgres", "-D", "/db/")),
        a_task(6, image, bind(data), command=("-c", "fsync=on")),
        a_task(7, image, bind(data), command=("sh", "-c", "prepare -D /x; exec postgres")),
        a_task(8, image, bind(data), command=("postgres", "-c", "config_file=/etc/pg.conf")),
        a_task(9, image, bind(data), command=("postgres", "-D", "/etc/postgresql")),
    ]

    async def steps(runtime: DockerRuntime) -> None:
        await runtime.start(a_task(1, image, bind(data)))
        assert [await outcome(runtime, one) for one in others] == [refusal(data)] * len(others)
        await runtime.stop(TaskId(1), "SIGKILL", 0)
        assert [await outcome(runtime, others[0]) for _ in range(2)] == [pause(data), "starts"]

    on(cluster, steps)


def test_a_server_that_restarts_keeps_its_folder(cluster: str, image: str, tmp_path: Path) -> None:
    first, waiting = a_task(1, image, bind(tmp_path)), a_task(2, image, bind(tmp_path))

    async def steps(runtime: DockerRuntime) -> None:
        for task in map(TaskId, (3, 4)):
            assert await outcome(runtime, replace(first, task=task)) == "starts"
            assert await outcome(runtime, waiting) == refusal(tmp_path)
            await runtime.stop(task, "SIGKILL", 0)
            assert await outcome(runtime, waiting) == pause(tmp_path)

    on(cluster, steps)


def test_one_of_two_starts_at_the_same_time(cluster: str, image: str, tmp_path: Path) -> None:
    async def steps(runtime: DockerRuntime) -> None:
        both = (outcome(runtime, a_task(number, image, bind(tmp_path))) for number in (1, 2))
        assert list(await asyncio.gather(*both)) in (
            ["starts", refusal(tmp_path, 1)],
            [refusal(tmp_path, 2), "starts"],
        )

    on(cluster, steps)


def test_other_programs_and_folders_keep_no_server_down(
    cluster: str, image: str, tmp_path: Path
) -> None:
    mount, own = bind(tmp_path), f"exec postgres -D {DATA}/$HOSTNAME"
    (tmp_path / "settings").mkdir()
    settings = bind(tmp_path / "settings", "/etc/postgresql")
    tasks = [
        a_task(1, image, mount, command=("pg_basebackup", "-U", "postgres")),
        a_task(2, image, mount, command=("sh", "-c", "until alone; do :; done; exec postgres")),
        a_task(3, image, mount),
        a_task(4, image, mount, command=("sh", "-c", "exec psql -h postgres")),
        a_task(5, image, mount, environment={"PGDATA": f"{DATA}/standby"}),
        a_task(6, image, mount, command=("sh", "-c", own)),
        a_task(7, image, mount, command=("sh", "-c", own)),
        a_task(8, image, bind(tmp_path, "/pg"), tmpfs={DATA: ""}),
        a_task(9, image, bind(tmp_path, "/pg"), tmpfs={DATA: ""}),
        a_task(10, image, settings, command=("postgres", "-D", "/etc/postgresql")),
        a_task(11, image, settings, command=("postgres", "-D", "/etc/postgresql")),
        a_task(12, image, mount, command=("-D", f"{DATA}/other", "-c", "config_file=/pg.conf")),
    ]

    async def steps(runtime: DockerRuntime) -> None:
        assert [await outcome(runtime, one) for one in tasks] == ["starts"] * len(tasks)

    on(cluster, steps)


@pytest.mark.parametrize(
    "command", [("postgres",), ("-c", "fsync=on"), ("sh", "-c", "prepare\nexec postgres")]
)
def test_a_server_in_a_volume_is_found(cluster: str, image: str, command: tuple[str, ...]) -> None:
    volume = Mount(kind=MountKind.VOLUME, source="data", target=DATA)
    first = a_task(1, image, volume, command=command)
    second = replace(first, task=TaskId(2), replica=first.replica._replace(number=2))

    async def steps(runtime: DockerRuntime) -> None:
        await runtime.start(first)
        said = await outcome(runtime, second)
        assert said.partition(" in /")[0] == "default/app1/db/1 runs PostgreSQL"

    on(cluster, steps)


@pytest.mark.parametrize("error", [docker.errors.APIError("broken"), TimeoutError("broken")])
def test_only_a_broken_server_with_the_folder_keeps_one_down(
    cluster: str, image: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    for name in ("ours", "theirs"):
        (tmp_path / name).mkdir()
    ours, theirs = bind(tmp_path / "ours"), bind(tmp_path / "theirs")
    others = [
        a_task(1, image, theirs),
        a_task(2, image, ours, command=("pg_basebackup", "-U", "postgres")),
        a_task(3, image, Mount(kind=MountKind.VOLUME, source="remote", target=DATA)),
    ]

    def break_for(call: str, is_broken: Callable[[str], bool]) -> None:
        real = getattr(docker.APIClient, call)

        def ask(api: docker.APIClient, name: str) -> Any:
            if is_broken(name):
                raise error
            return real(api, name)

        monkeypatch.setattr(docker.APIClient, call, ask)

    async def steps(runtime: DockerRuntime) -> None:
        broken = [(await runtime.start(one)).container_id for one in others]
        break_for("inspect_container", broken.__contains__)
        break_for("inspect_volume", lambda name: "remote" in name)
        said = [await outcome(runtime, a_task(n, image, m)) for n, m in ((4, ours), (5, theirs))]
        monkeypatch.undo()
        assert [one.partition(":")[0] for one in said] == [
            "starts",
            f"the container {broken[0][:12]} may run PostgreSQL in {theirs.source}",
        ]

    on(cluster, steps)
