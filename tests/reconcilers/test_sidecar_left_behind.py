"""A release does not take a service and its sidecar apart."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp
from orb.lifecycle import ReleaseStatus
from orb.spec import Placement, ServiceSpec, UpdateConfig, UpdateOrder
from tests.api.test_data_at_zero import NAMED
from tests.factories import a_service_spec, an_app_spec, joining
from tests.reconcilers.test_joiners import WEB, Real, a_cluster, served
from tests.reconcilers.test_left_folders import on
from tests.reconcilers.test_one_time import ONCE
from tests.reconcilers.test_shared_folders import DATA, MORE, STOP_FIRST, without_paths

WITH_VOLUME = a_service_spec("web", replicas=1, mounts=(replace(NAMED, read_only=True),))


def side(order: UpdateOrder, avoids: str) -> ServiceSpec:
    placement = Placement(constraints=(f"node.name != {avoids}",))
    return joining(replicas=1, placement=placement, update=UpdateConfig(order=order))


def with_folder() -> ServiceSpec:
    plain = joining(replicas=1)
    container = replace(plain.task.container, mounts=(MORE,))
    return replace(plain, task=replace(plain.task, container=container))


def with_volume_on_n3(sidecar: ServiceSpec) -> Real:
    cluster = a_cluster(WEB, sidecar)
    owner = on("n3", a_service_spec("owner", replicas=1, mounts=(NAMED,)))
    cluster.do(ApplyApp(environment="default", spec=an_app_spec(owner, name="other")))
    cluster.run(30, step_ms=2_000)
    return cluster


@pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
def test_both_serve_until_the_rollback(order: UpdateOrder) -> None:
    cluster = with_volume_on_n3(side(order, "n3"))
    before = cluster.living()
    cluster.apply_app(WITH_VOLUME, side(order, "n3"))
    for _ in range(40):
        cluster.run(20, step_ms=10_000)
        assert cluster.living() == before
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


@pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
@pytest.mark.parametrize("avoided", ["n2", "n3"])
def test_they_move_if_the_new_sidecar_can_follow(order: UpdateOrder, avoided: str) -> None:
    cluster = with_volume_on_n3(side(order, avoided))
    cluster.apply_app(WITH_VOLUME, side(order, "n2"))
    cluster.run(120, step_ms=2_000)
    assert (cluster.where("web/1"), served(cluster, "side/1")) == (["n3"], True)
    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def test_it_does_not_stop_for_a_node_that_its_service_never_reaches() -> None:
    stops_first = joining(replicas=1, update=STOP_FIRST)
    cluster = a_cluster(WEB, stops_first)
    cluster.apply_app(on("n9", WEB), on("n2", stops_first))
    for _ in range(40):
        cluster.run(20, step_ms=10_000)
        assert served(cluster, "side/1")
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


def test_it_stops_for_one_that_its_service_does_reach() -> None:
    stops_first = joining(replicas=1, update=STOP_FIRST)
    cluster = a_cluster(WEB, on("n1", stops_first))
    cluster.apply_app(on("n2", WEB), on("n2", stops_first))
    cluster.run(120, step_ms=2_000)
    assert cluster.living() == ["side/1@n2 r2 RUNNING", "web/1@n2 r2 RUNNING"]


@pytest.mark.parametrize("nodes", [2, 3, 7])
@pytest.mark.parametrize("update", [UpdateConfig(), STOP_FIRST])
@pytest.mark.parametrize("is_prepared", [False, True])
def test_a_first_bound_folder_is_created_at_that_of_the_sidecar_unless_a_node_has_it(
    nodes: int, update: UpdateConfig, *, is_prepared: bool
) -> None:
    cluster, sidecar = Real(nodes=nodes), with_folder()
    having = without_paths(cluster)
    cluster.apply_app(replace(WEB, update=update), sidecar)
    cluster.run(60, step_ms=2_000)
    node = "n2" if is_prepared else "n1"
    having.update(("n2", one.source) for one in (DATA, MORE) if is_prepared)
    cluster.apply_app(a_service_spec("web", replicas=1, mounts=(DATA,), update=update), sidecar)
    cluster.run(120, step_ms=2_000)
    assert cluster.living() == [f"side/1@{node} r1 RUNNING", f"web/1@{node} r2 RUNNING"]
    assert having == {("n1", MORE.source), (node, MORE.source), (node, DATA.source)}


def test_a_service_with_one_attempt_stays_on_the_node_with_one_of_its_folders() -> None:
    cluster = Real(nodes=2)
    having = without_paths(cluster)
    cluster.apply_app(replace(WEB, restart=ONCE), with_folder())
    cluster.run(60, step_ms=2_000)
    having.update(("n2", one.source) for one in (DATA, MORE))
    mounts = (DATA, replace(DATA, source="/srv/new", target="/new"))
    cluster.apply_app(a_service_spec(replicas=1, mounts=mounts, restart=ONCE), with_folder())
    cluster.run(120, step_ms=2_000)
    assert cluster.living() == ["side/1@n2 r1 RUNNING", "web/1@n2 r2 RUNNING"]
