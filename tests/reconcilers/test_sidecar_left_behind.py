"""A release does not take a service to data on a node that its sidecar cannot use."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp
from orb.lifecycle import ReleaseStatus
from orb.spec import Placement, ServiceSpec, UpdateConfig, UpdateOrder
from tests.api.test_data_at_zero import NAMED
from tests.factories import a_service_spec, an_app_spec, joining
from tests.reconcilers.test_joiners import WEB, Real, a_cluster, served
from tests.reconcilers.test_left_folders import on

WITH_VOLUME = a_service_spec("web", replicas=1, mounts=(replace(NAMED, read_only=True),))


def side(order: UpdateOrder, avoids: str) -> ServiceSpec:
    placement = Placement(constraints=(f"node.name != {avoids}",))
    return joining(replicas=1, placement=placement, update=UpdateConfig(order=order))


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
