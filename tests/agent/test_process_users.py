"""Processes of other users than root, whose folders are inside the agent's private one."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.files import DiskFiles
from agent.folder_lock import lock_folder
from agent.runtime.base import RuntimeFailure
from agent.runtime.processes import runtime as processes
from agent.runtime.processes.plan import CLOSED
from agent.runtime.processes.runtime import ProcessRuntime
from agent.runtime.task_files import Places
from orb.contents import FileKind, digest_of
from orb.ids import Millis
from orb.spec import Mount, MountKind
from tests.agent.test_process_runtime import (
    ROOT,
    TASK,
    ended,
    output,
    running,
    shell,
    waits_for,
    with_runtime,
)
from tests.factories import a_grant

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not ROOT, reason="only root may run processes as somebody else"),
]
with_mounts = pytest.mark.skipif(
    subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode
    != 0,
    reason="this machine permits no mounts",
)

NOBODY = "65534"
LONG = Millis(20_000)
DATA = Mount(kind=MountKind.VOLUME, source="data", target="/data")


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """The folder of the runtime, with files that must stay hidden."""
    tmp_path.chmod(0o700)
    for name in ("key.pem", "processes/volumes/other/rows", "processes/tasks/other/output.log"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("hidden\n")
    return tmp_path / "processes"


@pytest.fixture
def open_folder() -> Iterator[Path]:
    """A data folder that an earlier release has left open to all users."""
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        (Path(name) / "tasks").mkdir(mode=0o755)
        (Path(name) / "lock").touch()
        yield Path(name)


@pytest.fixture
def no_mounts(monkeypatch: pytest.MonkeyPatch) -> None:
    python = ("setpriv", "--bounding-set=-sys_admin", sys.executable, "-P", "-S")
    monkeypatch.setattr(processes, "_PYTHON", python)
    monkeypatch.setattr(processes, "_SUPERVISOR", (*python, processes.supervisor.__file__))


def reading_hidden_files(data: Path) -> str:
    relative = ("../../../../key.pem", "../../../volumes/other/rows", "../../other/output.log")
    absolute = (os.path.normpath(data / "tasks/1/work" / path) for path in relative)
    return f"cat {' '.join((*relative, *absolute))} 2>/dev/null"


@with_mounts
def test_another_user_writes_to_its_home_and_its_volumes(data: Path) -> None:
    mounts = (
        DATA,
        Mount(kind=MountKind.TMPFS, source="", target="/cache"),
        Mount(kind=MountKind.ANONYMOUS, source="", target="/var/lib/db"),
    )
    folders = "$HOME $ORB_VOLUME_DATA $ORB_MOUNT_CACHE $ORB_MOUNT_VAR_LIB_DB"
    task = shell(
        f"for one in {folders}; do echo row | tee $one/rows; done", user=NOBODY, mounts=mounts
    )
    before = Path("/proc/self/mounts").read_text().count(" tmpfs ")

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.prepare(task)
        assert (await runtime.start(task)).remark == ""
        await ended(runtime)
        assert await output(runtime) == ["row"] * 4

    with_runtime(data, story)

    assert (data / "volumes/default.shop.data/rows").read_text() == "row\n"
    assert Path("/proc/self/mounts").read_text().count(" tmpfs ") == before


@with_mounts
def test_a_health_test_of_another_user_reaches_the_volume_and_the_secret(data: Path) -> None:
    places = Places(data.parent / "configs", data.parent / "secrets")
    grant = replace(a_grant(), kind=FileKind.SECRET, name="pass", digest=digest_of(b"word"))
    task = running("sleep", "300", user=NOBODY, mounts=(DATA,), files=(grant,))
    test = ("CMD-SHELL", "cp $ORB_SECRET_PASS $ORB_VOLUME_DATA/copy && cat $ORB_VOLUME_DATA/copy")

    async def story(runtime: ProcessRuntime) -> None:
        await DiskFiles(places).put(task, {grant.digest: b"word"})
        await runtime.start(task)
        assert await runtime.probe(TASK, test, LONG) == (True, "word")

    with_runtime(data, story, places)


@pytest.mark.parametrize("may_mount", [True, False])
@pytest.mark.parametrize("mask", [0o022, 0o077])
def test_another_user_reads_nothing_of_the_agent_and_of_other_tasks(
    data: Path, request: pytest.FixtureRequest, mask: int, *, may_mount: bool
) -> None:
    before = os.umask(mask)
    request.addfinalizer(lambda: os.umask(before))
    if not may_mount:
        request.getfixturevalue("no_mounts")

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell(f"touch mine; ls; {reading_hidden_files(data)}", user=NOBODY))
        await ended(runtime)
        assert await output(runtime) == ["mine"]

    with_runtime(data, story)


@pytest.mark.usefixtures("no_mounts")
def test_an_agent_that_may_not_mount_says_that_volumes_are_out_of_reach(data: Path) -> None:
    """With a working directory such tasks have always started, and may not need the volume."""

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.prepare(running("true", user="0", mounts=(DATA,)))
        with pytest.raises(RuntimeFailure) as caught:
            await runtime.prepare(running("true", user=NOBODY, mounts=(DATA,)))
        assert str(caught.value) == CLOSED
        task = running("sleep", "300", user=NOBODY, mounts=(DATA,), working_dir="/")
        await runtime.prepare(task)
        assert (await runtime.start(task)).remark == CLOSED

    with_runtime(data, story)


def test_another_user_writes_to_its_streams_by_their_paths(data: Path) -> None:
    """Servers such as nginx are told to log to /dev/stdout."""
    line = "echo out > /dev/stdout; echo error > /dev/stderr"

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell(f"{line}; echo done; exec sleep 300", user=NOBODY))
        assert await runtime.probe(TASK, ("CMD-SHELL", "echo well > /dev/stdout"), LONG) == (
            True,
            "well",
        )
        await waits_for("done", runtime)
        await runtime.stop(TASK, "", LONG)
        assert sorted(await output(runtime)) == ["done", "error", "out"]

    with_runtime(data, story)


def test_another_user_starts_although_python_is_in_a_private_folder(
    data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As in the home of root, where uv and pyenv install it."""
    library = Path(os.__file__).parent
    home = data.parent / "python"
    (home / library.parent.name).mkdir(parents=True)
    (home / library.parent.name / library.name).symlink_to(library)
    python = ("env", f"PYTHONHOME={home}", sys.executable, "-P", "-S")
    monkeypatch.setattr(processes, "_SUPERVISOR", (*python, processes.supervisor.__file__))

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(running("id", "-u", user=NOBODY))
        await ended(runtime)
        assert await output(runtime) == [NOBODY]

    with_runtime(data, story)


