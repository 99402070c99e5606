"""`status` names replicas that should share a volume but have different copies of it."""

from dataclasses import replace

import pytest

from controlplane.api import separate_copies
from controlplane.api.look import Filter
from controlplane.api.status import status
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Placement, RestartCondition, VolumeSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.copy_histories import history
from tests.reconcilers.settling import failed
from tests.reconcilers.test_cost_of_renames import calls
from tests.reconcilers.test_sibling_volumes import Cluster

DATA = a_volume("data")
APART = (
    "shop: backup/1 on n1 does not share volume data with db/2 on n2, db/3 on n3: each node has "
    'its own copy, with other data. Delete none; see "Separate copies" in docs/compose.md to keep '
    "or merge them"
)


def users(mount=DATA, **counts):
    return [a_service_spec(name, replicas=n, mounts=(mount,)) for name, n in counts.items()]


def after(*releases, cluster=None):
    cluster = cluster or Cluster(nodes=4)
    for services in releases:
        cluster.apply_app(*services)
        cluster.run(60, 4_000)
    return cluster


def found(cluster, **wanted):
    return list(separate_copies.problems(a_look(cluster.state), Filter(**wanted)))


def apart(mount=DATA):
    return after(users(mount, db=3), users(mount, db=3, backup=1))


def test_replicas_return_to_the_copies_of_a_release_that_was_rolled_back():
    cluster = after(users(db=1, backup=1))
    cluster.behaviour = lambda task: failed(task) if task.replica.service == "web" else None
    cluster.apply_app(*users(db=3), a_service_spec("web"))
    for _ in range(30):
        cluster.run(4, 4_000)
        assert found(cluster) == []
    assert cluster.release() == (3, ReleaseStatus.DONE, "")
    after(users(db=3, backup=1), cluster=cluster)
    assert status(a_look(cluster.state), Filter()).problems == (APART,)
    assert found(cluster, environment="other") == []


def test_a_service_that_has_completed_counts():
    cluster, (db, backup) = after(users(db=3)), users(db=3, backup=1)
    once = replace(backup, restart=replace(backup.restart, condition=RestartCondition.NONE))
    after([db, once], cluster=cluster)
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        if task.replica.service == "backup"
        else None
    )
    cluster.run(20, 4_000)
    assert (cluster.where("backup/1"), found(cluster)) == ([], [APART])


def test_replicas_with_other_partners_are_counted():
    (line,) = found(after(users(db=4, backup=4), users(db=4, backup=2)))
    assert line == APART.replace("db/2 on n2, db/3 on n3", "db/3 on n3 (and 1 more like this)")


def test_a_replica_of_the_smaller_service_is_alone_with_its_copy():
    cluster = after(users(db=2), users(db=1, web=3), users(db=2, web=3))
    assert [cluster.where(f"web/{number}") for number in (1, 2, 3)] == [["n1"]] * 3
    line = APART.replace("db/2 on n2, db/3 on n3", "web/2 on n1")
    assert found(cluster) == [line.replace("backup/1 on n1", "db/2 on n2")]


def test_equal_numbers_do_not_help_a_replica_that_has_run_elsewhere():
    cluster = after(users(db=2), users(db=1, backup=2), users(db=2, backup=1))
    after(users(db=2, backup=2), cluster=cluster)
    assert found(cluster) == [APART.replace("backup/1", "backup/2").replace(", db/3 on n3", "")]


@pytest.mark.parametrize(("count", "nodes"), [(3, ["n1", "n2", "n3"]), (1, ["n1"])])
def test_equal_numbers_help(count, nodes):
    cluster = after(users(db=count, backup=count), cluster=apart())
    assert (found(cluster), cluster.places()) == ([], nodes)


def test_moving_the_data_helps():
    on_n2 = Placement(constraints=("node.name == n2",))
    moved = [
        replace(one, task=replace(one.task, placement=on_n2))
        for one in users(a_volume("data2"), db=3, backup=1)
    ]
    cluster = after(users(db=0, backup=0), moved, cluster=apart())
    assert (found(cluster), cluster.places()) == ([], ["n2"] * 3)


@pytest.mark.parametrize(
    "mount",
    [
        replace(DATA, read_only=True),
        replace(DATA, volume=VolumeSpec(name="data", external=True)),
        replace(DATA, volume=VolumeSpec(name="data", driver_opts={"type": "nfs"})),
        replace(DATA, volume=VolumeSpec(name="data", driver_opts={"o": "bind", "device": "/nfs"})),
    ],
)
def test_data_that_may_be_equal_is_no_problem(mount):
    assert found(apart(mount)) == []


@pytest.mark.parametrize("backups", [0, 2, 3, 4])
def test_nor_are_pairs_that_scaling_has_changed(backups):
    assert found(after(users(db=4, backup=2), users(db=4, backup=backups))) == []


@pytest.mark.parametrize("seed", range(5))
def test_nor_are_random_histories_with_equal_numbers(seed):
    assert found(history(seed)) == []


def test_the_cost_is_linear_in_the_number_of_services():
    def cost(count):
        cluster = after(users(**{f"s{number}": 2 for number in range(count)}))
        return calls(lambda: found(cluster))

    assert cost(20) < 2.2 * cost(10)
