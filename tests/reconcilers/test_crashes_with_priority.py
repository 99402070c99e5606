"""A replica that keeps crashing does not take the room of a database to try another node."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, ReportTasks
from orb.lifecycle import TaskState
from orb.spec import Priority
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec, an_app_spec, some_resources
from tests.reconcilers.settling import failed, runs_well
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_room_of_data import with_own_data


def api(image):
    task = a_task_spec(image=image, needs=some_resources(cpus=40))
    return replace(a_service_spec("api", replicas=1, task=task), priority=Priority.HIGH)


def beside_a_database(nodes):
    toy = Real(nodes=nodes)
    toy.do(ApplyApp(environment="default", spec=an_app_spec(with_own_data("db", 40), name="blog")))
    toy.run(4)
    (db,) = toy.state.tasks
    toy.apply_app(api("v1"))
    toy.run(60, step_ms=3_000)
    return toy, db


def test_the_database_runs_on_if_a_waiting_update_takes_the_room_of_a_crashed_task():
    toy, db = beside_a_database(nodes=2)
    toy.apply_app(api("v2"))
    toy.run(10)
    (old,) = (task for task in toy.state.tasks.values() if task.node and task.id != db)
    toy.behaviour = lambda task: (
        None if task.id == db else Report(task=task.id, state=TaskState.RUNNING)
    )
    toy.do(ReportTasks(node=old.node, reports=(failed(old),)))
    toy.run(20)
    running = [task for task in toy.state.tasks.values() if task.wanted and task.node]
    assert [(task.replica.service, task.revision) for task in running] == [("db", 1), ("api", 2)]


@pytest.mark.parametrize("nodes", [2, 3])
def test_the_database_runs_on_and_the_replica_returns(nodes):
    toy, db = beside_a_database(nodes)
    toy.behaviour = lambda task: failed(task) if task.replica.service == "api" else None
    toy.run(300, step_ms=1_000)
    toy.behaviour = runs_well
    toy.run(120, step_ms=3_000)
    serving = [task for task in toy.state.tasks.values() if task.ready and task.wanted]
    assert [(task.replica.service, task.id == db) for task in serving] == [
        ("db", True),
        ("api", False),
    ]
