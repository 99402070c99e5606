"""A cluster begins once: empty servers found none where there may be one already."""

import copy
import random
import socket
import threading
from contextlib import suppress
from pathlib import Path

import pytest

from controlplane.raft.founding import RECOVERED, go_on_alone, runs_at
from controlplane.raft.snapshots import MemberRecord
from controlplane.raft.storage import Storage
from orb.errors import Conflict, NotFound
from orb.tls import Authority, Identity, peer_contexts
from tests.raft.ledger import Ledger
from tests.raft.simdisk import PowerCut, SimDisk
from tests.raft.world import SMALL, Host, World


def write(world: World, count: int = 5) -> int:
    """Have the leader write; how many entries were acknowledged in all."""
    for _ in range(count):
        world.propose(world.leader())
        world.run(0.1)
    return world.counts["acknowledged"]


def lose_folder(host: Host) -> None:
    host.crash()
    host.wiped = True
    host.disk = SimDisk(host.world.rng)


@pytest.mark.parametrize("survivor", ["runs", "is off"])
@pytest.mark.parametrize("servers", [3, 5])
def test_a_majority_that_lost_its_folders_begins_no_second_cluster(
    servers: int, survivor: str
) -> None:
    survivor_runs = survivor == "runs"
    world = World(1, servers)
    world.run(5.0)
    assert write(world) == 5
    first, *lost = world.hosts.values()
    for host in lost:
        lose_folder(host)
    if not survivor_runs:
        first.crash()
    world.run(4.0)
    for host in lost:
        host.start()

    world.run(60.0)

    assert world.leader() is None
    assert all(host.server is not None and host.server.is_founding() for host in lost)
    holders = [host.server.holders() for host in lost if host.server is not None]
    assert holders == [["s1"] if survivor_runs else []] * len(lost)
    if survivor_runs:
        assert first.server is not None
        assert all(first.server.has_lost_folder(host.name) for host in lost)


def test_a_new_cluster_begins_when_its_last_server_has_been_started() -> None:
    world = World(2, 3)
    late = world.hosts["s2"]
    late.crash()
    late.disk = SimDisk(world.rng)
    world.run(300.0)
    assert world.leader() is None
    first = world.hosts["s1"].server
    assert first is not None
    assert (first.founders_missing(), first.holders()) == (["s2"], [])

    late.start()
    world.run(3.0)

    assert write(world) == 5


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("servers", [2, 3, 5])
def test_founders_that_chose_different_first_terms_agree_on_one(servers: int, seed: int) -> None:
    world = World(seed, servers)
    for host in world.hosts.values():
        assert host.server is not None
        host.server.choose_first_term()
        host.slow = 60.0  # so that several of them are candidates at once
    world.run(5.0)
    write(world)
    world.run(1.0)

    terms = {host.server.term if host.server else 0 for host in world.hosts.values()}
    assert (len(terms), world.counts["acknowledged"]) == (1, 5)
    assert min(terms) > servers


def test_once_begun_a_cluster_goes_on_without_a_server_that_has_nothing_yet() -> None:
    world = World(3, 3)
    world.run(0.2)
    while world.leader() is None:
        world.run(0.01)
    late = next(host for host in world.hosts.values() if host is not world.leader())
    late.crash()
    late.disk = SimDisk(world.rng)
    world.run(1.0)
    assert write(world) == 5
    for host in world.hosts.values():
        if host is not late:
            host.crash()
            host.start()

    world.run(5.0)

    assert write(world) == 10


def test_what_one_server_has_can_be_gone_on_with_and_the_others_join_it_again() -> None:
    world = World(4, 3)
    world.run(5.0)
    write(world)
    survivor, *lost = world.hosts.values()
    assert survivor.server is not None
    has = list(survivor.machine.rows)
    for host in (survivor, *lost):
        host.crash()
    member = MemberRecord("s1:1", votes=True)

    go_on_alone(survivor.disk, "s1", member, lambda: b"saltsalt")
    survivor.start()
    world.run(5.0)

    assert survivor.server is not None
    assert world.leader() is survivor
    assert survivor.server.voters == ["s1"]
    assert survivor.machine.rows[: len(has)] == has
    newcomer = world.newcomer("s2")
    survivor.server.propose_config(
        survivor.server.with_learner("s2", "s2:1"), lambda _result, _error: None
    )
    world.run(5.0)
    assert newcomer.machine.rows == survivor.machine.rows


