"""A server whose log files were deleted, as if they held messages, neither leads nor votes."""

import pytest

from controlplane.raft.founding import go_on_alone
from controlplane.raft.snapshots import MemberRecord
from orb.errors import StorageDamaged
from tests.raft.test_former_leaders import start_apart
from tests.raft.test_returned_majority import store
from tests.raft.world import Host, World


def without_log(*, has_snapshot: bool, is_emptied: bool = False) -> Host:
    """A stopped server with three changes in its snapshot or log, and two more in its log."""
    world = World(1, 1)
    world.run(5.0)
    host = world.hosts["s1"]
    assert host.server is not None
    store(world, 3)
    if has_snapshot:
        host.server.make_snapshot()
        world.run(1.0)
    store(world, 2)
    host.crash()
    for name in [name for name in host.disk.names() if name.startswith("log-")]:
        if is_emptied:
            host.disk.truncate(name, 0)
        else:
            host.disk.remove(name)
    return host


@pytest.mark.parametrize("is_emptied", [False, True])
@pytest.mark.parametrize("has_snapshot", [False, True])
def test_every_start_is_refused(*, has_snapshot: bool, is_emptied: bool) -> None:
    host = without_log(has_snapshot=has_snapshot, is_emptied=is_emptied)

    for _ in range(2):
        with pytest.raises(StorageDamaged, match="the log files are missing or empty"):
            host.start()


def test_it_continues_with_its_snapshot_after_a_recovery() -> None:
    host = without_log(has_snapshot=True)
    rows = list(host.machine.rows)

    with pytest.raises(StorageDamaged, match="breaks off after entry"):
        go_on_alone(host.disk, "s1", MemberRecord("s1:1", votes=True), lambda: b"saltsalt")
    start_apart(host)
    host.world.run(10.0)

    assert (host.world.leader(), host.machine.rows) == (host, rows[:3])
