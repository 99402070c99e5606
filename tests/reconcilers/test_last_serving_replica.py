"""Scaling down removes the highest numbers, but not the last replica that serves."""

from dataclasses import replace

import pytest

from controlplane.autoscale.load import Load, Metric, Workload
from controlplane.reconcilers.autoscale import autoscale
from controlplane.reconcilers.survey import look
from controlplane.state.commands import ScaleService
from controlplane.state.view import View
from orb.autoscale import Autoscale
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import (
    Port,
    Priority,
    RestartCondition,
    RestartPolicy,
    UpdateConfig,
    UpdateOrder,
)
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_service_key, a_service_spec, a_task_spec, a_volume, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real, joining

BY_REQUESTS = Autoscale(least=1, most=3, requests=50)


def web(image="web:1", replicas=3, cpus=40, **changes):
    task = a_task_spec(
        image=image, needs=some_resources(cpus=cpus), ports=(Port(target=80),), **changes
    )
    return a_service_spec(replicas=replicas, task=task)


def chosen(toy, rate, most=None):
    """What autoscaling decides after a long time with this rate of requests."""
    toy.run(900, 10_000)
    load = Load()
    for second in range(-800, 1, 2):
        load.add(toy.now / 1_000 + second, rate, 5, 900)
    workloads = {a_service_key(): Workload(loads={Metric.REQUESTS: load}, most=most)}
    view = View(state=toy.state, heard=toy.heard, workloads=workloads)
    return [one.new for one in autoscale(look(view, toy.now))]


def started(*services):
    toy = Real(nodes=3)
    toy.apply_app(*services)
    toy.run(10)
    return toy


@pytest.mark.parametrize("rate", [0, 10])
@pytest.mark.parametrize("mounts", [(), (a_volume(),)])
@pytest.mark.parametrize(("lost", "kept"), [((), 1), ((1,), 2), ((2,), 1), ((3,), 1)])
def test_one_more_stays_for_a_lower_number_without_a_node(rate, mounts, lost, kept):
    toy = started(replace(web(mounts=mounts), autoscale=BY_REQUESTS))
    toy.silent += [node for number in lost for node in toy.where(f"web/{number}")]
    assert chosen(toy, rate) == [kept]


def test_none_stays_that_only_waits_for_room():
    toy = started(replace(web(replicas=9), autoscale=replace(BY_REQUESTS, most=9)))
    assert chosen(toy, 200) == [4]


@pytest.mark.parametrize(("crashing", "kept"), [({1}, [2]), ({1, 2}, []), ({1, 2, 3}, [1])])
def test_or_for_one_whose_sidecar_is_down_unless_all_are(crashing, kept):
    side = joining("side", "web", replicas=3)
    toy = started(replace(web(), autoscale=BY_REQUESTS), side)
    down = {f"side/{number}" for number in crashing}
    toy.behaviour = lambda task: failed(task) if task.replica.name in down else None
    assert chosen(toy, 10) == kept


def test_a_sidecar_that_has_completed_is_not_down():
    once = RestartPolicy(condition=RestartCondition.NONE)
    side = replace(joining("side", "web", replicas=3), restart=once)
    toy = started(replace(web(), autoscale=BY_REQUESTS), side)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        if task.replica.name == "side/1"
        else None
    )
    assert chosen(toy, 10) == [1]


@pytest.mark.parametrize(("most", "kept"), [(1, []), (2, [2])])
def test_a_lower_limit_waits_if_it_would_leave_none(most, kept):
    toy = started(replace(web(mounts=(a_volume(),)), autoscale=BY_REQUESTS))
    toy.silent += toy.where("web/1")
    assert chosen(toy, 140, most) == kept


