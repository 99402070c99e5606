"""A server is stopped before it has replaced a file that another program has taken away."""

import asyncio
import shutil
from contextlib import suppress
from pathlib import Path

import pytest

from controlplane.raft.commit_mark import COMMITTED, CommitMark, decoded_mark
from controlplane.raft.log import Role
from controlplane.raft.messages import Append, RequestVote
from controlplane.raft.segments import Entry, HardState
from controlplane.raft.storage import IDENTITY, Storage
from orb.errors import StorageDamaged
from tests.raft.lone import Lone
from tests.raft.simdisk import PowerCut, SimDisk
from tests.raft.test_owner import Contexts, one_server, running
from tests.raft.test_purge import OTHER, append, lone_with
from tests.sharing import free_ports


def files(folder: Path, pattern: str) -> list[Path]:
    return list(folder.glob(pattern))


async def applied_after_a_start(contexts: Contexts, folder: Path) -> list[bytes]:
    log, machine = one_server(contexts, folder, *free_ports(1))
    async with running(log):
        await log.barrier()
    return [entry for _, entry in machine.rows]


@pytest.mark.parametrize("pattern", ["log-*", IDENTITY, "*"])
async def test_a_stop_loses_nothing(contexts: Contexts, tmp_path: Path, pattern: str) -> None:
    log, _ = one_server(contexts, tmp_path, *free_ports(1))
    async with running(log):
        await log.propose(b"before")
        for path in files(tmp_path, pattern):
            path.unlink()

    assert await applied_after_a_start(contexts, tmp_path) == [b"before"]


async def test_a_log_file_that_was_replaced_by_its_copy_counts_as_lost(
    contexts: Contexts, tmp_path: Path
) -> None:
    """As after `gzip` and `gunzip`: the server still writes to the deleted file."""
    log, _ = one_server(contexts, tmp_path, *free_ports(1))
    async with running(log):
        await log.propose(b"before")
        (path,) = files(tmp_path, "log-*")
        shutil.copyfile(path, tmp_path / "copy").replace(path)
        await log.propose(b"after")

    assert await applied_after_a_start(contexts, tmp_path) == [b"before", b"after"]


def a_follower(*, without: str) -> Lone:
    """It has a snapshot, two log files, a vote, and an entry that it has not applied."""
    lone = lone_with(OTHER)
    lone.server.storage.begin_file()
    append(lone, 2, 1, b"\x00applied")
    lone.server.make_snapshot()
    lone.say("s2", Append(1, 3, 1, 3, 1, [(1, b"\x00confirmed")]))
    lone.wait(2)
    lone.say("s3", RequestVote(2, 4, 1, transfer=False))
    lone.write()
    for name in [name for name in lone.disk.names() if name.startswith(without)][-1:]:
        lone.disk.remove(name)
    return lone


@pytest.mark.parametrize("kind", ["log-", "snapshot-"])
def test_a_follower_keeps_its_vote_and_all_that_it_has_confirmed(kind: str) -> None:
    lone = a_follower(without=kind)

    lone.server.store_lost_files()
    lone.disk.crash()

    found = Storage(lone.disk, 65536, lambda: b"saltsalt").load()
    assert (found.hard, found.entries) == (HardState(2, "s3"), [Entry(4, 1, b"\x00confirmed")])
    assert Lone(disk=lone.disk).machine.rows == lone.machine.rows
    assert kept_files(lone.disk) == {}


@pytest.mark.parametrize("is_foreign", [False, True])
def test_a_complete_folder_or_that_of_another_server_stays_as_it_is(*, is_foreign: bool) -> None:
    lone = a_follower(without="log-" if is_foreign else "nothing")
    if is_foreign:
        lone.server.storage.write_identity("0123456789abcdef")
    before = {name: lone.disk.read(name) for name in lone.disk.names()}

    lone.server.store_lost_files()

    assert {name: lone.disk.read(name) for name in lone.disk.names()} == before


def test_without_room_the_next_start_is_refused() -> None:
    lone = lone_with(OTHER)
    lone.disk.remove("log-0000000000000001")
    lone.disk.full = True

    with pytest.raises(StorageDamaged, match="cannot be stored again"):
        lone.server.store_lost_files()

    with pytest.raises(StorageDamaged, match="the log files are missing"):
        Lone(disk=lone.disk)


async def test_a_stop_fails_if_the_data_cannot_be_stored(
    contexts: Contexts, tmp_path: Path
) -> None:
    log, _ = one_server(contexts, tmp_path / "data", *free_ports(1))
    task = asyncio.ensure_future(log.run())
    async for status in log.changes():
        if status.role is Role.LEADER:
            break
    await log.propose(b"before")
    while (tmp_path / "data").exists():  # the server may create its mark meanwhile
        shutil.rmtree(tmp_path / "data", ignore_errors=True)

    task.cancel()

    (result,) = await asyncio.gather(task, return_exceptions=True)
    assert isinstance(result, StorageDamaged)


