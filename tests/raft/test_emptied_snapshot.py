"""Another program empties the snapshot that a leader sends."""

from tests.raft.test_founding import write
from tests.raft.test_stop_without_files import data_files, kept_files, put_in_place
from tests.raft.test_trouble import leader_of, others
from tests.raft.world import World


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


def test_a_backup_in_its_place_stays_whole_and_a_restart_serves_the_follower() -> None:
    world = World(1, 3)
    world.run(5.0)
    leader = leader_of(world)
    away, other = others(world, leader)
    away.crash()
    write(world, 100)
    backup = data_files(leader.disk)
    write(world, 100)
    world.run(40.0)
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