@pytest.mark.parametrize("operations", range(1, 12))
def test_an_interrupted_recovery_never_lets_a_server_lead_without_the_mark(operations: int) -> None:
    world = World(4, 3)
    world.run(5.0)
    for host in world.hosts.values():
        host.crash()
    survivor = world.hosts["s1"]
    survivor.disk.cut_after = operations
    with suppress(PowerCut):
        go_on_alone(survivor.disk, "s1", MemberRecord("s1:1", votes=True), lambda: b"saltsalt")
    survivor.disk.crash()
    survivor.start()

    assert survivor.server is not None
    assert RECOVERED in survivor.disk.names() or survivor.server.voters == ["s1", "s2", "s3"]


def test_an_empty_folder_is_nothing_to_go_on_with() -> None:
    with pytest.raises(NotFound, match="s1 has no data"):
        go_on_alone(
            SimDisk(random.Random(1)), "s1", MemberRecord("s1:1", votes=True), lambda: b"saltsalt"
        )


def test_a_refused_recovery_does_not_give_up_the_data_of_the_server_that_runs() -> None:
    """It may be the only one that has not returned to a snapshot."""
    world = World(4, 3)
    world.run(5.0)
    world.hosts["s1"].crash()
    member = MemberRecord("s1:1", votes=True)

    with pytest.raises(Conflict) as refusal:
        go_on_alone(world.hosts["s1"].disk, "s1", member, lambda: b"saltsalt", lambda *_: True)

    assert refusal.value.remedy == (
        "if a majority of the servers has its latest data, start those, and nothing is lost. "
        "Otherwise find the server with the newest data, which may be s2 (see docs/install.md), "
        "stop all servers, and run this on that one. If the others have returned to a snapshot, "
        "do not start s1 to compare: they can overwrite its data"
    )


def test_no_server_goes_on_alone_while_another_one_runs() -> None:
    world = World(4, 3)
    world.run(5.0)
    survivor = world.hosts["s1"]
    survivor.crash()
    member = MemberRecord("s1:1", votes=True)
    asked: dict[str, str] = {}

    def runs(name: str, address: str) -> bool:
        asked[name] = address
        return name == "s3"

    with pytest.raises(Conflict, match="server s3 still runs at s3:1: nothing was changed"):
        go_on_alone(survivor.disk, "s1", member, lambda: b"saltsalt", runs)
    assert asked == {"s2": "s2:1", "s3": "s3:1"}
    assert RECOVERED not in survivor.disk.names()
    survivor.start()
    world.run(5.0)
    assert survivor.server is not None
    assert survivor.server.voters == ["s1", "s2", "s3"]


def test_an_old_copy_of_the_first_server_follows_the_cluster_that_has_grown() -> None:
    world = World(4, 1)
    world.run(5.0)
    write(world)
    first = world.hosts["s1"]
    first.crash()
    old = copy.deepcopy(first.disk)
    first.start()
    world.run(5.0)
    others = [world.newcomer() for _ in range(2)]
    server = first.server
    assert server is not None
    for host in others:
        learner = server.with_learner(host.name, f"{host.name}:1")
        server.propose_config(learner, lambda _result, _error: None)
        world.run(5.0)
        server.propose_config(server.with_voter(host.name), lambda _result, _error: None)
        world.run(5.0)
    for host in (first, *others):
        host.crash()

    first.disk = old
    first.start()
    assert first.server is not None
    assert first.server.voters == ["s1"]
    first.server.listen_first()
    world.run(2.0)
    assert world.leader() is None
    for host in others:
        host.start()
    world.run(10.0)

    assert write(world) == 10
    world.run(1.0)
    assert first.server.voters == ["s1", "s2", "s3"]
    assert first.machine.rows == others[0].machine.rows == others[1].machine.rows


@pytest.mark.parametrize("writes", [1, 10], ids=["log", "snapshot"])
def test_an_old_copy_of_a_follower_catches_up_under_the_same_leader(writes: int) -> None:
    world = World(4, 3)
    world.run(5.0)
    leader = world.leader()
    assert leader is not None
    follower, other = (host for host in world.hosts.values() if host is not leader)
    old = copy.deepcopy(follower.disk)
    for _ in range(writes):
        before = write(world, 20)
        world.run(0.5)
    follower.crash()
    follower.disk = old
    follower.start()
    world.run(5.0)
    other.crash()

    assert write(world) == before + 5
    world.run(1.0)
    assert world.leader() is leader
    assert follower.machine.rows == leader.machine.rows


