"""A drain stops a replica first only if the other replicas that move leave it a node."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode
from orb.lifecycle import Availability
from orb.spec import Port, PublishMode, ServiceSpec, UpdateConfig, UpdateOrder
from tests.factories import a_service_spec, a_task_spec, some_facts, some_resources
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_several_folders import release

API = a_service_spec(
    name="api",
    replicas=1,
    update=UpdateConfig(order=UpdateOrder.STOP_FIRST),
    task=a_task_spec(needs=some_resources(cpus=30)),
)
WEB = replace(API, name="web")


def drained(*services: ServiceSpec, nodes: int = 1, cpus: int = 40) -> Real:
    """The services ran on *nodes*, which are drained towards `spare`; their tasks still stop."""
    cluster = Real(nodes=nodes)
    release(cluster, *services)
    names = list(cluster.state.nodes)
    cluster.do(RegisterNode(facts=some_facts("spare", cpus=cpus, memory_gib=64)))
    cluster.stops_slowly = True
    for name in names:
        cluster.set_availability(name, Availability.DRAINING)
    cluster.run(2, step_ms=1_000)
    return cluster


def serving(cluster: Real) -> list[tuple[str, str | None]]:
    tasks = cluster.state.tasks.values()
    return sorted((task.replica.name, task.node) for task in tasks if task.wanted and task.ready)


def at_the_end(cluster: Real) -> list[tuple[str, str | None]]:
    cluster.run(30, step_ms=1_000)
    return serving(cluster)


def test_of_two_replicas_with_room_for_one_the_other_serves_on() -> None:
    cluster = drained(API, WEB)
    assert serving(cluster) == [("web/1", "n1")]
    assert at_the_end(cluster) == [("api/1", "spare"), ("web/1", "n1")]


def test_with_room_for_both_they_stop_together() -> None:
    cluster = drained(API, WEB, cpus=64)
    assert serving(cluster) == []
    assert at_the_end(cluster) == [("api/1", "spare"), ("web/1", "spare")]


@pytest.mark.parametrize("name", ["admin", "web"])
def test_a_replica_that_starts_first_does_not_take_the_room(name: str) -> None:
    cluster = drained(API, replace(API, name=name, update=UpdateConfig()))
    assert at_the_end(cluster) == sorted([("api/1", "spare"), (f"{name}/1", "n1")])


def test_two_replicas_do_not_count_on_one_port() -> None:
    task = a_task_spec(ports=(Port(target=80, published=80, mode=PublishMode.HOST),))
    cluster = drained(replace(API, task=task), replace(WEB, task=task), nodes=2)
    assert at_the_end(cluster) == [("api/1", "spare"), ("web/1", "n2")]
