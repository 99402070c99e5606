"""A history ends alike with and without an earlier episode that has left a younger ended task."""

from dataclasses import replace

import pytest

from controlplane.api.replicas import main_task
from controlplane.scheduler.preempt import why_displaced
from controlplane.state.commands import ApplyApp, RegisterNode, UndoRelease
from controlplane.state.last_tasks import without_outlived
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import Availability, Desired, TaskState
from orb.spec import FailureAction, Priority, RestartPolicy, ServiceSpec, UpdateConfig, UpdateOrder
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_replica_key, a_service_spec, an_app_spec, some_facts, some_resources
from tests.reconcilers.settling import failed, runs_well
from tests.reconcilers.test_joiners import Real, breaks, newest

SLOW = RestartPolicy(delay_ms=Millis(5_000))
PAUSES = UpdateConfig(order=UpdateOrder.STOP_FIRST, failure_action=FailureAction.PAUSE)
KEY = a_replica_key("api/1")


def api(image: str = "app:v1", cpus: int = 40, **more) -> ServiceSpec:
    needs = some_resources(cpus=cpus)
    return a_service_spec("api", replicas=1, image=image, needs=needs, restart=SLOW, **more)


def nothing(_: Real) -> None:
    pass


def silence(toy: Real) -> None:
    toy.silent = ["n1"]
    toy.run(6, step_ms=1_000)
    toy.silent = []


def failed_start(toy: Real) -> None:
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    toy.apply_app(api("app:bad"))


def early_crash(toy: Real) -> None:
    """The new version is ready for a moment, as any without a health check."""

    def behaviour(task: Task) -> Report | None:
        is_due = task.state is TaskState.RUNNING and toy.now > task.since
        return failed(task) if task.revision == 2 and is_due else None

    toy.behaviour = behaviour
    toy.apply_app(api("app:bad"))


def undone_canary(toy: Real) -> None:
    toy.apply_app(replace(api("app:new"), rollout=RolloutSpec(steps=(50, 100), approve=True)))
    wait(toy)
    toy.do(UndoRelease(app=KEY.owner.owner))


@pytest.fixture(params=[nothing, silence, failed_start, early_crash, undone_canary])
def toy(request: pytest.FixtureRequest) -> Real:
    """The first task of api/1 runs on n1. Younger ones were on `spare`."""
    toy = Real(nodes=1)
    toy.apply_app(api())
    wait(toy)
    toy.do(RegisterNode(facts=some_facts("spare", cpus=50, memory_gib=64)))
    request.param(toy)
    wait(toy)
    toy.run(3_600, step_ms=600_000)
    toy.behaviour = runs_well
    first, *others = toy.state.tasks.values()
    assert (first.id, toy.living()) == (min(toy.state.tasks), ["api/1@n1 r1 RUNNING"])
    assert bool(others) is (request.param is not nothing)
    return toy


def wait(toy: Real) -> None:
    toy.run(24, step_ms=1_000)
    toy.run(100, step_ms=10_000)


def other(toy: Real, name: str, cpus: int = 40, priority: Priority = Priority.NORMAL) -> None:
    spec = a_service_spec(name, replicas=1, needs=some_resources(cpus=cpus), priority=priority)
    toy.do(ApplyApp(environment="default", spec=an_app_spec(spec, name=name)))
    toy.run(1)


def crash(toy: Real) -> None:
    toy.behaviour = breaks(min(toy.state.tasks))
    toy.run(1)


def serving(toy: Real) -> list[tuple[str | None, str]]:
    tasks = (task for task in toy.state.tasks_in(KEY) if task.ready and task.wanted)
    return [(task.node, toy.state.spec_of(task).container.image) for task in tasks]


def test_it_restarts_on_its_cordoned_node(toy: Real) -> None:
    toy.set_availability("n1", Availability.CORDONED)
    toy.set_availability("spare", Availability.DRAINING)
    crash(toy)
    wait(toy)
    assert serving(toy) == [("n1", "app:v1")]


def test_it_keeps_its_room_after_a_crash(toy: Real) -> None:
    other(toy, "fills")
    other(toy, "waits")
    crash(toy)
    wait(toy)
    assert serving(toy) == [("n1", "app:v1")]


