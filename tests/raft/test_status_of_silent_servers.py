"""What the status of a log says of servers that are silent or far behind."""

import asyncio
import random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from controlplane.api.agreement import why_not_here
from controlplane.api.servers import heir_of
from controlplane.config import ServerConfig
from controlplane.raft.owner import ClusterLog
from controlplane.server import _open
from controlplane.state.machine import Machine
from orb.errors import NotLeader
from tests.factories import NOW, a_node
from tests.raft.test_busy_servers import settled, stall


def log_of(world, host, heard=()):
    """A log whose server is simulated."""
    transport = Mock(configured=dict.fromkeys(world.hosts), connected=host.server.around.connected)
    transport.certificate_ends.return_value = None
    transport.wrong_dates.return_value = ""
    transport.greetings.dropped_by.return_value = []
    log = ClusterLog(Mock(), "", transport, Mock(), [])
    log._server, log._loop = host.server, SimpleNamespace(time=host.server.around.clock)
    log._opened_at, log._heard = 0, {one.name: log._loop.time() for one in heard}
    return log


def status_of(world, host, heard=()):
    return log_of(world, host, heard).status()


def followers(world, leader):
    return [host for _, host in sorted(world.hosts.items()) if host is not leader]


@pytest.mark.parametrize("silent", ["leader", "followers"])
@pytest.mark.parametrize(
    ("nodes", "seconds", "is_well"), [(100, 1.5, False), (1_000, 2.8, True), (1_000, 4.2, False)]
)
async def test_silent_servers_count_until_the_grace_ends(silent, nodes, seconds, is_well):
    world, leader = settled(1, nodes)
    asked = followers(world, leader)[0] if silent == "leader" else leader
    stall(world, [host for host in world.hosts.values() if host is not asked], 60)
    world.run(seconds)
    status = status_of(world, asked)
    others = [one.healthy for one in status.members if one.name != asked.name]
    assert [status.quorum, *others] == [is_well] * 3


async def test_a_follower_that_has_ended_gets_no_grace():
    world, leader = settled(1, 1_000)
    ended, _ = followers(world, leader)
    ended.crash()
    world.run(1.5)
    members = status_of(world, leader).members
    assert [one.name for one in members if not one.healthy] == [ended.name]


async def test_a_leader_prefers_an_heir_that_needs_no_grace():
    world, leader = settled(1, 1_000)
    hung, other = followers(world, leader)
    stall(world, [hung], 60)
    world.run(1.5)
    assert heir_of(status_of(world, leader), NOW) == other.name


async def test_a_follower_needs_a_snapshot_until_it_has_received_one():
    world, leader = settled(1, 3)
    away, _ = followers(world, leader)
    away.crash()
    lacking = leader.server.journal.last_index
    for _ in range(500):
        world.propose(leader)
        world.run(0.02)
    assert leader.server.journal.term_at(lacking) is None
    away.start()
    seen = []
    for _ in range(300):
        world.run(0.01)
        seen.append([one.name for one in status_of(world, leader).members if one.needs_snapshot])
    assert [away.name] in seen
    assert seen[-1] == []


async def test_the_grace_of_a_server_follows_the_number_of_its_nodes(contexts, tmp_path):
    machine = Machine()
    config = ServerConfig(name="s1", data=tmp_path, certs=tmp_path)
    log = _open(config, machine, contexts["s1"], random.Random(1))
    try:
        assert log._server.around.grace_s() == 0
        machine.state.nodes.update({f"n{number}": a_node(f"n{number}") for number in range(600)})
        assert log._server.around.grace_s() == pytest.approx(1.5)
    finally:
        await log._close()


async def test_an_election_after_the_grace_is_not_reported_as_one_that_fails():
    world, leader = settled(1, 1_000)
    stall(world, [leader], 60)
    errors, others = set(), followers(world, leader)
    for _ in range(2_500):
        world.run(0.002)  # an election may take only a few milliseconds
        statuses = [status_of(world, host, heard=others) for host in others]
        errors |= {type(why_not_here(one)) for one in statuses if one.leader is None}
    assert errors == {NotLeader}


async def test_a_watcher_hears_of_the_return_of_a_majority_whose_loss_no_step_has_seen():
    world, leader = settled(1, 3)
    log = log_of(world, leader)
    log._tell_watchers()
    changes = log.changes()
    for one in leader.server.progress.values():
        one.heard_at -= 60  # other work has held up the loop
    assert not (await anext(changes)).quorum
    for one in leader.server.progress.values():
        one.heard_at += 60
    log._tell_watchers()
    async with asyncio.timeout(0):
        assert (await anext(changes)).quorum
    await changes.aclose()
