"""Data outlives its volume, its container and its task."""

import asyncio
import shutil
from dataclasses import replace
from pathlib import Path

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner
from agent.runtime.containers.runtime import DockerRuntime
from agent.runtime.former_volumes import BEFORE_A_COPY, NOT_HERE, FormerVolumes
from agent.runtime.task_files import Places
from orb.ids import AppKey, Millis, ReplicaKey, TaskId
from orb.spec import Mount, MountKind
from orb.work import Assignment
from tests.docker.engines import HOST
from tests.docker.test_docker_runtime import assignment

pytestmark = pytest.mark.docker

WRITES = ("sh", "-c", "cat /data/x /db/x; echo kept >/data/x; echo kept >/db/x; exec sleep 600")
MOUNTS = (
    Mount(kind=MountKind.VOLUME, target="/data", source="data"),
    Mount(kind=MountKind.ANONYMOUS, target="/db"),
    Mount(kind=MountKind.ANONYMOUS, target="/cache"),
)


def test_a_prune_deletes_no_data_and_no_empty_volume_replaces_it_in_silence(
    engine: docker.DockerClient, cluster: str, tmp_path: Path
) -> None:
    def a_runtime() -> DockerRuntime:
        places = Places(tmp_path / "configs", None, tmp_path / "volumes.json")
        return DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1", places)

    async def seen(runtime: DockerRuntime, task: int) -> list[str]:
        """What a task finds in its volumes; then it goes, and its volumes are removed."""
        running = await runtime.start(
            assignment(task, mounts=MOUNTS, command=WRITES, entrypoint=(), init=True)
        )
        assert running.keeps == ("/db",)
        well, answer = await runtime.probe(
            TaskId(task), ("CMD-SHELL", "until grep -q kept /db/x; do sleep 0.1; done"), SHORT
        )
        assert well, answer
        lines = [line.text async for line in runtime.logs(TaskId(task), **ALL)]  # type: ignore[arg-type]
        await runtime.stop(TaskId(task), "SIGKILL", SHORT)
        await runtime.remove(TaskId(task))
        return [line for line in lines if line == "kept"]

    def volumes() -> list[docker.models.volumes.Volume]:
        return list(engine.volumes.list(filters={"label": f"orb.cluster={cluster}"}))

    async def main() -> None:
        runtime = a_runtime()
        assert await seen(runtime, 1) == []
        assert await seen(runtime, 2) == ["kept", "kept"]
        names = (await runtime.facts())[1]
        folders = [each.attrs["Options"]["device"] for each in volumes()]
        removed = [volume.name for volume in volumes()]
        for volume in volumes():
            volume.remove()  # as `docker volume prune` does
        engine.volumes.create(removed[0])  # as `docker run -v NAME:/data` does
        assert ((await runtime.facts())[1], len(names)) == (names, 2)
        assert await seen(runtime, 3) == ["kept", "kept"]
        await runtime.close()

        for volume in volumes():
            volume.remove()
        for folder in folders:
            shutil.rmtree(folder)
        runtime = a_runtime()
        with pytest.raises(RuntimeFailure, match="its data were deleted on this node") as failure:
            await runtime.start(assignment(4, mounts=MOUNTS))
        assert failure.value.temporary
        await runtime.close()

    asyncio.run(main())


def test_a_machine_that_replaces_another_starts_no_task_without_its_data(
    engine: docker.DockerClient, cluster: str, tmp_path: Path
) -> None:
    name = Owner(cluster, "n1").volume("default", "shop", "data")
    mounts = MOUNTS[:1]

    async def main() -> None:
        places = Places(tmp_path / "configs", None, tmp_path / "volumes.json")
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1", places)
        FormerVolumes(tmp_path).add(["default.shop.data"])
        with pytest.raises(RuntimeFailure) as failure:
            await runtime.start(assignment(1, mounts=mounts))
        folder = Path(engine.info()["DockerRootDir"], "orb-volumes", name)
        assert str(failure.value) == (
            f"the volume {name} {NOT_HERE}; `mkdir -p {folder}` there lets it start empty. "
            f"{BEFORE_A_COPY}"
        )
        assert failure.value.temporary
        folder.mkdir(parents=True)  # noqa: ASYNC240 - nothing else runs here
        await runtime.start(assignment(1, mounts=mounts))
        await runtime.close()

    asyncio.run(main())


