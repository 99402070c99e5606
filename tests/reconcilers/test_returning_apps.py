"""After `down` and `apply`, a service's dependencies leave it the room at its data."""

from dataclasses import replace

import pytest

from orb.lifecycle import ReleaseStatus
from orb.spec import Dependency, Mount, MountKind, VolumeSpec
from tests.factories import a_service_spec, a_volume, joining, some_resources
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import down
from tests.reconcilers.test_room_of_returning import only, plain

API = replace(plain("api", 40), replicas=2)
MOUNTS = {
    "named": a_volume(),
    "explicit name": replace(a_volume(), volume=VolumeSpec(name="data", outside_name="pgdata")),
    "external": replace(a_volume(), volume=VolumeSpec(name="data", external=True)),
    "anonymous": Mount(kind=MountKind.VOLUME, source="", target="/data"),
}


def web(cpus=30, mount=MOUNTS["named"]):
    return a_service_spec(replicas=1, needs=some_resources(cpus=cpus), mounts=(mount,))


def returned(first, *others, nodes=3):
    """Nodes of 64 CPUs. *first* had its data on n1, and returns after `api`."""
    cluster = Real(nodes=nodes)
    cluster.apply_app(only("node.name == n1", first))
    cluster.run(20)
    down(cluster)
    cluster.apply_app(replace(first, depends_on=(Dependency(service="api"),)), *others)
    cluster.run(30)
    return cluster


@pytest.mark.parametrize("kind", MOUNTS)
def test_its_dependency_goes_to_other_nodes(kind):
    cluster = returned(web(mount=MOUNTS[kind]), API)
    assert (cluster.where("web/1"), cluster.release()[1]) == (["n1"], ReleaseStatus.DONE)


def test_the_sidecars_of_both_count():
    beside = [
        joining(name, leader, replicas=count, needs=some_resources(cpus=20))
        for name, leader, count in (("side", "web", 1), ("proxy", "api", 2))
    ]
    cluster = returned(web(20), replace(plain("api", 20), replicas=2), *beside)
    assert (cluster.where("side/1"), cluster.release()[1]) == (["n1"], ReleaseStatus.DONE)


def test_a_dependency_still_uses_room_that_is_left_there():
    cluster = returned(web(20), API)
    assert [cluster.where(name) for name in ("api/1", "api/2", "web/1")] == [["n1"], ["n2"], ["n1"]]


def test_a_dependency_without_another_node_takes_the_room():
    cluster = returned(web(), API, nodes=2)
    assert cluster.living() == [
        "api/1@n2 r1 RUNNING",
        "api/2@n1 r1 RUNNING",
        "web/1@None r1 NEW",
    ]


def test_room_that_is_reserved_for_a_sidecar_counts_once():
    after_vpn = (Dependency(service="vpn"),)
    side = joining("side", "vpn", replicas=1, needs=some_resources(cpus=25))
    container = replace(side.task.container, mounts=(a_volume(),))
    side = replace(side, task=replace(side.task, container=container))
    cluster = Real(nodes=2)
    cluster.apply_app(only("node.name == n1", plain("vpn", 1)), side)
    cluster.run(20)
    down(cluster)
    api = replace(plain("api", 20), replicas=2, depends_on=after_vpn)
    side = replace(side, depends_on=(Dependency(service="api"), *after_vpn))
    cluster.apply_app(plain("vpn", 1), side, api)
    cluster.run(30)
    nodes = [cluster.where(name) for name in ("api/1", "api/2", "side/1")]
    assert nodes == [["n1"], ["n2"], ["n1"]]
