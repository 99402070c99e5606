"""Servers tell finished work from other services that are scaled to 0."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.services import services
from controlplane.state.commands import ScaleService, UndoRelease
from controlplane.state.indexes import drop_task
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import TaskState
from orb.work import Report
from tests.api.looks import a_look
from tests.api.test_one_time_work import JOB, PLAIN, TASK
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_lost_work import ON_FAILURE


def reported(toy):
    return [view.ran_before for view in services(a_look(toy.state), Filter(environment="default"))]


def scale(toy, count):
    toy.do(ScaleService(service=ServiceKey("default", "shop", "work"), replicas=count))
    toy.run(60, step_ms=2_000)


def after_its_run(spec, *, ends=True):
    toy = Toy()
    toy.apply_app(spec)
    toy.run(2)
    if ends:
        toy.behaviour = lambda task: Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.run(60, step_ms=2_000)
    return toy


@pytest.mark.parametrize("spec", [JOB, TASK], ids=["job", "one-time task"])
def test_completed_work_is_reported_while_it_has_no_replica(spec):
    toy = after_its_run(spec)
    seen = reported(toy)
    for count in (0, 1):
        scale(toy, count)
        seen += reported(toy)
    assert seen == [False, True, False]


@pytest.mark.parametrize("ends", [True, False])
@pytest.mark.parametrize("spec", [JOB, TASK, replace(PLAIN, restart=ON_FAILURE)])
def test_it_is_known_after_its_tasks_are_gone_and_it_has_changed(spec, ends):
    toy = after_its_run(spec, ends=ends)
    scale(toy, 0)
    for task in list(toy.state.tasks.values()):
        drop_task(toy.state, task)
    other = a_service_spec("work", image="work:2").task
    toy.apply_app(replace(spec, replicas=0, task=other))
    assert reported(toy) == [ends]


def test_it_is_known_after_a_scaling_back_that_was_cancelled_in_time():
    toy = after_its_run(JOB)
    scale(toy, 0)
    toy.behaviour = lambda _: None
    for count in (1, 0):
        scale(toy, count)
    assert reported(toy) == [True]


def test_an_undo_leaves_it_out_after_its_removal_although_its_tasks_were_gone():
    toy, web = after_its_run(JOB), a_service_spec()
    toy.behaviour = lambda _: None
    toy.apply_app(JOB, web)
    toy.run(60, step_ms=2_000)
    scale(toy, 0)
    for task in list(toy.state.tasks.values()):
        drop_task(toy.state, task)
    toy.apply_app(web)
    toy.run(60, step_ms=2_000)
    toy.do(UndoRelease(app=AppKey("default", "shop"), to=2))
    assert [key.service for key in toy.state.services] == ["web"]


def test_an_undo_of_the_scaling_says_that_it_runs_again():
    toy = after_its_run(JOB)
    scale(toy, 0)
    answer = toy.do(UndoRelease(app=AppKey("default", "shop")))
    assert "work runs again, although it had completed before it was scaled to 0" in answer.details


@pytest.mark.parametrize("spec", [JOB, TASK, PLAIN, replace(JOB, replicas=0)])
def test_what_was_stopped_or_has_never_run_is_not_reported(spec):
    toy = after_its_run(spec, ends=False)
    scale(toy, 0)
    assert reported(toy) == [False]
