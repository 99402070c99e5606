"""Which version a replica with data gets while its release is paused."""

from dataclasses import dataclass, field, replace

import pytest

from controlplane.state.commands import (
    RegisterNode,
    ScaleService,
    Steering,
    SteerRollout,
    UndoRelease,
)
from controlplane.state.tables import Task
from orb.ids import AppKey, ServiceKey, TaskId
from orb.lifecycle import TaskState
from orb.work import Report
from tests.factories import some_facts
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_paused_with_others import database

SHOP = AppKey("default", "shop")


@dataclass
class Paused:
    """The new version of `first` fails and pauses the release. The tests are about `second`."""

    toy: Real = field(default_factory=Real)
    hanging: set[int] = field(default_factory=set)
    """The replicas whose new tasks do not become ready."""
    crashes_after_ms: int | None = None
    crashed: set[TaskId] = field(default_factory=set)

    def release(self, replicas: int = 1) -> Paused:
        self.toy.behaviour = self.report
        for image, seconds in (("db:v1", 20), ("db:v2", 200)):
            second = replace(database("second", image), replicas=replicas)
            self.toy.apply_app(database("first", image), second)
            self.toy.run(seconds, step_ms=4_000)
        return self

    def report(self, task: Task) -> Report:
        is_new, most = task.revision == 2, self.crashes_after_ms
        is_due = most is not None and self.toy.now - (task.served_since or self.toy.now) >= most
        if task.id in self.crashed or (is_new and (task.replica.service == "first" or is_due)):
            return failed(task)
        hangs = is_new and task.replica.number in self.hanging
        return Report(task=task.id, state=TaskState.RUNNING, ready=not hangs)

    def tasks(self) -> list[Task]:
        tasks = (task for task in self.toy.state.tasks.values() if task.replica.service == "second")
        return sorted((task for task in tasks if task.wanted), key=lambda task: task.replica.number)

    def versions(self) -> list[tuple[int, bool]]:
        return [(task.revision, task.ready) for task in self.tasks()]

    def crash(self) -> None:
        self.crashed.add(self.tasks()[0].id)
        self.toy.run(100, step_ms=10_000)

    def outage(self) -> None:
        node = self.tasks()[0].node
        assert node is not None
        self.toy.silent.append(node)
        self.toy.run(400, step_ms=20_000)
        self.toy.silent.clear()
        self.toy.do(RegisterNode(facts=some_facts(node, cpus=64, memory_gib=64)))
        self.toy.run(40, step_ms=10_000)


@pytest.mark.parametrize("rules", [2, 3])
@pytest.mark.parametrize("by_person", [False, True])
def test_it_keeps_the_new_version_through_outages_and_crashes_until_an_undo(
    rules: int, *, by_person: bool
) -> None:
    app = Paused()
    app.toy.state.rules = rules
    app.release()
    if by_person:
        app.toy.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    for trouble in (app.outage, app.crash, app.outage):
        trouble()
        assert app.versions() == [(2, True)]
    app.toy.do(UndoRelease(app=SHOP))
    app.toy.run(60, step_ms=4_000)
    assert app.versions() == [(3, True)]


def test_it_keeps_the_new_version_however_often_that_fails_to_start_again() -> None:
    app = Paused().release()
    app.hanging = {1}
    for _ in range(6):
        app.crash()
    app.toy.run(300, step_ms=20_000)
    assert app.versions() == [(2, False)]


def test_it_returns_if_the_new_version_crashes_while_it_is_monitored() -> None:
    assert Paused(crashes_after_ms=8_000).release().versions() == [(1, True)]


def test_one_that_never_becomes_ready_returns_although_others_are_updated() -> None:
    app = Paused(hanging={2}).release(replicas=3)
    assert app.versions() == [(2, True), (1, True), (1, True)]
    app.hanging.clear()
    app.toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    app.toy.run(100, step_ms=4_000)
    assert app.versions() == [(2, True)] * 3


def test_one_that_is_added_to_an_updated_service_does_not_get_the_old_version() -> None:
    app = Paused(hanging={2}).release()
    app.toy.do(ScaleService(service=ServiceKey(*SHOP, "second"), replicas=2))
    app.toy.run(300, step_ms=20_000)
    assert app.versions() == [(2, True), (2, False)]


def test_a_version_that_was_never_ready_is_not_tried_again_after_many_outages() -> None:
    app = Paused(hanging={1}).release()
    for _ in range(5):
        app.outage()
        assert app.versions() == [(1, True)]
    assert [task.node for task in app.toy.state.tasks.values() if task.never_ready] == ["n1"]


@pytest.mark.parametrize("trouble", ["crash", "outage"])
def test_a_version_that_has_crashed_is_not_tried_again_after_the_old_one_has_served_for_long(
    trouble: str,
) -> None:
    app = Paused(crashes_after_ms=8_000).release()
    app.toy.run(700, step_ms=50_000)
    app.crashes_after_ms = None
    getattr(app, trouble)()
    assert app.versions() == [(1, True)]
