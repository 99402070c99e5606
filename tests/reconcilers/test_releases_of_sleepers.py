"""A release of a service that sleeps leaves it the old version, as that of any other service."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.returning import TRIES
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import RemoveNode
from orb.autoscale import Autoscale
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import FailureAction, Port, UpdateConfig
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_service_key, a_service_spec, a_task_spec, some_resources
from tests.reconcilers.settling import failed, runs_well
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_steps import CANARY


def web(image, cpus=40, action=FailureAction.ROLLBACK, rollout=None):
    task = a_task_spec(image=image, needs=some_resources(cpus=cpus), ports=(Port(target=80),))
    spec = a_service_spec(replicas=1, task=task, update=UpdateConfig(failure_action=action))
    return replace(spec, autoscale=Autoscale(least=0, most=2, requests=5), rollout=rollout)


def asleep(spec, nodes):
    toy = Real(nodes=nodes)
    toy.apply_app(spec)
    toy.run(40, 2_000)
    toy.do(ChooseReplicas(service=a_service_key(), old=1, new=0))
    toy.run(10)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING) if image_of(toy, task) == "hangs" else None
    )
    return toy


def image_of(toy, task):
    return toy.state.spec_of(task).container.image


def serving(toy):
    return sorted(
        image_of(toy, one) for one in toy.state.tasks.values() if one.ready and one.wanted
    )


@pytest.mark.parametrize("action", list(FailureAction))
@pytest.mark.parametrize(("image", "cpus"), [("hangs", 40), ("too large", 80)])
def test_the_old_version_starts_if_the_new_one_does_not_serve_soon(action, image, cpus):
    toy = asleep(web("old"), nodes=2)
    toy.apply_app(web(image, cpus, action, RolloutSpec(deadline_ms=40_000)))
    toy.run(5)
    assert serving(toy) == []
    for _ in range(10):
        toy.run(10, 2_000)
        assert serving(toy) == ["old"]


def test_it_does_not_take_the_only_room_from_a_good_one():
    toy = asleep(web("old"), nodes=1)
    toy.apply_app(web("new"))
    toy.run(60, 1_000)
    assert (serving(toy), toy.release()[1]) == (["new"], ReleaseStatus.DONE)


def test_nor_from_one_that_crashes_once():
    toy = asleep(web("old"), nodes=1)
    toy.behaviour = failed
    toy.apply_app(web("new"))
    toy.settle()
    toy.behaviour = runs_well
    toy.run(90, 1_000)
    assert (serving(toy), toy.release()[:2]) == (["new"], (2, ReleaseStatus.DONE))


def test_it_serves_beside_a_canary_also_after_its_last_node_was_removed():
    steps = replace(CANARY, approve=True)
    toy = asleep(web("old", rollout=steps), nodes=3)
    (task,) = toy.state.tasks.values()
    toy.silent.append(task.node)
    toy.run(60, 2_000)
    toy.do(RemoveNode(node=task.node))
    toy.run(10)
    toy.apply_app(web("new", rollout=steps))
    toy.run(20)
    assert serving(toy) == ["new", "old"]


def test_an_old_version_that_cannot_start_is_given_up():
    toy = asleep(web("old"), nodes=2)
    hangs, tried = toy.behaviour, set()

    def behave(task):
        if image_of(toy, task) != "old":
            return hangs(task)
        tried.add(task.id)
        return failed(task)

    toy.behaviour = behave
    toy.apply_app(web("hangs"))
    toy.run(120, 1_000)
    assert len(tried) == TRIES
