"""`orb-server recover` says when a copy of a data folder has lost its end."""

import os
import subprocess
import zlib
from contextlib import closing
from pathlib import Path

import pytest

from controlplane.raft.core import Kind
from controlplane.raft.disk import FolderDisk
from controlplane.raft.founding import AFTER_A_GAP, recover
from controlplane.raft.segments import Entry, HardState
from controlplane.raft.settings import RaftSettings
from controlplane.raft.snapshots import OWN, MemberRecord, encode_config
from controlplane.raft.storage import Storage
from orb.errors import Conflict, NotFound, StorageDamaged
from orb.file_permissions import LOCK
from tests.raft.world import World

MEMBER = MemberRecord("s1:1", votes=True)
LOG = "log-0000000000000001"
LOST = "the end of the log is missing: later changes are lost, and their apps would end"


def a_copy(folder: Path) -> int:
    """Write a log that ends with entry 4; returns the length of its data in bytes."""
    disk = FolderDisk(folder)
    storage = Storage(disk, RaftSettings().segment_bytes, lambda: b"saltsalt")
    storage.load()
    for index in (2, 3, 4):
        storage.append([HardState(1, None), Entry(index, 1, bytes([Kind.REGULAR]) + b"change")])
    disk.close()
    return len((folder / LOG).read_bytes().rstrip(b"\0"))


def append(folder: Path, command: bytes) -> None:
    disk = FolderDisk(folder)
    storage = Storage(disk, RaftSettings().segment_bytes, lambda: b"saltsalt")
    last = storage.load().entries[-1]
    storage.append([Entry(last.index + 1, last.term, command)])
    disk.close()


def digests(folder: Path) -> dict[str, int]:
    return {path.name: zlib.crc32(path.read_bytes()) for path in folder.iterdir()}


def recovered(folder: Path) -> int:
    return recover(folder, "s1", MEMBER, lambda: b"saltsalt", lambda _name, _address: False)


@pytest.mark.parametrize("is_linked", [False, True])
def test_the_backup_command_of_the_manual_makes_a_copy_that_is_recovered_whole(
    tmp_path: Path, *, is_linked: bool
) -> None:
    data, backups = tmp_path / "data", tmp_path / "backups"
    a_copy(data)
    (tmp_path / "link").symlink_to(data)
    manual = (Path(__file__).parents[2] / "docs/install.md").read_text().splitlines()
    (line,) = (line for line in manual if line.startswith("s1# mkdir -p /backup"))
    command = line.removeprefix("s1# ").replace("/backup", "backups")
    command = command.replace("/var/lib/orb/server", "link" if is_linked else "data")
    before = digests(data)

    subprocess.run(["sh", "-c", command], cwd=tmp_path, check=True)

    (copy,) = backups.iterdir()
    assert (recovered(copy), digests(data)) == (4, before)


@pytest.mark.parametrize(("more_bytes", "last"), [(-3, 3), (0, 4)])
def test_a_log_file_that_was_copied_in_part_fails_if_it_may_lack_entries_but_is_recovered(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, more_bytes: int, last: int
) -> None:
    length = a_copy(tmp_path)
    os.truncate(tmp_path / LOG, length + more_bytes)

    with pytest.raises(StorageDamaged) as failure:
        recovered(tmp_path)

    assert failure.value.message == (
        "server s1 is now the only server of its cluster, but the log in its data folder breaks "
        f"off after entry {last}"
    )
    assert caplog.messages == [LOST]
    for _ in range(2):
        with pytest.raises(StorageDamaged) as again:
            recovered(tmp_path)
        assert again.value.message == failure.value.message


def test_a_server_that_has_continued_with_a_shortened_log_is_recovered_like_any_other(
    tmp_path: Path,
) -> None:
    os.truncate(tmp_path / LOG, a_copy(tmp_path) - 3)
    with pytest.raises(StorageDamaged):
        recovered(tmp_path)
    append(tmp_path, bytes([Kind.REGULAR]) + b"change")

    assert (recovered(tmp_path), recovered(tmp_path)) == (5, 6)


@pytest.mark.parametrize("length", [-3, 0, None])
def test_a_refusal_changes_no_file(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, length: int | None
) -> None:
    a_copy(tmp_path)
    members = {"s1": MEMBER, "s2": MemberRecord("s2:1", votes=True)}
    append(tmp_path, bytes([Kind.MEMBERSHIP]) + encode_config(members))
    append(tmp_path, bytes([Kind.REGULAR]) + b"change")
    if length is not None:
        os.truncate(tmp_path / LOG, len((tmp_path / LOG).read_bytes().rstrip(b"\0")) + length)
    else:
        (tmp_path / "log-0000000000000009").touch()
    (tmp_path / OWN).write_bytes(b"unfinished")
    before = digests(tmp_path)

    with pytest.raises(Conflict, match="nothing was changed"):
        recover(tmp_path, "s1", MEMBER, lambda: b"saltsalt", lambda _name, _address: True)

    assert (digests(tmp_path), caplog.messages) == (before, [])


