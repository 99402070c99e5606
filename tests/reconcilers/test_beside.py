"""While a release comes in steps the old version keeps its replicas, whatever happens to them."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ScaleService, Steering, UndoRelease
from controlplane.state.tables import Task
from controlplane.state.view import Measured
from orb.ids import Millis
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import FailureAction, UpdateConfig, UpdateOrder
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_steps import (
    CANARY,
    WEB,
    a_toy,
    shares,
    slow_to_be_ready,
    steer,
    versions,
    web,
)

S = ReleaseStatus
ASKED = replace(CANARY, approve=True)


def a_canary(replicas: int = 5, *, approve: bool = False) -> Toy:
    """One at whose first step one replica has the new version beside the old one."""
    rollout = ASKED if approve else CANARY
    toy = a_toy(web(replicas=replicas, rollout=rollout))
    toy.apply_app(web("app:v2", replicas=replicas, rollout=rollout))
    toy.run(2)
    assert (versions(toy), shares(toy)) == ({1: replicas, 2: 1}, {1: 80, 2: 20})
    return toy


def where(toy: Toy, revision: int) -> list[str]:
    """The nodes of the ready tasks of a revision."""
    tasks = toy.state.tasks.values()
    return sorted(str(t.node) for t in tasks if t.wanted and t.ready and t.revision == revision)


def test_an_old_task_that_dies_comes_back_as_it_was_and_the_canary_remains_one() -> None:
    toy = a_canary(replicas=1)
    first = min(toy.state.tasks)
    toy.behaviour = lambda task: failed(task) if task.id == first else None
    toy.run(3)
    assert (versions(toy), shares(toy)) == ({1: 1, 2: 1}, {1: 80, 2: 20})
    assert toy.release() == (2, S.ROLLING, "")


def test_a_node_that_dies_costs_the_old_version_no_replica() -> None:
    toy = a_canary(approve=True)
    toy.silent.append("n1")
    toy.run(30)
    assert (versions(toy), shares(toy)) == ({1: 5, 2: 1}, {1: 80, 2: 20})


def test_draining_every_node_in_turn_does_not_answer_for_the_person_who_is_asked() -> None:
    toy = a_canary(approve=True)
    for node in ("n1", "n2", "n3"):
        toy.set_availability(node, Availability.DRAINING)
        toy.run(20)
        assert node not in {*where(toy, 1), *where(toy, 2)}
        toy.set_availability(node, Availability.ACTIVE)
    assert (versions(toy), shares(toy)) == ({1: 5, 2: 1}, {1: 80, 2: 20})
    assert toy.release() == (2, S.ROLLING, "")


def test_replicas_that_are_added_at_a_step_serve_the_old_version_but_for_its_share() -> None:
    toy = a_canary()
    toy.do(ScaleService(service=WEB, replicas=10))
    toy.run(3)
    assert (versions(toy), shares(toy)) == ({1: 10, 2: 2}, {1: 80, 2: 20})


def test_what_is_old_when_a_rollout_is_paused_stays_so_if_its_node_dies() -> None:
    toy = a_toy(web(rollout=None))
    toy.behaviour = lambda task: (
        failed(task) if task.revision == 2 and task.replica.number > 1 else None
    )
    toy.apply_app(web("app:v2", rollout=None))
    toy.run(3)
    steer(toy, Steering.PAUSE)
    toy.run(1)
    assert versions(toy) == {1: 4, 2: 1}
    toy.silent.append("n1")
    toy.run(60)
    assert versions(toy) == {1: 4, 2: 1}


def test_an_old_version_that_never_serves_makes_room_for_the_new_one() -> None:
    toy = a_toy()
    toy.behaviour = lambda task: failed(task) if task.revision == 1 else None
    toy.run(60)
    toy.apply_app(web("app:v2"))
    toy.run(5)
    assert versions(toy) == {2: 5}


def test_the_last_step_is_watched_also_where_nothing_old_is_left() -> None:
    toy = a_canary()
    steer(toy, Steering.FINISH)
    toy.run(3)
    assert (versions(toy), toy.release()) == ({2: 5}, (2, S.ROLLING, ""))
    toy.behaviour = lambda task: (
        failed(task, "late") if task.revision == 2 and task.state is TaskState.RUNNING else None
    )
    toy.run(60)
    assert toy.state.releases[WEB.owner][2].status is S.FAILED
    assert (versions(toy), toy.release()) == ({3: 5}, (3, S.DONE, ""))


def test_a_step_whose_numbers_leave_a_doubt_is_watched_until_that_has_gone_but_not_for_ever() -> (
    None
):
    toy = a_canary()
    toy.traffic = {(WEB, 1): Measured(requests=6_000, errors=30)}
    toy.traffic[WEB, 2] = Measured(requests=260, errors=7)
    toy.run(50)
    assert shares(toy) == {1: 80, 2: 20}
    toy.run(20)
    assert shares(toy) == {1: 50, 2: 50}


def test_without_steps_a_doubt_keeps_a_release_from_being_done_for_a_while() -> None:
    gated = replace(CANARY, steps=())
    toy = a_toy(web(rollout=gated))
    toy.apply_app(web("app:v2", rollout=gated))
    toy.traffic = {(WEB, 1): Measured(requests=6_000, errors=30)}
    toy.traffic[WEB, 2] = Measured(requests=260, errors=7)
    toy.run(80)
    assert toy.release() == (2, S.ROLLING, "")
    toy.run(20)
    assert toy.release() == (2, S.DONE, "")


def test_a_canary_that_lost_its_node_is_watched_anew() -> None:
    toy = a_canary()
    toy.run(10)
    [node] = where(toy, 2)
    toy.silent.append(node)
    toy.run(20)
    assert shares(toy) == {1: 80, 2: 20}
    toy.run(12)
    assert shares(toy) == {1: 50, 2: 50}


def test_a_service_without_replicas_has_no_steps_to_wait_for() -> None:
    toy = a_toy(web(replicas=0))
    toy.apply_app(web("app:v2", replicas=0))
    toy.run(3)
    assert toy.release() == (2, S.DONE, "")
    assert CANARY.bake_ms > Millis(3_000)


def test_a_canary_that_was_undone_is_one_again_when_that_is_undone() -> None:
    toy = a_canary()
    for shown in ({1: 5}, {1: 5, 4: 1}):
        toy.do(UndoRelease(app=WEB.owner))
        toy.run(5)
        assert versions(toy) == shown
    assert (shares(toy), toy.release()) == ({1: 80, 4: 20}, (4, S.ROLLING, ""))


def test_a_canary_that_is_replaced_and_applied_again_at_once_keeps_to_its_steps() -> None:
    toy = a_canary()
    toy.apply_app(web("app:v3"))
    toy.apply_app(web("app:v2"))
    toy.run(5)
    assert (versions(toy), shares(toy)) == ({1: 5, 2: 1}, {1: 80, 2: 20})


def test_a_step_none_of_whose_replicas_serves_has_failed_however_many_may() -> None:
    update = UpdateConfig(max_failure_ratio=0.2)
    toy = a_toy(web(update=update))
    toy.behaviour = lambda task: failed(task, "no") if task.revision == 2 else None
    toy.apply_app(web("app:v2", update=update))
    toy.run(30)
    assert toy.release() == (3, S.DONE, "")


def test_a_step_goes_on_without_the_replicas_that_may_fail() -> None:
    update = UpdateConfig(max_failure_ratio=0.2)
    toy = a_toy(web(update=update))
    toy.behaviour = lambda task: (
        failed(task, "no") if task.revision == 2 and task.replica.number == 3 else None
    )
    toy.apply_app(web("app:v2", update=update))
    toy.run(200)
    assert toy.release()[:2] == (2, S.DONE)
    assert versions(toy) == {1: 1, 2: 4}


def test_steps_that_are_declared_later_do_not_bring_in_anew_what_serves_already() -> None:
    toy = a_toy(web(rollout=None))
    toy.apply_app(web(rollout=ASKED))
    toy.run(3)
    assert (toy.release(), versions(toy)) == ((2, S.DONE, ""), {1: 5})


def test_other_steps_in_the_middle_of_a_canary_never_take_requests_from_it_nor_skip_ahead() -> None:
    toy = a_canary()
    toy.apply_app(web("app:v2", rollout=replace(CANARY, steps=(5, 10, 30, 100))))
    toy.run(3)
    assert (versions(toy), shares(toy)) == ({1: 5, 2: 2}, {1: 70, 2: 30})


@pytest.mark.parametrize("replicas", [1, 5])
@pytest.mark.parametrize("order", list(UpdateOrder))
def test_while_a_failure_is_looked_at_the_old_version_serves(
    order: UpdateOrder, replicas: int
) -> None:
    update = UpdateConfig(failure_action=FailureAction.PAUSE, order=order)
    toy = a_toy(web(rollout=None, update=update, replicas=replicas))
    toy.behaviour = lambda task: failed(task, "no") if task.revision == 2 else None
    toy.apply_app(web("app:v2", rollout=None, update=update, replicas=replicas))
    toy.run(1)
    toy.do(ScaleService(service=WEB, replicas=7))
    toy.run(60)
    assert toy.release()[1] is S.PAUSED
    assert versions(toy) == {1: 7}


def ready_after_all(task: Task) -> Report | None:
    is_due = task.state is TaskState.RUNNING and not task.ready
    return Report(task=task.id, state=task.state, ready=True) if is_due else None


@pytest.mark.parametrize("replicas", [1, 5])
@pytest.mark.parametrize("order", list(UpdateOrder))
def test_what_never_gets_ready_gives_its_place_back_while_somebody_looks_at_it(
    order: UpdateOrder, replicas: int
) -> None:
    update = UpdateConfig(failure_action=FailureAction.PAUSE, order=order)
    hasty = RolloutSpec(deadline_ms=Millis(60_000))
    toy = a_toy(web(rollout=hasty, update=update, replicas=replicas))
    toy.behaviour = lambda task: slow_to_be_ready(task) if task.revision == 2 else None
    toy.apply_app(web("app:v2", rollout=hasty, update=update, replicas=replicas))
    toy.run(70)
    (node,) = {task.node for task in toy.state.tasks.values() if task.revision == 2}
    why = f"web/1 is not ready on {node}: no progress within the deadline"
    assert toy.release() == (2, S.PAUSED, why)
    assert versions(toy) == {1: replicas}
    toy.run(300)
    assert versions(toy) == {1: replicas}
    toy.behaviour = ready_after_all
    steer(toy, Steering.RESUME)
    toy.run(200)
    assert (toy.release(), versions(toy)) == ((2, S.DONE, ""), {2: replicas})
