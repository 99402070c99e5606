"""Stateless replicas that have ended with their engine do not wait for it."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.unhealthy import fail_together
from controlplane.state.commands import RegisterNode
from controlplane.state.tables import Task
from orb.lifecycle import TaskState
from orb.spec import RestartCondition, RestartPolicy, ServiceSpec
from orb.work import Report
from tests.factories import a_service_key, a_service_spec, a_volume, some_facts
from tests.reconcilers.settling import Toy, failed

WEB = a_service_spec(replicas=1)


def tell_of_engine(toy: Toy, trouble: str) -> None:
    toy.do(RegisterNode(facts=replace(some_facts("n1", cpus=64, memory_gib=64), trouble=trouble)))


def stop_engine(spec: ServiceSpec, *, nodes: int = 2, ready: bool = False) -> Toy:
    """A cluster whose first node has lost its engine; its tasks are then *ready* or not."""
    toy = Toy(nodes=nodes)
    toy.apply_app(spec)
    toy.run(60)
    tell_of_engine(toy, "the engine does not answer")
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING, ready=ready) if task.node == "n1" else None
    )
    return toy


def test_a_stateless_replica_starts_on_another_node() -> None:
    toy = stop_engine(WEB)
    toy.run(10)
    assert toy.living() == ["web/1@n2 r1 RUNNING"]


@pytest.mark.parametrize(
    ("spec", "nodes", "ready"),
    [
        (WEB, 2, True),
        (WEB, 1, False),
        (a_service_spec(replicas=1, mounts=(a_volume(),)), 2, False),
        (replace(WEB, restart=RestartPolicy(condition=RestartCondition.NONE)), 2, False),
    ],
    ids=["still runs", "no other node", "has data", "runs once"],
)
def test_other_replicas_wait_for_the_engine(spec: ServiceSpec, nodes: int, *, ready: bool) -> None:
    toy = stop_engine(spec, nodes=nodes, ready=ready)
    toy.run(60)
    assert toy.living() == ["web/1@n1 r1 RUNNING"]


def test_stand_ins_that_fail_keep_to_the_restart_policy() -> None:
    def fails_elsewhere(task: Task) -> Report:
        return Report(task=task.id, state=TaskState.RUNNING) if task.node == "n1" else failed(task)

    toy = stop_engine(replace(WEB, restart=RestartPolicy(attempts_max=2)))
    toy.behaviour = fails_elsewhere
    toy.run(120)
    assert [task.node for task in toy.state.tasks.values()] == ["n1", "n2", "n2", "n2"]


def test_replicas_without_an_engine_are_not_said_to_keep_running() -> None:
    toy = stop_engine(a_service_spec(replicas=2), nodes=1)
    toy.run(5)
    web = toy.state.services[a_service_key()]
    assert not fail_together(toy.state, web)
    tell_of_engine(toy, "")
    assert fail_together(toy.state, web)
