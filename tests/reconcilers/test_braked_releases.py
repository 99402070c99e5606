"""Releases of services that stop first, while most nodes are silent."""

from dataclasses import replace

import pytest

from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import ServiceSpec, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.settling import Toy

STOPS_FIRST = a_service_spec(replicas=3, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
WITH_DATA = a_service_spec(replicas=3, mounts=(a_volume(),))
KINDS = [STOPS_FIRST, WITH_DATA, replace(STOPS_FIRST, replicas=1), replace(WITH_DATA, replicas=1)]


def newer(spec: ServiceSpec) -> ServiceSpec:
    container = replace(spec.task.container, image="app:v2")
    return replace(spec, task=replace(spec.task, container=container))


def running(spec: ServiceSpec) -> Toy:
    cluster = Toy()
    cluster.apply_app(spec)
    cluster.run(10)
    return cluster


def braked(spec: ServiceSpec) -> Toy:
    cluster = running(spec)
    cluster.silent = ["n1", "n2"]
    cluster.run(10)
    return cluster


@pytest.mark.parametrize("spec", KINDS)
def test_no_replica_stops_until_the_nodes_answer(spec: ServiceSpec) -> None:
    cluster = braked(spec)
    before = cluster.living()

    cluster.apply_app(newer(spec))
    cluster.run(60, 5_000)

    assert cluster.living() == before


@pytest.mark.parametrize("spec", KINDS)
def test_the_wait_does_not_use_up_the_deadline(spec: ServiceSpec) -> None:
    cluster = braked(spec)
    cluster.apply_app(newer(spec))
    cluster.run(1_500, 30_000)
    assert cluster.release() == (2, ReleaseStatus.ROLLING, "")

    cluster.silent, cluster.stops_slowly = [], True
    cluster.run(90, 2_000)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def test_a_new_version_that_hangs_on_a_node_that_answers_is_rolled_back() -> None:
    cluster = running(WITH_DATA)
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING, ready=False) if task.revision == 2 else None
    )
    cluster.apply_app(newer(WITH_DATA))
    cluster.run(5)
    cluster.silent = ["n2", "n3"]

    cluster.run(660, 10_000)

    assert cluster.living() == [f"web/{number}@n{number} r1 RUNNING" for number in (1, 2, 3)]
    cluster.run(900, 30_000)
    cluster.silent = []
    cluster.run(30)
    assert cluster.release() == (3, ReleaseStatus.DONE, "")
