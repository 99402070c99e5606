"""An undo comes while a service that has just got the volume of another is between two tasks."""

from dataclasses import replace

import pytest

from controlplane.state.commands import UndoRelease
from controlplane.state.tables import Task
from orb.ids import AppKey
from orb.spec import Dependency, ServiceSpec
from tests.factories import some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_cost_of_releases import calls_of_a_pass
from tests.reconcilers.test_joiners import Real, breaks, newest
from tests.reconcilers.test_new_sharers import running
from tests.reconcilers.test_removed_data_user import on
from tests.reconcilers.test_return_to_own_volume import service


def api(*volumes: str) -> ServiceSpec:
    return service("api", *volumes, cpus=1)


def web(*volumes: str) -> ServiceSpec:
    return replace(service("web", *volumes, cpus=1), depends_on=(Dependency(service="api"),))


def users(toy: Real, volume: str) -> set[str]:
    tasks = (task for task in toy.state.tasks.values() if task.node and not task.ended)
    return {task.replica.service for task in tasks if volume in mounted(toy, task)}


def mounted(toy: Real, task: Task) -> list[str]:
    return [mount.source for mount in toy.state.spec_of(task).container.mounts]


def test_the_undone_version_does_not_start_with_the_volume_that_goes_back() -> None:
    toy = running(api("x"), web("y"))
    toy.stops_slowly = True
    toy.apply_app(api("z"), web("x"))
    toy.run(5)
    assert toy.living() == ["api/1@n1 r2 RUNNING", "web/1@n1 r1 STOP RUNNING"]
    toy.do(UndoRelease(app=AppKey("default", "shop")))
    for _ in range(40):
        toy.run(0.5)
        assert users(toy, "x") <= {"api"}
    assert toy.living() == ["api/1@n1 r3 RUNNING", "web/1@n1 r3 RUNNING"]


def test_a_crashed_service_returns_to_the_volume_that_it_has_shared() -> None:
    toy = running(api("x"), web("x"))
    waiting = replace(web(), depends_on=(Dependency(service="job"),))
    toy.apply_app(api("x"), waiting, on("n9", service("job")))
    toy.behaviour = breaks(newest(toy, "web/1").id)
    toy.run(30)
    assert toy.living() == ["api/1@n1 r1 RUNNING", "job/1@None r2 NEW", "web/1@n1 r1 RUNNING"]


def test_two_old_versions_take_turns_with_a_volume_that_no_newest_one_has() -> None:
    def large(spec: ServiceSpec, cpus: int) -> ServiceSpec:
        return replace(spec, task=replace(spec.task, reservations=some_resources(cpus=cpus)))

    toy = running(large(api("x"), 24), large(web(), 40))
    toy.stops_slowly = True
    toy.apply_app(large(api(), 40), web("x"))
    toy.run(8, step_ms=2_000)
    toy.do(UndoRelease(app=AppKey("default", "shop")))
    toy.run(2, step_ms=2_000)
    toy.apply_app(large(api("x"), 23), large(web(), 39))
    toy.run(4, step_ms=2_000)
    assert toy.living() == ["api/1@n1 r1 STOP RUNNING"]
    toy.apply_app(api("y"), web("z"))
    for _ in range(40):
        toy.run(0.5)
        assert len(users(toy, "x")) <= 1
    assert [task.revision for task in toy.state.tasks.values() if not task.ended] == [5, 5]


def test_a_service_that_leaves_a_shared_volume_serves_until_its_update() -> None:
    toy = running(api("x"), web("x"))
    toy.apply_app(on("n9", api("x")), web())
    toy.run(30)
    assert toy.living() == ["api/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


@pytest.mark.parametrize("has_run", [True, False])
def test_an_exchange_takes_turns_with_a_volume_that_an_earlier_release_shared(
    *, has_run: bool
) -> None:
    other = service("web", "y", cpus=1)
    toy = running(api("y" if has_run else "x"), other)
    toy.apply_app(api("x") if has_run else on("n9", api("x", "y")), other)
    toy.run(60, step_ms=2_000)
    toy.stops_slowly = True
    toy.apply_app(api("y"), service("web", "x", cpus=1))
    for _ in range(40):
        toy.run(0.5)
        assert len(users(toy, "y")) <= 1
    assert toy.living() == ["api/1@n1 r3 RUNNING", "web/1@n1 r3 RUNNING"]


@pytest.mark.parametrize("between", ["done", "superseded", "scaled to 0"])
def test_a_move_takes_turns_with_a_volume_that_an_earlier_release_shared(between: str) -> None:
    giver = service("web", "x", cpus=1)
    toy = running(api("x"), giver)
    toy.apply_app(replace(api("x"), replicas=0) if between == "scaled to 0" else api(), giver)
    toy.run(6 if between == "superseded" else 60, step_ms=2_000)
    toy.stops_slowly = True
    toy.apply_app(api("x"), service("web", cpus=1))
    for _ in range(40):
        toy.run(0.5)
        assert len(users(toy, "x")) <= 1
    assert (users(toy, "x"), len(toy.living())) == ({"api"}, 2)


def test_crashed_replicas_do_not_each_look_at_all_that_share_their_old_volume() -> None:
    def calls(replicas: int) -> int:
        def both(*volumes: str) -> list[ServiceSpec]:
            specs = (service(name, *volumes, cpus=0) for name in ("api", "web"))
            return [replace(one, replicas=replicas) for one in specs]

        toy = running(*both("x"))
        waiting = (replace(one, depends_on=(Dependency(service="job"),)) for one in both())
        toy.apply_app(*waiting, on("n9", service("job")))
        old = {task.id for task in toy.state.tasks.values() if task.replica.service == "web"}
        toy.behaviour = lambda task: failed(task) if task.id in old else None
        toy.run(0.5)
        return calls_of_a_pass(toy)

    assert calls(60) < 6 * calls(15)
