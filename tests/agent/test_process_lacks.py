"""A process says what of its service it runs without."""

from pathlib import Path
from random import Random

from agent.runtime.processes.plan import Place, plan
from agent.runtime.processes.unsupported import lacking, remark
from agent.runtime.task_files import Places
from orb.container import Kernel, Logging, Networking, Security, Ulimit
from orb.contents import FileKind
from orb.spec import ContainerSpec, Mount, MountKind, TaskSpec, VolumeSpec
from tests.agent.builders import an_assignment
from tests.factories import a_grant


def test_a_plain_process_lacks_nothing() -> None:
    mount = Mount(kind=MountKind.VOLUME, source="data", target="/data")
    container = ContainerSpec(image="i", init=True, mounts=(mount,), labels={"a": "b"})
    assert (lacking(container), remark(container)) == ((), "")


def test_what_needs_a_container_is_named_by_its_key() -> None:
    container = ContainerSpec(
        image="i",
        read_only=True,
        tmpfs={"/run": ""},
        mounts=(Mount(kind=MountKind.BIND, source="/x", target="/y", read_only=True),),
        security=Security(cap_drop=("ALL",), pid="host"),
        kernel=Kernel(ulimits=(Ulimit(name="core", soft=0, hard=0),), shm_size_bytes=5),
        logging=Logging(driver="none"),
        networking=Networking(mode="none", dns=("1.1.1.1",)),
    )
    assert remark(container) == (
        "runs as a process, without `read_only` of /y, cap_drop, dns, logging, "
        "network_mode, pid, read_only, shm_size, tmpfs, ulimits"
    )


def test_a_volume_that_is_declared_elsewhere_is_only_a_folder_of_the_node() -> None:
    volumes = (
        VolumeSpec(name="a", driver="local", driver_opts={"type": "nfs", "device": ":/a"}),
        VolumeSpec(name="b", driver="cloud"),
        VolumeSpec(name="c", external=True),
        VolumeSpec(name="d", outside_name="shared"),
    )
    mounts = tuple(
        Mount(kind=MountKind.VOLUME, source=one.name, target=f"/{one.name}", volume=one)
        for one in volumes
    )
    assert lacking(ContainerSpec(image="i", mounts=mounts)) == (
        "`driver_opts` of the volume a",
        "`driver` of the volume b",
        "`external` of the volume c",
        "`name` of the volume d",
    )


def test_two_volumes_with_one_variable_are_pointed_out(tmp_path: Path) -> None:
    def remark_on(*names: str) -> str:
        mounts = tuple(
            Mount(kind=MountKind.VOLUME, source=name, target=f"/{number}")
            for number, name in enumerate(names)
        )
        spec = TaskSpec(container=ContainerSpec(image="i", command=("true",), mounts=mounts))
        return plan(an_assignment(spec=spec), Place(tmp_path, "127.0.0.1", Random(1)), ()).remark

    assert remark_on("my-data", "my_data") == (
        "several mounts have the variable ORB_VOLUME_MY_DATA, which names only the last one: use "
        "their other variables, or give them other targets"
    )
    assert remark_on("my-data", "my-data") == ""


def test_two_secrets_with_one_variable_are_pointed_out(tmp_path: Path) -> None:
    def remarks_on(*names: str) -> str:
        files = tuple(a_grant(name, kind=FileKind.SECRET) for name in names)
        spec = TaskSpec(container=ContainerSpec(image="i", command=("true",), files=files))
        place = Place(tmp_path, "127.0.0.1", Random(1), Places(tmp_path, tmp_path))
        return plan(an_assignment(spec=spec), place, ()).remark.partition("; ")[2]

    assert remarks_on("db-pass", "db_pass") == (
        "several secrets have the variable ORB_SECRET_DB_PASS, which names only the last one: "
        "rename one of them"
    )
    assert remarks_on("db-pass", "db-pass") == ""
