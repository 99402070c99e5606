"""An outage of a dependency does not end all replicas of a service with limited attempts."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.unhealthy import Unhealthy
from controlplane.state.commands import ReportTasks, RestartServices
from orb.lifecycle import TaskState
from orb.spec import Condition, Dependency, RestartCondition, RestartPolicy
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_failed_moves import (
    ALWAYS,
    IN_A_WINDOW,
    PORTS,
    THREE_TIMES,
    crashes,
    exits,
)

ON_FAILURE = RestartPolicy(condition=RestartCondition.ON_FAILURE)
DB = Dependency(service="db")


def survivors(restart, replicas=3, starts=crashes, *, needs=(), leaders=1):
    """How many of the first tasks still run after twenty minutes in which all fail their check."""
    toy, task = Toy(nodes=1), a_task_spec(ports=PORTS, environment={"DB": "db"} if needs else {})
    web = a_service_spec(replicas=replicas, restart=restart, task=task, depends_on=needs)
    toy.apply_app(web, a_service_spec("db", replicas=1))
    toy.run(60, 20_000)
    first = [*toy.state.tasks.values()]
    reports = [Report(task=one.id, state=TaskState.RUNNING, unhealthy=True) for one in first]
    toy.do(ReportTasks(node=first[0].node, reports=tuple(reports)))
    webs = {one.id for one in first if one.replica.service == "web"}
    for _ in range(leaders):
        unhealthy = Unhealthy(toy.state, lambda _: None)
        unhealthy.heard((one for one in reports if one.task in webs), toy.now)
        toy.behaviour = behaviour({one.id for one in first}, unhealthy, starts)
        for _ in range(40 // leaders):
            unhealthy.look(toy.now)
            toy.run(30, 30_000)
    return sum(one.wanted for one in toy.state.tasks.values() if one.id in webs)


def behaviour(first, unhealthy, starts):
    def behave(task):
        if task.id not in first:
            return starts(task)
        return failed(task) if task.id in unhealthy.to_end else None

    return behave


@pytest.mark.parametrize("leaders", [1, 4])
@pytest.mark.parametrize(
    ("restart", "starts"), [(THREE_TIMES, crashes), (ON_FAILURE, exits), (ALWAYS, crashes)]
)
def test_only_one_replica_is_lost_if_no_cause_is_known(restart, starts, leaders):
    assert survivors(restart, starts=starts, leaders=leaders) == 2


@pytest.mark.parametrize("replicas", [1, 3])
def test_no_attempt_is_used_while_a_required_service_is_down(replicas):
    assert survivors(THREE_TIMES, replicas, needs=(DB,)) == replicas


@pytest.mark.parametrize(
    ("restart", "need"),
    [(ALWAYS, DB), (IN_A_WINDOW, DB), (THREE_TIMES, replace(DB, required=False))],
)
def test_the_only_replica_is_tried_if_attempts_return_or_it_may_work_alone(restart, need):
    assert survivors(restart, 1, needs=(need,)) == 0


def is_cured(toy, replica):
    """Whether the hung *replica* serves again after ten minutes."""
    (hung,) = (one for one in toy.state.tasks.values() if one.replica.name == replica)
    report = Report(task=hung.id, state=TaskState.RUNNING, unhealthy=True)
    toy.do(ReportTasks(node=hung.node, reports=(report,)))
    unhealthy = Unhealthy(toy.state, lambda _: None)
    unhealthy.heard([report], toy.now)
    toy.behaviour = behaviour({hung.id}, unhealthy, toy.behaviour)
    for _ in range(20):
        unhealthy.look(toy.now)
        toy.run(30, 30_000)
    return any(one.wanted and one.ready for one in toy.state.tasks_in(hung.replica))


def server(restart, replicas, *needs):
    task = a_task_spec(ports=PORTS)
    return a_service_spec(replicas=replicas, restart=restart, task=task, depends_on=needs)


def test_a_required_service_without_replicas_keeps_no_hung_replica():
    toy = Toy(nodes=1)
    toy.apply_app(server(THREE_TIMES, 1, DB), a_service_spec("db", replicas=0))
    toy.run(60, 20_000)
    assert is_cured(toy, "web/1")


def test_a_migration_that_has_failed_since_keeps_no_hung_replica():
    toy, need = Toy(nodes=1), Dependency(service="migrate", condition=Condition.COMPLETED)
    migrate = a_service_spec("migrate", replicas=1, restart=ON_FAILURE)
    toy.apply_app(server(THREE_TIMES, 1, need), migrate)
    toy.behaviour = lambda task: exits(task) if task.replica.service == "migrate" else None
    toy.run(60, 20_000)
    toy.behaviour = lambda task: crashes(task) if task.replica.service == "migrate" else None
    toy.do(RestartServices(app=SHOP, services=("migrate",)))
    toy.run(120, 20_000)
    assert is_cured(toy, "web/1")


def test_a_replica_that_ends_without_another_attempt_keeps_no_hung_one():
    toy = Toy(nodes=1)
    toy.apply_app(server(ON_FAILURE, 2))
    toy.run(600, 60_000)
    toy.behaviour = lambda task: exits(task) if task.replica.number == 1 else None
    toy.settle()
    assert is_cured(toy, "web/2")
