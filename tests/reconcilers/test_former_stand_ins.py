"""A stand-in that was not needed is the youngest task of its replica, but was not its last one."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, RegisterNode
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import Availability, TaskState
from orb.spec import RestartPolicy, ServiceSpec, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec, an_app_spec, some_facts, some_resources
from tests.reconcilers.test_joiners import Real, breaks
from tests.reconcilers.test_several_folders import release

API = a_service_spec(name="api", replicas=1, task=a_task_spec(needs=some_resources(cpus=40)))
ORDERS = pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
SERVES = pytest.mark.parametrize("serves", [True, False])


def pulls(task: Task) -> Report | None:
    return None if task.node == "n1" else Report(task=task.id, state=TaskState.PREPARING)


def after_a_silence(service: ServiceSpec, *, serves: bool) -> Real:
    """The replica runs on n1, which was silent for some seconds; its stand-in was on `spare`."""
    cluster = Real(nodes=1)
    release(cluster, service)
    cluster.do(RegisterNode(facts=some_facts("spare", cpus=40, memory_gib=64)))
    usual = cluster.behaviour
    cluster.behaviour, cluster.silent, cluster.deaf = usual if serves else pulls, ["n1"], ["n1"]
    cluster.run(6)
    cluster.silent, cluster.deaf = [], []
    cluster.run(30)
    cluster.behaviour = usual
    found = [(task.node, task.ended) for task in cluster.state.tasks.values()]
    assert found == [("n1", False), ("spare", True)]
    return cluster


def crash(cluster: Real) -> None:
    usual, fails = cluster.behaviour, breaks(min(cluster.state.tasks))
    cluster.behaviour = lambda task: fails(task) or usual(task)
    cluster.run(60, step_ms=1_000)


@ORDERS
@SERVES
def test_the_replica_restarts_on_its_cordoned_node(order: UpdateOrder, *, serves: bool) -> None:
    cluster = after_a_silence(replace(API, update=UpdateConfig(order=order)), serves=serves)
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.set_availability("spare", Availability.DRAINING)
    crash(cluster)
    assert cluster.living() == ["api/1@n1 r1 RUNNING"]


@ORDERS
@SERVES
def test_the_room_of_the_replica_is_kept_until_it_restarts(
    order: UpdateOrder, *, serves: bool
) -> None:
    slow = RestartPolicy(delay_ms=Millis(5_000))
    cluster = after_a_silence(
        replace(API, update=UpdateConfig(order=order), restart=slow), serves=serves
    )
    for name in ("fills", "waits"):
        spec = replace(an_app_spec(replace(API, name=name)), name=name)
        cluster.do(ApplyApp(environment="default", spec=spec))
        cluster.run(5)
    crash(cluster)
    assert "api/1@n1 r1 RUNNING" in cluster.living()
