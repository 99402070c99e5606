"""Full file systems beside those of containers and agent: a new task would not start."""

import asyncio
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from agent.facts import MachineFacts, Offer
from agent.runtime.fake import FakeRuntime
from agent.runtime.small_disks import FULL, EngineDisks, SmallDisks
from agent.runtime.task_files import Places
from orb.clock import SystemClock
from orb.ids import NodeName

Mount = Callable[[Path, str], None]
TMP = "/tmp"  # noqa: S108 - below the root of a made-up process


@pytest.fixture
def mount() -> Iterator[Mount]:
    """Mounts a tmpfs with the given options."""
    points: list[Path] = []

    def add(point: Path, options: str) -> None:
        point.mkdir(parents=True, exist_ok=True)
        words = ["mount", "-t", "tmpfs", "-o", options, "tmpfs", str(point)]
        if subprocess.run(words, capture_output=True, check=False).returncode:
            pytest.skip("this user cannot mount a file system")
        points.append(point)

    yield add
    for point in points:
        subprocess.run(["umount", str(point)], check=True)


def a_shim(proc: Path, pid: int = 7, variables: str = "") -> Path:
    """A process of the engine, in folders that look like the kernel's."""
    shim = proc / str(pid)
    (proc / "self/ns").mkdir(parents=True, exist_ok=True)
    (shim / "ns").mkdir(parents=True)
    for name in ("ns/pid", "ns/net"):
        (proc / "self" / name).touch()
        (shim / name).symlink_to(proc / "self" / name)
    (shim / "comm").write_text("containerd-shim\n")
    (shim / "cmdline").write_text("containerd-shim-runc-v2\0-namespace\0moby\0-id\0c\0")
    (shim / "environ").write_text(f"LANG=C\0{variables}\0")
    return shim


@pytest.mark.parametrize(
    ("folder", "options", "variables", "is_full"),
    [
        (TMP, "size=4k", "", True),
        (TMP, "nr_inodes=2", "", True),
        (TMP, "size=128k", "", False),
        (TMP, "size=0,nr_inodes=0", "", False),
        (TMP, "size=4k,ro", "", False),
        (TMP, "size=4k", "TMPDIR=/other", False),
        ("/other", "size=4k", "TMPDIR=/tmp\0XDG_RUNTIME_DIR=/other", True),
        ("/run", "size=128k", "", True),
        ("/run", "nr_inodes=16", "", True),
        ("/run", "size=1m", "", False),
    ],
)
def test_the_folders_of_the_engine_are_measured_as_it_sees_them(
    tmp_path: Path, mount: Mount, folder: str, options: str, variables: str, *, is_full: bool
) -> None:
    mount(a_shim(tmp_path, variables=variables) / f"root{folder}", options)
    assert EngineDisks(tmp_path).full() == (folder if is_full else "")


@pytest.mark.parametrize(
    ("system", "full"),
    [("nfs4 files:/a", ""), ("fuse /dev/fuse", ""), ("ext4 /dev/sda1", TMP), ("tmpfs none", TMP)],
)
def test_a_file_server_is_not_asked_because_it_may_hang(
    tmp_path: Path, mount: Mount, system: str, full: str
) -> None:
    shim = a_shim(tmp_path)
    mount(shim / "root/tmp", "size=4k")
    table = f"1 0 8:1 / / rw - ext4 /dev/sda2 rw\n2 1 0:9 / {TMP} rw - {system} rw\n"
    (shim / "mountinfo").write_text(table)
    assert EngineDisks(tmp_path).full() == full


@pytest.mark.parametrize("differs", ["ns/pid", "ns/net", "comm", "cmdline"])
def test_other_processes_do_not_stand_for_the_engine(
    tmp_path: Path, mount: Mount, differs: str
) -> None:
    shim, disks = a_shim(tmp_path), EngineDisks(tmp_path)
    mount(shim / "root/tmp", "size=4k")
    before = disks.full()
    (shim / differs).unlink()
    (shim / differs).write_text("other")
    after = disks.full()
    mount(a_shim(tmp_path, pid=8) / "root/run", "size=4k")
    assert (before, after, disks.full()) == (TMP, None, "/run")


@pytest.mark.parametrize(
    ("kind", "pages", "is_full"),
    [("secrets", 9, True), ("configs", 9, True), ("secrets", 8, False), ("other", 16, False)],
)
def test_a_node_without_room_for_the_secrets_of_a_successor_is_full(
    tmp_path: Path, mount: Mount, kind: str, pages: int, *, is_full: bool
) -> None:
    memory = tmp_path / "memory"
    mount(memory, "size=64k")
    file = memory / kind / "12/0-password"
    file.parent.mkdir(parents=True)
    file.write_bytes(bytes(pages * 4096))
    disks = SmallDisks(Places(memory / "configs", memory / "secrets"))
    offer, runtime = Offer(name=NodeName("n1"), address="a"), FakeRuntime(SystemClock())
    facts = MachineFacts(offer, runtime, tmp_path, is_other_full=disks.is_any_full)

    assert asyncio.run(facts.read()).only_other_disk_full == is_full
    before = (asyncio.run(facts.read()).disk_full, disks.trouble)
    file.unlink()
    after = (asyncio.run(facts.read()).disk_full, disks.trouble)

    said = FULL.format(memory, "holds secrets") if is_full else ""
    assert (before, after) == ((is_full, said), (False, ""))