@pytest.mark.parametrize(
    ("other", "during", "after"),
    [
        ("lost+found", [0o711, 0o755, 0o700], [0o700, 0o755, 0o700]),
        ("backups", [0o755, 0o755, 0o700], [0o755, 0o700, 0o700]),
    ],
)
def test_an_open_folder_is_closed_only_once_no_other_user_needs_the_way_to_its_volume(
    open_folder: Path, other: str, during: list[int], after: list[int]
) -> None:
    (open_folder / other).mkdir()
    write = "trap 'echo row | tee $ORB_VOLUME_DATA/rows; exit' TERM"
    task = shell(f"{write}; echo ready; sleep 300 & wait", user=NOBODY, mounts=(DATA,))

    def modes_after_a_start() -> list[int]:
        lock_folder(open_folder).close()
        return [(open_folder / one).stat().st_mode & 0o777 for one in (".", "processes", "tasks")]

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(task)
        await waits_for("ready", runtime)
        assert modes_after_a_start() == during
        await runtime.stop(TASK, "SIGTERM", LONG)
        assert await output(runtime) == ["ready", "row"]
        assert modes_after_a_start() == after

    with_runtime(open_folder / "processes", story)

    assert (open_folder / "processes/volumes/default.shop.data/rows").read_text() == "row\n"
