"""`status` and `rollout status` say why an updated database stays down in a paused release."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.api.status import status
from controlplane.reconcilers.paused_exchange import exchanges
from controlplane.state.commands import RestartServices, UndoRelease
from controlplane.state.tables import Task
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import FailureAction, UpdateConfig
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.settling import failed
from tests.reconcilers.test_indirect_dependencies import a_cluster, member
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_paused_with_others import database
from tests.reconcilers.test_updated_replicas import SHOP, Paused

WHY = (
    "second/1 is down, and the old version does not return by itself, because the new one may "
    "have upgraded the data: apply a corrected version, or use `orbctl undo shop 1` if the old "
    "one can still read the data"
)


def is_told(toy: Real) -> tuple[bool, bool]:
    look = replace(a_look(toy.state), now=toy.now)
    (view,) = rollouts(look, Filter(name="second"))
    return f"shop.second: {WHY}" in status(look, Filter()).problems, view.message.endswith(WHY)


@pytest.mark.parametrize("ends_after_ms", [60_000, 10**9], ids=["ends", "hangs"])
def test_one_that_turns_unready_while_it_is_monitored(ends_after_ms: int) -> None:
    toy = Real()
    toy.apply_app(database("second", "db:v1"))
    toy.run(20)
    began = toy.now

    def report(task: Task) -> Report | None:
        if task.revision != 2:
            return None
        if toy.now - began > ends_after_ms:
            return failed(task)
        return Report(task=task.id, state=TaskState.RUNNING, ready=toy.now - began < 15_000)

    toy.behaviour = report
    toy.apply_app(database("second", "db:v2"))
    toy.run(300, step_ms=4_000)
    assert (toy.release()[:2], is_told(toy)) == ((2, ReleaseStatus.PAUSED), (True, True))
    toy.do(UndoRelease(app=SHOP, to=1))
    assert is_told(toy) == (False, False)
    toy.run(60, step_ms=4_000)
    assert toy.living() == ["second/1@n1 r3 RUNNING"]


def test_one_that_crashes_later_in_the_pause_of_another_service() -> None:
    app = Paused().release()
    assert is_told(app.toy) == (False, False)
    app.hanging = {1}
    app.crash()
    assert is_told(app.toy) == (True, True)


def test_an_undo_is_no_advice_for_one_whose_node_is_away() -> None:
    toy = (app := Paused().release()).toy
    toy.silent.append(str(app.tasks()[0].node))
    toy.run(60, step_ms=5_000)
    assert is_told(toy) == (False, False)


def test_nothing_is_said_of_one_that_returns_to_the_old_version() -> None:
    app = Paused(hanging={1})
    app.release()
    assert is_told(app.toy) == (False, False)


def test_an_undo_is_no_advice_for_one_that_the_release_does_not_change() -> None:
    web = a_service_spec(replicas=1, update=UpdateConfig(failure_action=FailureAction.PAUSE))
    toy = a_cluster(member(1), web)
    toy.do(RestartServices(app=SHOP, services=("db1",)))
    toy.run(60, step_ms=2_000)
    toy.behaviour = lambda task: failed(task) if task.revision == 3 else None
    toy.apply_app(member(1), replace(web, task=a_task_spec(image="web:broken")))
    toy.run(100, step_ms=4_000)
    toy.behaviour = lambda task: failed(task) if task.replica.service == "db1" else None
    toy.run(30, step_ms=2_000)
    problems = status(replace(a_look(toy.state), now=toy.now), Filter()).problems
    assert (toy.release()[:2], [line for line in problems if "db1" in line]) == (
        (3, ReleaseStatus.PAUSED),
        ["shop.db1: 1 of 1 not ready: exit code 1"],
    )


def test_the_app_is_not_examined_again_for_each_service_that_is_down(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def surveys_with(count: int) -> int:
        numbers = range(1, count + 1)
        old, new = ([replace(member(n, v), depends_on=()) for n in numbers] for v in (1, 2))
        toy = a_cluster(*old)
        toy.behaviour = failed
        toy.apply_app(*new)
        toy.run(30, step_ms=5_000)
        look = replace(a_look(toy.state), now=toy.now)
        with monkeypatch.context() as patch:
            patch.setattr("controlplane.reconcilers.survey.exchanges", spy := Mock(wraps=exchanges))
            status(look, Filter())
            list(rollouts(look, Filter()))
        return spy.call_count

    assert surveys_with(6) == surveys_with(2)
