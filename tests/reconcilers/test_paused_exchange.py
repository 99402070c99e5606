"""A release is paused while services exchange their data: no two of them ever write to one volume,
and none stays stopped."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from controlplane.reconcilers.next_steps import what_next
from controlplane.state.commands import Steering, SteerRollout, UndoRelease
from controlplane.state.tables import Task
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction
from orb.work import Report
from tests.factories import a_replica_key
from tests.reconcilers.seeing import a_survey
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_exchange import depending, ready, run_apart, with_volume, writers

OLD, NEW = [("a/1", 1), ("b/1", 1)], [("a/1", 2), ("b/1", 2)]


def exchanging(*, depends: bool = True) -> Toy:
    """A cluster where `a` and `b` have begun to exchange their volumes; tasks need 3 s to stop."""

    def declare(toy: Toy, *volumes: str) -> None:
        services = [with_volume(name, volume) for name, volume in zip("ab", volumes, strict=True)]
        services = [
            replace(one, update=replace(one.update, failure_action=FailureAction.PAUSE))
            for one in services
        ]
        toy.apply_app(services[0], depending(services[1], *(["a"] if depends else [])))

    toy = Toy(nodes=1, stops_slowly=True)
    declare(toy, "x", "y")
    run_apart(toy, 30)
    declare(toy, "y", "x")
    return toy


def steer(toy: Toy, wish: Steering) -> None:
    toy.do(SteerRollout(app=AppKey("default", "shop"), wish=wish))


def fails(service: str) -> Callable[[Task], Report | None]:
    """The new version of the service fails."""

    def behaviour(task: Task) -> Report | None:
        return failed(task) if (task.replica.service, task.revision) == (service, 2) else None

    return behaviour


@pytest.mark.parametrize(("seconds", "then"), [(1, OLD), (3, OLD), (5, NEW)])
def test_a_person_pauses_it(seconds: int, then: list[tuple[str, int]]) -> None:
    toy = exchanging()
    run_apart(toy, seconds)
    steer(toy, Steering.PAUSE)
    run_apart(toy, 60)
    assert ready(toy) == then
    steer(toy, Steering.RESUME)
    run_apart(toy, 60)
    assert (ready(toy), toy.release()[1]) == (NEW, ReleaseStatus.DONE)


def test_the_first_service_fails_with_its_new_data_and_both_return() -> None:
    toy = exchanging()
    toy.behaviour = fails("a")
    run_apart(toy, 120)
    assert (ready(toy), toy.release()[1]) == (OLD, ReleaseStatus.PAUSED)
    toy.behaviour = lambda _: None
    steer(toy, Steering.RESUME)
    run_apart(toy, 60)
    assert (ready(toy), toy.release()[1]) == (NEW, ReleaseStatus.DONE)


def test_a_service_whose_old_data_another_one_has_keeps_trying_its_new_version() -> None:
    toy = exchanging(depends=False)
    toy.behaviour = fails("b")
    run_apart(toy, 120)
    assert (ready(toy), toy.release()[1]) == ([("a/1", 2)], ReleaseStatus.PAUSED)
    toy.behaviour = lambda _: None
    run_apart(toy, 90)
    assert ready(toy) == NEW


def test_an_updated_service_does_not_return_when_both_have_crashed() -> None:
    toy = exchanging(depends=False)
    toy.behaviour = fails("b")
    run_apart(toy, 120)
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    run_apart(toy, 60)
    toy.behaviour = fails("b")
    run_apart(toy, 90)
    assert ready(toy) == [("a/1", 2)]


def test_a_person_undoes_it_and_pauses_at_once() -> None:
    toy = exchanging(depends=False)
    toy.behaviour = fails("a")
    run_apart(toy, 5)
    toy.do(UndoRelease(app=AppKey("default", "shop")))
    steer(toy, Steering.PAUSE)
    run_apart(toy, 60)
    assert ready(toy) == [("b/1", 2)]
    assert what_next(a_survey(toy.state, toy.now), a_replica_key("a/1")) == (
        "waits for b/1 to stop, which still has its data"
    )
    steer(toy, Steering.RESUME)
    run_apart(toy, 60)
    assert toy.release() == (3, ReleaseStatus.DONE, "")
    assert writers(toy) == {"x": {"a"}, "y": {"b"}}
