"""Paths that are bound and not there, with a real engine."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner
from agent.runtime.containers.runtime import DockerRuntime
from orb.container import Device, Security
from orb.ids import Millis, ReplicaKey, TaskId
from orb.lifecycle import Desired
from orb.spec import ContainerSpec, Mount, MountKind, TaskSpec
from orb.work import Assignment
from tests.docker.engines import HOST

pytestmark = [pytest.mark.docker, pytest.mark.usefixtures("engine")]


def assignment(path: Path, *, may_make: bool, selinux: str = "") -> Assignment:
    mount = Mount(kind=MountKind.BIND, source=str(path), target="/data", create_host_path=may_make)
    mount = replace(mount, selinux=selinux)
    return Assignment(
        task=TaskId(1),
        replica=ReplicaKey("default", "shop", "web", 1),
        release=1,
        desired=Desired.RUN,
        spec=TaskSpec(container=ContainerSpec(image="orb-example:1", mounts=(mount,))),
    )


@pytest.mark.parametrize("selinux", ["", "Z"])
def test_a_path_is_made_only_if_it_may_be_and_no_other_node_has_it(
    cluster: str, tmp_path: Path, selinux: str
) -> None:
    path = tmp_path / "data"
    may = assignment(path, may_make=True, selinux=selinux)

    async def steps() -> None:
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1")
        try:
            for one in (assignment(path, may_make=False, selinux=selinux), may):
                with pytest.raises(RuntimeFailure) as caught:
                    await runtime.start(one)
                assert str(caught.value).startswith(f"{path} is not on this node: create it here")
                assert (caught.value.path_missing, caught.value.temporary) == (True, False)
                assert not path.exists()
            assert (await runtime.start(replace(may, make_paths=True))).running
            assert path.is_dir()
        finally:
            await runtime.close()

    asyncio.run(steps())


@pytest.mark.parametrize("has_files", [False, True])
def test_a_missing_device_sends_a_task_without_files_to_other_nodes(
    cluster: str, tmp_path: Path, *, has_files: bool
) -> None:
    stick = Device(source="/dev/serial/by-id/usb-none", target="/dev/radio")
    one = assignment(tmp_path, may_make=False)
    mounts = one.spec.container.mounts if has_files else ()
    container = replace(one.spec.container, mounts=mounts, security=Security(devices=(stick,)))

    async def start() -> None:
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1")
        try:
            await runtime.start(replace(one, spec=TaskSpec(container=container)))
        finally:
            await runtime.close()

    with pytest.raises(RuntimeFailure) as caught:
        asyncio.run(start())
    assert (str(caught.value), caught.value.path_missing, caught.value.temporary) == (
        f"the device {stick.source} is not on this node",
        not has_files,
        False,
    )


@pytest.mark.parametrize("had_it", [False, True])
def test_a_replica_stays_for_a_device_that_it_has_just_had(
    cluster: str, tmp_path: Path, *, had_it: bool
) -> None:
    plug = tmp_path / "stick"
    plug.symlink_to("/dev/null")
    stick = Security(devices=(Device(source=str(plug), target="/dev/radio"),))
    container = ContainerSpec(image="orb-example:1", security=stick)
    before = container if had_it else replace(container, security=Security())
    one, leaves = assignment(tmp_path, may_make=False), list[bool]()

    async def steps() -> None:
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1")
        try:
            await runtime.start(replace(one, spec=TaskSpec(container=before)))
            await runtime.stop(one.task, "SIGKILL", Millis(0))
            plug.unlink()
            for task, release in ((2, 1), (3, 1), (4, 2)):
                later = replace(one, task=TaskId(task), release=release)
                with pytest.raises(RuntimeFailure, match="stick is not on this node") as caught:
                    await runtime.start(replace(later, spec=TaskSpec(container=container)))
                leaves.append(caught.value.path_missing)
                await runtime.remove(one.task)
        finally:
            await runtime.close()

    asyncio.run(steps())
    assert leaves == [not had_it, not had_it, True]


def test_a_path_with_a_label_is_bound_if_it_is_there(cluster: str, tmp_path: Path) -> None:
    async def steps() -> None:
        runtime = DockerRuntime(HOST, Owner(cluster, "n1"), "127.0.0.1")
        try:
            started = await runtime.start(assignment(tmp_path, may_make=False, selinux="z"))
            assert (started.running, started.sources) == (True, (str(tmp_path),))
            assert [each.task for each in await runtime.list()] == [TaskId(1)]
        finally:
            await runtime.close()

    asyncio.run(steps())
