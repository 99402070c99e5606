"""`orb-server backup` makes a copy that `recover` accepts, or none."""

import io
import os
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from controlplane.raft.backup import IF_DAMAGED, back_up, settled
from controlplane.raft.core import Kind
from controlplane.raft.disk import FolderDisk
from controlplane.raft.settings import RaftSettings
from controlplane.raft.snapshots import Snapshots
from controlplane.raft.storage import Storage
from orb.errors import Conflict, InvalidInput, NotFound, StorageDamaged
from tests.raft.test_recovering_copies import (
    LOG,
    MEMBER,
    a_copy,
    a_slow_copy,
    append,
    digests,
    recovered,
)


def test_the_folder_of_a_running_server_is_copied_for_its_owner_only(tmp_path: Path) -> None:
    data, copy = tmp_path / "data", tmp_path / "backups" / "copy"
    a_copy(data)
    before = digests(data)

    with closing(FolderDisk(data)):
        last = back_up(data, copy)

    modes = {path.stat().st_mode & 0o077 for path in (copy, *copy.iterdir())}
    assert (last, digests(copy), digests(data), modes) == (4, before, before, {0})


def test_a_log_that_grows_while_it_is_read_gets_no_gap() -> None:
    class Overtaken(io.BytesIO):
        def read(self, size: int | None = -1) -> bytes:
            return reads.pop(0)[:size] if size != -1 else reads.pop(0)

    reads = [b"a\0\0d\0\0\0", b"abcd\0f\0"]
    assert settled(Overtaken()) == b"abcd\0\0\0"


@pytest.mark.parametrize("reads_before", [0, 1])
def test_a_copy_is_whole_although_the_server_changes_its_files(
    tmp_path: Path, reads_before: int
) -> None:
    a_copy(tmp_path / "data")
    listed: list[list[str]] = []

    def listing(folder: Path) -> list[str]:
        listed.append([path.name for path in folder.iterdir()])
        if len(listed) == reads_before + 1:
            with closing(FolderDisk(folder)) as disk:
                storage = Storage(disk, RaftSettings().segment_bytes, lambda: b"saltsalt")
                storage.load()
                storage.begin_file()
            append(folder, bytes([Kind.REGULAR]) + b"change")
            with closing(FolderDisk(folder)) as disk:
                Snapshots(disk).write(4, 1, {"s1": MEMBER}, [b"state"])
                disk.remove(LOG)
        return listed[-1]

    last = back_up(tmp_path / "data", tmp_path / "copy", listing)

    assert (last, recovered(tmp_path / "copy")) == (5 - reads_before, 5 - reads_before)


@pytest.mark.parametrize("is_cut", [False, True])
def test_damaged_data_leaves_no_copy(tmp_path: Path, *, is_cut: bool) -> None:
    data = tmp_path / "data"
    if is_cut:
        os.truncate(data / LOG, a_copy(data) - 3)
    else:
        a_slow_copy(data, 100)

    with pytest.raises(StorageDamaged) as failure:
        back_up(data, tmp_path / "copy")

    assert (list(tmp_path.iterdir()), failure.value.remedy) == ([data], IF_DAMAGED)


@pytest.mark.parametrize(
    ("source", "target", "error"),
    [
        ("data", "empty", Conflict),
        ("data", "data/copy", InvalidInput),
        ("empty", "copy", NotFound),
        ("missing", "copy", NotFound),
    ],
)
def test_a_wrong_folder_is_refused(
    tmp_path: Path, source: str, target: str, error: type[Exception]
) -> None:
    a_copy(tmp_path / "data")
    (tmp_path / "empty").mkdir()
    before = sorted(tmp_path.rglob("*"))

    with pytest.raises(error):
        back_up(tmp_path / source, tmp_path / target)

    assert sorted(tmp_path.rglob("*")) == before


def test_the_command_makes_a_copy_and_refuses_an_empty_name(tmp_path: Path) -> None:
    a_copy(tmp_path / "data")
    options = ["--name=s1", f"--data={tmp_path / 'data'}", f"--certs={tmp_path}"]
    start = [sys.executable, "-m", "controlplane.main", "backup"]

    codes = [subprocess.call([*start, name, *options]) for name in (str(tmp_path / "copy"), "")]

    assert (codes, recovered(tmp_path / "copy")) == ([0, 2], 4)


@pytest.mark.parametrize("output", [">&-", ">/dev/full"])
def test_the_command_succeeds_without_a_usable_output(tmp_path: Path, output: str) -> None:
    a_copy(tmp_path / "data")
    words = ["backup", f"{tmp_path}/copy", "--name=s1", f"--data={tmp_path}/data"]
    command = ["sh", "-c", f'"$@" {output}', "sh", sys.executable, "-m", "controlplane.main"]

    assert (subprocess.call([*command, *words]), recovered(tmp_path / "copy")) == (0, 4)


def test_a_recovered_log_without_its_end_is_copied_once_the_server_has_continued(
    tmp_path: Path,
) -> None:
    data, copy = tmp_path / "data", tmp_path / "copy"
    os.truncate(data / LOG, a_copy(data) - 3)
    with pytest.raises(StorageDamaged):
        recovered(data)

    with pytest.raises(StorageDamaged, match="breaks off after entry 3"):
        back_up(data, copy)
    append(data, bytes([Kind.REGULAR]) + b"change")

    assert (back_up(data, copy), recovered(copy)) == (5, 5)


@pytest.mark.parametrize(
    ("event", "fault", "code", "left"),
    [
        ("os.rename", f"signal.raise_signal({signal.SIGTERM:d})", 143, []),
        ("open", "if str(args[0]).endswith('backups'): raise PermissionError", 0, ["copy"]),
    ],
    ids=["terminated", "a folder that cannot be listed"],
)
def test_the_exit_code_tells_whether_a_folder_is_left(
    tmp_path: Path, event: str, fault: str, code: int, left: list[str]
) -> None:
    a_copy(tmp_path / "data")
    program = (
        "import signal, sys\n"
        "from controlplane.main import main\n"
        "def hook(event, args):\n"
        f"    if event == {event!r} and 'backups' in str(args[0]):\n"
        f"        {fault}\n"
        "sys.addaudithook(hook)\n"
        "main()\n"
    )
    words = ["backup", f"{tmp_path}/backups/copy", "--name=s1", f"--data={tmp_path}/data"]

    ended = subprocess.call([sys.executable, "-c", program, *words])

    assert (ended, [path.name for path in (tmp_path / "backups").iterdir()]) == (code, left)