SHORT = Millis(5_000)
ALL = {"tail": None, "since": None, "follow": False}


@pytest.mark.parametrize("is_removed_before", [False, True])
def test_data_that_an_older_agent_left_to_the_engine_is_taken_over(
    engine: docker.DockerClient, cluster: str, *, is_removed_before: bool
) -> None:
    labels = {
        "orb.cluster": cluster,
        "orb.owner": f"{cluster}/n1",
        "orb.task": "1",
        "orb.replica": "default/shop/web/1",
    }
    command = ["sh", "-c", "echo kept >/db/x"]
    anonymous = [{"Type": "volume", "Target": "/db"}]
    old = engine.containers.create(
        "orb-example:1", command, entrypoint=[], labels=labels, mounts=anonymous
    )
    old.start()
    old.wait()

    async def main() -> None:
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1")
        assert [each.keeps for each in await runtime.list()] == [("/db",)]
        if is_removed_before:
            await runtime.remove(TaskId(1))
        mounts = (Mount(kind=MountKind.ANONYMOUS, target="/db"),)
        running = await runtime.start(assignment(2, mounts=mounts))
        assert running.keeps == ("/db",)
        await runtime.remove(TaskId(1))
        assert await runtime.probe(TaskId(2), ("CMD", "cat", "/db/x"), SHORT) == (True, "kept")
        await runtime.close()

    asyncio.run(main())


def test_apps_whose_names_read_alike_have_their_own_volumes_and_networks(
    engine: docker.DockerClient, cluster: str, tmp_path: Path
) -> None:
    def a_task(task: int, app: AppKey, volume: str) -> Assignment:
        mounts = (Mount(kind=MountKind.VOLUME, target="/data", source=volume),)
        made = assignment(task, mounts=mounts, command=("sleep", "600"), entrypoint=(), init=True)
        return replace(made, replica=ReplicaKey(*app, "db", 1))

    alike = [
        a_task(1, AppKey("prod", "shop"), "eu-data"),
        a_task(2, AppKey("prod", "shop-eu"), "data"),
        a_task(3, AppKey("prod-shop", "eu"), "data"),
    ]

    async def main() -> None:
        for begin in (1, 11):  # also after a restart of the agent, in another order
            places = Places(tmp_path / "configs", None, tmp_path / "volumes.json")
            runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1", places)
            tasks = [replace(each, task=TaskId(begin + each.task)) for each in alike]
            await asyncio.gather(*map(runtime.start, tasks))
            for each in tasks:
                own = f"of task {each.task % 10}"
                write = f"cat /data/x 2>/dev/null; echo {own} >>/data/x"
                found = await runtime.probe(each.task, ("CMD-SHELL", write), SHORT)
                assert found == (True, "its health check exits with 0" if begin == 1 else own)
            networks = {
                name
                for container in engine.containers.list(filters={"label": f"orb.cluster={cluster}"})
                for name in container.attrs["NetworkSettings"]["Networks"]
            }
            assert len(networks) == 3
            for each in tasks:
                await runtime.stop(each.task, "SIGKILL", SHORT)
                await runtime.remove(each.task)
            for volume in engine.volumes.list(filters={"label": f"orb.cluster={cluster}"}):
                volume.remove()  # as `docker volume prune` does
            alike.reverse()
            assert (await runtime.facts())[1] == [
                "prod-shop.eu.data",
                "prod.shop-eu.data",
                "prod.shop.eu-data",
            ]
            await runtime.close()

    asyncio.run(main())


