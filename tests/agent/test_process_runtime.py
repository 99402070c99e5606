"""Real processes, so that what outlives the agent is seen to outlive it."""

import asyncio
import json
import os
import secrets
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from random import Random
from urllib.parse import quote

import pytest

from agent.files import DiskFiles
from agent.runtime.base import OutputLine, Running, RuntimeFailure
from agent.runtime.cgroups import Cgroups
from agent.runtime.former_volumes import BEFORE_A_COPY, NOT_HERE, FormerVolumes
from agent.runtime.processes.folder import Folder, check_not_copied
from agent.runtime.processes.plan import signal_number
from agent.runtime.processes.runtime import ProcessRuntime
from agent.runtime.task_files import Places
from orb.container import Hook
from orb.contents import FileKind, digest_of
from orb.errors import Conflict
from orb.ids import Millis, TaskId
from orb.resources import Resources
from orb.spec import ContainerSpec, Mount, MountKind, Port, PublishMode, TaskSpec, VolumeSpec
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_log_search import found_in
from tests.factories import a_grant

pytestmark = pytest.mark.slow

TASK = TaskId(1)
NO_IMAGES = (
    "the process runtime has no images: start Docker on this node and restart its agent, "
    "or give the service a command"
)
NO_PATH = (
    "/nowhere is not on this node: create it here to start without its data, or start the node "
    "that has it"
)
NO_FOLDER = (
    "the working directory /nowhere does not exist on this machine: "
    "the process runtime has no images"
)
ROOT = os.geteuid() == 0
OWNER = f"test-{secrets.token_hex(4)}"
"""Names control groups, which all that run these tests on one kernel share."""
Story = Callable[[ProcessRuntime], Awaitable[None]]


def a_runtime(
    data: Path, address: str = "10.0.0.7", places: Places | None = None
) -> ProcessRuntime:
    return ProcessRuntime(data, address, OWNER, Random(os.getpid()), places)


def with_runtime(data: Path, story: Story, places: Places | None = None) -> None:
    async def main() -> None:
        runtime = a_runtime(data, places=places)
        try:
            async with asyncio.timeout(60):
                await story(runtime)
        finally:
            for running in await runtime.list():
                await runtime.remove(running.task)
            await runtime.close()

    asyncio.run(main())


def running(*command: str, **more: object) -> Assignment:
    ports = more.pop("ports", ())
    limits = more.pop("limits", Resources())
    container = ContainerSpec(image="ignored", command=command, **more)  # type: ignore[arg-type]
    return an_assignment(1, spec=TaskSpec(container=container, ports=ports, limits=limits))  # type: ignore[arg-type]


def shell(line: str, **more: object) -> Assignment:
    return running("/bin/sh", "-c", line, **more)


async def until(condition: Callable[[], Awaitable[bool]]) -> None:
    while not await condition():  # noqa: ASYNC110 - nobody tells when a real process has done it
        await asyncio.sleep(0.02)


async def ended(runtime: ProcessRuntime) -> Running:
    async def has_ended() -> bool:
        (seen,) = await runtime.list()
        return not seen.running

    await until(has_ended)
    (seen,) = await runtime.list()
    return seen


async def output(
    runtime: ProcessRuntime, *, tail: int | None = None, follow: bool = False
) -> list[str]:
    lines = runtime.logs(TASK, tail=tail, since=None, follow=follow)
    return [line.text async for line in lines]


async def waits_for(line: str, runtime: ProcessRuntime) -> list[str]:
    async def is_there() -> bool:
        return any(shown.startswith(line) for shown in await output(runtime))

    await until(is_there)
    return await output(runtime)


async def state_after_end(runtime: ProcessRuntime, data: Path) -> tuple[Path, dict[str, object]]:
    """The file with the state of a command that has ended well, and what it says. The agent has
    ended too."""
    await runtime.start(shell("exit 0"))
    await ended(runtime)
    await runtime.close()
    path = data / "tasks" / "1" / "state.json"
    return path, json.loads(path.read_text())


def pids_of(data: Path) -> tuple[int, int]:
    state = Folder(data / "tasks" / "1").state()
    assert state is not None
    return state.supervisor, state.pid


