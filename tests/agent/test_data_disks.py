"""A task does not start on the folder below a disk that is not mounted."""

import asyncio
import errno
import os
import threading
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote

import pytest

from agent.runtime import data_disks
from agent.runtime.base import RuntimeFailure
from agent.runtime.data_disks import TRIES_BEFORE_MOVE, DataDisks
from agent.runtime.fake import FakeRuntime
from agent.store import DiskStore, Kept
from orb import lookups
from orb.lifecycle import TaskState
from orb.spec import Mount, MountKind, VolumeSpec
from orb.work import Assignment, Report
from tests.agent.builders import an_assignment
from tests.agent.test_worker import Bench
from tests.factories import a_task_spec, a_volume
from tests.virtual_time import LoopClock, run


class Machine:
    """One with a disk at `mnt`."""

    def __init__(self, folder: Path) -> None:
        self.point, self._notes = folder / "mnt", folder / "disks"
        self.point.mkdir()
        self.mounts = {self.point: "ext4"}
        self.note = self._notes / quote(str(self.point), safe="")

    def disks(self) -> DataDisks:
        """Those of a new agent."""
        return DataDisks(self._notes, self._table)

    def lacks(self, *mounts: Mount) -> str:
        return asyncio.run(self.disks().note(task(*mounts)))

    def message(self, path: Path) -> str:
        return (
            f"{path} was on a disk at {self.point}, which is not mounted: mount it, unless you "
            f"have moved its data here. If it is gone for good, `rm {self.note}` on this node lets "
            "tasks start without its data"
        )

    def _table(self) -> str:
        mounts = {Path("/"): "ext4", **self.mounts}
        return "".join(f"1 1 8:1 / {at} rw - {kind} disk rw\n" for at, kind in mounts.items())


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    """One that had a task on its disk, and has booted without it."""
    made = Machine(tmp_path)
    assert made.lacks(bind(made.point / "db")) == ""
    made.mounts = {}
    return made


def bind(path: Path) -> Mount:
    return Mount(kind=MountKind.BIND, source=str(path), target="/data", create_host_path=True)


def task(*mounts: Mount) -> Assignment:
    return replace(an_assignment(spec=a_task_spec(mounts=mounts)), make_paths=True)


def test_each_way_to_a_missing_disk_waits(machine: Machine, tmp_path: Path) -> None:
    point, link = machine.point, tmp_path / "link"
    link.symlink_to(point / "db")
    volume = VolumeSpec(name="data", driver_opts={"o": "rw,bind", "device": str(point)})
    named = Mount(kind=MountKind.VOLUME, source="data", target="/data", volume=volume)
    mounts = (bind(point / "db"), bind(point), bind(link), bind(point / "{{.Task.Slot}}"), named)

    assert [machine.lacks(bind(tmp_path / "logs"), one) for one in mounts] == [
        machine.message(path) for path in (point / "db", point, link, point / "1", point)
    ]


@pytest.mark.parametrize(("kind", "waits"), [("xfs", False), ("tmpfs", False), ("autofs", True)])
def test_the_wait_ends_with_the_mount(machine: Machine, kind: str, *, waits: bool) -> None:
    machine.mounts = {machine.point: kind}
    assert bool(machine.lacks(bind(machine.point / "db"))) == waits


def test_a_file_system_in_memory_is_not_waited_for(machine: Machine) -> None:
    machine.note.unlink()
    for mounts in ({machine.point: "tmpfs"}, {}):
        machine.mounts = mounts
        assert machine.lacks(bind(machine.point)) == ""


def test_the_command_of_the_message_ends_the_wait(machine: Machine) -> None:
    machine.note.unlink()
    assert machine.lacks(bind(machine.point / "db")) == ""


@pytest.mark.parametrize(("later_s", "waits"), [(60, False), (-60, True)])
def test_files_count_if_they_were_moved_there_and_not_hidden_by_the_disk(
    machine: Machine, later_s: int, *, waits: bool
) -> None:
    (machine.point / "rows").touch()
    noted_s = machine.point.stat().st_ctime - later_s
    os.utime(machine.note, (noted_s, noted_s))
    assert bool(machine.lacks(bind(machine.point))) == waits


def test_empty_folders_that_others_have_created_are_no_data(machine: Machine) -> None:
    """Docker creates the missing paths that other containers bind."""
    os.utime(machine.note, (0, 0))
    folder = machine.point / "backups/daily"
    folder.mkdir(parents=True)
    before = machine.lacks(bind(machine.point))
    (folder / "rows").touch()
    assert (before, machine.lacks(bind(machine.point))) == (machine.message(machine.point), "")