def test_apps_that_share_a_volume_by_mistake_lose_sight_of_no_data(
    engine: docker.DockerClient, cluster: str, tmp_path: Path
) -> None:
    def a_task(task: int, app: str, service: str, volume: str) -> Assignment:
        mounts = (Mount(kind=MountKind.VOLUME, target="/data", source=volume),)
        made = assignment(task, mounts=mounts, command=("sleep", "600"), entrypoint=(), init=True)
        return replace(made, replica=ReplicaKey("prod", app, service, 1))

    # As agents before 0.2 have left them.
    owner, name = f"{cluster}/n1", f"orb-{cluster[:6]}-n1-prod-shop-eu-data"
    labels = {"orb.cluster": cluster, "orb.owner": owner}
    engine.volumes.create(name, labels={**labels, "orb.volume": "prod.shop.eu-data"})
    labels |= {"orb.task": "1", "orb.replica": "prod/shop-eu/db/1"}
    write = ["sh", "-c", "echo kept >/data/x"]
    engine.containers.run(
        "orb-example:1", write, entrypoint=[], labels=labels, volumes=[f"{name}:/data"]
    )

    def a_runtime() -> DockerRuntime:
        places = Places(tmp_path / "configs", None, tmp_path / "volumes.json")
        return DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1", places)

    async def sees(runtime: DockerRuntime, task: Assignment) -> str:
        await runtime.start(task)
        return (await runtime.probe(task.task, ("CMD", "cat", "/data/x"), SHORT))[1]

    async def main() -> None:
        runtime = a_runtime()
        assert await sees(runtime, a_task(2, "shop-eu", "backup", "data")) == "kept"
        for task in (1, 2):  # as for a service with 0 replicas
            await runtime.stop(TaskId(task), "SIGKILL", SHORT)
            await runtime.remove(TaskId(task))
        await runtime.close()

        runtime = a_runtime()
        assert (await runtime.facts())[1] == ["prod.shop-eu.data", "prod.shop.eu-data"]
        assert await sees(runtime, a_task(3, "shop-eu", "db", "data")) == "kept"
        assert await sees(runtime, a_task(4, "shop", "db", "eu-data")) == "kept"
        await runtime.close()

        for task in engine.containers.list(filters={"label": f"orb.cluster={cluster}"}):
            task.remove(force=True)
        (tmp_path / "volumes.json").unlink()  # nobody knows any more
        runtime = a_runtime()
        with pytest.raises(RuntimeFailure, match="older agents let them share it") as failure:
            await runtime.start(a_task(5, "shop-eu", "db", "data"))
        assert failure.value.temporary
        own = str(failure.value).partition("`docker volume create ")[2].partition("`")[0]
        engine.volumes.create(own, labels={"orb.cluster": cluster})
        assert "No such file" in await sees(runtime, a_task(5, "shop-eu", "db", "data"))
        assert await sees(runtime, a_task(6, "shop", "db", "eu-data")) == "kept"
        await runtime.close()

    asyncio.run(main())


def test_a_task_waits_for_the_disk_of_its_volume(engine: docker.DockerClient, cluster: str) -> None:
    mounts = (Mount(kind=MountKind.VOLUME, target="/data", source="data"),)

    def move(folder: Path, to: Path) -> None:
        folder.rename(to)

    async def main() -> None:
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1")
        await runtime.start(assignment(1, mounts=mounts))
        await runtime.stop(TaskId(1), "SIGKILL", SHORT)
        await runtime.remove(TaskId(1))
        (volume,) = engine.volumes.list(filters={"label": f"orb.cluster={cluster}"})
        folder = Path(volume.attrs["Options"]["device"])
        away = folder.with_name(f"{folder.name}.away")
        move(folder, away)
        try:
            with pytest.raises(RuntimeFailure, match="is its disk mounted") as failure:
                await runtime.start(assignment(2, mounts=mounts))
            assert failure.value.temporary
        finally:
            move(away, folder)
        assert (await runtime.start(assignment(2, mounts=mounts))).running
        await runtime.close()

    asyncio.run(main())


def test_a_machine_that_has_only_the_folders_reports_their_volumes(
    engine: docker.DockerClient, cluster: str, tmp_path: Path
) -> None:
    """As after a backup of `orb-volumes` was restored on a new one."""

    def a_runtime(machine: str, node: str = "n1") -> DockerRuntime:
        (tmp_path / machine).mkdir()
        places = Places(tmp_path / "configs", None, tmp_path / machine / "volumes.json")
        return DockerRuntime(HOST, Owner(cluster, node), "127.0.0.1", places)

    async def reported(runtime: DockerRuntime) -> list[str]:
        names = list((await runtime.facts())[1])
        await runtime.close()
        return names

    async def main() -> None:
        runtime = a_runtime("old")
        await runtime.start(assignment(1, mounts=MOUNTS, command=WRITES, entrypoint=(), init=True))
        await runtime.stop(TaskId(1), "SIGKILL", SHORT)
        await runtime.remove(TaskId(1))
        before = await reported(runtime)
        volumes = engine.volumes.list(filters={"label": f"orb.cluster={cluster}"})
        folders = {one.attrs["Labels"]["orb.volume"]: one.attrs["Options"] for one in volumes}
        for volume in volumes:
            volume.remove()
        assert (len(before), await reported(a_runtime("new"))) == (2, before)
        assert await reported(a_runtime("other node", "n2")) == []
        for gone, name in enumerate(before, 1):
            shutil.rmtree(folders[name]["device"])
            assert await reported(a_runtime(name)) == before[gone:]

    asyncio.run(main())