def lives(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except OSError:
        return False


async def until_gone(pid: int) -> None:
    async def is_gone() -> bool:
        return not lives(pid)

    await until(is_gone)


def test_a_command_runs_and_its_end_is_known(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.prepare(shell("exit 3"))
        await runtime.start(shell("exit 3"))
        seen = await ended(runtime)
        assert (seen.exit_code, seen.oom_killed, seen.error, seen.started) == (3, False, "", True)
        assert seen.finished_at is not None
        assert seen.started_at is not None
        assert seen.started_at <= seen.finished_at

    with_runtime(tmp_path, story)


def test_whoever_waits_for_changes_is_told_of_an_end(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("sleep 0.2"))
        async for _ in runtime.changes():
            break
        assert not (await ended(runtime)).running

    with_runtime(tmp_path, story)


def test_a_command_outlives_the_agent_and_is_taken_over(tmp_path: Path) -> None:
    async def first() -> Running:
        runtime = a_runtime(tmp_path)
        seen = await runtime.start(shell("echo here; sleep 1; exit 7"))
        await runtime.close()
        return seen

    before = asyncio.run(first())

    async def second(runtime: ProcessRuntime) -> None:
        assert list(await runtime.list()) == [before]
        assert await runtime.start(shell("echo here; sleep 1; exit 7")) == before
        assert (await ended(runtime)).exit_code == 7
        assert await output(runtime) == ["here"]

    with_runtime(tmp_path, second)


def test_data_that_was_copied_while_tasks_write_it_is_not_used(tmp_path: Path) -> None:
    """The next task would start with the older copy."""
    before, copy, moved = (tmp_path / name for name in ("before", "copy", "moved"))

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("exec sleep 60"))
        shutil.copytree(before, copy)
        check_not_copied(copy)  # it has no volumes
        (copy / "volumes" / "default.shop.data").mkdir(parents=True)
        with pytest.raises(Conflict, match=f"still write to {before}"):
            check_not_copied(copy)
        before.rename(moved)
        (moved / "volumes" / "default.shop.data").mkdir(parents=True)
        check_not_copied(moved)
        moved.rename(before)
        await runtime.remove(TASK)
        check_not_copied(copy)

    with_runtime(before, story)


@pytest.mark.parametrize("with_its_folder", [False, True])
def test_a_task_whose_files_a_cleaner_has_deleted_is_not_started_again(
    tmp_path: Path, *, with_its_folder: bool
) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        task = shell("exec sleep 60")
        first = await runtime.start(task)
        assert await runtime.list() == [first]
        for name in ("task.json", "state.json", "lock"):
            (tmp_path / "tasks" / "1" / name).unlink()
        if with_its_folder:
            shutil.rmtree(tmp_path / "tasks")
        assert await runtime.list() == [first]
        assert await runtime.start(task) == first
        await runtime.remove(TASK)
        assert await runtime.list() == []

    with_runtime(tmp_path, story)


def test_an_end_while_there_was_no_agent_is_known_later(tmp_path: Path) -> None:
    async def first() -> None:
        runtime = a_runtime(tmp_path)
        await runtime.start(shell("exit 9"))
        await ended(runtime)
        await runtime.close()

    asyncio.run(first())

    async def second(runtime: ProcessRuntime) -> None:
        (seen,) = await runtime.list()
        assert (seen.running, seen.exit_code) == (False, 9)
        assert (await runtime.start(shell("exit 9"))).exit_code == 9

    with_runtime(tmp_path, second)


@pytest.mark.parametrize("is_same_boot", [True, False])
def test_exit_code_0_is_a_good_end_unless_the_machine_was_restarted(
    tmp_path: Path, *, is_same_boot: bool
) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        path, state = await state_after_end(runtime, tmp_path)
        path.write_text(json.dumps({**state, **({} if is_same_boot else {"boot": "another"})}))
        (seen,) = await a_runtime(tmp_path).list()
        assert seen.stopped is (not is_same_boot)

    with_runtime(tmp_path, story)


def test_a_command_does_not_start_without_room_for_its_record(tmp_path: Path) -> None:
    folder = tmp_path / "tasks" / str(TASK)
    folder.mkdir(parents=True)
    (folder / "state.partial").symlink_to("/dev/full")

    async def story(runtime: ProcessRuntime) -> None:
        with pytest.raises(RuntimeFailure) as caught:
            await runtime.start(shell("exit 0"))
        told = "cannot start it: the disk has no room for its record"
        assert (str(caught.value), caught.value.no_room) == (told, True)

    with_runtime(tmp_path, story)


def test_a_full_disk_hides_no_exit_code(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("while [ ! -e go ]; do sleep 0.02; done; exit 7"))
        folder = tmp_path / "tasks" / str(TASK)
        (folder / "state.partial").mkdir()  # the disk takes nothing new
        (folder / "work" / "go").touch()
        assert (await ended(runtime)).exit_code == 7

    with_runtime(tmp_path, story)


def test_a_command_is_never_started_twice(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        assignment = shell(f"echo once >> {tmp_path}/count; sleep 60")
        starts = await asyncio.gather(
            *(runtime.start(assignment) for _ in range(4)), return_exceptions=True
        )
        assert [seen for seen in starts if isinstance(seen, Running)]
        assert all(seen.temporary for seen in starts if isinstance(seen, RuntimeFailure))
        await asyncio.sleep(0.2)  # a second shell would need a moment too
        assert (tmp_path / "count").read_text() == "once\n"

    with_runtime(tmp_path / "data", story)


@pytest.mark.parametrize(("said", "declared"), [("SIGUSR1", "SIGTERM"), ("", "SIGUSR1")])
def test_a_stop_is_the_signal_first(tmp_path: Path, said: str, declared: str) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        line = "trap 'echo bye; exit 4' USR1; echo up; while :; do sleep 0.05; done"
        await runtime.start(shell(line, stop_signal=declared))
        await waits_for("up", runtime)
        await runtime.stop(TASK, said, Millis(5_000))
        assert (await ended(runtime)).exit_code == 4
        assert await output(runtime) == ["up", "bye"]

    with_runtime(tmp_path, story)


@pytest.mark.parametrize("name", ["SIGABRT", "SIGPIPE", "SIGSEGV", "63"])
def test_a_signal_that_the_supervisor_does_not_forward_reaches_the_command(
    tmp_path: Path, name: str
) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        trap = f"trap 'exit 4' {name.removeprefix('SIG')}"
        await runtime.start(shell(f"{trap}; echo up; while :; do sleep 0.05; done"))
        await waits_for("up", runtime)
        await runtime.stop(TASK, name, Millis(5_000))
        assert (await ended(runtime)).exit_code == 4

    with_runtime(tmp_path, story)


def test_what_ignores_its_signal_is_killed_with_all_that_came_from_it(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        line = "trap '' TERM; setsid sleep 300 & echo $!; sleep 301 & while :; do sleep 1; done"
        await runtime.start(shell(line))
        strayed = int((await waits_for("", runtime))[0])
        assert lives(strayed)
        await runtime.stop(TASK, "SIGTERM", Millis(200))
        assert (await ended(runtime)).exit_code == 137
        assert not lives(strayed)

    with_runtime(tmp_path, story)


def test_nothing_that_came_from_a_command_runs_on_beside_the_next_task(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        daemon = "setsid sh -c 'setsid sleep 300 & echo $!; sleep 301' & sleep 0.3; exit 3"
        await runtime.start(shell(daemon))
        strayed = int((await waits_for("", runtime))[0])
        assert (await ended(runtime)).exit_code == 3
        assert not lives(strayed)

    with_runtime(tmp_path, story)


def test_what_has_another_environment_goes_with_the_supervisor_too(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("env -i /bin/sleep 300 & echo $!; wait"))
        strayed = int((await waits_for("", runtime))[0])
        plan = Folder(tmp_path / "tasks" / "1").plan()
        if plan is None or not plan.cgroups:
            os.kill(strayed, signal.SIGKILL)
            pytest.skip("no control groups can be made here")
        os.kill(pids_of(tmp_path)[0], signal.SIGKILL)
        await ended(runtime)
        await until_gone(strayed)

    with_runtime(tmp_path, story)


def test_with_its_supervisor_the_command_goes_and_that_is_said(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("setsid sleep 300 & echo $!; sleep 301"))
        strayed = int((await waits_for("", runtime))[0])
        supervisor, pid = pids_of(tmp_path)
        os.kill(supervisor, signal.SIGKILL)
        seen = await ended(runtime)
        assert (seen.exit_code, seen.error) == (
            None,
            "its supervisor was killed, and the command with it",
        )
        await until_gone(pid)
        await until_gone(strayed)

        async def is_clean() -> bool:
            return Folder(tmp_path / "tasks" / "1").kill_leftovers() == 0

        await until(is_clean)  # a killed process is still there for a moment

    with_runtime(tmp_path, story)


def test_what_just_begins_another_program_is_found_too(tmp_path: Path) -> None:
    """The kernel shows no environment then."""
    folder = tmp_path / "tasks" / "1"
    (folder / "work").mkdir(parents=True)
    (tmp_path / "other").mkdir()
    places = (folder / "work", tmp_path / "other")
    ours, other = (subprocess.Popen(["/bin/sleep", "300"], cwd=each, env={}) for each in places)
    try:
        assert Folder(folder).kill_leftovers() == 1
        assert (ours.wait(), other.poll()) == (-signal.SIGKILL, None)
    finally:
        other.kill()
        other.wait()


def test_tasks_answer_at_the_present_address_of_the_machine(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        made = await runtime.start(shell("sleep 300", ports=(Port(target=80),)))
        other = a_runtime(tmp_path, "10.0.0.8")
        (seen,) = await other.list()
        await other.close()
        assert seen.ports == (replace(made.ports[0], address="10.0.0.8"),)

    with_runtime(tmp_path, story)


def test_a_process_number_that_is_used_again_is_not_mistaken(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        path, state = await state_after_end(runtime, tmp_path)
        del state["exit_code"], state["finished_at"]
        path.write_text(json.dumps({**state, "supervisor": os.getpid()}))

        other = a_runtime(tmp_path)
        (seen,) = await other.list()
        assert (seen.running, seen.exit_code) == (False, None)
        await other.stop(TASK, "SIGKILL", Millis(0))  # must not hit this process
        path.write_text(json.dumps({**state, "boot": "another"}))
        (seen,) = await a_runtime(tmp_path).list()
        assert seen.error == "the machine was started again"

    with_runtime(tmp_path, story)


def test_nothing_is_left_of_what_was_removed_but_its_volumes(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        mounts = (
            Mount(kind=MountKind.VOLUME, source="my-data", target="/var/lib/db"),
            Mount(kind=MountKind.TMPFS, target="/scratch"),
        )
        line = (
            "echo kept > $ORB_VOLUME_MY_DATA/file; echo > $ORB_MOUNT_SCRATCH/x; "
            "echo done; sleep 300"
        )
        await runtime.start(shell(line, mounts=mounts))
        volume = tmp_path / "volumes" / "default.shop.my-data"
        await waits_for("done", runtime)
        _, pid = pids_of(tmp_path)
        await runtime.remove(TASK)
        await runtime.remove(TASK)
        assert (list(await runtime.list()), lives(pid)) == ([], False)
        assert list((tmp_path / "tasks").iterdir()) == []
        assert (volume / "file").read_text() == "kept\n"
        assert await runtime.facts() == ("", ["default.shop.my-data"])

    with_runtime(tmp_path, story)


def test_a_machine_that_replaces_another_starts_no_process_without_its_data(
    tmp_path: Path,
) -> None:
    FormerVolumes(tmp_path).add(["default.shop.my-data"])
    mounts = (Mount(kind=MountKind.VOLUME, source="my-data", target="/var/lib/db"),)
    folder = tmp_path / "volumes" / "default.shop.my-data"

    async def story(runtime: ProcessRuntime) -> None:
        with pytest.raises(RuntimeFailure) as failure:
            await runtime.start(running("/bin/sleep", "300", mounts=mounts))
        assert str(failure.value) == (
            "the volume default.shop.my-data was on this node, but is not now: a disk is not "
            "mounted, or the machine was replaced or has returned to a snapshot; `install -d "
            f"{folder}` there lets it start empty. {BEFORE_A_COPY}"
        )
        assert failure.value.temporary
        folder.mkdir(parents=True)
        assert (await runtime.start(running("/bin/sleep", "300", mounts=mounts))).exit_code is None

    with_runtime(tmp_path, story, Places(tmp_path / "configs", None, tmp_path / "volumes.json"))


@pytest.mark.parametrize(
    "volume",
    [
        VolumeSpec(name="data", driver_opts={"type": "nfs", "device": ":/data"}),
        VolumeSpec(name="data", driver="rexray"),
        VolumeSpec(name="data", external=True),
    ],
    ids=["nfs", "plugin", "external"],
)
def test_no_empty_folder_replaces_a_volume_with_data_from_elsewhere(
    tmp_path: Path, volume: VolumeSpec
) -> None:
    mounts = (Mount(kind=MountKind.VOLUME, source="data", target="/data", volume=volume),)
    task, folder = shell("true", mounts=mounts), tmp_path / "volumes" / "default.shop.data"

    async def story(runtime: ProcessRuntime) -> None:
        with pytest.raises(RuntimeFailure) as failure:
            await runtime.prepare(task)
        assert str(failure.value) == (
            "the volume data is not on this node, and processes cannot use the volumes of file "
            f"servers, plugins or an engine: mount or create it at {folder}"
        )
        assert failure.value.path_missing
        folder.mkdir(parents=True)  # as older agents did
        await runtime.prepare(task)
        await runtime.start(task)
        assert (await ended(runtime)).exit_code == 0

    with_runtime(tmp_path, story)


def test_data_without_a_name_stays_with_the_replica(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        mounts = tuple(Mount(kind=MountKind.ANONYMOUS, target=each) for each in ("/db", "/cache"))
        files = "$ORB_MOUNT_DB/x $ORB_MOUNT_CACHE/x"
        line = f"cat {files}; echo kept | tee {files}"
        found = []
        for _ in range(2):
            await runtime.start(shell(line, mounts=mounts))
            assert (await ended(runtime)).keeps == ("/db",)
            found.append((await output(runtime)).count("kept"))
            await runtime.remove(TASK)
        assert found == [1, 2]

    with_runtime(tmp_path, story)


@pytest.mark.parametrize("emptied", [("state.json",), ("task.json",), ("state.json", "task.json")])
def test_a_task_whose_files_a_power_failure_has_emptied_has_ended(
    tmp_path: Path, emptied: tuple[str, ...]
) -> None:
    """Else it was started for ever, and no other task took its place."""

    async def story(runtime: ProcessRuntime) -> None:
        await state_after_end(runtime, tmp_path)
        for name in emptied:
            (tmp_path / "tasks" / "1" / name).write_bytes(b"")
        again = a_runtime(tmp_path)
        for seen in (*await again.list(), await again.start(shell("exit 0"))):
            assert (seen.started, seen.running) == (True, False)

    with_runtime(tmp_path, story)


def test_a_check_says_that_the_files_of_a_running_task_are_damaged(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("echo up; sleep 300", ports=(Port(target=80),)))
        await waits_for("up", runtime)
        (tmp_path / "tasks" / "1" / "task.json").write_bytes(b"")
        assert await runtime.probe(TASK, ("TCP", "80"), Millis(500)) == (
            False,
            "its files on the node are damaged or gone: restart the service",
        )

    with_runtime(tmp_path, story)


def test_another_node_may_have_room_for_the_folder_of_a_task(tmp_path: Path) -> None:
    folder = tmp_path / "tasks" / "1"
    folder.mkdir(parents=True)
    (folder / "task.partial").symlink_to("/dev/full")

    async def story(runtime: ProcessRuntime) -> None:
        with pytest.raises(RuntimeFailure) as caught:
            await runtime.start(shell("exit 0"))
        await runtime.remove(TASK)
        told = "cannot make the folder of the task: [Errno 28] No space left on device"
        assert (str(caught.value), caught.value.no_room) == (told, True)

    with_runtime(tmp_path, story)


def test_ports_are_given_in_the_environment_and_reported(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        ports = (Port(target=80), Port(target=9000, published=28_999, mode=PublishMode.HOST))
        assignment = shell("env; sleep 300", ports=ports, environment={"PORT": "80", "MINE": "1"})
        seen = await runtime.start(assignment)
        first, second = seen.ports
        assert (first.container, first.address, first.protocol) == (80, "10.0.0.7", "tcp")
        assert (second.container, second.host) == (9000, 28_999)
        shown = await waits_for(f"PORT={first.host}", runtime)
        assert {f"ORB_PORT_80={first.host}", "ORB_PORT_9000=28999", "MINE=1"} <= set(shown)

    with_runtime(tmp_path, story)


def test_a_port_is_asked_where_the_process_really_listens(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        line = (
            "import os, socket, time\n"
            "listener = socket.create_server(('', int(os.environ['PORT'])))\n"
            "time.sleep(300)"
        )
        await runtime.start(running("python3", "-c", line, ports=(Port(target=80),)))
        well, answer = await runtime.probe(TASK, ("TCP", "80"), Millis(500))
        while not well:
            assert "does not answer: Connection refused" in answer
            await asyncio.sleep(0.05)
            well, answer = await runtime.probe(TASK, ("TCP", "80"), Millis(500))
        assert await runtime.probe(TASK, ("TCP", "81"), Millis(500)) == (
            False, "port 81 is none of its ports",
        )  # fmt: skip

    with_runtime(tmp_path, story)


def test_health_tests_run_beside_the_command(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("touch here; sleep 300", environment={"WHO": "me"}))
        _, pid = pids_of(tmp_path)
        assert lives(pid)

        async def ask(*test: str) -> tuple[bool, str]:
            return await runtime.probe(TASK, test, Millis(2_000))

        assert await ask("CMD-SHELL", "ls; echo $WHO") == (True, "here\nme")
        assert await ask("CMD", "false") == (False, "its health check exits with 1")
        assert await ask("CMD", "nosuch") == (False, "nosuch: No such file or directory")
        assert await runtime.probe(TASK, ("CMD", "sleep", "60"), Millis(200)) == (
            False, "no answer within 0.2 s",
        )  # fmt: skip
        assert (await ask("WHAT"))[0] is False

    with_runtime(tmp_path, story)


def test_a_health_test_may_leave_a_child_behind(tmp_path: Path) -> None:
    """Some clients start a daemon, which inherits their output."""

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("sleep 300"))
        test = ("CMD-SHELL", "sleep 300 & echo well")
        assert await runtime.probe(TASK, test, Millis(20_000)) == (True, "well")

    with_runtime(tmp_path, story)


def test_children_of_health_tests_keep_no_files_of_the_agent_open(tmp_path: Path) -> None:
    def open_files() -> int:
        return len(list(Path("/proc/self/fd").iterdir()))

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("sleep 300"))
        before = open_files()
        await runtime.probe(TASK, ("CMD-SHELL", "sleep 300 &"), Millis(20_000))
        await asyncio.sleep(0)  # the loop closes pipes in its next turn
        assert open_files() == before

    with_runtime(tmp_path, story)


def test_the_folders_that_a_process_uses_are_known(tmp_path: Path) -> None:
    """Their disks are measured."""
    bound = Mount(kind=MountKind.BIND, source=str(tmp_path), target="/data")

    async def story(runtime: ProcessRuntime) -> None:
        started = await runtime.start(shell("sleep 300", mounts=(bound,)))
        assert started.sources == (str(tmp_path),)

    with_runtime(tmp_path / "agent", story)


def test_a_command_in_a_terminal_has_one(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("sleep 300"))
        line = "stty size; read x; echo got $x; exit 7"
        terminal = await runtime.execute(TASK, ("/bin/sh", "-c", line), tty=True, stdin=True)
        await terminal.resize(33, 44)
        await terminal.write(b"hello\n")
        shown = b"".join([data async for _, data in terminal.output()])
        assert (await terminal.wait(), b"33 44" in shown, b"got hello" in shown) == (7, True, True)
        await terminal.close()

    with_runtime(tmp_path, story)


def test_a_command_over_pipes_keeps_its_streams_apart(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("sleep 300"))
        line = "cat; echo err >&2; kill -9 $$"
        command = await runtime.execute(TASK, ("/bin/sh", "-c", line), tty=False, stdin=True)
        await command.write(b"hello")
        await command.write(b"")
        shown = {stream: data async for stream, data in command.output()}
        assert shown == {"stdout": b"hello", "stderr": b"err\n"}
        assert await command.wait() == 137
        await command.close()

    with_runtime(tmp_path, story)


def test_a_command_may_have_another_folder_and_more_variables(tmp_path: Path) -> None:
    hook = Hook(command=("sh",), working_dir="/", environment={"MORE": "yes"})

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("sleep 300", environment={"WHO": "me"}))
        line = "pwd; echo $WHO $MORE $ORB_ENTER"
        for tty in (False, True):
            command = await runtime.execute(
                TASK, ("/bin/sh", "-c", line), tty=tty, stdin=False, hook=hook
            )
            shown = b"".join([data async for _, data in command.output()])
            assert shown.split() == [b"/", b"me", b"yes"]
            await command.close()

    with_runtime(tmp_path, story)


def test_a_command_whose_person_has_gone_is_ended(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("sleep 300"))
        line = "trap '' HUP; echo $$; sleep 302"
        command = await runtime.execute(TASK, ("/bin/sh", "-c", line), tty=True, stdin=True)
        async for _, data in command.output():
            pid = int(data)
            break
        await command.close()
        assert not lives(pid)

    with_runtime(tmp_path, story)


def test_output_has_its_stream_and_lines_without_end_are_kept(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("echo out; sleep 0.1; echo err >&2; sleep 0.1; printf rest"))
        await ended(runtime)
        lines = [line async for line in runtime.logs(TASK, tail=None, since=None, follow=True)]
        assert [(line.stream, line.text) for line in lines] == [
            ("stdout", "out"), ("stderr", "err"), ("stdout", "rest"),
        ]  # fmt: skip
        assert await output(runtime, tail=1) == ["rest"]
        late = runtime.logs(TASK, tail=None, since=lines[1].at, follow=False)
        assert [line async for line in late] == lines[1:]

    with_runtime(tmp_path, story)


def test_output_can_be_searched_in_its_files(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("echo one x; echo two x >&2; printf 'three x'"))
        await ended(runtime)
        files, others = await runtime.log_files([TASK, TaskId(99)])
        assert ([file.task for file in files], others) == ([TASK], [])
        assert sorted(found_in(files, "x$")) == ["stderr two x", "stdout one x", "stdout three x"]

    with_runtime(tmp_path, story)


def test_output_is_followed_to_the_end(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("for i in 1 2 3; do echo $i; sleep 0.2; done"))
        assert await output(runtime, follow=True) == ["1", "2", "3"]

    with_runtime(tmp_path, story)


def test_output_is_bounded_and_what_is_kept_is_the_newest(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        # 25 MiB with the time of each line: two files are full, and the third one is half full. So
        # the size of single reads, which depends on the load, cannot cause another change of files.
        line = "import sys\nfor i in range(50000): sys.stdout.write(f'{i:06} ' + 'x' * 500 + '\\n')"
        await runtime.start(running("python3", "-c", line))
        await ended(runtime)
        folder = tmp_path / "tasks" / "1"
        size = sum(path.stat().st_size for path in folder.glob("output.log*"))
        lines = await output(runtime)
        assert size < 21 * 1024 * 1024
        assert 29_000 < len(lines) < 31_000
        assert [int(line[:6]) for line in lines] == list(range(50_000 - len(lines), 50_000))
        assert (await output(runtime, tail=2))[1].startswith("049999 x")

    with_runtime(tmp_path, story)


def test_a_long_line_stays_whole_up_to_a_mebibyte(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        program = "for size in (2**20, 3 * 2**20, 1): print('y' * size)"
        await runtime.start(running("python3", "-c", program))
        await ended(runtime)
        whole = "y" * 2**20
        cut = f"{whole} [cut: the line is longer than 1 MiB]"
        assert await output(runtime) == [whole, cut, "y"]

    with_runtime(tmp_path, story)


@pytest.mark.skipif(not ROOT, reason="only root may run processes as somebody else")
def test_a_command_runs_as_its_user() -> None:

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("id -u; id -G; touch mine", user="65534:100"))
        await ended(runtime)
        assert await output(runtime) == ["65534", "100"]

    with tempfile.TemporaryDirectory() as folder:  # `tmp_path` is in a folder of its owner only
        Path(folder).chmod(0o755)
        with_runtime(Path(folder), story)


@pytest.mark.skipif(not ROOT, reason="only root may run processes as somebody else")
def test_the_command_of_another_user_ends_with_its_supervisor_without_the_agent() -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(running("sleep", "300", user="65534"))
        supervisor, pid = pids_of(Path(folder))
        os.kill(supervisor, signal.SIGKILL)
        async with asyncio.timeout(10):
            await until_gone(pid)

    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)
        with_runtime(Path(folder), story)


@pytest.mark.parametrize(
    ("assignment", "message"),
    [
        (an_assignment(1), NO_IMAGES),
        (running("x", user="nobody-here"), "the user nobody-here does not exist on this machine"),
        (running("x", stop_signal="SIGNONE"), "there is no signal 'SIGNONE'"),
        (
            running("x", mounts=(Mount(kind=MountKind.BIND, source="/nowhere", target="/x"),)),
            NO_PATH,
        ),
        (
            running("x", working_dir="/nowhere"),
            NO_FOLDER,
        ),
    ],
)
def test_what_cannot_run_here_is_refused_with_why(
    tmp_path: Path, assignment: Assignment, message: str
) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        with pytest.raises(RuntimeFailure) as refused:
            await runtime.prepare(assignment)
        assert (str(refused.value), refused.value.temporary) == (message, False)

    with_runtime(tmp_path, story)


def test_a_command_that_does_not_exist_fails_and_leaves_nothing(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        with pytest.raises(RuntimeFailure, match="cannot start it: nosuch: No such file"):
            await runtime.start(running("nosuch"))
        assert list(await runtime.list()) == []

    with_runtime(tmp_path, story)


def test_a_folder_of_a_start_that_was_cut_off_is_started_now(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        folder = tmp_path / "tasks" / "1"
        folder.mkdir(parents=True)
        assert list(await runtime.list()) == []
        seen = await runtime.start(shell("sleep 300"))
        assert seen.running

    with_runtime(tmp_path, story)


def test_a_task_may_not_use_more_memory_than_its_limit(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        limits = Resources(0, 64 * 1024 * 1024)
        line = "x = bytearray(400 * 1024 * 1024); print(len(x))"
        await runtime.start(running("python3", "-c", line, limits=limits))
        plan = Folder(tmp_path / "tasks" / "1").plan()
        seen = await ended(runtime)
        if plan is None or not plan.cgroups:
            pytest.skip("control groups may not be made here")
        assert (seen.exit_code, seen.oom_killed) == (137, True)
        await runtime.remove(TASK)
        assert not any(map(os.path.exists, plan.cgroups))

    with_runtime(tmp_path, story)


def test_groups_of_an_agent_that_was_killed_are_swept_out_and_those_in_use_stay(
    tmp_path: Path,
) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("sleep 300"))
        plan = Folder(tmp_path / "tasks" / "1").plan()
        if plan is None or not plan.cgroups:
            pytest.skip("control groups may not be made here")
        left = Path(plan.cgroups[0]).with_name("2")
        left.mkdir()
        a_runtime(tmp_path)
        assert [left.exists(), *map(os.path.exists, plan.cgroups)] == [
            False,
            *[True for _ in plan.cgroups],
        ]

    with_runtime(tmp_path, story)


def test_an_old_line_that_was_damaged_is_shown_as_it_is(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("echo fine"))
        await ended(runtime)
        with (tmp_path / "tasks" / "1" / "output.log").open("ab") as file:
            file.write(b"what\n")
        lines = [line async for line in runtime.logs(TASK, tail=None, since=None, follow=False)]
        assert lines[1] == OutputLine(Millis(0), "stdout", "what")

    with_runtime(tmp_path, story)


def test_configs_and_secrets_are_found_by_variables_and_that_is_said(tmp_path: Path) -> None:
    async def main() -> None:
        places = Places(tmp_path / "memory" / "configs", tmp_path / "memory" / "secrets")
        secret = a_grant("db-pass", b"s3cret", kind=FileKind.SECRET, mode=0o444)
        task = shell('cat "$ORB_CONFIG_SITE" "$ORB_SECRET_DB_PASS"', files=(a_grant(), secret))
        contents = {digest_of(data): data for data in (b"one", b"s3cret")}
        await DiskFiles(places).put(task, contents)
        runtime = ProcessRuntime(tmp_path / "p", "127.0.0.1", OWNER, Random(1), places)
        try:
            started = await runtime.start(task)
            async with asyncio.timeout(20):
                lines = [
                    one.text async for one in runtime.logs(TASK, tail=None, since=None, follow=True)
                ]
        finally:
            await runtime.remove(TASK)
            await runtime.close()
        assert lines == ["ones3cret"]
        assert "ORB_CONFIG_… and ORB_SECRET_… name the paths" in started.remark

    asyncio.run(main())


def test_without_a_place_for_files_a_task_with_some_is_refused(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        with pytest.raises(RuntimeFailure, match="no folder for configs and secrets"):
            await runtime.start(shell("true", files=(a_grant(),)))

    with_runtime(tmp_path, story)


@pytest.mark.parametrize("has_groups", [True, False])
def test_a_command_beside_a_task_ends_with_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, has_groups: bool
) -> None:
    """Else it writes to the volumes of the next task."""
    if not has_groups:
        monkeypatch.setattr(Cgroups, "make", lambda *_: ())

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(running("sleep", "300"))
        line = ("/bin/sh", "-c", "echo up; exec sleep 10")
        beside = await runtime.execute(TASK, line, tty=False, stdin=False)
        try:
            async for _ in beside.output():
                await runtime.stop(TASK, "SIGTERM", Millis(5_000))
                await ended(runtime)
            assert await beside.wait() == 137
        finally:
            await beside.close()

    with_runtime(tmp_path, story)


def test_a_process_waits_for_the_disk_of_its_volume(tmp_path):
    folder = tmp_path / "processes" / "volumes" / "default.shop.data"
    folder.mkdir(parents=True)
    note = tmp_path / "disks" / quote(str(folder), safe="")
    note.parent.mkdir()
    note.touch()
    task = shell("true", mounts=(Mount(kind=MountKind.VOLUME, source="data", target="/data"),))

    async def story(runtime):
        with pytest.raises(RuntimeFailure, match="which is not mounted") as raised:
            await runtime.prepare(task)
        assert raised.value.temporary
        note.unlink()
        await runtime.prepare(task)

    places = Places(tmp_path / "configs", None, tmp_path / "volumes.json")
    with_runtime(tmp_path / "processes", story, places)


@pytest.mark.parametrize("has_groups", [True, False])
def test_what_a_command_beside_a_task_has_left_is_ended_by_the_next_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, has_groups: bool
) -> None:
    if not has_groups:
        monkeypatch.setattr(Cgroups, "make", lambda *_: ())

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(running("sleep", "300"))
        line = ("CMD-SHELL", "sleep 300 >/dev/null 2>&1 & echo $!")
        _, strayed = await runtime.probe(TASK, line, Millis(30_000))
        await runtime.stop(TASK, "SIGTERM", Millis(5_000))
        assert lives(int(strayed))
        await a_runtime(tmp_path).list()

        async def is_gone() -> bool:
            return not lives(int(strayed))

        await until(is_gone)

    with_runtime(tmp_path, story)


def test_a_command_does_not_inherit_the_signals_that_the_agent_ignores(tmp_path: Path) -> None:
    """A shell ignores SIGQUIT for a program in the background, and `nohup` SIGHUP."""

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(running("sleep", "300"))
        await runtime.stop(TASK, "SIGHUP", Millis(5_000))
        assert (await ended(runtime)).exit_code == 128 + signal.SIGHUP

    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with_runtime(tmp_path, story)
    finally:
        signal.signal(signal.SIGHUP, before)


@pytest.mark.parametrize(("name", "number"), [("SIGRTMIN+3", 37), ("SIGRTMAX-2", 62)])
def test_a_real_time_signal_counts_from_either_end(name: str, number: int) -> None:
    assert signal_number(name) == number


def test_other_work_goes_on_between_tasks_that_have_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The search for what a task has left reads all processes of the machine."""
    steps: list[str] = []

    def search(_: Folder) -> None:
        steps.append("search")
        asyncio.get_running_loop().call_soon(steps.append, "other work")

    async def story(runtime: ProcessRuntime) -> None:
        for task in ("1", "2"):
            (tmp_path / "tasks" / task).mkdir(parents=True)
            (tmp_path / "tasks" / task / "state.json").touch()
        with monkeypatch.context() as patch:
            patch.setattr(Folder, "kill_leftovers", search)
            await runtime.list()
        assert steps == ["search", "other work"] * 2

    with_runtime(tmp_path, story)


@pytest.mark.parametrize("below", ["", "dumps/daily"])
def test_a_bound_folder_that_the_node_had_is_not_created_empty(tmp_path: Path, below: str) -> None:
    folder = tmp_path / "db"
    FormerVolumes(tmp_path).add([str(folder)])
    source = str(folder / below)
    bind = Mount(kind=MountKind.BIND, source=source, target="/db", create_host_path=True)
    task = replace(running("/bin/sleep", "300", mounts=(bind,)), make_paths=True)

    async def story(runtime: ProcessRuntime) -> None:
        with pytest.raises(RuntimeFailure) as failure:
            await runtime.start(task)
        why = (
            f"{folder} {NOT_HERE}; `install -d {folder}` there lets it start empty. {BEFORE_A_COPY}"
        )
        assert (str(failure.value), failure.value.temporary) == (why, True)
        folder.mkdir()
        assert (await runtime.start(task)).exit_code is None
        assert FormerVolumes(tmp_path).names() == set()

    with_runtime(tmp_path, story, Places(tmp_path / "configs", None, tmp_path / "volumes.json"))
