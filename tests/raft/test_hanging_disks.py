"""A server whose disk hangs still answers. It is reported, and no majority is left to it."""

import asyncio
from pathlib import Path

import pytest

from controlplane.raft import owner
from controlplane.raft.snapshots import Configuration
from controlplane.raft.trial_write import try_disks
from orb.errors import Conflict, Unavailable
from tests.raft.test_owner import S2, Contexts, one_server, running
from tests.raft.test_trouble import leader_of, others
from tests.raft.world import Host, World
from tests.sharing import free_ports
from tests.virtual_time import run

HANGS = 1e9


def idle() -> tuple[World, Host, Host, Host]:
    """A world, its leader and its followers."""
    world = World(5, 3)
    world.run(5.0)
    leader = leader_of(world)
    one, other = others(world, leader)
    return world, leader, one, other


def try_without(world: World, gone: Host) -> None:
    server = leader_of(world).server
    assert server is not None

    async def story() -> None:
        trial = asyncio.ensure_future(try_disks(server, server.without(gone.name)))
        while not trial.done():
            await asyncio.sleep(0.01)
            world.run(0.02)
        await trial

    run(story())


def stuck(world: World) -> list[str]:
    server = leader_of(world).server
    assert server is not None
    return [name for name in world.hosts if server.is_stuck(name)]


@pytest.mark.parametrize("leads", [False, True])
def test_a_change_may_not_need_a_disk_that_hangs(*, leads: bool) -> None:
    world, leader, follower, other = idle()
    hanging = leader if leads else follower
    hanging.slow = HANGS
    with pytest.raises(Conflict, match=f"a majority would need {hanging.name}, which has not"):
        try_without(world, other)
    world.run(2.0)
    assert hanging.server is not None
    assert hanging.server.is_stuck(hanging.name)
    assert stuck(world) == ([] if leads else [hanging.name])  # another server leads by now
    try_without(world, hanging)


def test_a_trial_does_not_count_if_the_members_change_meanwhile() -> None:
    """The server that was removed first stores nothing any more, but its disk is not to blame."""
    world = World(5, 4)
    world.run(5.0)
    server = leader_of(world).server
    assert server is not None
    hanging, first, second = others(world, leader_of(world))
    hanging.slow = HANGS
    world.at(0.0, lambda: server.propose_config(server.without(first.name), lambda *_: None))
    with pytest.raises(Unavailable, match="another change of the servers"):
        try_without(world, second)


def acknowledged(world: World, writes: int) -> int:
    """How many of these writes succeed; ten are made in a second."""
    before = world.counts["acknowledged"]
    for _ in range(writes):
        world.propose(leader_of(world))
        world.run(0.1)
    return world.counts["acknowledged"] - before


def test_a_leader_whose_disk_hangs_hands_over_before_its_log_is_full(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("controlplane.raft.server.LOG_BYTES_MAX", 100_000)
    world, leader, _, _ = idle()
    leader.slow = HANGS
    acknowledged(world, 400)
    assert acknowledged(world, 10) == 10


def test_a_follower_gets_its_snapshot_although_the_disk_of_the_leader_hangs() -> None:
    world, leader, away, _ = idle()
    away.crash()
    acknowledged(world, 300)
    leader.slow = HANGS
    away.start()
    acknowledged(world, 100)
    assert acknowledged(world, 10) == 10


@pytest.mark.parametrize("is_dead", [False, True])
def test_a_leader_whose_disk_hangs_stays_if_no_other_could_be_elected(*, is_dead: bool) -> None:
    world, leader, follower, _ = idle()
    leader.slow = follower.slow = HANGS
    if is_dead:
        follower.crash()
    acknowledged(world, 200)
    assert world.leader() is leader


def test_slow_disks_and_a_dead_server_do_not_hang() -> None:
    world, leader, slow, dead = idle()
    leader.slow = slow.slow = 1.0 / 0.004
    dead.crash()
    for _ in range(100):
        world.propose(leader)
        world.run(0.2)
        assert stuck(world) == []
    try_without(world, dead)


async def test_the_members_stay_if_the_trial_fails(
    contexts: Contexts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fails(_server: object, _config: Configuration) -> None:
        raise Conflict("it hangs")

    monkeypatch.setattr(owner, "try_disks", fails)
    port, other = free_ports(2)
    log, _ = one_server(contexts, tmp_path, port)
    async with running(log):
        with pytest.raises(Conflict, match="it hangs"):
            await log.add_learner(S2, f"127.0.0.1:{other}")
        assert [member.name for member in log.status().members] == ["s1"]