def test_a_link_that_cannot_be_read_is_left_to_the_runtime(
    machine: Machine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error would end an agent that takes over such a task."""

    def stale(_: object) -> str:
        raise OSError(errno.ESTALE, "Stale file handle")

    (tmp_path / "link").symlink_to(machine.point)
    monkeypatch.setattr(os, "readlink", stale)
    assert machine.lacks(bind(tmp_path / "link")) == ""


def test_a_path_that_is_not_created_is_looked_for_on_other_nodes(machine: Machine) -> None:
    assert machine.lacks(replace(bind(machine.point / "db"), create_host_path=False)) == ""


def test_a_task_that_mounts_the_disk_does_not_wait_for_itself(machine: Machine) -> None:
    assert machine.lacks(replace(bind(machine.point), propagation="rshared")) == ""


def test_a_task_starts_once_its_disk_is_there(machine: Machine) -> None:
    async def states() -> list[TaskState]:
        bench, said = Bench(FakeRuntime(LoopClock())), machine.message(machine.point)
        bench.store.disks = machine.disks()
        async with bench.working() as worker:
            worker.take([task(bind(machine.point))])
            waiting = []
            while TaskState.RUNNING not in bench.reporter.states(1):
                await bench.reporter.wake.wait()
                bench.reporter.take()
                if bench.reporter.last(1).message == said and not machine.mounts:
                    waiting.append(bench.reporter.last(1).state)
                    machine.mounts = {machine.point: "ext4"}
            return waiting

    assert asyncio.run(states()) == [TaskState.PREPARING]


def test_a_task_that_only_reads_makes_way_for_one_on_another_node(machine: Machine) -> None:
    """A file server may be missing on one node only."""

    class Lacking(DataDisks):
        async def note(self, assignment: Assignment) -> str:
            return f"no disk for {assignment.task}"

    async def story() -> list[tuple[TaskState, bool, str]]:
        bench, seen = Bench(), []
        bench.store.disks = Lacking()
        path = machine.point / "{{.Task.Slot}}"  # no thread looks at it, so time can be virtual
        async with bench.working() as worker:
            worker.take([task(replace(bind(path), read_only=True))])
            for _ in range(2):
                await asyncio.sleep(10)
                last = bench.reporter.last(1)
                seen.append((last.state, last.path_missing, last.message))
        return seen

    assert run(story()) == [
        (TaskState.PREPARING, False, "no disk for 1"),
        (TaskState.FAILED, True, "no disk for 1"),
    ]


def test_a_task_that_may_have_data_on_the_node_keeps_waiting(machine: Machine) -> None:
    read = replace(bind(machine.point), read_only=True)

    def waits(other: Mount) -> bool:
        with pytest.raises(RuntimeFailure) as caught:
            asyncio.run(machine.disks().check(task(read, other), TRIES_BEFORE_MOVE))
        return caught.value.temporary and not caught.value.path_missing

    others = (bind(Path("/srv/db")), a_volume("data"), bind(Path("/var/run/docker.sock")))
    assert [waits(other) for other in others] == [True, True, False]


def test_a_task_spends_no_limited_attempt_on_a_late_disk(machine: Machine) -> None:
    made = replace(task(replace(bind(machine.point), read_only=True)), has_few_attempts=True)
    with pytest.raises(RuntimeFailure) as caught:
        asyncio.run(machine.disks().check(made, TRIES_BEFORE_MOVE))
    assert (caught.value.temporary, caught.value.path_missing) == (True, False)


def test_a_task_with_data_and_few_attempts_waits_for_a_path_that_is_not_created(
    machine: Machine,
) -> None:
    path = machine.point / "db"
    volume = VolumeSpec(name="data", driver_opts={"o": "bind", "device": str(path)})
    named = Mount(kind=MountKind.VOLUME, source="data", target="/data", volume=volume)
    written = replace(bind(path), create_host_path=False)
    mounts = (named, written, replace(written, read_only=True))
    tasks = (replace(task(one), has_few_attempts=True) for one in mounts)
    said = [asyncio.run(machine.disks().note(one)) for one in tasks]
    assert said == [machine.message(path), machine.message(path), ""]


def test_the_disks_of_an_earlier_agent_s_tasks_are_remembered(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    made = task(bind(machine.point))

    async def story() -> None:
        bench, noted = Bench(FakeRuntime(LoopClock())), asyncio.Event()

        class Telling(DataDisks):
            async def note(self, assignment: Assignment) -> str:
                why = await machine.disks().note(assignment)
                noted.set()
                return why

        bench.store.disks = Telling()
        await bench.runtime.prepare(made)
        await bench.runtime.start(made)
        bench.store.keep(Kept(made, Report(task=made.task, state=TaskState.RUNNING)))
        async with bench.working():
            await noted.wait()

    asyncio.run(story())
    machine.mounts = {}
    assert machine.lacks(bind(machine.point)) == machine.message(machine.point)


def test_a_file_system_that_hangs_keeps_no_task_down(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = threading.Event()

    def hangs() -> str:
        answers.wait()
        return ""

    monkeypatch.setattr(lookups, "SECONDS_MAX", 0)
    disks = DataDisks(machine.note.parent, hangs)
    try:
        assert asyncio.run(disks.note(task(bind(machine.point / "db")))) == ""
    finally:
        answers.set()


@pytest.mark.parametrize(
    "content", ["", "lost+found/", ".gitkeep", "README.md", "PG_VERSION", None]
)
def test_a_database_of_another_node_does_not_start_on_an_empty_folder(
    tmp_path: Path, content: str | None
) -> None:
    """A missing folder is left to the runtime: the agent may not see the files of its engine."""
    folder = tmp_path / "pg"
    if content is not None:
        folder.mkdir()
    if content:
        (folder / content).mkdir() if content.endswith("/") else (folder / content).touch()
    made = task(replace(bind(folder), target="/var/lib/postgresql/data"))
    asyncio.run(DataDisks().check(made, 0))

    checking = DataDisks().check(replace(made, database_on="n2"), 0)
    if content in {"PG_VERSION", None}:
        asyncio.run(checking)
        return
    with pytest.raises(RuntimeFailure) as failure:
        asyncio.run(checking)
    why = (
        f"{folder} is empty on this node, and the database has its files on n2: start that node, "
        "or copy them here while it is scaled to 0. To start empty, exclude n2 with `constraints`"
    )
    assert (str(failure.value), failure.value.path_missing) == (why, True)


@pytest.mark.parametrize(
    ("main", "other"),
    [
        ("/var/lib/postgresql/data", "/data"),
        ("/var/lib/mysql", "/backup/mysql"),
        ("/data/db", "/seed-data"),
    ],
)
def test_only_the_usual_folder_of_a_database_shows_whether_it_is_here(
    tmp_path: Path, main: str, other: str
) -> None:
    """A checkout of the project may have filled the other one on all machines."""
    empty, filled = tmp_path / "empty", tmp_path / "filled"
    empty.mkdir()
    filled.mkdir()
    (filled / "file").touch()

    def check(at_main: Path, at_other: Path) -> None:
        made = task(replace(bind(at_main), target=main), replace(bind(at_other), target=other))
        spec = replace(made.spec, container=replace(made.spec.container, image="percona:8"))
        asyncio.run(DataDisks().check(replace(made, spec=spec, database_on="n2"), 0))

    check(filled, empty)
    with pytest.raises(RuntimeFailure, match=f"^{empty} is empty on this node"):
        check(empty, filled)


def test_a_database_of_another_node_waits_while_its_folder_does_not_answer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = threading.Event()
    monkeypatch.setattr(lookups, "SECONDS_MAX", 0)
    monkeypatch.setattr(data_disks, "_has_files", lambda *_: answers.wait())
    made = task(replace(bind(tmp_path), target="/var/lib/postgresql/data"))
    try:
        with pytest.raises(RuntimeFailure) as failure:
            asyncio.run(DataDisks().check(replace(made, database_on="n2"), 0))
    finally:
        answers.set()
    assert (str(failure.value), failure.value.temporary) == (f"{tmp_path} does not answer", True)


@pytest.mark.parametrize(
    ("path", "real"), [("pg{{.Task.Slot}}", "pg1"), ("{{.Node.Hostname}}", "n1")]
)
def test_an_empty_folder_is_found_at_a_path_with_placeholders(
    tmp_path: Path, path: str, real: str
) -> None:
    (tmp_path / real).mkdir()
    disks = DiskStore(tmp_path / "agent", "n1").disks
    made = task(replace(bind(tmp_path / path), target="/var/lib/postgresql/data"))
    assert asyncio.run(disks.check(made, 0)) is True
    with pytest.raises(RuntimeFailure) as failure:
        asyncio.run(disks.check(replace(made, database_on="n2"), 0))
    assert str(failure.value).partition(",")[0] == f"{tmp_path / real} is empty on this node"
