"""`failure_action: pause` stops the rollout of the service that fails; the others go on."""

import pytest

from controlplane.state.commands import Applied, ApplyApp, SetSecret, Steering, SteerRollout
from controlplane.state.own_commands import SetRules
from controlplane.state.rules import FIRST_RELEASE
from controlplane.state.tables import RULES, Task
from orb.contents import FileKind
from orb.ids import AppKey, Millis
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction, ServiceSpec, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_grant, a_service_spec, an_app_with_files, with_files
from tests.reconcilers.settling import Toy, failed

SHOP = AppKey("default", "shop")


def a_service_that_pauses(name: str, version: int, order: UpdateOrder) -> ServiceSpec:
    update = UpdateConfig(
        order=order, failure_action=FailureAction.PAUSE, delay_ms=Millis(5_000), parallelism=1
    )
    return a_service_spec(name, image=f"app:v{version}", update=update)


def revisions(toy: Toy, service: str) -> list[int]:
    """The versions of the ready replicas of a service."""
    tasks = (task for task in toy.state.tasks.values() if task.replica.service == service)
    return sorted(task.revision for task in tasks if task.wanted and task.ready)


def fails(*services: str) -> Toy:
    """A cluster that updates `bad` and `good`; the new versions of these services fail."""

    def behaviour(task: Task) -> Report | None:
        return failed(task) if task.revision > 1 and task.replica.service in services else None

    return Toy(behaviour=behaviour)


@pytest.mark.parametrize("order", list(UpdateOrder))
def test_a_service_that_fails_pauses_no_other_one(order: UpdateOrder) -> None:
    toy = fails("bad")
    toy.apply_app(*(a_service_that_pauses(name, 1, order) for name in ("bad", "good")))
    toy.run(30)
    toy.apply_app(*(a_service_that_pauses(name, 2, order) for name in ("bad", "good")))
    toy.run(90)
    assert toy.release()[1] is ReleaseStatus.PAUSED
    assert (revisions(toy, "bad"), revisions(toy, "good")) == ([1, 1, 1], [2, 2, 2])
    toy.behaviour = lambda _: None
    toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    toy.run(90)
    assert toy.release()[1] is ReleaseStatus.DONE
    assert (revisions(toy, "bad"), revisions(toy, "good")) == ([2, 2, 2], [2, 2, 2])


@pytest.mark.parametrize("order", list(UpdateOrder))
def test_each_service_that_fails_keeps_its_old_version(order: UpdateOrder) -> None:
    toy = fails("bad", "worse")
    names = ("bad", "good", "worse")
    toy.apply_app(*(a_service_that_pauses(name, 1, order) for name in names))
    toy.run(30)
    toy.apply_app(*(a_service_that_pauses(name, 2, order) for name in names))
    toy.run(120)
    assert [revisions(toy, name) for name in names] == [[1, 1, 1], [2, 2, 2], [1, 1, 1]]


def test_an_upgrade_of_the_servers_continues_no_paused_service() -> None:
    toy, order = fails("bad"), UpdateOrder.START_FIRST
    toy.state.rules = FIRST_RELEASE
    for version in (1, 2):
        toy.apply_app(*(a_service_that_pauses(name, version, order) for name in ("bad", "good")))
        toy.run(60)
    before = revisions(toy, "good")
    toy.do(SetRules(rules=RULES))
    toy.run(90)
    assert (1 in before, revisions(toy, "good")) == (True, before)
    toy.behaviour = lambda _: None
    toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    toy.run(90)
    assert (toy.release()[1], revisions(toy, "good")) == (ReleaseStatus.DONE, [2, 2, 2])


@pytest.mark.parametrize("since", [1, 2])
def test_a_corrected_secret_continues_a_release_that_was_paused_before_an_upgrade(since) -> None:
    """If the good version has the secret too, the new one counts as the cause: a person resumes."""
    toy, order = fails("bad"), UpdateOrder.START_FIRST
    toy.state.rules = FIRST_RELEASE
    toy.do(SetSecret(environment="default", name="pass", content=b"wrong"))
    for version in (1, 2):
        bad, good = (a_service_that_pauses(name, version, order) for name in ("bad", "good"))
        if version >= since:
            bad = with_files(bad, a_grant("pass", b"", kind=FileKind.SECRET))
        spec = an_app_with_files(bad, good, external=("pass",))
        toy.do(ApplyApp(environment="default", spec=spec))
        toy.run(60)
    toy.do(SetRules(rules=RULES))
    toy.behaviour = lambda _: None
    toy.do(SetSecret(environment="default", name="pass", content=b"right"))
    toy.run(120)
    if since == 1:
        assert (toy.release()[1], revisions(toy, "bad")) == (ReleaseStatus.PAUSED, [1, 1, 1])
        toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
        toy.run(120)
    assert (toy.release()[1], revisions(toy, "bad")) == (ReleaseStatus.DONE, [3, 3, 3])


def test_a_person_pauses_all_of_them() -> None:
    toy = fails()
    order = UpdateOrder.START_FIRST
    toy.apply_app(*(a_service_that_pauses(name, 1, order) for name in ("bad", "good")))
    toy.run(30)
    toy.apply_app(*(a_service_that_pauses(name, 2, order) for name in ("bad", "good")))
    toy.run(4)
    toy.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    before = revisions(toy, "good")
    toy.run(60)
    assert 1 in before
    assert revisions(toy, "good") == before


def test_a_person_also_pauses_those_that_a_failure_did_not_pause() -> None:
    """`orbctl rollout pause` said that the release was already paused, and `good` went on."""
    toy = fails("bad")
    order = UpdateOrder.START_FIRST
    toy.apply_app(*(a_service_that_pauses(name, 1, order) for name in ("bad", "good")))
    toy.run(30)
    toy.apply_app(*(a_service_that_pauses(name, 2, order) for name in ("bad", "good")))
    toy.run(12)
    before = revisions(toy, "good")
    answer = toy.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    assert isinstance(answer, Applied)
    assert answer.changed
    toy.run(60)
    why = "by test, after bad/1 failed 4 times, last on n1: exit code 1"
    assert (toy.release(), revisions(toy, "good")) == ((2, ReleaseStatus.PAUSED, why), before)
    assert 1 in before
    toy.behaviour = lambda _: None
    toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    toy.run(90)
    assert toy.release() == (2, ReleaseStatus.DONE, "")
