"""Replicas that stop first and then start slowly or never, while something else happens."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import (
    FailureAction,
    Healthcheck,
    Mount,
    RestartCondition,
    RestartPolicy,
    UpdateConfig,
    UpdateOrder,
)
from orb.work import Report
from tests.factories import a_service_spec, a_volume, an_app_with_files
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_new_secrets import a_database, served, set_secret, with_secret

STOPS_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


def running(task: Task, *, ready: bool) -> Report:
    return Report(task=task.id, state=TaskState.RUNNING, ready=ready)


def test_a_drain_waits_for_the_start_period_of_the_other_replica() -> None:
    def starts_slowly(task: Task) -> Report:
        return running(task, ready=toy.now - task.created_at > 150_000)

    toy, check = Real(), Healthcheck(test=("CMD", "true"), start_period_ms=Millis(300_000))
    toy.behaviour = starts_slowly
    for image, seconds in (("v1", 200), ("v2", 10)):
        web = a_service_spec("web", replicas=2, image=image, update=STOPS_FIRST)
        toy.apply_app(replace(web, task=replace(web.task, healthcheck=check)))
        toy.run(seconds, 2_000)
    (node,) = (task.node for task in toy.state.tasks.values() if task.wanted and task.ready)
    assert node is not None
    toy.set_availability(node, Availability.DRAINING)
    for _ in range(120):
        toy.run(5, 5_000)
        assert served(toy)
    assert served(toy) == [2, 2]
    assert not any(task.wanted for task in toy.state.tasks_at(node))


def web_crashes_and_others_hang(task: Task, since: int) -> Report:
    is_bad = task.revision >= since
    return (
        failed(task)
        if is_bad and task.replica.service == "web"
        else running(task, ready=not is_bad)
    )


@pytest.mark.parametrize(("mounts", "ready"), [((), [1, 2]), ((a_volume(),), [2])])
def test_after_a_release_in_between_a_pause_gives_up_a_hung_replica_unless_it_has_data(
    mounts: tuple[Mount, ...], ready: list[int]
) -> None:
    toy, pauses = Real(), UpdateConfig(failure_action=FailureAction.PAUSE)
    toy.behaviour = lambda task: web_crashes_and_others_hang(task, since=3)
    for image, seconds in (("v1", 60), ("v2", 14), ("v3", 60)):
        api = a_service_spec("api", replicas=1, image=image, update=STOPS_FIRST)
        container = replace(api.task.container, mounts=mounts)
        api = replace(api, task=replace(api.task, container=container))
        toy.apply_app(api, a_service_spec("web", replicas=1, image=image, update=pauses))
        toy.run(seconds, 2_000)
    assert served(toy) == [2]
    toy.run(900, 30_000)
    assert (served(toy), toy.release()[1]) == (ready, ReleaseStatus.PAUSED)


@pytest.mark.parametrize(
    ("action", "ready"), [(FailureAction.ROLLBACK, [1, 1]), (FailureAction.CONTINUE, [1])]
)
def test_a_database_that_hangs_with_a_new_secret_returns_if_another_service_fails_sooner(
    action: FailureAction, ready: list[int]
) -> None:
    toy = Real()
    toy.behaviour = lambda task: web_crashes_and_others_hang(task, since=2)
    set_secret(toy, b"good")
    db = a_database()
    db = replace(db, update=replace(db.update, failure_action=action))
    web = replace(with_secret(UpdateOrder.START_FIRST), name="web")
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(db, web, external=("pass",))))
    toy.run(60, 2_000)
    set_secret(toy, b"bad")
    toy.run(60, 2_000)
    toy.run(900, 30_000)
    assert (served(toy), toy.release()[1]) == (ready, ReleaseStatus.FAILED)


def test_a_pause_does_not_begin_long_work_again_whose_old_version_has_completed() -> None:
    def behaviour(task: Task) -> Report:
        if task.replica.service == "web":
            return web_crashes_and_others_hang(task, since=2)
        runs.add(task.id)
        if task.revision == 1 and task.ready:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return running(task, ready=task.revision == 1)

    toy, runs = Real(behaviour=behaviour), set[int]()
    once = RestartPolicy(condition=RestartCondition.NONE)
    pauses = UpdateConfig(failure_action=FailureAction.PAUSE)
    for image in ("v1", "v2"):
        work = a_service_spec("work", replicas=1, image=image, update=STOPS_FIRST, restart=once)
        toy.apply_app(work, a_service_spec("web", replicas=1, image=image, update=pauses))
        toy.run(60, 2_000)
    toy.run(1_500, 50_000)
    assert (len(runs), toy.release()[1]) == (2, ReleaseStatus.PAUSED)
