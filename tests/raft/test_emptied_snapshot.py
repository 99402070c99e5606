"""Another program empties or deletes the snapshot that a leader sends."""

import pytest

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


@pytest.mark.parametrize("content", [b"", None], ids=["emptied", "deleted"])
def test_it_is_written_again_if_nothing_commits_without_the_follower(content: bytes | None) -> None:
    world = World(1, 3)
    world.run(5.0)
    leader = leader_of(world)
    away, other = others(world, leader)
    away.crash()
    write(world, 100)
    assert leader.server is not None
    leader.server.make_snapshot()
    world.run(40.0)
    (name,) = (name for name in leader.disk.names() if name.startswith("snapshot-"))
    leader.disk.replace(name, content)

    other.crash()
    away.start()
    world.run(15.0)

    assert away.machine.rows == leader.machine.rows
