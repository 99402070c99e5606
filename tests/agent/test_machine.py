"""Facts, usage and control groups, read from folders that look like the kernel's."""

import asyncio
import os
import shutil
import sys
from collections.abc import Sequence
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

import pytest

from agent.facts import MachineFacts, Offer, UsageMeter, machine_identity
from agent.runtime.cgroups import Cgroups
from agent.runtime.fake import FakeRuntime
from controlplane.dispatcher.checks import checked_facts
from orb.clock import SystemClock
from orb.ids import NodeName, ReplicaKey
from orb.resources import Resources
from orb.spec import TaskSpec
from orb.volumes import nameless
from orb.work import NodeFacts
from tests.agent.fake_images import FakeImages
from tests.factories import GIB, MIB, a_task_spec


def facts_of(offer: Offer, data: Path) -> NodeFacts:
    return asyncio.run(MachineFacts(offer, FakeRuntime(SystemClock()), data).read())


def test_an_agent_names_its_own_version_also_while_the_package_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Between `pip install --upgrade` and the restart."""
    offer = Offer(name=NodeName("n1"), address="a")
    before = facts_of(offer, tmp_path).agent_version
    monkeypatch.setattr(sys, "path", [])
    with pytest.raises(PackageNotFoundError):
        version("orb")
    assert facts_of(offer, tmp_path).agent_version == before


def test_facts_are_read_although_the_folder_of_the_agent_is_gone(tmp_path: Path) -> None:
    """Else new volumes, and an engine that answers again, would stay unknown."""
    (data := tmp_path / "data").mkdir()
    facts = MachineFacts(Offer(name=NodeName("n1"), address="a"), FakeRuntime(SystemClock()), data)
    before = asyncio.run(facts.read())
    shutil.rmtree(data)
    assert asyncio.run(facts.read()) == before


def test_what_is_found_is_what_is_offered(tmp_path: Path) -> None:
    facts = facts_of(Offer(name=NodeName("n1"), address="10.0.0.1"), tmp_path)

    assert facts.capacity.milli_cpus == 1000 * len(os.sched_getaffinity(0))
    assert facts.capacity.memory_bytes == os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    assert (facts.name, facts.address, facts.os, facts.runtime) == (
        "n1", "10.0.0.1", "linux", "fake",
    )  # fmt: skip
    assert facts.disk_bytes > 0
    assert facts.kernel


def test_what_is_configured_goes_before_what_is_found(tmp_path: Path) -> None:
    offer = Offer(
        name=NodeName("n1"),
        address="a",
        labels={"zone": "a"},
        cpus=3,
        memory_bytes=2 * GIB,
        devices={"gpu": 4, "fpga": 0},
    )

    facts = facts_of(offer, tmp_path)

    assert facts.capacity == Resources(3_000, 2 * GIB, {"gpu": 4})
    assert facts.labels == {"zone": "a"}


def test_usage_is_what_was_used_since_the_reading_before(tmp_path: Path) -> None:
    (tmp_path / "meminfo").write_text("MemTotal:  1000 kB\nMemFree: 1 kB\nMemAvailable: 400 kB\n")
    stat = tmp_path / "stat"
    meter = UsageMeter(tmp_path, proc=tmp_path)
    stat.write_text("cpu  100 0 100 700 100 0 0 0 0 0\ncpu0 1\n")
    meter.read(1)
    stat.write_text("cpu  150 0 150 750 150 0 0 0 0 0\ncpu0 1\n")

    usage = meter.read(7)

    assert usage.milli_cpus == 500 * (os.cpu_count() or 1)
    assert (usage.memory_bytes, usage.tasks) == (600 * 1024, 7)
    assert usage.disk_bytes > 0


def test_a_node_whose_data_folder_was_removed_is_heard_of_all_the_same(tmp_path: Path) -> None:
    data = tmp_path / "data"
    data.mkdir()
    meter = UsageMeter(data)
    known = meter.read(1).disk_bytes
    data.rmdir()
    usage = meter.read(7)
    assert (usage.disk_bytes, usage.tasks, known > 0) == (known, 7, True)


def a_limited_spec() -> TaskSpec:
    spec = a_task_spec(needs=Resources(500, 64 * MIB))
    return TaskSpec(
        container=spec.container,
        reservations=spec.reservations,
        limits=Resources(1_500, 128 * MIB),
    )


def contents(*groups: Path) -> dict[str, str]:
    return {
        path.name: path.read_text()
        for group in groups
        for path in group.iterdir()
        if path.is_file()
    }


def test_limits_of_the_second_version(tmp_path: Path) -> None:
    (tmp_path / "cgroup.controllers").write_text("cpu memory")
    own = tmp_path / "own"
    own.write_text("0::/system.slice/orb-agent.service\n")

    groups = Cgroups("c-n1", tmp_path, own).make("7", a_limited_spec())

    assert groups == (tmp_path / "orb" / "c-n1" / "7",)
    assert contents(*groups) == {
        "cpu.max": "150000 100000",
        "cpu.weight": "20",
        "memory.max": str(128 * MIB),
    }


def test_limits_of_the_first_version_are_below_our_own_group(tmp_path: Path) -> None:
    own = tmp_path / "own"
    own.write_text("4:memory:/mine\n1:cpu,cpuacct:/\n0::/\n")
    for controller in ("cpu", "memory"):
        (tmp_path / controller / "mine").mkdir(parents=True)
        (tmp_path / controller / "cgroup.procs").touch()

    cpu, memory = Cgroups("c-n1", tmp_path, own).make("7", a_limited_spec())

    assert cpu == tmp_path / "cpu" / "orb" / "c-n1" / "7"
    assert memory == tmp_path / "memory" / "mine" / "orb" / "c-n1" / "7"
    assert contents(cpu, memory) == {
        "cpu.shares": "512",
        "cpu.cfs_period_us": "100000",
        "cpu.cfs_quota_us": "150000",
        "memory.limit_in_bytes": str(128 * MIB),
    }


def test_where_no_groups_can_be_made_tasks_run_without(tmp_path: Path) -> None:
    own = tmp_path / "own"
    own.write_text("0::/\n")

    assert Cgroups("c-n1", tmp_path / "nowhere", own).make("7", a_limited_spec()) == ()


@pytest.mark.parametrize("left", ["", "\0" * 9, "\n"])
def test_a_machine_whose_identity_was_cut_short_gets_a_whole_one(tmp_path: Path, left: str) -> None:
    (tmp_path / "machine").write_text(left)  # by a full disk, or a loss of power

    facts = facts_of(Offer(name=NodeName("n1"), address="a"), tmp_path)

    assert checked_facts(facts, NodeName("n1")) == facts
    assert machine_identity(tmp_path) == facts.machine != ""


class Apart(FakeRuntime):
    """Its images and containers are on a disk of their own."""

    images = FakeImages()  # type: ignore[assignment]
    images.folder = "/engine"


@pytest.mark.parametrize(
    ("disk", "free", "is_full"),
    [("engine", 0, True), ("engine", GIB, False), ("data", 0, True), ("other", 0, False)],
)
def test_a_node_tells_that_the_disk_of_its_containers_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, disk: str, free: int, *, is_full: bool
) -> None:
    measured, data = shutil.disk_usage(tmp_path), tmp_path / "data"
    data.mkdir()

    def usage(folder: Path) -> tuple[int, int, int]:
        return measured._replace(free=free if folder.name == disk else GIB)

    monkeypatch.setattr(shutil, "disk_usage", usage)
    offer = Offer(name=NodeName("n1"), address="a")
    facts = asyncio.run(MachineFacts(offer, Apart(SystemClock()), data).read())
    assert facts.disk_full is is_full


@pytest.mark.parametrize(
    ("inodes", "free", "is_full"),
    [(9_000, 0, True), (9_000, 30, True), (9_000, 1_000, False), (0, 0, False), (9, -1, False)],
)
def test_a_disk_without_inodes_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, inodes: int, free: int, *, is_full: bool
) -> None:
    """Btrfs has no number of inodes, and CephFS no number of free ones."""
    disk = os.statvfs_result((1, 1, GIB, GIB, GIB, inodes, free, free, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: disk)
    offer = Offer(name=NodeName("n1"), address="a")
    facts = asyncio.run(MachineFacts(offer, Apart(SystemClock()), tmp_path).read())
    assert facts.disk_full is is_full


@pytest.mark.parametrize(
    ("mounts", "is_read_only"),
    [
        pytest.param(["/ rw rw", "ENGINE rw ro,errors=remount-ro"], True, id="after errors"),
        pytest.param(["/ rw ro"], True, id="the only disk after errors"),
        pytest.param(["/ ro rw,emergency_ro"], True, id="after errors on a newer kernel"),
        pytest.param(["/ rw rw", "ENGINE ro ro"], True, id="remounted"),
        pytest.param(["/ ro ro", "DATA rw ro"], True, id="ProtectSystem after errors"),
        pytest.param(["/ rw rw,errors=remount-ro"], False, id="healthy"),
        pytest.param(["/ ro rw", "ENGINE ro rw", "DATA rw rw"], False, id="read-only mounts"),
        pytest.param(["/ ro ro", "DATA rw rw"], False, id="an immutable root"),
        pytest.param(["/ rw rw", "ENGINE ro ro", "ENGINE rw rw"], False, id="mounted over"),
        pytest.param(["/ rw rw", "ENGINE/below ro ro", "ENGINE2 ro ro"], False, id="other disks"),
        pytest.param([], False, id="no table"),
    ],
)
def test_a_file_system_that_has_turned_read_only_counts_as_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mounts: list[str], *, is_read_only: bool
) -> None:
    """Each mount has its path, its own flags and the options of its file system."""
    engine, data, link = tmp_path / "engine", tmp_path / "data", tmp_path / "link"
    engine.mkdir()
    data.mkdir()
    link.symlink_to(engine)
    table = "".join("1 1 8:1 / {} {} - ext4 /dev/a {}\n".format(*one.split()) for one in mounts)
    table = table.replace("ENGINE", str(engine)).replace("DATA", str(data))
    monkeypatch.setattr("agent.facts.mount_table", lambda: table)
    monkeypatch.setattr(Apart.images, "folder", str(link))
    offer = Offer(name=NodeName("n1"), address="a")
    facts = asyncio.run(MachineFacts(offer, Apart(SystemClock()), data).read())
    assert (facts.disk_full, facts.disk_read_only) == (is_read_only, is_read_only)


def test_a_disk_without_a_size_is_not_full(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A ramfs, or a tmpfs without a limit, reports 0 for everything."""
    disk = os.statvfs_result((1, 1, 0, 0, 0, 0, 0, 0, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: disk)
    offer = Offer(name=NodeName("n1"), address="a")
    facts = asyncio.run(MachineFacts(offer, Apart(SystemClock()), tmp_path).read())
    assert not facts.disk_full


class Storing(FakeRuntime):
    """Many volumes lie on its machine."""

    named = tuple(f"default.shop.data-{number}" for number in range(100))

    async def facts(self) -> tuple[str, Sequence[str]]:
        replicas = (ReplicaKey("default", "app", "db", number) for number in range(2_000))
        return "", (*(f"default.app.{nameless(each, '/data')}" for each in replicas), *self.named)


def test_a_node_with_thousands_of_volumes_is_taken_and_tells_those_that_have_names(
    tmp_path: Path,
) -> None:
    offer = Offer(name=NodeName("n1"), address="a")

    facts = asyncio.run(MachineFacts(offer, Storing(SystemClock()), tmp_path).read())

    assert checked_facts(facts, NodeName("n1")) == facts
    assert {*Storing.named} < {*facts.volumes}
