"""Advice for a waiting task does not part a replica from its data, or give it another one's."""

from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from orb.lifecycle import Availability
from orb.spec import Mount, MountKind, Placement, ServiceSpec
from tests.factories import a_service_spec, a_volume, joining
from tests.reconcilers.test_joiners import Real, a_cluster

FOLDER = Mount(kind=MountKind.BIND, source="/srv/data", target="/data")
ONE_PER_NODE = Placement(max_replicas_per_node=1)
ANYWHERE = Placement()
ADD_NODE = "add a node that suits it."


def having(spec: ServiceSpec, *mounts: Mount, placement: Placement = ANYWHERE) -> ServiceSpec:
    container = replace(spec.task.container, mounts=mounts)
    return replace(spec, task=replace(spec.task, container=container, placement=placement))


def advice(cluster: Real) -> set[str]:
    reasons = schedule(cluster.state, cluster.now).pending.values()
    return {why.partition("To place it: ")[2] for why in reasons} - {""}


@pytest.mark.parametrize(
    ("mount", "change"),
    [
        (FOLDER, ADD_NODE),
        (replace(FOLDER, read_only=True), "add a node, or raise max_replicas_per_node to 2."),
    ],
)
def test_no_higher_limit_if_replicas_would_write_to_one_folder(mount: Mount, change: str) -> None:
    web = having(a_service_spec("web", replicas=2), mount, placement=ONE_PER_NODE)
    assert advice(a_cluster(web, nodes=1)) == {change}


@pytest.mark.parametrize("mount", [FOLDER, a_volume()], ids=["folder", "volume"])
def test_nor_if_the_limit_of_its_sidecar_keeps_them_apart(mount: Mount) -> None:
    web = having(a_service_spec("web", replicas=2), mount)
    side = having(joining("side", "web", replicas=2), placement=ONE_PER_NODE)
    assert advice(a_cluster(web, side, nodes=1)) == {ADD_NODE}


def test_nor_for_a_second_sidecar_with_a_volume_in_one_container() -> None:
    web = a_service_spec("web", replicas=1)
    side = having(joining("side", "web", replicas=1), a_volume(), placement=ONE_PER_NODE)
    cluster = a_cluster(web, side)
    cluster.apply_app(web, replace(side, replicas=2))
    cluster.run(8)
    assert advice(cluster) == {"run fewer replicas of side."}


def test_the_constraint_of_a_sidecar_is_kept_if_its_node_takes_no_tasks() -> None:
    pinned = Placement(constraints=("node.name == n1",))
    side = having(joining("side", "web", replicas=1), FOLDER, placement=pinned)
    cluster = Real(nodes=2)
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.apply_app(a_service_spec("web", replicas=1), side)
    cluster.run(8)
    assert advice(cluster) == {"uncordon n1."}