def test_it_keeps_its_room_in_an_update_that_stops_first(toy: Real) -> None:
    other(toy, "fills")
    other(toy, "waits")
    toy.stops_slowly = True
    toy.apply_app(api("app:v2", update=PAUSES))
    wait(toy)
    assert serving(toy) == [("n1", "app:v2")]


def test_the_old_version_returns_if_the_new_one_loses_its_room(toy: Real) -> None:
    other(toy, "fills")
    toy.stops_slowly = True
    toy.apply_app(api("app:v2", 60, update=PAUSES))
    toy.run(1)
    other(toy, "urgent", 20, max(Priority))
    wait(toy)
    assert serving(toy) == [("n1", "app:v1")]


@pytest.mark.parametrize("order", list(UpdateOrder))
@pytest.mark.parametrize("waits_s", [1, 900])
def test_it_restarts_while_a_release_fits_nowhere(
    toy: Real, order: UpdateOrder, waits_s: int
) -> None:
    other(toy, "fills")
    other(toy, "waits")
    toy.apply_app(api("app:v2", 70, update=replace(PAUSES, order=order)))
    toy.run(waits_s, step_ms=waits_s * 50)
    crash(toy)
    wait(toy)
    assert serving(toy) == [("n1", "app:v1")]


@pytest.mark.parametrize("order", list(UpdateOrder))
def test_it_moves_while_a_release_fits_nowhere(toy: Real, order: UpdateOrder) -> None:
    toy.apply_app(api("app:v2", 70, update=replace(PAUSES, order=order)))
    toy.run(900, step_ms=30_000)
    toy.silent = ["n1"]
    wait(toy)
    assert serving(toy) == [("spare", "app:v1")]


def test_it_says_who_displaced_it(toy: Real) -> None:
    other(toy, "fills", priority=max(Priority))
    other(toy, "urgent", priority=max(Priority))
    wait(toy)
    assert "urgent" in why_displaced(toy.state, KEY)


def test_its_crash_is_shown(toy: Real) -> None:
    first = min(toy.state.tasks)
    crash(toy)
    shown = main_task(toy.state, toy.state.tasks_in(KEY))
    assert shown is not None
    assert shown.id == first


def test_its_node_is_remembered_after_many_tasks_without_one(toy: Real) -> None:
    toy.set_availability("spare", Availability.DRAINING)
    other(toy, "urgent", priority=max(Priority))
    toy.set_availability("n1", Availability.CORDONED)
    for number in range(5):
        toy.apply_app(api(f"app:w{number}", update=PAUSES))
        toy.run(5, step_ms=1_000)
    toy.apply_app(api("app:v2", 10, update=PAUSES))
    wait(toy)
    assert serving(toy) == [("n1", "app:v2")]


def test_a_replaced_task_that_stops_slowly_is_not_the_last_one() -> None:
    toy = Real(nodes=2, stops_slowly=True)
    toy.apply_app(api())
    wait(toy)
    toy.apply_app(api("app:v2"))
    toy.run(1)
    old, new = sorted(toy.state.tasks)
    while toy.state.tasks[old].wanted:
        toy.run(1)
    toy.behaviour = breaks(new)
    toy.run(1)
    assert (toy.state.tasks[old].ended, toy.state.tasks[new].ended) == (False, True)
    assert toy.state.tasks[new] in without_outlived(toy.state.tasks_in(KEY))


class Lingers(Real):
    """The first task finishes a long job before it stops."""

    def _step(self, task: Task) -> Report | None:
        lingers = task.id == min(self.state.tasks) and task.desired is Desired.STOP
        return None if lingers else super()._step(task)


@pytest.mark.parametrize(("drains", "releases"), [(False, 2), (False, 6), (True, 1), (True, 2)])
def test_it_keeps_its_room_while_a_task_of_long_ago_still_stops(
    *, drains: bool, releases: int
) -> None:
    toy = Lingers(nodes=3)
    toy.apply_app(api())
    wait(toy)
    if drains:
        toy.set_availability("n1", Availability.DRAINING)
        wait(toy)
    for number in range(releases):
        toy.apply_app(api(f"app:w{number}"))
        wait(toy)
    other(toy, "fills")
    other(toy, "waits")
    before = serving(toy)
    toy.behaviour = breaks(newest(toy, "api/1").id)
    wait(toy)
    assert serving(toy) == before != []
