"""Leaders from before a recovery or a removal neither stop a server nor replace its data."""

import errno
from contextlib import suppress

import pytest

from controlplane.raft.core import RaftState
from controlplane.raft.founding import go_on_alone
from controlplane.raft.messages import Removed, SnapshotChunk
from controlplane.raft.snapshots import MemberRecord
from tests.raft.ledger import Ledger
from tests.raft.simdisk import PowerCut
from tests.raft.test_founding import write
from tests.raft.world import Host, World


def cut_off(world: World, host: Host) -> None:
    world.blocked = {
        pair for name in world.hosts for pair in ((name, host.name), (host.name, name))
    }


def start_apart(host: Host) -> None:
    """Start a server whose entries are not those of the other servers."""
    world = host.world
    others, world.ledger = world.ledger, Ledger()
    host.start()
    world.ledger = others
    assert host.server is not None
    host.server.listen_first()


def recovered_beside_a_majority(seed: int, writes: int) -> tuple[World, Host]:
    """A recovered server that leads, and is cut off from the others, which have continued."""
    world = World(seed, 3)
    world.run(5.0)
    survivor = world.hosts["s1"]
    survivor.crash()
    cut_off(world, survivor)
    world.run(5.0)
    for _ in range(writes):
        write(world, 20)
    go_on_alone(survivor.disk, "s1", MemberRecord("s1:1", votes=True), lambda: b"saltsalt")
    start_apart(survivor)
    world.run(10.0)
    assert survivor.server is not None
    survivor.server.propose(b"own", lambda _result, _error: None)
    world.run(1.0)
    return world, survivor


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("writes", [1, 6], ids=["log", "snapshot"])
@pytest.mark.parametrize("moment", ["runs", "restarts"])
def test_a_recovered_server_continues_when_the_former_majority_returns(
    moment: str, writes: int, seed: int
) -> None:
    world, survivor = recovered_beside_a_majority(seed, writes)
    rows = list(survivor.machine.rows)
    if moment == "restarts":
        survivor.crash()
        start_apart(survivor)

    world.blocked = set()
    world.run(15.0)

    running = {name: host.server.state for name, host in world.hosts.items() if host.server}
    assert (running, survivor.machine.rows) == ({"s1": RaftState.LEADER}, rows)


def test_a_snapshot_of_an_earlier_term_is_not_answered() -> None:
    """A leader of 0.1 would learn the term from the answer of a recovered server."""
    world, survivor = recovered_beside_a_majority(0, 1)
    assert survivor.server is not None
    sent = world.counts["messages"]

    survivor.server.receive("s2", "", SnapshotChunk(1, 100, 1, 0, 10, b"piece"))

    assert world.counts["messages"] == sent


def test_a_leader_that_was_paused_and_removed_does_not_stop_the_only_server() -> None:
    """Its clock has stood still too, as in a suspended machine."""
    world = World(4, 3)
    world.run(5.0)
    stale = world.leader()
    assert stale is not None
    assert stale.server is not None
    stale.paused_until = world.now + 30.0
    cut_off(world, stale)
    world.run(5.0)
    last = world.leader()
    assert last is not None
    assert last.server is not None
    for name in (stale.name, *(set(world.hosts) - {stale.name, last.name})):
        last.server.propose_config(last.server.without(name), lambda _result, _error: None)
        world.run(2.0)
    world.run(stale.paused_until - world.now - 0.1)
    last.crash()
    last.start()
    last.server.listen_first()
    for progress in stale.server.progress.values():
        progress.heard_at = stale.paused_until

    world.blocked = set()
    world.run(10.0)

    assert (world.leader(), stale.gone) == (last, True)


def recover(host: Host) -> None:
    go_on_alone(host.disk, host.name, MemberRecord("s1:1", votes=True), lambda: b"saltsalt")


def stopped_cluster() -> tuple[World, Host]:
    world = World(4, 3)
    world.run(5.0)
    for host in world.hosts.values():
        host.crash()
    return world, world.hosts["s1"]


def test_a_mistaken_recovery_does_not_end_a_cluster_that_has_changed_nothing_since() -> None:
    world = World(4, 3)
    world.run(5.0)
    mistaken = next(host for host in world.hosts.values() if host is not world.leader())
    mistaken.crash()
    recover(mistaken)
    mistaken.wiped = True  # it may stop

    start_apart(mistaken)
    world.run(15.0)

    assert [host for host in world.hosts.values() if host.gone] == [mistaken]


@pytest.mark.parametrize("file", ["log-", "identity"])
def test_after_a_recovery_that_could_not_write_the_server_is_still_a_member(
    file: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    world, host = stopped_cluster()
    plain = host.disk.write

    def refuse(name: str, offset: int, data: bytes) -> None:
        if name.startswith(file):
            raise OSError(errno.ENOSPC, "no space left")
        plain(name, offset, data)

    with monkeypatch.context() as patch:
        patch.setattr(host.disk, "write", refuse)
        with pytest.raises(OSError, match="no space left"):
            recover(host)
    for name in ("s2", "s3", "s1"):
        world.hosts[name].start()
        world.run(5.0)
    world.hosts["s2"].crash()
    world.run(5.0)

    assert write(world) == 5


@pytest.mark.parametrize("operations", range(1, 14))
def test_after_an_interrupted_recovery_the_log_knows_the_folder(operations: int) -> None:
    world, host = stopped_cluster()
    host.disk.cut_after = operations
    with suppress(PowerCut):
        recover(host)
    host.disk.crash()

    host.start()
    world.run(5.0)

    assert host.server is not None
    assert host.server.config["s1"].identity == host.server.identity


def test_of_two_recovered_servers_neither_removes_the_other() -> None:
    """Their terms are random, so the one with the newest data could be told to empty its folder."""
    world, host = stopped_cluster()
    recover(host)
    start_apart(host)
    world.run(15.0)
    server = host.server
    assert server is not None

    server.receive("s2", "", Removed(server.term + 1, server.config_index))

    assert (server.removed, server.state) == (False, RaftState.LEADER)
