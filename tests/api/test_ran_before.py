"""Servers tell finished work from other services that are scaled to 0."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.services import services
from controlplane.state.commands import ScaleService
from controlplane.state.indexes import drop_task
from orb.ids import ServiceKey
from orb.lifecycle import TaskState
from orb.work import Report
from tests.api.looks import a_look
from tests.api.test_one_time_work import JOB, PLAIN, TASK
from tests.reconcilers.settling import Toy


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


@pytest.mark.parametrize(("spec", "ends"), [(JOB, True), (TASK, True), (PLAIN, False)])
def test_its_release_shows_it_when_the_tasks_are_gone_with_their_node(spec, ends):
    toy = after_its_run(spec, ends=ends)
    scale(toy, 0)
    for task in list(toy.state.tasks.values()):
        drop_task(toy.state, task)
    assert reported(toy) == [ends]


@pytest.mark.parametrize("spec", [JOB, TASK, PLAIN, replace(JOB, replicas=0)])
def test_what_was_stopped_or_has_never_run_is_not_reported(spec):
    toy = after_its_run(spec, ends=False)
    scale(toy, 0)
    assert reported(toy) == [False]