@pytest.mark.parametrize(
    ("availability", "serving"), [(Availability.ACTIVE, "web/1"), (Availability.CORDONED, "web/2")]
)
def test_a_surplus_replica_only_gives_up_room_that_the_other_can_use(availability, serving):
    toy = Real(nodes=2)
    toy.apply_app(web(replicas=2))
    toy.run(10)
    toy.set_availability(*toy.where("web/2"), availability)
    toy.silent += toy.where("web/1")
    toy.run(30)
    toy.do(ScaleService(service=a_service_key(), replicas=1))
    toy.run(30)
    ready = (task for task in toy.state.tasks.values() if task.ready and task.wanted)
    assert [task.replica.name for task in ready] == [serving]


@pytest.mark.parametrize("priority", [Priority.NORMAL, Priority.HIGH])
@pytest.mark.parametrize(("cpus", "expected"), [(40, ["web/1@n1 r2 RUNNING"]), (80, None)])
def test_a_task_that_never_serves_gives_its_room_to_a_repair_that_fits(priority, cpus, expected):
    toy = Real(nodes=1)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING) if task.revision == 1 else None
    )
    toy.apply_app(replace(web(replicas=1), priority=priority))
    toy.run(10)
    toy.apply_app(replace(web("web:2", replicas=1, cpus=cpus), priority=priority))
    toy.run(40, 2_000)
    waiting = ["web/1@None r2 NEW", "web/1@n1 r1 RUNNING"]
    assert toy.living() == waiting
    toy.run(80, 2_000)
    status = ReleaseStatus.DONE if expected else ReleaseStatus.ROLLING
    assert (toy.living(), toy.release()[1]) == (expected or waiting, status)


def test_it_gives_that_room_also_while_an_older_task_serves_on_a_draining_node():
    toy = Real(nodes=2)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING) if task.revision == 2 else None
    )
    toy.apply_app(web(replicas=1))
    toy.run(30)
    toy.apply_app(web("web:2", replicas=1))
    toy.run(10)
    assert toy.living() == ["web/1@n1 r1 RUNNING", "web/1@n2 r2 RUNNING"]
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(10)
    toy.apply_app(web("web:3", replicas=1))
    toy.run(60, 2_000)
    assert toy.living() == ["web/1@None r3 NEW", "web/1@n2 r1 RUNNING"]


def test_a_slow_copy_of_the_serving_version_keeps_that_room():
    toy = Real(nodes=2)
    toy.apply_app(web(replicas=1))
    toy.run(30)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING) if task.node == "n2" else None
    )
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(10)
    copies = [task.id for task in toy.state.tasks_at("n2")]
    toy.apply_app(web("web:2", replicas=1))
    toy.run(60, 2_000)
    assert [task.id for task in toy.state.tasks_at("n2")] == copies != []


def test_a_rollback_gets_that_room_before_a_short_deadline():
    spec = replace(web(replicas=1), rollout=RolloutSpec(deadline_ms=30_000))
    toy = Real(nodes=1)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING) if task.revision == 2 else None
    )
    toy.apply_app(spec)
    toy.run(10)
    first = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    toy.apply_app(replace(spec, task=web("web:2").task, update=first))
    toy.run(200, 2_000)
    assert (toy.living(), toy.release()[:2]) == (["web/1@n1 r3 RUNNING"], (3, ReleaseStatus.DONE))


@pytest.mark.parametrize(("has_served", "has_port"), [(True, True), (False, False)])
def test_not_one_that_has_served_or_may_be_work(has_served, has_port):
    def spec(image):
        one = web(image, replicas=1)
        return one if has_port else replace(one, task=replace(one.task, ports=()))

    toy = Real(nodes=1)
    toy.apply_app(spec("web:1"))
    if has_served:
        toy.run(10)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING)
    toy.run(10)
    toy.apply_app(spec("web:2"))
    toy.run(120, 2_000)
    assert toy.living() == ["web/1@None r2 NEW", "web/1@n1 r1 RUNNING"]


def test_a_service_of_which_none_serves_still_shrinks():
    toy = started(replace(web(), autoscale=BY_REQUESTS))
    toy.behaviour = failed
    assert chosen(toy, 10) == [1]
