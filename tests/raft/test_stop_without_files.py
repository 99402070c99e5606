"""A server is stopped before it has replaced a file that another program has taken away."""

import shutil
from pathlib import Path

import pytest

from controlplane.raft.messages import Append, RequestVote
from controlplane.raft.segments import Entry, HardState
from controlplane.raft.storage import IDENTITY, Storage
from orb.errors import StorageDamaged
from tests.raft.lone import Lone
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

    lone.server.store_lost_files()

    with pytest.raises(StorageDamaged, match="the log files are missing"):
        Lone(disk=lone.disk)
