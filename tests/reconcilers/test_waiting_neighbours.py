"""On a full node, a task that waits never gets the room of a service that serves.

Every shape of a service meets every change and every kind of waiting task.
"""

from dataclasses import replace
from itertools import product

import pytest

from controlplane.state.commands import (
    ApplyApp,
    ReportTasks,
    Steering,
    SteerRollout,
    UndoRelease,
)
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    Mode,
    Mount,
    MountKind,
    Placement,
    Port,
    Priority,
    PublishMode,
    RestartCondition,
    RestartPolicy,
    UpdateConfig,
    UpdateOrder,
)
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import (
    a_service_spec,
    a_task_spec,
    a_volume,
    an_app_spec,
    joining,
    some_resources,
)
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

SHOP = AppKey("default", "shop")
ON_N1 = Placement(constraints=("node.name == n1",))
STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)
WORKER = a_service_spec("worker", replicas=1, task=a_task_spec(needs=some_resources(cpus=20)))
TRAITS = {
    "plain": {"ports": (Port(target=80, published=8080),)},
    "volume": {"mounts": (a_volume(),)},
    "folder": {"mounts": (Mount(kind=MountKind.BIND, source="/srv/db", target="/data"),)},
    "host port": {"ports": (Port(target=80, published=8080, mode=PublishMode.HOST),)},
}
SHAPES = [*product(TRAITS, ("alone", "global", "with a sidecar"))]


def services(shape, name, image="v1"):
    """They leave less than the worker needs of the 64 CPUs of n1."""
    trait, company = shape
    needs = some_resources(cpus=25 if company == "with a sidecar" else 50)
    task = a_task_spec(image=image, needs=needs, placement=ON_N1, **TRAITS[trait])
    spec = a_service_spec(name, replicas=1, task=task, update=STOP_FIRST)
    spec = replace(spec, rollout=RolloutSpec(deadline_ms=40_000))
    if company == "with a sidecar":
        return [spec, joining("side", name, replicas=1, needs=needs, update=STOP_FIRST)]
    return [replace(spec, mode=Mode.GLOBAL) if company == "global" else spec]


class Shop:
    """db serves on n1, and a worker waits."""

    def __init__(self, shape, waiter):
        self.toy = toy = Real(nodes=1 if waiter == "global" else 2)
        self.shape, worker = shape, WORKER
        self.others = [worker] * (waiter == "of the app")
        toy.behaviour = self._behave
        toy.apply_app(*services(shape, "db"))
        toy.run(10, 2_000)
        if self.others:
            self.apply("db")
        else:
            worker = replace(worker, mode=Mode.GLOBAL) if waiter == "global" else worker
            toy.do(ApplyApp(environment="default", spec=an_app_spec(worker, name="blog")))
        toy.run(40, 4_000)
        toy.silent.append("n2")
        toy.run(60, 4_000)
        toy.stops_slowly = True

    def _behave(self, task):
        hangs = self.toy.state.spec_of(task).container.image == "hangs"
        return Report(task=task.id, state=TaskState.RUNNING) if hangs else None

    def apply(self, name, image="v1"):
        self.toy.apply_app(*services(self.shape, name, image), *self.others)

    def serving(self):
        tasks = self.toy.state.tasks.values()
        return {task.replica.service for task in tasks if task.ready and task.node == "n1"}

    # --- changes: each returns the name that serves in the end ----------------------------------
    def crash(self):
        (task,) = (one for one in self.toy.state.tasks.values() if one.replica.service == "db")
        self.toy.stops_slowly = False  # its sidecar ends before the next task is due
        self.toy.do(ReportTasks(node="n1", reports=(failed(task),)))
        self.toy.run(3, 250)
        return "db"

    def update(self):
        self.apply("db", "v2")
        return "db"

    def rename(self):
        self.apply("pg")
        return "pg"

    def bad_rename(self):
        self.apply("pg", "hangs")
        self.toy.run(60, 2_000)
        return "db"

    def undone_rename(self):
        self.rename()
        self.toy.run(1)
        self.toy.do(UndoRelease(app=SHOP))
        return "db"

    def paused_rename(self):
        self.rename()
        self.toy.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
        self.toy.run(10, 2_000)
        self.toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
        return "pg"

    def two_renames(self):
        self.apply("first")
        self.toy.run(1)
        return self.rename()


CHANGES = (
    Shop.crash,
    Shop.update,
    Shop.rename,
    Shop.bad_rename,
    Shop.undone_rename,
    Shop.paused_rename,
    Shop.two_renames,
)


@pytest.mark.parametrize("waiter", ["of the app", "of another app", "global"])
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("shape", SHAPES, ids=", ".join)
def test_the_service_serves_again(shape, change, waiter):
    shop = Shop(shape, waiter)
    name = change(shop)
    shop.toy.run(60, 2_000)
    assert shop.serving() == {one.name for one in services(shape, name)}


def test_a_higher_priority_still_displaces_a_renamed_service():
    shop = Shop(("plain", "alone"), "of another app")
    shop.toy.apply_app(replace(WORKER, name="new", task=a_task_spec(image="hangs")))
    shop.toy.run(10)
    assert shop.serving() == {"db"}
    urgent = an_app_spec(replace(WORKER, name="urgent", priority=Priority.HIGH), name="pager")
    shop.toy.do(ApplyApp(environment="default", spec=urgent))
    shop.toy.run(10)
    assert "urgent" in shop.serving()


def test_the_room_is_free_once_the_release_is_done():
    shop = Shop(("volume", "alone"), "of another app")
    (pg,) = services(shop.shape, "pg")
    shop.toy.apply_app(replace(pg, task=replace(pg.task, reservations=some_resources(cpus=1))))
    shop.toy.run(60, 2_000)
    assert (shop.serving(), shop.toy.release()[1]) == ({"pg", "worker"}, ReleaseStatus.DONE)
    assert shop.toy.state.apps[SHOP].left_room == {}


def test_a_migration_that_it_waits_for_may_use_the_room_first():
    shop = Shop(("volume", "alone"), "of another app")
    shop.toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        if task.replica.service == "migrate" and task.ready
        else None
    )
    awaited = Dependency(service="migrate", condition=Condition.COMPLETED)
    once = RestartPolicy(condition=RestartCondition.NONE)
    (pg,) = services(shop.shape, "pg")
    shop.toy.apply_app(
        replace(pg, depends_on=(awaited,)), replace(WORKER, name="migrate", restart=once)
    )
    shop.toy.run(30)
    assert shop.serving() == {"pg"}
