"""Another program empties or deletes the snapshot that a leader sends."""

import pytest
from msgspec import msgpack

from orb.errors import StorageDamaged
from tests.raft.file_faults import loaded
from tests.raft.test_founding import write
from tests.raft.test_stop_without_files import data_files, kept_files, put_in_place
from tests.raft.test_trouble import leader_of, others
from tests.raft.world import Host, World


def test_the_follower_gets_the_next_one() -> None:
    world = World(1, 3)
    world.run(5.0)
    leader = leader_of(world)
    away = others(world, leader)[0]
    away.crash()
    write(world, 100)
    world.run(40.0)
    (name,) = (name for name in leader.disk.names() if name.startswith("snapshot-"))
    leader.disk.truncate(name, 0)
    away.start()
    world.run(3.0)

    write(world, 2)
    world.run(15.0)

    assert away.machine.rows == leader.machine.rows


def with_older_backup(world: World) -> tuple[Host, Host, Host, dict[str, bytes]]:
    """The leader, a stopped follower that needs its snapshot, the third, and a backup."""
    world.run(5.0)
    leader = leader_of(world)
    away, other = others(world, leader)
    away.crash()
    write(world, 100)
    backup = data_files(leader.disk)
    write(world, 100)
    world.run(40.0)
    return leader, away, other, backup


def test_a_backup_in_its_place_stays_whole_and_a_restart_serves_the_follower() -> None:
    world = World(1, 3)
    leader, away, other, backup = with_older_backup(world)
    put_in_place(leader.disk, backup)
    away.start()
    world.run(3.0)

    assert leader.server is not None
    leader.server.store_lost_files()
    leader.crash()
    other.crash()
    leader.start()
    world.run(15.0)

    assert kept_files(leader.disk) == backup
    assert away.machine.rows == leader.machine.rows


def with_follower_behind(world: World) -> tuple[Host, Host]:
    """The leader and a stopped follower that needs its snapshot. The third server is stopped."""
    world.run(5.0)
    leader = leader_of(world)
    away, other = others(world, leader)
    away.crash()
    write(world, 100)
    world.run(40.0)
    other.crash()
    return leader, away


def snapshot_file(host: Host) -> str:
    (name,) = (name for name in host.disk.names() if name.startswith("snapshot-"))
    return name


@pytest.mark.parametrize("is_current", [False, True], ids=["older", "current"])
@pytest.mark.parametrize("content", [b"", None], ids=["emptied", "deleted"])
def test_it_is_written_again_if_nothing_commits_without_the_follower(content, is_current) -> None:
    world = World(1, 3)
    leader, away = with_follower_behind(world)
    if is_current:
        leader.server.make_snapshot()
    world.run(1.0)
    assert (leader.server.snapshot.index == leader.server.last_applied) == is_current
    leader.disk.replace(snapshot_file(leader), content)

    away.start()
    world.run(15.0)

    assert away.machine.rows == leader.machine.rows


def test_the_transfer_begins_again_if_the_new_file_is_shorter_than_the_part_that_was_sent() -> None:
    world = World(1, 3)
    leader, away = with_follower_behind(world)
    chunks, padding = list(leader.machine.snapshot()), [msgpack.encode([])] * 50_000
    sizes = iter([chunks + padding, chunks])
    leader.machine.snapshot = lambda: next(sizes, chunks)
    leader.server.make_snapshot()
    world.run(1.0)
    name = snapshot_file(leader)
    half = leader.disk.size(name) // 2
    leader.disk.truncate(name, half)

    away.start()
    world.run(15.0)

    assert (snapshot_file(leader), leader.disk.size(name) < half) == (name, True)
    assert away.machine.rows == leader.machine.rows


@pytest.mark.parametrize("waiting", [0, 3], ids=["idle", "with waiting writes"])
@pytest.mark.parametrize("has_backup", [False, True], ids=["emptied", "a backup in its place"])
def test_a_leader_without_any_file_serves_the_follower_that_it_needs(has_backup, waiting) -> None:
    world = World(1, 3)
    leader, away, other, backup = with_older_backup(world)
    backup = backup if has_backup else {}
    other.crash()
    for _ in range(waiting):
        world.propose(leader)
    world.run(0.2)
    put_in_place(leader.disk, backup)

    away.start()
    world.run(40.0)
    write(world, 2)
    world.run(70.0)

    assert len(leader.machine.rows) == 202 + waiting
    assert away.machine.rows == leader.machine.rows
    assert kept_files(leader.disk) == backup
    leader.crash()
    leader.start()
    world.run(15.0)
    assert leader.machine.rows == away.machine.rows


def test_that_snapshot_does_not_hide_the_loss_of_entries_that_came_after_it() -> None:
    world = World(1, 3)
    leader, away = with_follower_behind(world)
    world.propose(leader)
    world.run(0.2)
    put_in_place(leader.disk, {})
    away.disk.full = True
    away.start()
    world.run(40.0)
    assert leader.disk.size(snapshot_file(leader))

    with pytest.raises(StorageDamaged):
        loaded(leader.disk)


def test_a_backup_that_comes_while_a_purge_waits_for_a_commit_is_kept() -> None:
    world = World(1, 3)
    leader, away, other, backup = with_older_backup(world)
    other.crash()
    world.propose(leader)
    away.disk.full = True
    away.start()
    leader.machine.forgotten_at = leader.machine.applied
    world.run(40.0)
    assert leader.server._closed_at > leader.server.last_applied
    put_in_place(leader.disk, backup)

    away.disk.full = False
    world.run(80.0)

    assert away.machine.rows == leader.machine.rows
    assert kept_files(leader.disk) == backup
