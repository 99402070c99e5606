"""What tasks and the machine use, read from folders that look like the kernel's."""

import asyncio
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from agent.metrics.gauge import Newest, measure
from agent.metrics.node import NodeReader, disks_of
from agent.metrics.tasks import TaskReader
from agent.runtime.base import Running
from orb.ids import TaskId
from orb.metrics import DiskMetrics, MetricsReport, NodeMetrics, TaskMetrics
from tests.agent.kernel_files import (
    BLKIO_ROOT,
    CONTAINER,
    NET_DEV,
    Clock,
    a_container,
    v1_groups,
    v2_group,
    write,
)
from tests.virtual_time import LoopClock, run


class Kernel:
    """A machine with one container."""

    def __init__(
        self, folder: Path, *, v2: bool = True, path: str = f"/docker/{CONTAINER}"
    ) -> None:
        self.root, self.proc, self.clock = folder / "cgroup", folder / "proc", Clock()
        self.path = path.strip("/")
        controllers = ("cpu,cpuacct", "memory", "pids", "blkio")
        lines = [f"{number}:{name}:{path}" for number, name in enumerate(controllers, 1)]
        write(self.proc, {"self/cgroup": "0::/user.slice\n"})
        write(self.proc, {"77/cgroup": f"0::{path}\n" if v2 else "\n".join([*lines, "0::/x"])})
        write(self.root, {"cgroup.controllers": "cpu memory io pids\n"} if v2 else BLKIO_ROOT)
        self.reader = TaskReader(self.clock, self.root, self.proc)

    def v2(self, received: int = 0, **counts: int) -> None:
        write(self.root / self.path, v2_group(**counts))
        write(self.proc, {"77/net/dev": NET_DEV.format(received=received, sent=0)})

    def v1(self, received: int = 0, **counts: int) -> None:
        files = v1_groups(**counts)
        write(self.root, {name.format(self.path): text for name, text in files.items()})
        write(self.proc, {"77/net/dev": NET_DEV.format(received=received, sent=0)})

    def read(self, *tasks: Running) -> list[TaskMetrics]:
        return self.reader.read(tasks)


EXPECTED = TaskMetrics(
    task=TaskId(1),
    cpu_millis=250,
    memory_bytes=600,
    memory_limit_bytes=4096,
    received_bytes_s=70,
    read_bytes_s=4000,
    processes=3,
    throttled_share=0.25,
    oom_kills=2,
)


def test_rates_are_averages_since_the_reading_before(tmp_path: Path) -> None:
    kernel = Kernel(tmp_path)
    kernel.v2(cpu_us=5_000_000, periods=100, throttled=7, read=1_000, received=50)
    kernel.read(a_container())
    kernel.clock.seconds += 10
    kernel.v2(cpu_us=7_500_000, periods=200, throttled=32, read=41_000, received=750)

    assert kernel.read(a_container()) == [EXPECTED]


def test_version_1_says_the_same(tmp_path: Path) -> None:
    kernel = Kernel(tmp_path, v2=False)
    kernel.v1(cpu_us=5_000_000, read=1_000, received=50)
    kernel.read(a_container())
    kernel.clock.seconds += 10
    kernel.v1(cpu_us=7_500_000, read=41_000, received=750)

    same = replace(EXPECTED, memory_limit_bytes=0, throttled_share=0.0)
    assert kernel.read(a_container()) == [same]


def test_where_groups_have_no_io_the_processes_in_them_are_asked(tmp_path: Path) -> None:
    kernel = Kernel(tmp_path, v2=False)
    write(kernel.root, dict.fromkeys(BLKIO_ROOT, "Total 0\n"))
    reader = TaskReader(kernel.clock, kernel.root, kernel.proc)
    kernel.v1(cpu_us=5_000_000, read=999_999)
    write(kernel.root, {f"memory/{kernel.path}/cgroup.procs": "77\n78\n"})
    for pid in (77, 78):
        write(kernel.proc, {f"{pid}/io": "rchar: 5\nread_bytes: 1000\nwrite_bytes: 500\n"})

    (found,) = reader.read([a_container()])

    assert (found.cpu_millis, found.read_bytes_s, found.written_bytes_s) == (500, 200, 100)


