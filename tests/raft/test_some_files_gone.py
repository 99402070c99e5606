"""Only some files of a server are deleted or rotated, while it is stopped or while it runs."""

import errno
import random
from contextlib import closing
from itertools import product
from pathlib import Path

import pytest

from controlplane.raft.backup import back_up
from controlplane.raft.commit_mark import COMMITTED, CommitMark
from controlplane.raft.disk import FolderDisk
from controlplane.raft.founding import check_no_copy_inside, go_on_alone
from controlplane.raft.segments import HardState
from controlplane.raft.snapshots import MemberRecord
from controlplane.raft.storage import IDENTITY, Storage
from orb.errors import InvalidInput, StorageDamaged
from tests.raft.simdisk import SimDisk
from tests.raft.test_covered_folder import run_on
from tests.raft.test_former_leaders import start_apart
from tests.raft.test_returned_majority import restart, store
from tests.raft.test_storage import CONFIG, SALT, entries
from tests.raft.world import Host, World

MEMBER = MemberRecord("s1:1", votes=True)


def with_two_log_files() -> Host:
    """A running server with three changes in a snapshot, and two more in each log file."""
    world = World(1, 1)
    world.run(5.0)
    host = world.hosts["s1"]
    assert host.server is not None
    store(world, 3)
    host.server.make_snapshot()
    store(world, 2)
    host.server.storage.begin_file()
    store(world, 2)
    return host


def files(host: Host, prefix: str = "log-") -> list[str]:
    return [name for name in host.disk.names() if name.startswith(prefix)]


def spoil(host: Host, name: str, how: str) -> None:
    if how == "deleted":
        host.disk.remove(name)
    else:
        host.disk.truncate(name, 0)
        host.disk.sync(name)
    host.disk.sync_names()


@pytest.mark.parametrize("how", ["deleted", "emptied"])
def test_a_server_without_its_newest_log_file_starts_once_that_is_back(how: str) -> None:
    host = with_two_log_files()
    rows, newest = list(host.machine.rows), files(host)[-1]
    host.crash()
    content = host.disk.read(newest)
    spoil(host, newest, how)

    for _ in range(2):
        with pytest.raises(StorageDamaged, match="files are missing or empty: the data ends"):
            host.start()
    host.disk.create(newest)
    host.disk.write(newest, 0, content)
    host.start()
    host.world.run(5.0)

    assert host.machine.rows == rows


def test_a_recovery_reports_the_loss_each_time_and_continues_with_the_rest() -> None:
    host = with_two_log_files()
    rows = list(host.machine.rows)
    host.crash()
    spoil(host, files(host)[-1], "deleted")

    for _ in range(2):
        with pytest.raises(StorageDamaged, match=r"now the only server .* breaks off"):
            go_on_alone(host.disk, "s1", MEMBER, lambda: b"saltsalt")
    start_apart(host)
    host.world.run(10.0)

    assert host.machine.rows == rows[:5]


def test_a_server_without_the_snapshot_that_has_all_its_data_does_not_begin_anew() -> None:
    host = with_two_log_files()
    host.machine.forgotten_at = 5  # a secret was deleted
    host.world.run(10.0)
    host.crash()
    spoil(host, files(host, "snapshot-")[0], "deleted")

    with pytest.raises(StorageDamaged, match="files are missing or empty: the data ends"):
        host.start()


def test_a_copy_whose_mark_was_read_after_its_log_still_starts() -> None:
    host = with_two_log_files()
    rows, newest = list(host.machine.rows), files(host)[-1]
    content = host.disk.read(newest)
    store(host.world, 1)
    host.crash()
    host.disk.write(newest, 0, content)

    start_apart(host)
    host.world.run(10.0)

    assert host.machine.rows == rows


