"""Another program empties the snapshot that a leader sends."""

from tests.raft.test_founding import write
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
