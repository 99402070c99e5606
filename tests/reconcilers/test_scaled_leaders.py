"""A sidecar has had more replicas than the service that it joins, which is then scaled up."""

from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import (
    Placement,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.traffic import RolloutSpec
from tests.factories import a_service_spec, a_volume, joining
from tests.reconcilers.test_joiners import Real, a_cluster

STEPS = RolloutSpec(steps=(20, 50, 100), bake_ms=4_000)
STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


def web(replicas: int, image: str = "app:v1") -> ServiceSpec:
    return replace(a_service_spec("web", replicas=replicas, image=image), rollout=STEPS)


def sidecar(replicas: int, *volumes: str) -> ServiceSpec:
    spec = joining("side", "web", replicas=replicas)
    container = replace(spec.task.container, mounts=tuple(a_volume(v, f"/{v}") for v in volumes))
    return replace(spec, task=replace(spec.task, container=container))


def pairs(cluster: Real) -> list[str]:
    tasks = cluster.state.tasks
    return sorted(
        f"{task.replica.name} in {tasks[other].replica.name}@{task.node}"
        for task in tasks.values()
        if task.wanted
        for other in task.beside
    )


def scaled_up(side: ServiceSpec, before: int, after: int) -> Real:
    cluster = a_cluster(web(before), side)
    cluster.apply_app(web(after), side)
    cluster.run(30)
    return cluster


@pytest.mark.parametrize(("volumes", "node"), [((), "n2"), (("logs",), "n1")])
def test_the_added_replica_gets_its_sidecar(volumes: tuple[str, ...], node: str) -> None:
    cluster = scaled_up(sidecar(2, *volumes), 1, 2)
    assert pairs(cluster) == ["side/1 in web/1@n1", f"side/2 in web/2@{node}"]


@pytest.mark.parametrize("volumes", [(), ("logs",)])
def test_the_next_release_passes_its_steps(volumes: tuple[str, ...]) -> None:
    cluster = scaled_up(sidecar(2, *volumes), 1, 2)
    cluster.apply_app(web(2, "app:v2"), sidecar(2, *volumes))
    cluster.run(120, step_ms=2_000)
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


def test_a_sidecar_stays_with_its_data() -> None:
    cluster = scaled_up(sidecar(4, "logs"), 2, 3)
    assert pairs(cluster) == [
        "side/1 in web/1@n1",
        "side/2 in web/2@n2",
        "side/3 in web/1@n1",
        "side/4 in web/2@n2",
    ]


def test_a_sidecar_stays_if_it_does_not_fit_beside_the_other_replica() -> None:
    side = sidecar(4)
    side = replace(side, task=replace(side.task, placement=Placement(max_replicas_per_node=2)))
    cluster = a_cluster(web(2), side)
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.apply_app(web(3), side)
    cluster.run(30)
    assert pairs(cluster) == [
        "side/1 in web/1@n1",
        "side/2 in web/2@n2",
        "side/3 in web/3@n3",
        "side/4 in web/2@n2",
    ]
    assert len(cluster.living()) == 7


def test_work_that_runs_once_is_not_interrupted() -> None:
    side = replace(sidecar(2), restart=RestartPolicy(condition=RestartCondition.NONE))
    assert pairs(scaled_up(side, 1, 2)) == ["side/1 in web/1@n1", "side/2 in web/1@n1"]


def test_work_that_runs_once_in_a_sidecar_is_not_interrupted() -> None:
    once = RestartPolicy(condition=RestartCondition.NONE)
    others = (sidecar(2), replace(joining("log", "side", replicas=2), restart=once))
    cluster = a_cluster(web(1), *others)
    before = pairs(cluster)
    cluster.apply_app(web(2), *others)
    cluster.run(30)
    assert pairs(cluster) == before


def test_all_sidecars_with_data_run_after_a_release_that_cannot_keep_them() -> None:
    side = sidecar(4, "logs")
    cluster = scaled_up(side, 2, 3)
    cluster.apply_app(web(3, "app:v2"), side)
    cluster.run(1_900, step_ms=10_000)
    assert [one.rpartition("@")[2] for one in pairs(cluster)] == ["n1", "n2", "n1", "n2"]


def log_with_data(image: str = "app:v1") -> ServiceSpec:
    log = joining("log", "side", replicas=4)
    container = replace(log.task.container, image=image, mounts=(a_volume("logs", "/logs"),))
    return replace(log, task=replace(log.task, container=container))


@pytest.mark.parametrize("image", ["app:v1", "app:v2"], ids=["at rest", "stopped for an update"])
def test_a_sidecar_stays_with_the_data_of_its_own_sidecar(image: str) -> None:
    cluster = a_cluster(web(2), sidecar(4), log_with_data())
    before = pairs(cluster)
    cluster.stops_slowly = True
    for log in (log_with_data(), log_with_data(image)):
        cluster.apply_app(web(3), sidecar(4), log)
        cluster.run(90, step_ms=2_000)
    assert pairs(cluster) == before


@pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
def test_a_sidecar_stays_if_its_own_sidecar_does_not_fit_there(order: UpdateOrder) -> None:
    log = joining("log", "side", replicas=4)
    log = replace(log, task=replace(log.task, placement=Placement(max_replicas_per_node=2)))
    others = (replace(sidecar(4), update=UpdateConfig(order=order)), log)
    cluster = a_cluster(web(2), *others, nodes=2)
    cluster.set_availability("n2", Availability.CORDONED)
    cluster.apply_app(web(3), *others)
    cluster.run(90, step_ms=2_000)
    assert pairs(cluster) == [
        "log/1 in side/1@n1",
        "log/2 in side/2@n2",
        "log/3 in side/3@n1",
        "log/4 in side/4@n2",
        "side/1 in web/1@n1",
        "side/2 in web/2@n2",
        "side/3 in web/3@n1",
        "side/4 in web/2@n2",
    ]


def test_the_limit_counts_a_sidecar_that_is_between_two_tasks() -> None:
    log = replace(joining("log", "side", replicas=5), update=STOP_FIRST)
    log = replace(log, task=replace(log.task, placement=Placement(max_replicas_per_node=2)))
    cluster = a_cluster(web(3), sidecar(5), log)
    cluster.stops_slowly = True
    cluster.apply_app(web(4), sidecar(5), log)
    cluster.run(90, step_ms=3_000)
    nodes = [one.rpartition("@")[2] for one in pairs(cluster) if one.startswith("log")]
    assert nodes == ["n1", "n2", "n3", "n1", "n2"]


@pytest.mark.parametrize("number", [1, 2])
def test_the_same_number_is_advised_for_a_sidecar_apart_from_its_data(number: int) -> None:
    cluster = a_cluster(web(2), sidecar(2, "logs"))
    cluster.apply_app(web(1), sidecar(2, "logs"))
    cluster.run(30)
    (why,) = schedule(cluster.state, cluster.now).pending.values()
    assert why == (
        "its data lies on n2, and shop.web/1, with which it must be, is on n1. side/1 has its data "
        "on n1: give side and web the same number of replicas"
    )
    cluster.apply_app(web(number), sidecar(number, "logs"))
    cluster.run(30)
    assert pairs(cluster) == ["side/1 in web/1@n1", "side/2 in web/2@n2"][:number]
