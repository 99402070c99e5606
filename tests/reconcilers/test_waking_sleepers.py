"""A service that a request has woken sleeps again only after it has served."""

from dataclasses import replace

import pytest

from controlplane.state.choices import CALLED, ChooseReplicas
from orb.lifecycle import TaskState
from orb.spec import RestartCondition, RestartPolicy
from orb.work import Report
from tests.reconcilers.settling import failed, runs_well
from tests.reconcilers.test_autoscale_after_failure import WEB, an_idle_toy, web


def hangs(task):
    return Report(task=task.id, state=TaskState.RUNNING, ready=False, container_id=f"c{task.id}")


def completes(task):
    return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)


def replicas(toy):
    return toy.state.services[WEB].spec.replicas


def woken(behaviour, restart=None):
    toy = an_idle_toy()
    toy.apply_app(replace(web("good"), restart=restart or RestartPolicy()))
    toy.run(200, 2_000)
    assert replicas(toy) == 0
    toy.behaviour = behaviour
    toy.do(ChooseReplicas(service=WEB, old=0, new=1, metric=CALLED))
    return toy


@pytest.mark.parametrize("behaviour", [hangs, failed])
def test_one_that_does_not_become_ready_stays_until_it_has_served(behaviour):
    toy = woken(behaviour)
    toy.run(600, 5_000)
    assert replicas(toy) == 1
    toy.behaviour = lambda task: replace(hangs(task), ready=True)
    while not any(task.ready for task in toy.state.tasks.values()) and replicas(toy):
        toy.run(5, 5_000)
    toy.run(50, 5_000)
    assert replicas(toy) == 1
    toy.run(20, 5_000)
    assert replicas(toy) == 0


def test_a_crash_after_it_was_ready_does_not_keep_it_awake():
    toy = woken(runs_well)
    toy.run(30, 5_000)
    first = max(toy.state.tasks)
    toy.behaviour = lambda task: failed(task) if task.id == first else None
    toy.run(45, 5_000)
    assert replicas(toy) == 0


def test_one_that_is_not_started_again_sleeps_so_that_a_request_can_start_it():
    toy = woken(completes, RestartPolicy(condition=RestartCondition.ON_FAILURE))
    toy.run(100, 5_000)
    assert replicas(toy) == 0


def test_it_sleeps_although_the_clock_was_behind_when_its_task_was_created():
    toy = woken(runs_well)
    toy.jump(-30)
    toy.run(2, 1_000)
    toy.jump(30)
    toy.run(200, 5_000)
    assert replicas(toy) == 0
