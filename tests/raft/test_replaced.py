"""An empty server waits under the name of a member until `orbctl server replace` is run."""

import pytest

from controlplane.raft.greetings import Greetings
from controlplane.raft.messages import AppendReply
from controlplane.raft.snapshots import MemberRecord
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


def test_a_snapshot_with_a_replacement_does_not_pass_on_the_old_identity() -> None:
    """The follower has never seen a configuration without that name, and may lead next."""
    world = World(0, 3)
    world.run(5.0)
    old = world.leader()
    assert old is not None
    server = next(host.server for host in world.hosts.values() if host is not old)
    assert server is not None
    replaced = {**server.config, old.name: MemberRecord("new:1", votes=False)}
    server.config_restored(server.journal.last_index, replaced)
    assert server.newly_known() is None


def test_the_greeting_of_a_removed_server_stays_known_if_its_successor_never_came() -> None:
    greetings = Greetings()
    greetings.note("s2", greetings.hello("old", "old:1"))
    greetings.note_removal("s2", "old")
    greetings.note_removal("s2", "")
    assert greetings.is_of_removed("s2")


def test_a_late_answer_does_not_count_for_a_successor_that_is_reached_but_silent() -> None:
    """As when the old server has hung, and a firewall drops the connections of the new one."""
    world = World(0, 3)
    world.run(5.0)
    leader = world.leader()
    assert leader is not None
    assert leader.server is not None
    server, old = leader.server, next(one for one in world.hosts.values() if one is not leader)
    identity = server.config[old.name].identity
    late = AppendReply(server.term, True, server.commit_index, server.read_round, 0, 0)  # noqa: FBT003 - a record
    old.crash()
    server.propose_config(server.without(old.name), lambda _result, _error: None)
    server.barrier(lambda _error: None)  # as the API does before each change
    world.run(1.0)
    server.propose_config(server.with_learner(old.name, "new:1"), lambda _result, _error: None)
    new = world.newcomer(old.name)

    server.receive(old.name, identity, late)
    assert server.newly_known() is None
    world.run(5.0)
    assert new.server is not None
    assert server.config[new.name].identity == new.server.identity
