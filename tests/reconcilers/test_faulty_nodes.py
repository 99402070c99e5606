"""A node that answers but starts no task holds up neither a drain nor a release."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode
from orb.container import Device, Networking, Security
from orb.ids import AppKey
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import VolumeSpec
from tests.factories import a_service_spec, a_task_spec, a_volume, joining, some_resources
from tests.reconcilers.settling import failed, runs_well
from tests.reconcilers.test_database_folders import FILES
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


def released(behaviour, **fields):
    """Returns the status of a second release, and the nodes on which its tasks have failed."""
    old = a_service_spec("web", **fields)
    cluster, nodes = a_cluster(old), set()

    def recorded(task):
        if task.revision == 2 and (report := behaviour(task)):
            nodes.add(task.node)
            return report
        return None

    cluster.behaviour = recorded
    container = replace(old.task.container, image="web:v2")
    cluster.apply_app(replace(old, task=replace(old.task, container=container)))
    cluster.run(60, 1_000)
    return cluster.state.releases[AppKey("default", "shop")][2].status, sorted(nodes)


@pytest.mark.parametrize("order", [{}, {"update": STOP_FIRST}])
@pytest.mark.parametrize("node", ["n1", "n3"])
def test_a_release_passes_a_node_that_reports_no_fault(node, order):
    assert released(refusing(node), replicas=3, **order) == (ReleaseStatus.DONE, [node])


def test_a_version_that_also_fails_on_a_second_node_is_rolled_back():
    assert released(failed, replicas=3) == (ReleaseStatus.FAILED, ["n1", "n2"])


@pytest.mark.parametrize(
    "fields",
    [
        {"replicas": 1, "update": STOP_FIRST},
        {"replicas": 2, "mounts": (a_volume("x"),)},
        {"replicas": 2, "mounts": (FILES,), "update": STOP_FIRST},
        {"replicas": 3, "task": a_task_spec(needs=some_resources(cpus=40)), "update": STOP_FIRST},
    ],
    ids=["down", "volume", "folder", "no room"],
)
def test_no_second_node_is_tried_at_the_cost_of_time_or_data(fields):
    assert released(failed, **fields) == (ReleaseStatus.FAILED, ["n1"])


def changed(spec, **fields):
    return replace(spec, task=replace(spec.task, container=replace(spec.task.container, **fields)))


WEB = a_service_spec("web", replicas=2, update=STOP_FIRST)
SIDE = changed(joining("side", "web", replicas=2), mounts=(FILES,))


def nodes_tried(cluster, web, *others):
    """The nodes on which a bad version of web/1 starts."""
    nodes = set()

    def crashing(task):
        if task.revision == 2 and task.replica.name == "web/1":
            nodes.add(task.node)
        return failed(task) if task.revision == 2 else None

    cluster.behaviour = crashing
    cluster.apply_app(changed(web, image="web:v2"), *others)
    cluster.run(20, 1_000)
    return sorted(nodes)


@pytest.mark.parametrize("sidecars", [[SIDE], []], ids=["kept", "removed"])
def test_a_bad_release_leaves_a_single_sidecar_with_its_folder(sidecars):
    cluster = a_cluster(WEB, SIDE)
    assert (nodes_tried(cluster, WEB, *sidecars), cluster.where("side/1")) == (["n1"], ["n1"])


@pytest.mark.parametrize(
    "fields",
    [
        {"networking": Networking(mode="host")},
        {"security": Security(devices=(Device(source="/dev/ttyUSB0"),))},
    ],
)
def test_a_replica_stays_with_the_network_and_devices_of_its_node(fields):
    web = changed(WEB, **fields)
    assert nodes_tried(a_cluster(web), web) == ["n1"]


def test_a_task_that_is_stopping_does_not_count_as_serving():
    web = replace(WEB, update=replace(STOP_FIRST, parallelism=2))
    cluster = a_cluster(web)
    cluster.deaf.append("n2")
    assert nodes_tried(cluster, web) == ["n1"]
