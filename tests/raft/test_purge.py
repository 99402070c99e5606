"""What was secret leaves the disk soon after it was forgotten."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from unittest.mock import patch

import pytest

from controlplane.raft.messages import Append, SnapshotChunk
from controlplane.raft.storage import Storage
from tests.raft.lone import Lone
from tests.raft.simdisk import PowerCut
from tests.raft.test_founding import write
from tests.raft.world import World

SECRET, OTHER = b"\x00hunter2", b"\x00later"


def on_disk(lone: Lone, text: bytes) -> list[str]:
    return [name for name in lone.disk.names() if text in lone.disk.read(name)]


def lone_with(*commands: bytes) -> Lone:
    """A follower that has applied these commands."""
    lone = Lone()
    lone.write()
    append(lone, 1, 0, *commands)
    return lone


def append(lone: Lone, after: int, term: int, *commands: bytes) -> None:
    last = after + len(commands)
    entries = [(1, command) for command in commands]
    lone.say("s2", Append(1, after, term, last, 1, entries))
    lone.write()


def test_a_forgotten_secret_leaves_log_and_snapshots() -> None:
    lone = lone_with(SECRET, OTHER)
    assert on_disk(lone, b"hunter2") != []
    lone.machine.rows = [row for row in lone.machine.rows if b"hunter2" not in row[1]]
    lone.machine.forgotten_at = 3
    lone.wait(3)
    assert on_disk(lone, b"hunter2") != [], "several removals in a row are one purge"
    lone.wait(4)
    assert on_disk(lone, b"hunter2") == []
    found = Storage(lone.disk, 65536, lambda: b"saltsalt").load()
    assert found.snapshot is not None
    assert (found.snapshot.index, found.hard.term) == (3, 1)


def test_a_snapshot_that_was_received_in_part_leaves_the_disk_once_it_is_outdated() -> None:
    """The next leader may send entries instead. The file also takes the room of a whole one."""
    lone = Lone()
    lone.say("s3", SnapshotChunk(1, 3, 1, 0, 1_000, b"hunter2"))
    lone.wait(0.1)
    assert on_disk(lone, b"hunter2") == ["incoming.tmp"]
    append(lone, 1, 0, OTHER, b"\x00again")
    lone.machine.forgotten_at = 3
    lone.wait(7)
    assert on_disk(lone, b"hunter2") == []


def test_what_follows_a_purge_is_kept_and_the_next_purge_waits() -> None:
    lone = lone_with(SECRET, OTHER)
    lone.machine.forgotten_at = 3
    lone.wait(7)
    append(lone, 3, 1, b"\x00again")
    lone.machine.forgotten_at = 4
    lone.wait(20)
    assert Storage(lone.disk, 65536, lambda: b"saltsalt").load().entries[-1].command == b"\x00again"
    lone.wait(15)
    assert all(name.startswith("snapshot") for name in on_disk(lone, b"again"))


def test_a_purge_ends_after_a_restart_in_its_middle_although_no_entry_follows() -> None:
    world = World(1, 3)
    world.run(5.0)
    write(world)
    host = next(host for host in world.hosts.values() if host is not world.leader())
    assert host.server is not None
    host.server.make_snapshot()
    world.run(1.0)
    host.server.storage.begin_file()
    host.crash()
    host.start()
    host.machine.forgotten_at = host.machine.applied

    world.run(70.0)

    assert len([name for name in host.disk.names() if name.startswith("log-")]) == 1


def test_without_secrets_a_small_log_stays_as_it_is() -> None:
    lone = lone_with(OTHER)
    before = lone.disk.names()
    lone.wait(60)
    assert lone.disk.names() == before


def test_a_slow_snapshot_is_not_begun_again() -> None:
    lone = lone_with(SECRET, OTHER)
    slow = Slow()
    lone.server.around = replace(lone.server.around, bulk=slow)
    lone.machine.forgotten_at = 3
    lone.wait(20)
    assert slow.jobs == 1


class Slow:
    """A disk that has not written a snapshot yet."""

    def __init__(self) -> None:
        self.jobs = 0

    def submit[T](self, work: Callable[[], T], done: Callable[[T | Exception], None]) -> None:
        del work, done
        self.jobs += 1


@pytest.mark.parametrize("trouble", ["is off", "waits to be replaced", "has no room"])
def test_no_older_snapshot_is_kept_for_a_server_that_cannot_take_it(trouble: str) -> None:
    world = World(1, 3)
    world.run(5.0)
    write(world)
    leader = world.leader()
    assert leader is not None
    assert leader.server is not None
    away = next(host for host in world.hosts.values() if host is not leader)
    away.crash()
    write(world, 300)
    if trouble == "waits to be replaced":
        world.newcomer(away.name)
    elif trouble == "has no room":
        away.start()
        away.disk.full = True
    write(world, 2)

    leader.machine.forgotten_at = leader.server.last_applied
    world.run(40.0)

    assert leader.server.snapshot is not None
    assert leader.server.snapshot.index == leader.machine.forgotten_at
    snapshots = [name for name in leader.disk.names() if name.startswith("snapshot")]
    assert snapshots == [leader.server.snapshot.name]


def test_a_server_that_is_silent_for_long_while_it_installs_a_snapshot_needs_no_second() -> None:
    world = World(1, 3)
    world.run(5.0)
    leader = world.leader()
    assert leader is not None
    slow = next(host for host in world.hosts.values() if host is not leader)
    slow.crash()
    write(world, 100)
    slow.start()
    restore = slow.machine.restore

    def restore_slowly(chunks: Iterator[bytes]) -> None:
        restore(chunks)
        slow.paused_until = world.now + 45.0

    with patch.object(slow.machine, "restore", side_effect=restore_slowly) as restored:
        write(world, 500)
        world.run(1.0)

    assert (restored.call_count, slow.machine.applied) == (1, leader.machine.applied)


@pytest.mark.parametrize("waited_s", [0, 7], ids=["before the purge", "during the purge"])
def test_a_secret_leaves_a_log_that_a_new_leader_has_shortened(waited_s: int) -> None:
    lone = lone_with(SECRET, OTHER)
    lone.machine.rows, lone.machine.forgotten_at = lone.machine.rows[1:], 3
    lone.say("s2", Append(1, 3, 1, 3, 1, [(1, b"\x00never committed")] * 9))
    lone.write()
    lone.wait(waited_s)

    lone.say("s3", Append(2, 3, 1, 4, 1, [(2, b"\x00instead")]))
    lone.wait(7)

    assert on_disk(lone, b"hunter2") == []
    assert Storage(lone.disk, 65536, lambda: b"saltsalt").load().last == (4, 2)


def test_a_secret_that_replaces_entries_during_a_purge_gets_its_own() -> None:
    lone = lone_with(OTHER)
    lone.machine.forgotten_at = 2
    lone.say("s2", Append(1, 2, 1, 2, 1, [(1, b"\x00never committed")] * 2))
    lone.wait(7)

    lone.say("s3", Append(2, 2, 1, 3, 1, [(2, SECRET), (2, b"\x00delete it")]))
    lone.write()
    lone.machine.rows, lone.machine.forgotten_at = lone.machine.rows[:1], 4
    lone.say("s3", Append(2, 4, 2, 4, 1, []))
    lone.wait(40)

    assert on_disk(lone, b"hunter2") == []


def test_a_purge_on_a_full_disk_does_not_end_a_server_that_crashed_in_the_previous_one() -> None:
    """The crash may leave a log file without a frame, whose name the next one takes."""
    outcomes = set()
    for operations in range(1, 7):
        lone = lone_with(SECRET)
        lone.disk.cut_after = operations
        with pytest.raises(PowerCut):
            lone.server.storage.begin_file()
        lone.disk.cut_after = None
        lone = Lone(disk=lone.disk)
        lone.machine.forgotten_at, lone.disk.full = 2, True
        lone.wait(5.5)
        lone.disk.full = False

        append(lone, 2, 1, OTHER)

        outcomes.add((lone.server.failure, Lone(disk=lone.disk).server.journal.last_index))
    assert outcomes == {(None, 3)}


def test_an_idle_server_that_restarts_with_a_log_without_entries_purges_once() -> None:
    lone = lone_with(SECRET, OTHER)
    lone.machine.forgotten_at = 3
    lone.wait(7)
    lone = Lone(disk=lone.disk)
    lone.machine.forgotten_at = 3  # as the real state has it after every restore
    lone.wait(7)
    before = lone.disk.names()

    lone.wait(35)

    assert lone.disk.names() == before