@pytest.mark.parametrize("writes", [0, 10], ids=["log", "snapshot"])
def test_a_server_that_went_on_alone_keeps_its_data_when_the_others_return(writes: int) -> None:
    """Also if they have written so much that their leader would send a snapshot."""
    world = World(4, 3)
    world.run(5.0)
    write(world)
    survivor, *others = world.hosts.values()
    for host in (survivor, *others):
        host.crash()
    go_on_alone(survivor.disk, "s1", MemberRecord("s1:1", votes=True), lambda: b"saltsalt")
    kept = Storage(survivor.disk, SMALL.segment_bytes, lambda: b"saltsalt").load().entries
    for host in others:
        host.start()
    world.run(5.0)
    for _ in range(writes):
        write(world, 20)
        world.run(0.5)
    survivor.wiped = True  # it may stop
    survivor.start()
    assert survivor.server is not None
    survivor.server.listen_first()

    world.run(5.0)

    assert survivor.gone
    found = Storage(survivor.disk, SMALL.segment_bytes, lambda: b"saltsalt").load().entries
    assert found == kept


@pytest.mark.parametrize("writes", [0, 1, 8], ids="{} rounds".format)
def test_a_newer_folder_that_is_added_to_a_restored_cluster_stops(writes: int) -> None:
    """Its snapshot has entries that the leader lacks. It must not confirm the leader's entries in
    their place."""
    world = World(4, 3)
    world.run(5.0)
    first, newer, _ = world.hosts.values()
    old = copy.deepcopy(first.disk)
    for _ in range(10):
        write(world, 20)
        world.run(0.5)
    for host in world.hosts.values():
        host.crash()
    first.disk = old
    go_on_alone(first.disk, "s1", MemberRecord("s1:1", votes=True), lambda: b"saltsalt")
    former, world.ledger = world.ledger, Ledger()
    first.start()
    world.run(5.0)
    for _ in range(writes):
        write(world, 20)
    server = first.server
    assert server is not None
    server.propose_config(server.with_learner("s2", "s2:1"), lambda _result, _error: None)
    newer.wiped = True  # it may stop
    restored, world.ledger = world.ledger, former
    newer.start()
    world.ledger = restored

    world.run(5.0)

    assert (newer.gone, server.progress["s2"].match) == (True, 0)


def test_a_server_runs_where_it_proves_to_be_itself(tmp_path: Path) -> None:
    authority = Authority.create("test")
    mine, theirs = (
        authority.issue(Identity("server", name), tmp_path / name) for name in ("s1", "s2")
    )
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"

        def greet() -> None:
            for _ in range(2):
                taken, _address = listener.accept()
                with peer_contexts(theirs)[0].wrap_socket(taken, server_side=True):
                    pass

        greeter = threading.Thread(target=greet)
        greeter.start()
        assert [runs_at(mine, name, address) for name in ("s2", "s3")] == [True, False]
        greeter.join()
    assert not runs_at(mine, "s2", address), "nothing listens there any more"


@pytest.mark.parametrize("writes", [0, 10], ids=["log", "snapshot"])
def test_a_recovered_server_with_new_peers_keeps_its_data_after_a_restart(writes: int) -> None:
    """It has no snapshot yet, which would tell it what is committed."""
    world = World(4, 3)
    world.run(5.0)
    survivor, *former = world.hosts.values()
    for host in (survivor, *former):
        host.crash()
    go_on_alone(survivor.disk, "s1", MemberRecord("s1:1", votes=True), lambda: b"saltsalt")
    old, world.ledger = world.ledger, Ledger()
    survivor.start()
    world.run(5.0)
    server, peer = survivor.server, world.newcomer()
    assert server is not None
    server.propose_config(server.with_learner(peer.name, "s4:1"), lambda _result, _error: None)
    world.run(5.0)
    server.propose_config(server.with_voter(peer.name), lambda _result, _error: None)
    world.run(5.0)
    for host in (survivor, peer):
        host.crash()
    kept = Storage(survivor.disk, SMALL.segment_bytes, lambda: b"saltsalt").load()
    world.ledger = old
    for host in former:
        host.start()
    world.run(5.0)
    for _ in range(writes):
        write(world, 20)
    survivor.start()

    world.run(15.0)

    found = Storage(survivor.disk, SMALL.segment_bytes, lambda: b"saltsalt").load()
    assert (survivor.gone, found.snapshot, found.entries) == (False, None, kept.entries)