def test_a_new_task_has_figures_at_once_and_an_old_one_after_the_second_reading(
    tmp_path: Path,
) -> None:
    kernel = Kernel(tmp_path)
    kernel.v2(cpu_us=5_000_000)
    assert [one.cpu_millis for one in kernel.read(a_container(started_s=90.0))] == [500]
    old = a_container(2, started_s=0.0)
    assert kernel.read(old) == []
    kernel.clock.seconds += 10
    assert [one.cpu_millis for one in kernel.read(old)] == [0]


def test_counters_that_begin_anew_are_no_negative_rate(tmp_path: Path) -> None:
    kernel = Kernel(tmp_path)
    kernel.v2(cpu_us=5_000_000, read=9_000, received=50, periods=9, throttled=9)
    kernel.read(a_container())
    kernel.clock.seconds += 10
    kernel.v2(cpu_us=1_000)

    (found,) = kernel.read(a_container())
    rates = (found.cpu_millis, found.read_bytes_s, found.received_bytes_s, found.throttled_share)
    assert rates == (0, 0, 0, 0.0)


def test_a_task_that_has_ended_is_left_out(tmp_path: Path) -> None:
    kernel = Kernel(tmp_path)
    kernel.v2(cpu_us=1_000)
    gone = replace(a_container(2, pid=78), container_id="e" * 64)

    assert [one.task for one in kernel.read(gone, a_container())] == [1]


def test_groups_that_a_task_has_made_belong_to_it(tmp_path: Path) -> None:
    """systemd in a container moves itself into such a group."""
    scope = f"/system.slice/docker-{CONTAINER}.scope"
    kernel = Kernel(tmp_path, path=scope)
    kernel.v2(cpu_us=5_000_000)
    write(kernel.proc, {"77/cgroup": f"0::{scope}/init.scope\n"})

    assert [one.cpu_millis for one in kernel.read(a_container())] == [500]


def test_an_agent_in_a_container_finds_the_groups_below_its_own(tmp_path: Path) -> None:
    kernel = Kernel(tmp_path, v2=False)
    kernel.v1(cpu_us=5_000_000)
    for name, inner in (("self", ""), ("77", f"/docker/{CONTAINER}")):
        lines = [f"1:{each}:/docker/outer{inner}" for each in ("cpu,cpuacct", "memory", "pids")]
        write(kernel.proc, {f"{name}/cgroup": "\n".join(lines)})
    reader = TaskReader(kernel.clock, kernel.root, kernel.proc)

    assert [one.cpu_millis for one in reader.read([a_container()])] == [500]


def test_processes_of_others_under_the_same_number_are_not_measured(tmp_path: Path) -> None:
    """The engine may run where the numbers of processes are not ours."""
    kernel = Kernel(tmp_path, path="/system.slice/ssh.service")
    kernel.v2(cpu_us=5_000_000)

    assert kernel.read(a_container()) == []


def test_a_process_without_groups_is_measured_with_its_children(tmp_path: Path) -> None:
    kernel = Kernel(tmp_path, path="/user.slice")
    reader = TaskReader(kernel.clock, kernel.root, kernel.proc, in_containers=False)
    for pid, parent, ticks in ((77, 5, 100), (78, 77, 50), (79, 78, 50), (80, 5, 9_000)):
        times = f"{ticks} 0 0 0"
        stat = f"{pid} (a (b) c) S {parent} 1 1 0 -1 4194304 1 0 0 0 {times} 20 0 1 0 5 1000 2 1"
        write(kernel.proc, {f"{pid}/stat": stat})
        write(kernel.proc, {f"{pid}/io": "rchar: 5\nread_bytes: 100\nwrite_bytes: 10\n"})
    task = replace(a_container(), container_id="pid-77", has_network=False)

    (found,) = reader.read([task])

    assert (found.cpu_millis, found.memory_bytes, found.processes) == (200, 3 * 2 * 4096, 3)
    assert (found.read_bytes_s, found.written_bytes_s) == (30, 3)


