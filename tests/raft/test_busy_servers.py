"""Servers of a large cluster wait longer for one that is connected, but silent."""

import pytest

from controlplane.pace import election_grace_s
from orb.errors import Unavailable
from tests.raft.faults import run_seed
from tests.raft.world import World

SEEDS = range(5)


def settled(seed, nodes):
    world = World(seed)
    world.grace_s = election_grace_s(nodes)
    world.run(3)
    return world, world.leader()


def stall(world, hosts, seconds):
    for host in hosts:
        host.paused_until = world.now + seconds


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("who", ["leader", "followers"])
@pytest.mark.parametrize(("nodes", "stays"), [(100, False), (1_000, True)])
def test_a_stall_causes_an_election_only_in_a_small_cluster(seed, who, nodes, stays):
    world, leader = settled(seed, nodes)
    term, others = leader.server.term, [one for one in world.hosts.values() if one is not leader]
    stall(world, [leader] if who == "leader" else others, 2.8)
    world.run(8)
    assert (world.leader().server.term == term) is stays


@pytest.mark.parametrize("seed", SEEDS)
def test_a_leader_that_has_ended_gets_no_grace(seed):
    world, leader = settled(seed, 5_000)
    leader.crash()
    world.run(2)
    assert world.leader() not in {None, leader}


@pytest.mark.parametrize("seed", SEEDS)
def test_a_leader_that_hangs_is_replaced_after_the_grace(seed):
    world, leader = settled(seed, 5_000)
    stall(world, [leader], 60)
    world.run(5)
    assert world.leader() not in {None, leader}


@pytest.mark.parametrize("seed", SEEDS)
def test_a_server_that_has_lost_the_busy_leader_gets_no_vote(seed):
    world, leader = settled(seed, 1_000)
    term, other = leader.server.term, min(set(world.hosts) - {leader.name})
    world.blocked = {(leader.name, other), (other, leader.name)}
    world.run(5)
    stall(world, [leader], 2.8)
    world.run(8)
    assert world.leader().server.term == term


def test_a_write_waits_for_busy_followers():
    world, leader = settled(1, 1_000)
    stall(world, [one for one in world.hosts.values() if one is not leader], 2.8)
    world.run(2)
    before = leader.server.commit_index
    world.propose(leader)
    world.run(2)
    assert leader.server.commit_index == before + 1


def test_a_leader_whose_followers_hang_steps_down():
    world, leader = settled(1, 5_000)
    stall(world, [one for one in world.hosts.values() if one is not leader], 60)
    world.run(5.2)
    assert world.leader() is None


@pytest.mark.parametrize("seed", SEEDS)
def test_the_guarantees_hold_under_faults(seed):
    assert run_seed(seed, 10, pace_s=0.15, grace_s=election_grace_s(5_000))["acknowledged"] > 0


@pytest.mark.parametrize("seed", SEEDS)
def test_followers_that_stood_still_do_not_give_the_grace_twice(seed):
    world, leader = settled(seed, 5_000)
    stall(world, [leader], 60)
    world.run(0.1)
    stall(world, [one for one in world.hosts.values() if one is not leader], 5)
    world.run(7.5)
    assert world.leader() not in {None, leader}


def test_a_new_leader_lets_clients_repeat_a_change_that_needs_a_busy_server():
    world, old = settled(1, 1_000)
    heir, busy = (one for one in world.hosts.values() if one is not old)
    stall(world, [busy], 2)
    old.server.transfer_to(heir.name)
    world.run(1)
    with pytest.raises(Unavailable, match=f"would need {busy.name}"):
        heir.server.change(heir.server.without(old.name))
    world.run(2)
    heir.server.change(heir.server.without(old.name))
