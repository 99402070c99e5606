"""A new server gets its vote only when it has the data, however few entries that is."""

import pytest

from controlplane.raft.core import Phase
from controlplane.raft.server import Server
from orb.errors import Conflict
from tests.raft.test_trouble import leader_of, others, remove
from tests.raft.world import Host, World


def with_slow_learner(world: World, entries: int, *, is_successor: bool) -> tuple[Server, Host]:
    world.run(5.0)
    leader, name = leader_of(world), None
    for _ in range(entries):
        world.propose(leader)
        world.run(0.01)
    if is_successor:
        name = others(world, leader)[0].name
        remove(leader, name)
    world.run(1.0)
    new, server = world.newcomer(name), leader.server
    new.slow = 20.0
    assert server is not None
    server.propose_config(server.with_learner(new.name, "new:1"), lambda _result, _error: None)
    return server, new


@pytest.mark.parametrize("is_successor", [False, True], ids=["new name", "former name"])
@pytest.mark.parametrize("entries", [30, 200], ids=["from the log", "from a snapshot"])
def test_a_learner_has_not_caught_up_before_it_has_the_data(entries, is_successor) -> None:
    world = World(3, 3)
    server, new = with_slow_learner(world, entries, is_successor=is_successor)
    added_at = server.config_index
    for _ in range(2_000):
        if server.stored_by(new.name) >= added_at:
            break
        with pytest.raises(Conflict):
            server.with_voter(new.name)
        assert server.behind(new.name) is None, "orbctl would remove the server that it replaces"
        world.run(0.01)
    world.run(1.0)
    assert server.with_voter(new.name)[new.name].votes
    assert server.behind(new.name) == 0


@pytest.mark.parametrize(("field", "value"), [("disk_full", True), ("phase", Phase.SNAPSHOT)])
def test_a_learner_that_cannot_store_the_next_entry_gets_no_vote(field, value) -> None:
    world = World(3, 3)
    server, new = with_slow_learner(world, 0, is_successor=False)
    world.run(2.0)
    setattr(server.progress[new.name], field, value)
    with pytest.raises(Conflict, match="has not stored"):
        server.with_voter(new.name)