def test_a_machine_is_measured_as_a_whole(tmp_path: Path) -> None:
    proc, clock = tmp_path / "proc", Clock()
    files = {
        "stat": "cpu  100 0 100 700 100 0 0 0 0 0\ncpu0 1\n",
        "meminfo": "MemTotal:  1000 kB\nMemFree: 1 kB\nMemAvailable: 400 kB\n",
        "loadavg": "0.75 0.5 0.25 1/99 4242\n",
        "net/dev": NET_DEV.format(received=100, sent=0),
        "pressure/cpu": "some avg10=1.50 avg60=0.00 avg300=0.00 total=1\n",
    }
    write(proc, files)
    reader = NodeReader(clock, proc, str(tmp_path))
    reader.read([])
    clock.seconds += 10
    write(proc, {"stat": "cpu  100 0 100 1700 100 0 0 0 0 0\n"})
    write(proc, {"net/dev": NET_DEV.format(received=1_100, sent=500)})

    expected = NodeMetrics(
        memory_bytes=600 * 1024,
        load=0.75,
        cpu_pressure=1.5,
        received_bytes_s=100,
        sent_bytes_s=50,
    )
    assert reader.read([]) == expected, "this kernel does not say how long memory is waited for"


def test_each_local_disk_that_holds_data_is_there_once(tmp_path: Path) -> None:
    data = tmp_path / "data"
    data.mkdir()
    lines = [
        "1 0 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw",
        f"2 1 8:17 / {data} rw - xfs /dev/sdb1 rw",
        f"3 1 0:50 / {tmp_path}/remote rw - nfs4 server:/share rw",
    ]
    write(tmp_path, {"self/mountinfo": "\n".join(lines)})

    found = disks_of([f"{data}/a", "/", f"{data}/b", f"{tmp_path}/remote/c", "/etc"], tmp_path)

    assert [disk.path for disk in found] == [str(data), "/"]
    assert all(disk.total_bytes >= disk.free_bytes > 0 for disk in found)


def test_symbolic_links_lead_to_their_disks(tmp_path: Path) -> None:
    for name in ("first", "second", "behind", "remote"):
        (tmp_path / name).mkdir()
    links = {
        "absolute": tmp_path / "first",
        "first/relative": "../second",
        "circle": "circle",
        "remote/link": tmp_path / "behind",  # reading it could block forever
    }
    for name, target in links.items():
        (tmp_path / name).symlink_to(target)
    lines = [
        "1 0 8:1 / / rw - ext4 /dev/sda1 rw",
        f"2 1 8:17 / {tmp_path}/first rw - xfs /dev/sdb1 rw",
        f"3 1 8:33 / {tmp_path}/second rw - xfs /dev/sdc1 rw",
        f"4 1 8:49 / {tmp_path}/behind rw - xfs /dev/sdd1 rw",
        f"5 1 0:50 / {tmp_path}/remote rw - nfs4 server:/share rw",
    ]
    write(tmp_path, {"self/mountinfo": "\n".join(lines)})
    folders = ("absolute/db", "absolute/relative/db", "circle", "remote/link")

    found = disks_of([f"{tmp_path}/{folder}" for folder in folders], tmp_path)

    assert [disk.path for disk in found] == [f"{tmp_path}/first", f"{tmp_path}/second"]


