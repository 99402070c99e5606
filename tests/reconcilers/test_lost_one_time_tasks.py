"""A task with `restart: "no"` for which nothing waits runs once, unless it is a server."""

from dataclasses import replace

import pytest

from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, Healthcheck, Mode, Port, UpdateConfig
from orb.work import BoundPort, Report
from tests.api.test_data_at_zero import NAMED, db
from tests.factories import a_service_spec, a_task_spec, joining
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_lost_work import ONCE, completes, cut_off, migrate, runs

TASK = migrate(ONCE)
FAILED = [TaskState.FAILED]
REPLACED = [TaskState.LOST, TaskState.RUNNING]


def states(toy):
    return [task.state for task in runs(toy)]


def needing(condition):
    needs = Dependency(service="migrate", condition=condition)
    return a_service_spec(replicas=1, depends_on=(needs,))


def in_network_of_node(spec):
    container = spec.task.container
    container = replace(container, networking=replace(container.networking, mode="host"))
    return replace(spec, task=replace(spec.task, container=container))


@pytest.mark.parametrize("seconds", [0, 60, 3_600])
@pytest.mark.parametrize("services", [(TASK,), (TASK, needing(Condition.STARTED))])
def test_it_fails_with_its_node_until_it_is_applied_again(services, seconds):
    toy = Toy()
    toy.apply_app(*services)
    toy.run(seconds, 2_000)
    cut_off(toy)
    assert states(toy) == FAILED
    toy.behaviour = completes
    toy.apply_app(*services)
    toy.run(60)
    assert states(toy) == [TaskState.FAILED, TaskState.STOPPED]
    assert toy.release() == (1, ReleaseStatus.DONE, "")


@pytest.mark.parametrize(
    "services",
    [
        (replace(TASK, task=a_task_spec(ports=(Port(target=80),))),),
        (replace(TASK, task=a_task_spec(healthcheck=Healthcheck(test=("CMD", "true")))),),
        (replace(TASK, task=db(NAMED).task),),
        (migrate(ONCE, Mode.GLOBAL),),
        (in_network_of_node(TASK),),
        (TASK, needing(Condition.HEALTHY)),
        (TASK, joining(leader="migrate", replicas=1)),
        (replace(joining("migrate", replicas=1), restart=ONCE), a_service_spec(replicas=1)),
    ],
)
def test_a_server_or_a_part_of_one_is_only_lost(services):
    toy = Real()
    toy.apply_app(*services)
    toy.run(5)
    task = runs(toy)[0]
    toy.silent.append(task.node)
    toy.run(20)
    assert toy.state.tasks[task.id].state is TaskState.LOST


@pytest.mark.parametrize(("unused", "expected"), [(True, FAILED), (False, REPLACED)])
def test_ports_that_its_agent_reports_make_it_a_server_unless_they_are_unused(unused, expected):
    ports = (BoundPort(container=80, host=61_000, address="127.0.0.1"),)
    toy = Toy()
    toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=True, ports=ports, ports_unused=unused
    )
    toy.apply_app(TASK)
    cut_off(toy)
    assert states(toy) == expected


def test_its_loss_does_not_fail_a_release_of_another_service():
    toy = Toy()
    toy.apply_app(TASK, a_service_spec())
    toy.run(60)
    toy.apply_app(TASK, a_service_spec(image="app:v2"))
    cut_off(toy)
    toy.run(60)
    assert (states(toy), toy.release()) == (FAILED, (2, ReleaseStatus.DONE, ""))


def test_a_service_that_waits_for_its_start_is_still_updated_after_its_loss():
    toy, web = Toy(), needing(Condition.STARTED)
    toy.apply_app(TASK, web)
    cut_off(toy)
    toy.apply_app(TASK, replace(web, task=a_task_spec(image="app:v2")))
    toy.run(60)
    assert (states(toy), toy.release()) == (FAILED, (2, ReleaseStatus.DONE, ""))


def test_a_server_is_replaced_again_if_its_next_task_is_lost_before_it_listens():
    ports = (BoundPort(container=80, host=61_000, address="127.0.0.1"),)
    toy = Toy(behaviour=lambda one: Report(task=one.id, state=TaskState.RUNNING, ports=ports))
    toy.apply_app(TASK)
    toy.run(5)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.PREPARING)
    cut_off(toy)
    cut_off(toy)
    assert states(toy) == [TaskState.LOST, TaskState.LOST, TaskState.PREPARING]


def test_its_loss_does_not_fail_a_first_release_that_was_done():
    """The next `scale` would repeat it."""
    toy = Toy()
    toy.apply_app(replace(TASK, update=UpdateConfig(monitor_ms=30_000)))
    cut_off(toy)
    assert (states(toy), toy.release()) == (FAILED, (1, ReleaseStatus.DONE, ""))


def test_a_service_waits_for_the_start_of_lost_work_that_its_release_repeats():
    toy, web, job = Toy(), needing(Condition.STARTED), migrate(ONCE, Mode.REPLICATED_JOB)
    toy.apply_app(job, web)
    cut_off(toy)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.PREPARING)
    toy.apply_app(job, replace(web, task=a_task_spec(image="app:v2")))
    toy.run(20)
    assert states(toy) == [TaskState.FAILED, TaskState.PREPARING]
    assert {task.revision for task in toy.state.tasks.values()} == {1}


def test_the_ports_of_an_earlier_version_do_not_make_it_a_server():
    ports = (BoundPort(container=80, host=61_000, address="127.0.0.1"),)
    toy = Toy()
    toy.behaviour = lambda one: Report(
        task=one.id, state=TaskState.RUNNING, ready=True, ports=ports if one.revision == 1 else ()
    )
    toy.apply_app(TASK)
    cut_off(toy)
    toy.apply_app(migrate(ONCE, version=2))
    toy.run(60)
    cut_off(toy)
    assert states(toy) == [TaskState.LOST, TaskState.STOPPED, TaskState.FAILED]
