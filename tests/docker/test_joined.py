"""Containers that join others, as the engine shows them and as they are."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import Any

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner
from agent.runtime.containers.lost_networks import DISCONNECTED, LEFT_BEHIND
from agent.runtime.containers.runtime import DockerRuntime
from orb.container import Networking, Security
from orb.ids import Millis, ReplicaKey, TaskId
from orb.lifecycle import Desired
from orb.spec import ContainerSpec, Mount, MountKind, Port, TaskSpec
from orb.work import Assignment
from tests.docker.engines import HOST

pytestmark = pytest.mark.docker

IMAGE = "orb-example:1"
SHORT = Millis(1_000)


def assignment(
    task: int,
    service: str,
    *,
    beside: Mapping[str, int] | None = None,
    ports: tuple[Port, ...] = (),
    **container: Any,
) -> Assignment:
    container.setdefault("image", IMAGE)
    return Assignment(
        task=TaskId(task),
        replica=ReplicaKey("default", "shop", service, 1),
        release=1,
        desired=Desired.RUN,
        spec=TaskSpec(container=ContainerSpec(**container), ports=ports),
        beside={name: TaskId(other) for name, other in (beside or {}).items()},
    )


@contextlib.asynccontextmanager
async def runtime(cluster: str) -> AsyncIterator[DockerRuntime]:
    made = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1")
    try:
        yield made
    finally:
        await made.close()


def on(cluster: str, steps: Callable[[DockerRuntime], Awaitable[None]]) -> None:
    async def main() -> None:
        async with runtime(cluster) as made:
            await steps(made)

    asyncio.run(main())


def test_a_container_has_the_network_of_another_and_is_asked_for_its_health_there(
    engine: docker.DockerClient, cluster: str
) -> None:
    async def steps(made: DockerRuntime) -> None:
        web = await made.start(assignment(1, "web", ports=(Port(target=8080, published=0),)))
        side = await made.start(
            assignment(
                2,
                "side",
                beside={"web": 1},
                command=("sleep", "60"),
                networking=Networking(mode="service:web"),
                ports=(Port(target=8080),),
            )
        )
        shown = engine.api.inspect_container(side.container_id)
        assert shown["HostConfig"]["NetworkMode"] == f"container:{web.container_id}"
        assert shown["Config"]["Hostname"] == web.container_id[:12]
        assert (await made.probe(TaskId(2), ("TCP", "8080"), SHORT))[0] is True
        inside = ("CMD-SHELL", "wget -q -O - http://127.0.0.1:8080/")
        assert (await made.probe(TaskId(2), inside, SHORT))[0] is True

    on(cluster, steps)


@pytest.mark.usefixtures("engine")
def test_what_is_joined_must_run(cluster: str) -> None:
    networking = Networking(mode="service:web")

    async def steps(made: DockerRuntime) -> None:
        side = assignment(2, "side", beside={"web": 1}, networking=networking)
        with pytest.raises(RuntimeFailure, match="the container of web, which it joins") as caught:
            await made.start(side)
        assert caught.value.temporary
        alone = assignment(3, "side", networking=networking)
        with pytest.raises(RuntimeFailure, match="which is not on this node") as caught:
            await made.start(alone)
        assert not caught.value.temporary
        assert list(await made.list()) == []

    on(cluster, steps)


@pytest.mark.usefixtures("engine")
def test_the_remedy_for_a_pruned_container_with_mounts_names_both_services(cluster: str) -> None:
    async def steps(made: DockerRuntime) -> None:
        with pytest.raises(RuntimeFailure) as caught:
            await made.start(assignment(2, "web", beside={"data": 1}, volumes_from=("data:ro",)))
        why = (
            "it needs the mounts of data, which has no container. If that has completed and was "
            "pruned, `orbctl restart shop.data shop.web -e default` runs both again"
        )
        assert (str(caught.value), caught.value.temporary) == (why, True)

    on(cluster, steps)


def test_a_container_sees_the_processes_and_the_memory_of_another(
    engine: docker.DockerClient, cluster: str
) -> None:
    async def steps(made: DockerRuntime) -> None:
        web = await made.start(assignment(1, "web", security=Security(ipc="shareable")))
        side = await made.start(
            assignment(
                2,
                "side",
                beside={"web": 1},
                command=("sleep", "60"),
                security=Security(ipc="service:web", pid="service:web"),
            )
        )
        shown = engine.api.inspect_container(side.container_id)["HostConfig"]
        assert shown["IpcMode"] == shown["PidMode"] == f"container:{web.container_id}"
        well, answer = await made.probe(TaskId(2), ("CMD-SHELL", "ls /proc | grep -c '^1$'"), SHORT)
        assert (well, answer) == (True, "1")

    on(cluster, steps)


def test_a_container_has_the_mounts_of_another_that_has_ended_also_those_without_a_name(
    engine: docker.DockerClient, cluster: str
) -> None:
    named = Mount(kind=MountKind.VOLUME, source="data", target="/data")
    anonymous = Mount(kind=MountKind.ANONYMOUS, target="/cache")
    writes = ("sh", "-c", "echo one > /data/a; echo two > /cache/b")

    async def steps(made: DockerRuntime) -> None:
        first = assignment(1, "files", command=writes, mounts=(named, anonymous), entrypoint=())
        await made.start(first)
        async with asyncio.timeout(20), contextlib.aclosing(made.changes()) as changes:
            async for _ in changes:
                if not any(each.running for each in await made.list()):
                    break
        seen = assignment(
            2,
            "web",
            beside={"files": 1},
            mounts=(Mount(kind=MountKind.VOLUME, source="data", target="/data", read_only=True),),
            volumes_from=("files:ro",),
        )
        web = await made.start(seen)
        shown = engine.api.inspect_container(web.container_id)
        rights = {each["Destination"]: each["RW"] for each in shown["Mounts"]}
        assert rights == {"/data": False, "/cache": False}
        well, answer = await made.probe(TaskId(2), ("CMD-SHELL", "cat /data/a /cache/b"), SHORT)
        assert (well, answer.split()) == (True, ["one", "two"])

    on(cluster, steps)


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(("source", "keeps"), [("files", ("/db",)), ("files:ro", ())])
def test_a_container_that_may_write_to_anonymous_volumes_of_another_keeps_data(
    cluster: str, source: str, keeps: tuple[str, ...]
) -> None:
    mounts = tuple(Mount(kind=MountKind.ANONYMOUS, target=each) for each in ("/db", "/cache"))

    async def steps(made: DockerRuntime) -> None:
        await made.start(assignment(1, "files", mounts=mounts))
        db = await made.start(assignment(2, "db", beside={"files": 1}, volumes_from=(source,)))
        assert db.keeps == keeps

    on(cluster, steps)


@pytest.mark.parametrize(
    "joins",
    [
        {"networking": Networking(mode="service:web")},
        {"security": Security(ipc="service:web")},
    ],
    ids=["network", "ipc"],
)
def test_a_restart_by_hand_leaves_a_sidecar_behind(
    engine: docker.DockerClient, cluster: str, joins: dict[str, Any]
) -> None:
    async def steps(made: DockerRuntime) -> None:
        async def faults() -> dict[int, str]:
            return {one.task: one.fault for one in await made.list()}

        web = await made.start(assignment(1, "web", security=Security(ipc="shareable")))
        side = assignment(2, "side", beside={"web": 1}, command=("sleep", "60"), **joins)
        sidecar = await made.start(side)
        assert await faults() == {1: "", 2: ""}
        engine.api.restart(web.container_id, timeout=0)
        assert await faults() == {1: "", 2: LEFT_BEHIND}
        engine.api.restart(sidecar.container_id, timeout=0)
        assert await faults() == {1: "", 2: ""}

    on(cluster, steps)


def test_a_container_is_disconnected_until_it_has_a_network_again(
    engine: docker.DockerClient, cluster: str
) -> None:
    async def steps(made: DockerRuntime) -> None:
        web = (await made.start(assignment(1, "web"))).container_id
        (network,) = engine.api.inspect_container(web)["NetworkSettings"]["Networks"]
        engine.api.disconnect_container_from_network(web, network)
        assert [(one.is_disconnected, one.remark) for one in await made.list()] == [
            (True, DISCONNECTED)
        ]
        engine.api.connect_container_to_network(web, network)
        assert [(one.is_disconnected, one.remark) for one in await made.list()] == [(False, "")]

    on(cluster, steps)
