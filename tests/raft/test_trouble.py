"""Servers that die, fill up or are slow at a bad moment cost no majority, no room and no write."""

import errno
import random
from collections.abc import Callable
from dataclasses import replace

import pytest

from controlplane.raft.core import Kind, RaftState
from controlplane.raft.messages import Append, AppendReply, SnapshotChunk
from controlplane.raft.snapshots import INCOMING, OWN, Snapshots
from controlplane.raft.storage import FIRST_INDEX
from orb.errors import Conflict, StorageFull, Unavailable
from tests.raft.lone import Lone
from tests.raft.simdisk import SimDisk
from tests.raft.world import Host, World


class Failing(SimDisk):
    """A disk on which one file cannot be synced."""

    bad = ""

    def sync(self, name: str) -> None:
        if name == self.bad:
            raise OSError(errno.EIO, "input/output error")
        super().sync(name)


def others(world: World, host: Host) -> list[Host]:
    return [one for one in world.hosts.values() if one is not host]


def leader_of(world: World) -> Host:
    found = world.leader()
    assert found is not None
    return found


def remove(host: Host, name: str) -> None:
    assert host.server is not None
    host.server.propose_config(host.server.without(name), lambda _result, _error: None)


def test_a_new_leader_counts_nobody_who_has_not_answered_it() -> None:
    world = World(5, 3)
    world.run(5.0)
    old = leader_of(world)
    heir, dead = others(world, old)
    dead.crash()
    world.run(5.0)
    assert old.server is not None
    old.server.transfer_to(heir.name)
    while world.leader() is not heir:
        world.run(0.001)
    assert heir.server is not None
    refusals = set()
    for _ in range(100):
        with pytest.raises((Conflict, Unavailable)) as caught:
            remove(heir, old.name)
        refusals.add(type(caught.value))
        world.run(0.01)
    assert refusals == {Conflict, Unavailable}
    remove(heir, dead.name)


def test_a_change_that_needs_a_briefly_silent_server_may_be_repeated() -> None:
    """Clients repeat a request after Unavailable, and give up after Conflict."""
    world = World(5, 3)
    world.run(5.0)
    leader = leader_of(world)
    silent, other = others(world, leader)
    silent.crash()
    for _ in range(4):
        world.run(0.7)
        with pytest.raises(Unavailable, match=f"would need {silent.name}, which does not answer"):
            remove(leader, other.name)
    silent.start()
    world.run(2.0)
    remove(leader, other.name)


def test_a_server_that_cannot_write_is_no_part_of_what_must_be_left() -> None:
    world = World(5, 3)
    world.run(5.0)
    leader = leader_of(world)
    full, other = others(world, leader)
    full.disk.full = True
    for _ in range(10):
        world.propose(leader)
        world.run(0.2)
    with pytest.raises(Conflict, match=rf"only 1 of the 2 .* \(full: {full.name}\)"):
        remove(leader, other.name)
    remove(leader, full.name)


@pytest.mark.parametrize(("servers", "sync_s"), [(3, 0.6), (3, 2.0), (1, 1.5)])
def test_with_a_slow_disk_a_leader_is_found_all_the_same(servers: int, sync_s: float) -> None:
    world = World(7, servers)
    world.run(5.0)
    old = leader_of(world)
    old.crash()
    if servers == 1:
        old.start()
    for host in world.hosts.values():
        host.slow = sync_s / 0.0025
    started = world.now
    while world.leader() is None and world.now < started + 60:
        world.run(0.1)
    assert world.leader() is not None


def filled(lone: Lone, count: int) -> list[object]:
    """Propose as many entries of some size; what came of each."""
    told: list[object] = []
    for number in range(count):
        entry = b"%08d" % (len(lone.machine.rows) + number + 1) + bytes(4_000)
        try:
            lone.server.propose(entry, lambda _result, error: told.append(error))
        except StorageFull as error:
            told.append(error)
        lone.wait(0.02)
    return told


def small(disk: SimDisk) -> Lone:
    """A server that makes a snapshot after ten entries or so."""
    lone = Lone(1, disk)
    lone.server.settings = replace(lone.server.settings, snapshot_every_bytes=40_000)
    lone.machine.snapshot = lambda: iter([b"state"])  # type: ignore[method-assign]
    lone.wait(2.0)
    assert lone.server.state == RaftState.LEADER
    return lone


