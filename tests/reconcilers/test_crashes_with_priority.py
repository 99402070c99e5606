"""A replica that keeps crashing does not take the room of a database to try another node."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp
from orb.spec import Priority
from tests.factories import a_service_spec, a_task_spec, an_app_spec, some_resources
from tests.reconcilers.settling import failed, runs_well
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_room_of_data import with_own_data


@pytest.mark.parametrize("nodes", [2, 3])
def test_the_database_runs_on_and_the_replica_returns(nodes):
    toy = Real(nodes=nodes)
    toy.do(ApplyApp(environment="default", spec=an_app_spec(with_own_data("db", 40), name="blog")))
    toy.run(4)
    (db,) = toy.state.tasks
    api = a_service_spec("api", replicas=1, task=a_task_spec(needs=some_resources(cpus=40)))
    toy.apply_app(replace(api, priority=Priority.HIGH))
    toy.run(60, step_ms=3_000)
    toy.behaviour = lambda task: failed(task) if task.replica.service == "api" else None
    toy.run(300, step_ms=1_000)
    toy.behaviour = runs_well
    toy.run(120, step_ms=3_000)
    serving = [task for task in toy.state.tasks.values() if task.ready and task.wanted]
    assert [(task.replica.service, task.id == db) for task in serving] == [
        ("db", True),
        ("api", False),
    ]