def test_an_empty_folder_gets_no_identity(tmp_path: Path) -> None:
    with pytest.raises(NotFound):
        recovered(tmp_path)

    assert list(digests(tmp_path)) == [LOCK]


def test_a_log_file_that_was_copied_beyond_its_entries_is_complete(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    length = a_copy(tmp_path)
    os.truncate(tmp_path / LOG, length + 4096)

    assert (recovered(tmp_path), caplog.messages) == (4, [])


def test_a_complete_copy_is_recovered_without_a_warning_also_twice(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    a_copy(tmp_path)

    assert (recovered(tmp_path), recovered(tmp_path), caplog.messages) == (4, 5, [])


def test_a_copy_with_a_snapshot_but_without_log_files_is_reported(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    world = World(4, 3)
    world.run(5.0)
    disk = world.hosts["s1"].disk
    while not any(name.startswith("snapshot-") for name in disk.names()):
        world.propose(world.leader())
        world.run(0.1)
    world.run(1.0)
    for name in disk.names():
        if not name.startswith("log-"):
            (tmp_path / name).write_bytes(disk.read(name))
    caplog.clear()

    with pytest.raises(StorageDamaged, match="breaks off after entry"):
        recovered(tmp_path)

    assert caplog.messages == [LOST]


def test_a_write_that_was_under_way_during_a_copy_or_a_crash_is_no_loss(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    length = a_copy(tmp_path)
    with (tmp_path / LOG).open("r+b") as file:
        file.seek(length - 3)
        file.write(bytes(3))

    assert (recovered(tmp_path), caplog.messages) == (
        3,
        ["an unfinished write was removed, as is normal after a crash or a copy during a write"],
    )


def a_slow_copy(folder: Path, into_frame: int) -> None:
    """A copy that had read the place of entry 5 before the server wrote it and three others."""
    length = a_copy(folder)
    for _ in range(4):
        append(folder, bytes([Kind.REGULAR]) + b"change" * 500)
    with (folder / LOG).open("r+b") as file:
        file.seek(length + into_frame)
        file.write(bytes(4096 - length - into_frame))


def test_a_copy_that_the_server_has_overtaken_is_recovered_up_to_its_gap(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    a_slow_copy(tmp_path, 0)

    with pytest.raises(StorageDamaged) as failure:  # a disk that loses a block leaves the same gap
        recovered(tmp_path)

    assert failure.value.message == (
        "server s1 is now the only server of its cluster, but the log in its data folder breaks "
        "off after entry 4"
    )
    assert (failure.value.remedy, caplog.messages) == (AFTER_A_GAP, [])
    with pytest.raises(StorageDamaged) as again:
        recovered(tmp_path)
    assert (again.value.message, again.value.remedy) == (failure.value.message, AFTER_A_GAP)
    assert caplog.messages == []
    append(tmp_path, bytes([Kind.REGULAR]) + b"change")
    assert recovered(tmp_path) == 7


def test_a_server_does_not_start_with_a_gap_in_its_log(tmp_path: Path) -> None:
    a_slow_copy(tmp_path, 0)

    with closing(FolderDisk(tmp_path)) as disk, pytest.raises(StorageDamaged, match="is intact"):
        Storage(disk, RaftSettings().segment_bytes, lambda: b"saltsalt").load()


def test_other_damage_before_intact_data_is_refused_and_changes_no_file(tmp_path: Path) -> None:
    a_copy(tmp_path)
    data = (tmp_path / LOG).read_bytes()
    (tmp_path / LOG).write_bytes(data.replace(b"change", b"chance", 1))
    before = digests(tmp_path)

    with pytest.raises(StorageDamaged, match="later data is intact"):
        recovered(tmp_path)

    assert digests(tmp_path) == before


@pytest.mark.parametrize("into_frame", [6, 100])
def test_a_lost_block_does_not_pass_for_the_gap_of_a_copy(tmp_path: Path, into_frame: int) -> None:
    """The changes after it may be much older than the copy."""
    a_slow_copy(tmp_path, into_frame)
    before = digests(tmp_path)

    with pytest.raises(StorageDamaged, match="later data is intact"):
        recovered(tmp_path)

    assert digests(tmp_path) == before


def test_the_files_of_a_copy_are_on_the_disk_before_the_server_continues(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`cp` does not wait for the disk, so a power failure would leave a snapshot empty."""
    a_copy(tmp_path)
    copied, synced = {one.stat().st_ino for one in tmp_path.iterdir()}, set()
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))

    recovered(tmp_path)

    assert copied - synced == set()