def test_a_snapshot_in_an_emptied_folder_can_be_recovered_after_a_power_cut() -> None:
    outcomes = set()
    for operations in range(1, 40):
        lone = a_follower(without="nothing")
        put_in_place(lone.disk, {})
        lone.disk.cut_after = operations
        with suppress(PowerCut):
            lone.server.store_lost_files()
        lone.disk.crash()
        if lone.server.storage.snapshots.names():
            outcomes.add(Storage(lone.disk, 65536, bytes).load().last)

    assert outcomes == {(3, 1), (4, 1)}


@pytest.mark.parametrize("loss", ["deleted", "replaced"])
def test_no_start_lacks_confirmed_entries_after_a_repair_has_broken_off(loss: str) -> None:
    ends = set()
    for operations in range(3, 40):  # the first two write the mark
        lone = lone_with(OTHER)
        older = data_files(lone.disk)
        lone.say("s2", Append(1, 2, 1, 2, 1, [(1, b"\x00confirmed")]))
        lone.write()
        rest = {name: lone.disk.read(name) for name in lone.disk.names() if name not in older}
        put_in_place(lone.disk, rest | (older if loss == "replaced" else {}))
        lone.disk.cut_after = operations
        with suppress(PowerCut):
            lone.server.store_lost_files()
        lone.disk.crash()
        with suppress(StorageDamaged):
            ends.add(Lone(disk=lone.disk).server.journal.last_index)

    assert ends == {3}


def test_a_file_can_be_put_back_after_a_repair_has_broken_off() -> None:
    lone = a_follower(without="nothing")
    taken = data_files(lone.disk)
    for name in taken:
        lone.disk.remove(name)
    lone.disk.cut_after = 4
    with pytest.raises(PowerCut):
        lone.server.store_lost_files()
    lone.disk.crash()

    put_in_place(lone.disk, {name: lone.disk.read(name) for name in lone.disk.names()} | taken)

    assert Lone(disk=lone.disk).server.journal.last_index == 4


def data_files(disk: SimDisk) -> dict[str, bytes]:
    return {name: disk.read(name) for name in disk.names() if name.startswith(("log", "snapshot"))}


def put_in_place(disk: SimDisk, copy: dict[str, bytes]) -> None:
    for name in disk.names():
        disk.remove(name)
    for name, content in copy.items():
        disk.create(name)
        disk.write(name, 0, content)
        disk.sync(name)
    disk.sync_names()


@pytest.mark.parametrize("since", ["a change", "a purge", "a new file and a restart"])
def test_a_stop_keeps_a_backup_that_was_moved_into_the_folder(since: str) -> None:
    lone = lone_with(OTHER)
    lone.server.make_snapshot()
    lone.write()
    backup = data_files(lone.disk)
    append(lone, 2, 1, b"\x00newer")
    if since == "a purge":
        lone.machine.forgotten_at = 3
        lone.wait(8)
    elif since != "a change":
        lone.server.storage.begin_file()
        lone = Lone(disk=lone.disk)
    put_in_place(lone.disk, backup)

    lone.server.store_lost_files()

    assert Lone(disk=lone.disk).server.journal.last_index == 3
    assert kept_files(lone.disk) == backup


def test_a_running_server_keeps_such_a_backup_too() -> None:
    lone = lone_with(OTHER)
    backup = data_files(lone.disk)
    append(lone, 2, 1, b"\x00newer")
    put_in_place(lone.disk, backup)

    lone.wait(10)

    assert Lone(disk=lone.disk).server.journal.last_index == 3
    assert kept_files(lone.disk) == backup


def kept_files(disk: SimDisk) -> dict[str, bytes]:
    return {name.split(".")[1]: disk.read(name) for name in disk.names() if "kept-" in name}


async def test_the_repair_holds_no_deleted_file_open(contexts: Contexts, tmp_path: Path) -> None:
    """On a full disk it needs their space. Here, the mark would go to the deleted file."""
    log, _ = one_server(contexts, tmp_path, *free_ports(1))
    log._server.storage.mark_committed(log._server.identity, CommitMark())
    shutil.copyfile(tmp_path / COMMITTED, tmp_path / "copy").replace(tmp_path / COMMITTED)
    async with running(log):
        await log.propose(b"before")
        files(tmp_path, "log-*")[0].unlink()

    mark = decoded_mark((tmp_path / COMMITTED).read_bytes(), log._server.identity)
    assert mark.entry == log.status().applied


def test_a_deleted_file_with_an_unfinished_write_is_stored_again() -> None:
    lone = lone_with(OTHER)
    lone.disk.full = True
    append(lone, 2, 1, b"\x00newer")
    lone.disk.remove("log-0000000000000001")
    lone.disk.full = False

    lone.server.store_lost_files()

    assert Lone(disk=lone.disk).server.journal.last_index == 3