def test_a_snapshot_that_fails_leaves_nothing_behind_and_is_made_later() -> None:
    disk = Failing(random.Random(1))
    disk.bad = OWN
    lone = small(disk)
    assert filled(lone, 30) == [None] * 30
    assert lone.server.snapshot is None
    assert lone.server.snapshot_trouble == "input/output error"
    assert OWN not in disk.names()

    disk.bad = ""
    lone.wait(15.0)

    assert lone.server.snapshot is not None
    assert lone.server.snapshot_trouble == ""


def test_a_snapshot_is_begun_only_if_the_log_has_room_beside_it() -> None:
    asked: list[tuple[str, int]] = []

    class Small(SimDisk):
        def create(self, name: str, allocate: int = 0) -> None:
            asked.append((name, allocate))
            super().create(name, allocate)

    lone = small(Small(random.Random(1)))
    filled(lone, 30)
    first, second, *_ = [room for name, room in asked if name == OWN]
    assert lone.server.snapshot is not None
    assert (first, second > 2 * lone.server.settings.segment_bytes) == (0, True)
    assert lone.disk.size(lone.server.snapshot.name) < 1_000


def caught_up(world: World, away: Host, within_s: float, write: Callable[[], None]) -> bool:
    leader = leader_of(world)
    end = world.now + within_s
    while world.now < end:
        write()
        world.run(1 / 40)
        assert leader.server is not None
        if away.server and leader.server.last_applied - away.server.last_applied < 100:
            return True
    return False


def written_meanwhile(world: World) -> Host:
    """A server that was off while the others wrote so much that it needs a snapshot."""
    away = others(world, leader_of(world))[0]
    away.crash()
    for _ in range(1_000):
        world.propose(leader_of(world))
        world.run(0.003)
    return away


def test_a_snapshot_arrives_though_newer_ones_are_made_all_the_while() -> None:
    world = World(3, 3)
    world.run(5.0)
    away = written_meanwhile(world)
    away.start()
    assert caught_up(world, away, 20.0, lambda: world.propose(leader_of(world)))


@pytest.mark.parametrize("up_s", [2, 1.5], ids=["in the transfer", "also in the log behind it"])
def test_a_snapshot_arrives_though_its_connection_breaks_again_and_again(up_s: float) -> None:
    world = World(3, 3)
    world.run(5.0)
    away, leader = written_meanwhile(world), leader_of(world)
    away.slow = 10.0
    away.start()

    def write() -> None:
        is_broken = world.now % 3 > up_s
        world.blocked = {(leader.name, away.name), (away.name, leader.name)} if is_broken else set()
        world.propose(leader)

    assert caught_up(world, away, 30.0, write)


def test_a_snapshot_arrives_from_a_leader_that_needs_seconds_to_read_a_piece() -> None:
    world = World(3, 3)
    world.run(5.0)
    away = written_meanwhile(world)
    leader_of(world).slow = 200.0
    away.start()
    assert caught_up(world, away, 90.0, lambda: None)


