"""A server whose disk hangs still answers. It is reported, and no majority is left to it."""

import asyncio
from pathlib import Path

import pytest

from controlplane.raft import owner
from controlplane.raft.snapshots import Configuration
from controlplane.raft.trial_write import try_disks
from orb.errors import Conflict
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
            await asyncio.sleep(0.02)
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
    assert stuck(world) == [hanging.name]
    try_without(world, hanging)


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
