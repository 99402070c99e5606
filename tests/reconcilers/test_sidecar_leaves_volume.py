"""One release changes a service, and takes the volume from its sidecar, which waits for it."""

from dataclasses import replace

import pytest

from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Dependency, ServiceSpec, UpdateConfig, UpdateOrder
from tests.factories import a_service_spec
from tests.reconcilers.test_data_of_other_apps import apply_all
from tests.reconcilers.test_joiners import Real, a_cluster, served
from tests.reconcilers.test_removed_data_user import on
from tests.reconcilers.test_scaled_leaders import pairs, sidecar, web


def side(*volumes: str) -> ServiceSpec:
    return replace(sidecar(2, *volumes), depends_on=(Dependency(service="web"),))


def beside_fuller_nodes(service: ServiceSpec) -> Real:
    """New tasks would go to n3 and n4."""
    cluster = a_cluster(service, side("old"), nodes=4)
    fillers = (on(node, a_service_spec(f"on-{node}", replicas=5)) for node in ("n3", "n4"))
    apply_all(cluster, "wiki", *fillers)
    cluster.run(20)
    return cluster


@pytest.mark.parametrize("volumes", [(), ("new",)])
@pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
def test_steps_stay_with_the_data_of_the_old_sidecar(
    volumes: tuple[str, ...], order: UpdateOrder
) -> None:
    update = UpdateConfig(order=order)
    cluster = beside_fuller_nodes(replace(web(2), update=update))
    cluster.apply_app(replace(web(2, "app:v2"), update=update), side(*volumes))
    for _ in range(60):
        cluster.run(1)
        assert (served(cluster, "side/1"), served(cluster, "side/2")) == (True, True)
    assert cluster.release() == (2, ReleaseStatus.DONE, "")
    assert pairs(cluster) == ["side/1 in web/1@n1", "side/2 in web/2@n2"]


def test_such_a_release_still_frees_a_drained_node() -> None:
    cluster = beside_fuller_nodes(replace(web(2), rollout=None))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.apply_app(replace(web(2, "app:v2"), rollout=None), side("new"))
    cluster.run(60)
    assert cluster.release() == (2, ReleaseStatus.DONE, "")
    assert pairs(cluster) == ["side/1 in web/1@n3", "side/2 in web/2@n2"]