def test_a_piece_that_cannot_be_read_is_read_again(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail_once(*_arguments: object) -> bytes:
        monkeypatch.undo()
        raise OSError(errno.EMFILE, "too many open files")

    world = World(3, 3)
    world.run(5.0)
    away = written_meanwhile(world)
    monkeypatch.setattr(Snapshots, "piece", fail_once)
    away.start()
    assert caught_up(world, away, 20.0, lambda: None)


def test_a_server_without_room_for_its_snapshot_says_so_and_gets_it_later() -> None:
    class Cramped(SimDisk):
        cramped = True

        def create(self, name: str, allocate: int = 0) -> None:
            if self.cramped and name == INCOMING:
                raise OSError(errno.ENOSPC, "no space left")
            super().create(name, allocate)

    world = World(3, 3)
    world.run(5.0)
    away = written_meanwhile(world)
    disk = away.disk
    disk.__class__ = Cramped
    away.start()
    world.run(5.0)
    leader = leader_of(world).server
    assert leader is not None
    assert leader.progress[away.name].disk_full

    disk.__class__ = SimDisk
    assert caught_up(world, away, 20.0, lambda: None)
    world.run(1.0)
    assert not leader.progress[away.name].disk_full


def test_a_snapshot_that_was_sent_leaves_the_disk_once_there_is_a_newer_one() -> None:
    world = World(3, 3)
    world.run(5.0)
    away = written_meanwhile(world)
    away.start()
    assert caught_up(world, away, 20.0, lambda: world.propose(leader_of(world)))
    for _ in range(200):
        world.propose(leader_of(world))
        world.run(0.01)
    world.run(1.0)
    kept = [
        [name for name in host.disk.names() if "snapshot-" in name] for host in others(world, away)
    ]
    assert [len(names) for names in kept] == [1, 1]


def test_older_snapshots_that_a_killed_server_has_left_go_when_it_starts() -> None:
    lone = small(SimDisk(random.Random(1)))
    filled(lone, 30)
    newest = lone.server.snapshot
    assert newest is not None
    older = replace(newest, index=newest.index - 1).name
    lone.disk.create(older)
    assert Snapshots(lone.disk).load() == newest
    assert older not in lone.disk.names()


def test_a_snapshot_without_room_at_its_sync_leaves_no_file() -> None:
    class Late(SimDisk):
        def sync(self, name: str) -> None:
            if name == INCOMING:
                raise OSError(errno.ENOSPC, "no space left")
            super().sync(name)

    world = World(3, 3)
    world.run(5.0)
    away = written_meanwhile(world)
    away.disk.__class__ = Late
    away.start()
    world.run(5.0)
    assert away.server is not None
    while not away.server.lacks_room:
        world.run(0.1)
    assert INCOMING not in away.disk.names()


def test_no_majority_is_left_to_a_server_that_still_needs_a_snapshot() -> None:
    """Some file systems find only at the end of each transfer that they have no room."""

    class Late(SimDisk):
        def sync(self, name: str) -> None:
            if name == INCOMING:
                raise OSError(errno.ENOSPC, "no space left")
            super().sync(name)

    world = World(3, 3)
    world.run(5.0)
    away = written_meanwhile(world)
    away.disk.__class__ = Late
    away.start()
    world.run(1.0)
    leader = leader_of(world)
    (other,) = (one for one in others(world, leader) if one is not away)
    for _ in range(100):
        with pytest.raises((Conflict, Unavailable)):
            remove(leader, other.name)
        world.run(0.05)

    away.disk.__class__ = SimDisk
    world.run(5.0)
    remove(leader, other.name)


def test_a_server_that_needs_no_snapshot_any_more_does_not_count_as_full() -> None:
    """The next leader may still have the entries that it lacks, and may need it for a majority."""

    class Cramped(SimDisk):
        def create(self, name: str, allocate: int = 0) -> None:
            if name == INCOMING:
                raise OSError(errno.ENOSPC, "no space left")
            super().create(name, allocate)

    lone = Lone(disk=Cramped(random.Random(1)))

    def is_full_after(peer: str, message: Append) -> list[bool]:
        lone.take_sent()
        lone.say(peer, message)
        lone.write()
        return [one.full for _, one in lone.take_sent() if isinstance(one, AppendReply)]

    lone.say("s2", SnapshotChunk(1, 50, 1, 0, 1_000, b"piece"))
    lone.write()
    assert is_full_after("s2", Append(1, 0, 0, 50, 0, [])) == [True]
    assert is_full_after("s3", Append(2, FIRST_INDEX, 0, 0, 0, [])) == [False]


def test_a_member_that_a_former_cluster_stops_is_told_how_to_keep_its_own() -> None:
    lone = Lone()
    lone.say("s2", Append(5, FIRST_INDEX, 0, 2, 0, [(5, bytes([Kind.NO_OP]))]))
    lone.say("s9", Append(6, 2, 1, 2, 0, []))
    assert lone.server.failure is not None
    assert lone.server.failure.remedy == (
        "if s9 is left over from a former cluster, stop the servers of that one for good and start "
        "s1 again. Otherwise, to keep the data of s1, stop all other servers for good, run "
        "`orb-server recover` on s1, then start s1; to keep theirs, empty the folder of s1, start "
        "it with `join`, and run `orbctl server replace s1 s1=HOST` (without a majority there, "
        "see `orb-server recover` in docs/install.md)"
    )