@pytest.mark.parametrize(
    "system", ["squashfs /dev/loop3 ro", "overlay composefs ro,lowerdir=/a:/b"]
)
def test_a_file_system_that_is_always_full_is_left_out(tmp_path: Path, system: str) -> None:
    """It would hide the fullest real disk, and raise an alert that nobody can end."""
    write(tmp_path, {"self/mountinfo": f"1 0 7:3 / {tmp_path} ro - {system}"})

    assert disks_of([f"{tmp_path}/bin"], tmp_path) == ()


@pytest.mark.parametrize("system", ["ext4 /dev/sda1 ro", "overlay overlay rw,upperdir=/a"])
def test_a_disk_that_the_agent_cannot_write_to_is_measured(tmp_path: Path, system: str) -> None:
    write(tmp_path, {"self/mountinfo": f"1 0 7:3 / {tmp_path} ro - {system}"})

    assert [disk.path for disk in disks_of([f"{tmp_path}/bin"], tmp_path)] == [str(tmp_path)]


def test_a_file_system_that_a_program_serves_is_no_local_disk(tmp_path: Path) -> None:
    """If the program hung, no further report would be made."""
    write(tmp_path, {"self/mountinfo": f"1 0 0:50 / {tmp_path} rw - fuse /dev/fuse rw"})

    assert disks_of([f"{tmp_path}/bin"], tmp_path) == ()


@pytest.mark.parametrize("name", [b"daten f\xc3\xbcr alle", b"stick \xff"])
def test_a_disk_may_be_mounted_at_any_path(tmp_path: Path, name: bytes) -> None:
    folder = os.fsdecode(os.fsencode(tmp_path) + b"/" + name)
    Path(folder).mkdir()
    point = os.fsencode(folder).replace(b" ", b"\\040")
    (tmp_path / "self").mkdir()
    (tmp_path / "self/mountinfo").write_bytes(b"1 0 8:1 / %b rw - ext4 /dev/sda1 rw\n" % point)

    (disk,) = disks_of([folder], tmp_path)

    assert disk.path == folder.encode(errors="replace").decode()


class Counting:
    """A gauge whose reports have the number of their reading."""

    def __init__(self, clock: LoopClock) -> None:
        self.clock, self.at = clock, list[float]()

    async def read(self, _: Sequence[Running]) -> MetricsReport:
        self.at.append(self.clock.monotonic())
        return MetricsReport(node=NodeMetrics(cpu_millis=len(self.at)))


class Even(Random):
    """Chance that is none."""

    def random(self) -> float:
        return 0.0


def test_it_measures_every_10_s_and_soon_after_a_task_has_become_ready() -> None:
    async def scene() -> list[float]:
        clock = LoopClock()
        gauge, newest = Counting(clock), Newest()
        work = asyncio.ensure_future(measure(gauge, list, newest, clock, Even()))
        await clock.sleep(25)
        newest.soon.set()
        await clock.sleep(20)
        work.cancel()
        return gauge.at

    assert run(scene()) == [0, 2, 12, 22, 27, 37]


def test_a_report_is_sent_once_in_a_session() -> None:
    newest, report = Newest(), MetricsReport(node=NodeMetrics(cpu_millis=5))
    newest.restart()
    assert newest.take() is None
    newest.put(report)
    assert [newest.take(), newest.take()] == [report, None]
    newest.restart()
    assert newest.take() == report


@pytest.mark.parametrize(("inodes", "free", "share"), [(80, 0, 1.0), (80, 60, 0.25), (0, 0, 0.0)])
def test_the_used_inodes_of_a_disk_are_measured(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, inodes: int, free: int, share: float
) -> None:
    found = os.statvfs_result((4096, 4096, 100, 90, 90, inodes, free, free, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: found)
    assert [disk.used_inodes_share for disk in disks_of([str(tmp_path)])] == [share]


def test_the_disk_of_a_folder_is_found_by_the_real_kernel(tmp_path: Path) -> None:
    (disk,) = disks_of([str(tmp_path)])
    assert isinstance(disk, DiskMetrics)
    assert disk.total_bytes > 0