@pytest.mark.parametrize(
    ("which", "how"),
    [
        *product(["oldest", "newest", "snapshot", "all"], ["emptied"]),
        *product(["oldest", "snapshot", IDENTITY], ["deleted"]),  # this disk keeps none open
    ],
)
def test_a_running_server_stores_its_data_again(which: str, how: str) -> None:
    host = with_two_log_files()
    logs, snapshots = files(host), files(host, "snapshot-")
    chosen = {"oldest": logs[:1], "newest": logs[-1:], "snapshot": snapshots, IDENTITY: [IDENTITY]}
    for name in chosen.get(which, [*logs, *snapshots, COMMITTED, IDENTITY]):
        spoil(host, name, how)
    store(host.world, 1)
    host.world.run(10.0)
    rows = list(host.machine.rows)

    restart(host.world, "s1")

    left = set(logs) & set(files(host))
    assert (len(rows), host.machine.rows, left) == (8, rows, set(logs if which == IDENTITY else ()))


def test_a_deleted_snapshot_of_the_newest_entry_replaces_no_log_file() -> None:
    host = with_two_log_files()
    world, logs = host.world, files(host)
    assert host.server is not None
    for _ in range(2):  # the files are checked a second after the first change
        world.propose(host)
        world.run(0.2)
    host.server.make_snapshot()
    world.run(0.1)
    spoil(host, files(host, "snapshot-")[0], "deleted")
    world.run(60.0)
    assert files(host)[:-1] == logs

    store(world, 1)
    rows = list(host.machine.rows)
    restart(world, "s1")
    assert (host.machine.rows, set(logs) & set(files(host))) == (rows, set())


def test_a_backup_without_the_newest_log_file_fails(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with closing(FolderDisk(data)) as disk:
        storage = Storage(disk, 4096, lambda: SALT)
        identity = storage.load().identity
        storage.append([HardState(3, "s2"), *entries(2, 5)])
        storage.begin_file()
        storage.append(entries(6, 9))
        storage.mark_committed(identity, CommitMark(8, 1, 3))
    max(data.glob("log-*")).unlink()

    with pytest.raises(StorageDamaged, match="lacks its end"):
        back_up(data, tmp_path / "copy")


def test_a_copy_one_level_down_is_refused_only_in_a_new_folder(tmp_path: Path) -> None:
    run_on(tmp_path / "copy")
    with pytest.raises(InvalidInput, match="has no data of a server, but"):
        check_no_copy_inside(tmp_path)

    run_on(tmp_path)
    check_no_copy_inside(tmp_path)


class CopyOnWriteDisk(SimDisk):
    """Allocated space does not help here: when it is nearly full, only headers fit."""

    is_nearly_full = False

    def write(self, name: str, offset: int, data: bytes) -> None:
        if self.is_nearly_full and offset:
            raise OSError(errno.ENOSPC, "no space left")
        super().write(name, offset, data)


def with_unfinished_file() -> tuple[CopyOnWriteDisk, Storage]:
    """All entries are in a snapshot, and the newest log file has only its header."""
    disk = CopyOnWriteDisk(random.Random(1))
    storage = Storage(disk, 4096, lambda: SALT)
    identity = storage.load().identity
    storage.append([HardState(3, "s2"), *entries(2, 9)])
    storage.mark_committed(identity, CommitMark(9, 1, 3))
    storage.snapshots.write(9, 1, CONFIG, [b"state"])
    disk.is_nearly_full = True
    with pytest.raises(OSError, match="no space"):
        storage.begin_file()
    return disk, storage


def test_a_full_disk_does_not_cost_the_last_log_file() -> None:
    disk, storage = with_unfinished_file()
    storage.drop_to(9)
    disk.full = True
    with pytest.raises(OSError, match="no space"):
        storage.append(entries(10, 10))

    again = Storage(disk, 4096, lambda: SALT)
    found = again.load()
    again.check_files(found)

    assert found.hard == HardState(3, "s2")


def test_an_unfinished_log_file_gets_term_and_vote_after_a_restart() -> None:
    disk, _ = with_unfinished_file()
    disk.is_nearly_full = False
    storage = Storage(disk, 4096, lambda: SALT)
    storage.load()
    storage.append(entries(10, 10))
    storage.drop_to(9)

    assert Storage(disk, 4096, lambda: SALT).load().hard == HardState(3, "s2")
