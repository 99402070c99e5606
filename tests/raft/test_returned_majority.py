"""A majority that has returned to a snapshot of its disks does not overwrite the intact server."""

import copy
from contextlib import suppress

import pytest

from controlplane.raft.commit_mark import COMMITTED, CommitMark, read_mark, write_mark
from controlplane.raft.founding import go_on_alone
from controlplane.raft.log import NotMember
from controlplane.raft.snapshots import MemberRecord
from tests.raft.ledger import Broken, Ledger
from tests.raft.test_former_leaders import cut_off, start_apart
from tests.raft.world import Host, World

STOPPED = "s3 stopped: server s[12] leads a cluster that lacks changes which only server s3 has"


def store(world: World, count: int) -> None:
    for _ in range(count):
        world.propose(world.leader())
        world.run(0.2)
    world.run(2.0)


def restart(world: World, *names: str) -> None:
    for name in names:
        world.hosts[name].crash()
    for name in names:
        world.hosts[name].start()
    world.run(5.0)


def returned_majority(seed: int, *, has_restarted: bool, lost: int = 10) -> tuple[World, Host]:
    """s1 and s2 continue from a snapshot; s3 is off, and has the *lost* changes."""
    world = World(seed, 3)
    world.run(5.0)
    store(world, 3)
    disks = {name: copy.deepcopy(world.hosts[name].disk) for name in ("s1", "s2")}
    if has_restarted:  # so the term after the snapshot is used twice
        restart(world, *world.hosts)
    store(world, lost)
    for host in world.hosts.values():
        host.crash()
    world.ledger = Ledger()
    for name, disk in disks.items():
        world.hosts[name].disk = disk
    restart(world, *disks)
    return world, world.hosts["s3"]


def rows_after_recovery(world: World, intact: Host) -> list[object]:
    for host in world.hosts.values():
        host.crash()
    go_on_alone(intact.disk, "s3", MemberRecord("s3:1", votes=True), lambda: b"saltsalt")
    start_apart(intact)
    world.run(10.0)
    return list(intact.machine.rows)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(("has_restarted", "changes"), [(False, 0), (False, 15), (True, 0)])
def test_the_intact_server_stops_and_can_be_recovered(
    seed: int, changes: int, *, has_restarted: bool
) -> None:
    world, intact = returned_majority(seed, has_restarted=has_restarted)
    rows = list(intact.machine.rows)
    store(world, changes)
    start_apart(intact)
    with pytest.raises(Broken, match=STOPPED):
        store(world, 3)

    assert (len(rows), rows_after_recovery(world, intact)) == (13, rows)


@pytest.mark.parametrize("lost", [30, 110], ids=["newer than its own", "older than its own"])
def test_the_intact_server_refuses_a_snapshot_of_that_majority(lost: int) -> None:
    world, intact = returned_majority(0, has_restarted=False, lost=lost)
    rows = list(intact.machine.rows)
    store(world, 22)
    leader = world.leader()
    assert leader is not None
    assert leader.server is not None
    leader.server.make_snapshot()  # as after the deletion of a secret
    world.run(1.0)
    start_apart(intact)
    with suppress(Broken):
        world.run(3.0)
    assert intact.server is not None
    failure = intact.server.failure

    assert (rows_after_recovery(world, intact), type(failure)) == (rows, NotMember)


@pytest.mark.parametrize("mark", ["own", "damaged", "of another log", "of a later term"])
def test_entries_that_were_never_committed_are_replaced_after_a_restart(mark: str) -> None:
    world = World(1, 3)
    world.run(5.0)
    store(world, 3)
    former = world.leader()
    assert former is not None
    assert former.server is not None
    cut_off(world, former)
    world.propose(former)
    world.run(5.0)
    store(world, 3)
    identity, journal = former.server.identity, former.server.journal
    last, term = journal.last_index, journal.last_term
    assert read_mark(former.disk, identity) == CommitMark(last - 1, term, term)
    match mark:
        case "damaged":
            former.disk.write(COMMITTED, 0, b"%020d" % last)
        case "of another log":
            write_mark(former.disk, identity, CommitMark(last, term - 1, term))
        case "of a later term":
            write_mark(former.disk, identity, CommitMark(last, term, term + 1))
    former.disk.sync(COMMITTED)
    world.blocked = set()

    restart(world, former.name)

    assert [len(host.machine.rows) for host in world.hosts.values()] == [6, 6, 6]