def test_a_prune_deletes_no_volume_that_the_engine_stores_itself(
    cluster: str, tmp_path: Path
) -> None:
    """As for an agent that is not root, or an engine that is remote."""
    ours = {"label": f"orb.cluster={cluster}"}
    older = docker.APIClient(HOST, version="1.41")  # later versions spare all volumes with names
    script = "echo run >>/data/x; cat /data/x"

    async def run(task: int) -> list[str]:
        places = Places(tmp_path / "configs", None, tmp_path / "volumes.json")
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1", places)
        runtime._volumes._is_apart = True
        await runtime.start(assignment(task, mounts=MOUNTS[:1], command=("sh", "-c", script)))
        output = runtime.logs(TaskId(task), tail=None, since=None, follow=True)
        lines = [line.text async for line in output]
        await runtime.remove(TaskId(task))
        await runtime.close()
        return lines

    assert asyncio.run(run(1)) == ["run"]
    with older:
        assert not older.prune_volumes(ours)["VolumesDeleted"]
    assert asyncio.run(run(2)) == ["run", "run"]


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize("below", ["", "dumps/daily"])
def test_a_bound_folder_that_the_node_had_is_not_created_empty(
    cluster: str, tmp_path: Path, below: str
) -> None:
    folder = tmp_path / "db"
    source = str(folder / below)
    bind = Mount(kind=MountKind.BIND, source=source, target="/db", create_host_path=True)
    task = replace(assignment(1, mounts=(bind,)), make_paths=True)

    async def main() -> None:
        places = Places(tmp_path / "configs", None, tmp_path / "volumes.json")
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1", places)
        FormerVolumes(tmp_path).add([str(folder)])
        with pytest.raises(RuntimeFailure) as failure:
            await runtime.start(task)
        why = f"{folder} {NOT_HERE}; `mkdir -p {folder}` there lets it start empty. {BEFORE_A_COPY}"
        assert (str(failure.value), failure.value.temporary) == (why, True)
        folder.mkdir()
        await runtime.start(task)
        assert FormerVolumes(tmp_path).names() == set()
        await runtime.close()

    asyncio.run(main())


@pytest.mark.usefixtures("engine")
def test_the_book_of_a_disk_that_is_mounted_under_the_agent_counts(
    cluster: str, tmp_path: Path
) -> None:
    name = Owner(cluster, "n1").volume("default", "shop", "data")
    other = Mount(kind=MountKind.VOLUME, target="/other", source="other")

    async def main() -> None:
        places = Places(tmp_path / "configs", None, tmp_path / "volumes.json")
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1", places)
        (tmp_path / "volumes.json").write_text(f'{{"{name}": "default.shop.data"}}')
        with pytest.raises(RuntimeFailure, match="its disk is not mounted"):
            await runtime.start(assignment(1, mounts=MOUNTS[:1]))
        await runtime.start(assignment(2, mounts=(other,)))
        with pytest.raises(RuntimeFailure, match="its disk is not mounted"):
            await runtime.start(assignment(3, mounts=MOUNTS[:1]))
        await runtime.close()

    asyncio.run(main())


def test_a_volume_of_others_is_reported_once_it_has_files(
    engine: docker.DockerClient, cluster: str
) -> None:
    volume = engine.volumes.create(f"{cluster}_data")

    async def is_reported() -> bool:
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1")
        await runtime.facts()
        await runtime.close()
        return volume.name in runtime.outside_volumes

    try:
        while_empty = asyncio.run(is_reported())
        (Path(volume.attrs["Mountpoint"]) / "x").touch()
        assert (while_empty, asyncio.run(is_reported())) == (False, True)
    finally:
        volume.remove()
