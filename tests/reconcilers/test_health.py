"""Whether an app runs: a release that counts as done, and services that nobody has changed."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.health import Health, health_of
from controlplane.reconcilers.survey import look
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import ScaleService, UndoRelease
from controlplane.state.tables import Task
from controlplane.state.view import View
from orb.autoscale import Autoscale
from orb.ids import AppKey, Millis
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import FailureAction, Mode, RestartCondition, RestartPolicy, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.settling import Toy, failed, runs_well

SHOP = AppKey("default", "shop")
WEB = a_service_spec(replicas=2)


def health(toy: Toy, name: str = "web") -> tuple[Health, str]:
    """How a service is."""
    survey = look(View(state=toy.state, heard=toy.heard), toy.now)
    return health_of(survey, toy.state.services[a_service_key(name)])


def lives(toy: Toy, seconds: float, name: str = "web") -> None:
    """Each task of a service serves for so long, and dies."""

    def behaviour(task: Task) -> Report | None:
        is_old = task.served_since is not None and toy.now - task.served_since >= seconds * 1_000
        return failed(task) if task.replica.service == name and is_old else None

    toy.behaviour = behaviour


def test_a_first_release_whose_tasks_die_every_few_seconds_has_failed() -> None:
    for seconds in (5, 12, 25):
        toy = Toy()
        lives(toy, seconds)
        toy.apply_app(WEB)
        toy.run(110)
        assert toy.release()[1] is ReleaseStatus.FAILED, seconds


def test_a_first_release_that_runs_once_and_fails_has_failed() -> None:
    toy = Toy()
    lives(toy, 5)
    toy.apply_app(replace(WEB, restart=RestartPolicy(condition=RestartCondition.NONE)))
    toy.run(15)
    assert toy.release()[1] is ReleaseStatus.FAILED
    assert health(toy) == (
        Health.FAILING,
        "web/1 failed, and its restart policy allows no further attempt: exit code 1",
    )


def test_a_first_release_that_served_well_before_its_database_went_away_stays_done() -> None:
    toy = Toy()
    toy.apply_app(WEB)
    toy.run(60)
    toy.behaviour = failed
    toy.run(60)
    assert toy.release() == (1, ReleaseStatus.DONE, "")
    assert health(toy)[0] is Health.FAILING


def test_a_release_is_not_to_blame_for_replicas_that_autoscaling_adds_and_that_fail() -> None:
    """They may lack a connection to the database, of which the first ones have one each."""
    for seconds in (2, 60):
        toy = Toy()
        toy.behaviour = lambda task: failed(task) if task.replica.number > 2 else runs_well(task)
        toy.apply_app(replace(WEB, autoscale=Autoscale(most=10, requests=50.0)))
        toy.run(seconds)
        toy.do(ChooseReplicas(service=a_service_key(), old=2, new=4, metric="requests"))
        toy.run(60)
        assert toy.release() == (1, ReleaseStatus.DONE, ""), seconds
        assert health(toy)[0] is Health.FAILING


def test_a_later_release_stays_though_added_replicas_serve_for_a_while_and_die() -> None:
    toy = Toy()
    update = UpdateConfig(monitor_ms=Millis(3_000), failure_action=FailureAction.ROLLBACK)
    web = replace(WEB, autoscale=Autoscale(most=10, requests=50.0), update=update)
    toy.apply_app(web)
    toy.run(20)
    toy.apply_app(replace(web, task=a_service_spec(image="app:v2").task))
    while toy.release()[1] is not ReleaseStatus.DONE:
        toy.run(1)
    lives(toy, 6)
    dies = toy.behaviour
    toy.behaviour = lambda task: dies(task) if task.replica.number > 2 else runs_well(task)
    toy.do(ChooseReplicas(service=a_service_key(), old=2, new=4, metric="requests"))
    toy.run(100)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def test_a_first_version_is_watched_for_a_while_unless_its_service_wants_less() -> None:
    for monitor_ms, state in ((30_000, Health.WATCHED), (1_000, Health.HEALTHY)):
        toy = Toy()
        toy.apply_app(replace(WEB, update=UpdateConfig(monitor_ms=Millis(monitor_ms))))
        toy.run(5)
        assert health(toy) == (state, "")
        toy.run(3)
        assert health(toy) == (Health.HEALTHY, "")


def test_replicas_that_are_added_or_brought_back_must_show_that_they_stay() -> None:
    toy = Toy()
    toy.apply_app(WEB)
    toy.run(60)
    toy.do(ScaleService(service=a_service_key(), replicas=3))
    toy.run(5)
    assert health(toy) == (Health.WATCHED, "")
    toy.run(10)
    assert health(toy) == (Health.HEALTHY, "")
    toy.apply_app(a_service_spec(replicas=3, image="app:v2"))
    toy.run(90)
    toy.do(UndoRelease(app=SHOP))
    lives(toy, 5)
    toy.run(60)
    assert health(toy)[0] is Health.FAILING


def test_a_service_that_a_release_does_not_change_is_failing_all_the_same() -> None:
    toy = Toy()
    other = a_service_spec("other", replicas=1)
    toy.apply_app(WEB, other)
    toy.run(60)
    lives(toy, 0.5)
    toy.run(60)
    toy.apply_app(WEB, a_service_spec("other", replicas=1, image="other:v2"))
    toy.run(60)
    assert toy.release() == (2, ReleaseStatus.DONE, "")
    assert health(toy, "other") == (Health.HEALTHY, "")
    state, why = health(toy)
    assert (state, why.startswith("web/1 failed ")) == (Health.FAILING, True)


def test_after_a_release_that_failed_the_next_one_answers_for_what_is_broken() -> None:
    toy = Toy()
    other = a_service_spec("other", replicas=1)
    toy.behaviour = lambda task: failed(task) if task.replica.service == "web" else None
    toy.apply_app(WEB, other)
    toy.run(60)
    assert toy.release()[1] is ReleaseStatus.FAILED
    toy.apply_app(WEB, a_service_spec("other", replicas=1, image="other:v2"))
    toy.run(300, step_ms=1_000)
    number, status, _ = toy.release()
    assert (number, status) == (2, ReleaseStatus.FAILED)


def test_what_cannot_run_on_a_node_that_is_away_is_not_missed() -> None:
    toy = Toy()
    toy.apply_app(replace(WEB, mode=Mode.GLOBAL))
    toy.run(60)
    toy.silent.append("n3")
    toy.run(60)
    toy.set_availability("n2", Availability.DRAINING)
    toy.run(20)
    assert health(toy) == (Health.HEALTHY, "")


def test_what_never_answers_is_starting_until_its_deadline_and_then_failing() -> None:
    toy = Toy()
    toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, container_id=f"c{task.id}"
    )
    toy.apply_app(WEB)
    toy.run(60)
    assert health(toy) == (Health.STARTING, "")
    toy.run(600, step_ms=5_000)
    assert health(toy) == (Health.FAILING, "web/1 does not become ready")


def test_the_version_that_a_rollback_starts_again_is_watched_for_the_monitoring_period() -> None:
    stops_first = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    toy = Toy()
    toy.apply_app(a_service_spec(replicas=1, update=stops_first))
    toy.run(60)
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    toy.apply_app(a_service_spec(replicas=1, image="app:v2", update=stops_first))
    toy.run(15)
    assert toy.release() == (3, ReleaseStatus.DONE, "")
    lives(toy, 20)
    seen = set()
    for _ in range(100):
        toy.run(1)
        seen.add(health(toy)[0])
    assert seen == {Health.WATCHED, Health.STARTING, Health.FAILING}
    toy.behaviour = runs_well
    toy.run(60)
    assert health(toy) == (Health.HEALTHY, "")


def rolled_back(replicas: int, monitor_ms: int) -> Toy:
    """A cluster whose rollback has just started web/1 again."""
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST, monitor_ms=Millis(monitor_ms))
    toy = Toy()
    toy.apply_app(a_service_spec(replicas=replicas, update=update))
    toy.run(10)
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    toy.apply_app(a_service_spec(replicas=replicas, image="app:v2", update=update))
    toy.run(15)
    assert toy.release() == (3, ReleaseStatus.DONE, "")
    return toy


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_rollback_is_watched_for_a_minute_at_most(replicas: int) -> None:
    toy = rolled_back(replicas, monitor_ms=3_600_000)
    toy.run(40, step_ms=5_000)
    before = health(toy)
    toy.run(20, step_ms=5_000)
    assert (before, health(toy)) == ((Health.WATCHED, ""), (Health.HEALTHY, ""))


def test_a_replica_that_moves_long_after_a_rollback_is_watched_as_usual() -> None:
    toy = rolled_back(1, monitor_ms=30_000)
    toy.run(600, step_ms=60_000)
    toy.set_availability(toy.where("web/1")[0], Availability.DRAINING)
    toy.run(10)
    assert health(toy) == (Health.HEALTHY, "")
