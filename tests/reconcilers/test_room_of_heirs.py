"""A renamed database gets the room of its predecessor, although other tasks wait for room."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, UndoRelease
from orb.ids import AppKey
from orb.lifecycle import TaskState
from orb.spec import Condition, Dependency, Placement, RestartCondition, RestartPolicy
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec, a_volume, an_app_spec, some_resources
from tests.reconcilers.test_joiners import Real

NEEDS = some_resources(cpus=40)
ON_N1 = Placement(constraints=("node.name == n1",))
WORKER = a_service_spec("worker", replicas=1, task=a_task_spec(needs=NEEDS))


def database(name):
    task = a_task_spec(needs=NEEDS, mounts=(a_volume(),), placement=ON_N1)
    return a_service_spec(name, replicas=1, task=task)


def serving(toy):
    tasks = toy.state.tasks.values()
    return [task.replica.service for task in tasks if task.ready and task.node == "n1"]


def with_waiting_worker(app):
    """The worker has lost its node. Returns the cluster and the other services of the shop."""
    toy, others = Real(nodes=2), [WORKER] * (app == "shop")
    toy.apply_app(database("db"))
    toy.run(10)
    spec = an_app_spec(database("db"), WORKER) if others else an_app_spec(WORKER, name=app)
    toy.do(ApplyApp(environment="default", spec=spec))
    toy.run(60, 2_000)
    toy.silent.append("n2")
    toy.run(120, 2_000)
    return toy, others


@pytest.mark.parametrize("app", ["shop", "blog"])
def test_the_new_name_gets_the_room_and_an_undo_returns_it(app):
    toy, others = with_waiting_worker(app)
    toy.apply_app(database("pg"), *others)
    toy.run(10)
    assert serving(toy) == ["pg"]
    toy.do(UndoRelease(app=AppKey("default", "shop")))
    toy.run(10)
    assert serving(toy) == ["db"]


def test_a_migration_that_it_waits_for_may_use_the_room_first():
    toy = Real(nodes=1)
    toy.apply_app(database("db"))
    toy.run(60, 2_000)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        if task.replica.service == "migrate" and task.ready
        else None
    )
    awaited = Dependency(service="migrate", condition=Condition.COMPLETED)
    migrate = replace(
        WORKER, name="migrate", restart=RestartPolicy(condition=RestartCondition.NONE)
    )
    toy.apply_app(replace(database("pg"), depends_on=(awaited,)), migrate)
    toy.run(60)
    assert serving(toy) == ["pg"]
