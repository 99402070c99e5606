"""An empty server waits under the name of a member until `orbctl server replace` is run."""

import pytest

from tests.raft.test_founding import write
from tests.raft.world import World


@pytest.mark.parametrize("missed", [0, 300], ids="{} writes missed".format)
@pytest.mark.parametrize("seed", range(3))
def test_it_receives_the_data_only_once_it_is_added(seed: int, missed: int) -> None:
    """With the data it would take itself for the member that has lost its folder, and stop."""
    world = World(seed, 3)
    world.run(5.0)
    write(world)
    leader = world.leader()
    assert leader is not None
    assert leader.server is not None
    old = next(host for host in world.hosts.values() if host is not leader)
    old.crash()
    write(world, missed)
    world.run(2.0)

    new = world.newcomer(old.name)
    world.run(10.0)

    assert new.server is not None
    assert (new.server.config, new.machine.rows) == ({}, [])
    assert leader.server.has_lost_folder(old.name)

    server = leader.server
    server.propose_config(server.without(old.name), lambda _result, _error: None)
    world.run(1.0)
    server.propose_config(server.with_learner(new.name, "new:1"), lambda _result, _error: None)
    world.run(5.0)

    assert new.machine.rows == leader.machine.rows
    assert server.with_voter(new.name)[new.name].identity == new.server.identity
