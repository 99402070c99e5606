"""A node that answers but starts no task holds up neither a drain nor a release."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import VolumeSpec
from tests.factories import a_service_spec, a_task_spec, a_volume, some_resources
from tests.reconcilers.settling import failed, runs_well
from tests.reconcilers.test_joiners import Real, a_cluster
from tests.reconcilers.test_shared_folders import STOP_FIRST
from tests.reconcilers.volume_histories import ANONYMOUS


def refusing(*nodes, path_missing=False):
    def behaviour(task):
        is_refused = task.node in nodes and not task.ready
        return replace(failed(task), path_missing=path_missing) if is_refused else None

    return behaviour


def make_read_only(cluster, node):
    facts = replace(cluster.state.nodes[node].facts, disk_full=True, disk_read_only=True)
    cluster.do(RegisterNode(facts=facts))


def drained(behaviour, seconds):
    cluster = a_cluster(a_service_spec("web", replicas=1))
    cluster.behaviour = behaviour
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(seconds, 2_000)
    return cluster


@pytest.mark.parametrize(("path_missing", "seconds"), [(True, 10), (False, 60)])
def test_a_drain_tries_another_node(path_missing, seconds):
    cluster = drained(refusing("n2", path_missing=path_missing), seconds)
    assert cluster.living() == ["web/1@n3 r1 RUNNING"]


@pytest.mark.parametrize("repaired", ["n2", "n3"])
def test_the_old_task_stays_until_any_node_has_its_path(repaired):
    cluster = drained(refusing("n2", "n3", path_missing=True), 60)
    assert cluster.living() == ["web/1@n1 r1 RUNNING"]
    cluster.behaviour = refusing(*{"n2", "n3"} - {repaired}, path_missing=True)
    cluster.run(200, 10_000)
    assert cluster.living() == [f"web/1@{repaired} r1 RUNNING"]


def test_a_drain_returns_to_an_avoided_node_if_no_other_has_room():
    cluster = drained(refusing("n2", path_missing=True), 2)
    small = replace(cluster.state.nodes["n3"].facts, capacity=some_resources(cpus=0.001))
    cluster.do(RegisterNode(facts=small))
    cluster.behaviour = runs_well
    cluster.run(40, 2_000)
    assert cluster.living() == ["web/1@n2 r1 RUNNING"]


def test_a_release_passes_a_node_with_a_read_only_disk():
    cluster = a_cluster(a_service_spec("web", replicas=3, update=STOP_FIRST))
    make_read_only(cluster, "n2")
    cluster.behaviour = refusing("n2")
    cluster.apply_app(a_service_spec("web", replicas=3, update=STOP_FIRST, image="web:v2"))
    cluster.run(60, 2_000)
    assert cluster.release() == (2, ReleaseStatus.DONE, "")


@pytest.mark.parametrize(("replicas", "counts"), [(2, [0, 1, 1]), (4, [0, 2, 2]), (5, [1, 2, 2])])
def test_such_a_node_gets_only_tasks_that_fit_on_no_other(replicas, counts):
    cluster, task = Real(), a_task_spec(needs=some_resources(cpus=30))
    make_read_only(cluster, "n1")
    cluster.apply_app(a_service_spec("web", replicas=replicas, task=task))
    cluster.run(1)
    assert [len(cluster.state.tasks_at(node)) for node in cluster.state.nodes] == counts


def with_volumes(**volumes):
    """New servers, whose nodes report these volumes. The disk of n2 is read-only."""
    cluster = Real(nodes=5)
    for node, volume in volumes.items():
        facts = replace(cluster.state.nodes[node].facts, volumes=(f"default.shop.{volume}",))
        cluster.do(RegisterNode(facts=facts))
    make_read_only(cluster, "n2")
    return cluster


def nodes_of(cluster, replicas, mount):
    cluster.apply_app(a_service_spec("db", replicas=replicas, mounts=(mount,)))
    cluster.run(1)
    return [task.node for task in cluster.state.tasks.values()]


@pytest.mark.parametrize("replicas", [2, 3, 4])
def test_a_volume_that_only_the_node_knows_counts_before_its_disk(replicas):
    cluster = with_volumes(n2="x", n3="x", n4="x")
    assert sorted(nodes_of(cluster, replicas, a_volume("x"))) == sorted(
        ["n2", "n3", "n4", "n1"][:replicas]
    )


def test_so_does_an_anonymous_volume():
    cluster = with_volumes(n2="db.1.data-bd47413b", n1="db.2.data-bd47413b")
    assert nodes_of(cluster, 2, ANONYMOUS) == ["n2", "n1"]


def test_the_volume_of_a_file_server_does_not():
    volume = VolumeSpec(name="x", driver_opts={"type": "nfs", "o": "addr=files", "device": ":/x"})
    assert nodes_of(with_volumes(n2="x"), 1, replace(a_volume("x"), volume=volume)) == ["n1"]
