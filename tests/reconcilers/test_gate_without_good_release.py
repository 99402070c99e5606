"""The gate also judges a canary in an app whose releases have all failed so far."""

from dataclasses import replace

from controlplane.state.view import Measured
from orb.ids import Millis
from orb.lifecycle import TaskState
from orb.spec import FailureAction, UpdateConfig
from orb.work import Report
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_steps import CANARY, WEB, S, shares, web


def at_first_step(old_errors: int, new_errors: int) -> Toy:
    """The second release mends a worker and changes `web`, which has served all the time."""
    toy = Toy()
    toy.behaviour = lambda t: failed(t) if toy.state.spec_of(t).container.image == "bad" else None
    toy.apply_app(web(), a_service_spec("worker", image="bad", replicas=1))
    toy.run(60, 2_000)
    assert toy.release()[:2] == (1, S.FAILED)
    toy.apply_app(web("app:v2"), a_service_spec("worker", image="good", replicas=1))
    toy.run(2)
    toy.traffic[WEB, 1] = Measured(requests=4_000, errors=old_errors)
    toy.traffic[WEB, 2] = Measured(requests=1_000, errors=new_errors)
    toy.run(5)
    return toy


def revisions_of_web(toy: Toy) -> list[int]:
    return [t.revision for t in toy.state.tasks.values() if t.wanted and t.replica.owner == WEB]


def test_a_bad_canary_is_stopped() -> None:
    toy = at_first_step(0, 1_000)
    toy.run(200, 2_000)
    why = "web: 100 % of 1000 requests failed, of the old version 0 %; 1 % are allowed"
    assert (toy.release(), revisions_of_web(toy)) == ((2, S.FAILED, why), [1] * 5)


def test_a_canary_that_is_better_than_the_old_version_goes_on() -> None:
    toy = at_first_step(2_000, 100)
    toy.run(20)
    assert (toy.release(), shares(toy)) == ((2, S.ROLLING, ""), {1: 50, 2: 50})


def test_a_good_canary_makes_the_first_good_release() -> None:
    toy = at_first_step(0, 0)
    toy.run(200, 2_000)
    assert toy.release() == (2, S.DONE, "")


def test_the_old_version_can_be_applied_again() -> None:
    toy = at_first_step(0, 1_000)
    toy.apply_app(web(), a_service_spec("worker", image="good", replicas=1))
    toy.run(200, 2_000)
    assert (toy.release(), toy.state.services[WEB].revision) == ((3, S.DONE, ""), 1)


def test_the_gate_does_not_stop_the_only_version_that_is_ready() -> None:
    toy = Toy()
    toy.behaviour = lambda t: Report(task=t.id, state=TaskState.RUNNING, ready=t.revision > 1)
    toy.apply_app(web())
    toy.run(5)
    toy.apply_app(web("app:v2"))
    toy.traffic[WEB, 2] = Measured(requests=1_000, errors=100)
    toy.run(200, 2_000)
    assert (toy.release(), revisions_of_web(toy)) == ((2, S.DONE, ""), [2] * 5)


def test_a_bad_canary_is_stopped_although_failed_replicas_are_accepted() -> None:
    toy, update = Toy(), UpdateConfig(failure_action=FailureAction.CONTINUE)
    toy.apply_app(web(update=update))
    toy.run(60, 2_000)
    toy.apply_app(web("app:v2", update=update))
    toy.run(2)
    toy.traffic[WEB, 1] = Measured(requests=4_000, errors=0)
    toy.traffic[WEB, 2] = Measured(requests=1_000, errors=1_000)
    toy.run(200, 2_000)
    assert (toy.release()[:2], revisions_of_web(toy)) == ((2, S.FAILED), [1] * 5)


def test_a_bad_canary_does_not_replace_a_good_task_that_is_younger() -> None:
    toy, update = Toy(), UpdateConfig(failure_action=FailureAction.CONTINUE)
    rollout = replace(CANARY, bake_ms=Millis(600_000))
    toy.apply_app(web(replicas=1, update=update, rollout=rollout))
    toy.run(60, 2_000)
    toy.apply_app(web("app:v2", replicas=1, update=update, rollout=rollout))
    toy.run(30, 2_000)
    (old,) = (task for task in toy.state.tasks.values() if task.wanted and task.revision == 1)
    toy.behaviour = lambda task: failed(task) if task.id == old.id else None
    toy.run(30)
    assert sorted(revisions_of_web(toy)) == [1, 2]
    toy.traffic[WEB, 1] = Measured(requests=4_000, errors=0)
    toy.traffic[WEB, 2] = Measured(requests=1_000, errors=1_000)
    toy.run(200, 2_000)
    assert (toy.release()[:2], revisions_of_web(toy)) == ((2, S.FAILED), [1])
