"""A canary repairs a version that keeps crashing soon after it is ready."""

import pytest

from controlplane.state.commands import Steering
from controlplane.state.tables import Task
from orb.spec import Mode, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_steps import a_toy, steer, versions, web
from tests.reconcilers.test_steps_without_replicas import ASKED


def let_crash(toy: Toy, numbers: range) -> None:
    """Each of these replicas crashes at its own pace, so that they are rarely all up."""

    def behaviour(task: Task) -> Report | None:
        number, since = task.replica.number, task.ready_since
        is_over = since is not None and toy.now - since >= 1_000 * (1 + number % 3)
        return failed(task) if task.revision == 1 and number in numbers and is_over else None

    toy.run(600, 60_000)  # its release is no longer watched
    toy.behaviour = behaviour
    toy.run(70, 1_000)


@pytest.mark.parametrize("order", UpdateOrder)
@pytest.mark.parametrize(("mode", "expected"), [(Mode.REPLICATED, 2), (Mode.GLOBAL, 1)])
def test_the_step_begins_and_is_not_exceeded(order: UpdateOrder, mode: Mode, expected: int) -> None:
    update = UpdateConfig(order=order)
    toy = a_toy(web(replicas=10, rollout=ASKED, update=update, mode=mode))
    let_crash(toy, range(11))
    toy.apply_app(web("app:v2", replicas=10, rollout=ASKED, update=update, mode=mode))
    toy.run(60, 1_000)
    assert versions(toy).get(2) == expected


def test_a_replica_that_works_does_not_stop_while_another_one_is_down() -> None:
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    toy = a_toy(web(replicas=3, rollout=ASKED, update=update))
    toy.apply_app(web("app:v2", replicas=3, rollout=ASKED, update=update))
    let_crash(toy, range(3, 4))
    while not toy.where("web/3"):
        toy.run(1)
    toy.run(3)  # it has crashed again
    steer(toy, Steering.PROMOTE)
    toy.run(1)
    assert toy.living() == ["web/1@n1 r2 RUNNING", "web/2@n2 r1 RUNNING"]
