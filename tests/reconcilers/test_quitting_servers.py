"""The new version of a server that ends with exit code 0 has not completed any work."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status as status_of
from controlplane.reconcilers.health import Health, health_of
from controlplane.reconcilers.next_steps import what_next
from controlplane.state.commands import (
    LoseTasks,
    ReportTasks,
    RestartServices,
    Steering,
    SteerRollout,
    UndoRelease,
)
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import FailureAction, Healthcheck, Port, RestartCondition, RestartPolicy, UpdateOrder
from orb.work import Report
from tests.api.looks import a_look
from tests.exposition.test_cluster_tables import values
from tests.factories import a_service_key
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_rollback_with_dependencies import MIGRATE, Shop, server

ON_FAILURE = RestartPolicy(condition=RestartCondition.ON_FAILURE)
ONCE_MORE = RestartPolicy(attempts_max=1)
PORTS = (Port(target=80, published=8080),)
WHY = 'it ended with exit code 0; if it is meant to run once, give it `restart: "no"`'


class Quitting(Shop):
    """Versions that begin with `quits` do so, until the cause is repaired."""

    is_repaired = False

    def _run(self, task):
        if self.version(task).startswith("quits") and not self.is_repaired:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return super()._run(task)

    def ready(self):
        return {task.id: self.version(task) for task in self.toy.state.tasks.values() if task.ready}


def web(version, restart=ON_FAILURE, ports=PORTS, **update):
    spec = server("web::2", version)
    update = replace(spec.update, **{"order": UpdateOrder.START_FIRST, **update})
    return replace(spec, task=replace(spec.task, ports=ports), restart=restart, update=update)


@pytest.mark.parametrize("restart", [ON_FAILURE, ONCE_MORE])
@pytest.mark.parametrize(
    ("order", "untouched"), [(UpdateOrder.START_FIRST, 2), (UpdateOrder.STOP_FIRST, 1)]
)
@pytest.mark.parametrize(
    ("action", "end"),
    [
        (FailureAction.ROLLBACK, (3, ReleaseStatus.DONE)),
        (FailureAction.PAUSE, (2, ReleaseStatus.PAUSED)),
    ],
)
def test_the_release_fails_and_the_old_version_serves(restart, order, untouched, action, end):
    shop = Quitting().apply(web("1", restart, order=order, failure_action=action))
    before = shop.ready()
    after = shop.apply(web("quits", restart, order=order, failure_action=action)).ready()
    assert (shop.toy.release()[:2], [*after.values()]) == (end, ["1", "1"])
    assert len(before.keys() & after.keys()) == untouched
    assert shop.toy.state.releases[SHOP][2].message.endswith(WHY)


@pytest.mark.parametrize("order", UpdateOrder)
@pytest.mark.parametrize(
    ("is_repaired", "status", "version"),
    [(True, ReleaseStatus.DONE, "quits"), (False, ReleaseStatus.PAUSED, "1")],
)
def test_a_resume_tries_it_again(order, is_repaired, status, version):
    old, new = (web(one, order=order, failure_action=FailureAction.PAUSE) for one in ("1", "quits"))
    shop = Quitting().apply(old).apply(new)
    shop.is_repaired = is_repaired
    shop.toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    shop.toy.run(60, 3_000)
    assert (shop.toy.release()[1], [*shop.ready().values()]) == (status, [version] * 2)


@pytest.mark.parametrize(
    ("order", "left"), [(UpdateOrder.START_FIRST, 2), (UpdateOrder.STOP_FIRST, 0)]
)
def test_a_release_that_continues_does_not_count_as_done(order, left):
    update = {"order": order, "failure_action": FailureAction.CONTINUE}
    shop = Quitting().apply(web("1", **update)).apply(web("quits", **update))
    assert (shop.toy.release()[1], len(shop.ready())) == (ReleaseStatus.FAILED, left)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (web("quits"), web("quits too")),
        (web("1", ports=()), web("quits", ports=())),
        (web("1"), web("quits", RestartPolicy(condition=RestartCondition.NONE))),
    ],
)
def test_work_may_end(old, new):
    shop = Quitting().apply(old).apply(new)
    assert shop.toy.release() == (2, ReleaseStatus.DONE, "")


def test_work_that_others_wait_for_may_end_although_it_has_a_port():
    api = server("api::1", "2", replace(MIGRATE, service="web"))
    shop = Quitting().apply(web("1"), server("api::1", "1")).apply(web("quits"), api)
    assert (shop.toy.release(), shop.serving()) == ((2, ReleaseStatus.DONE, ""), {"api": "2"})


def test_new_work_may_end_after_a_version_that_ran_too_long():
    api = server("api::1", "1")
    shop = Quitting().apply(api)
    shop.toy.apply_app(api, web("1"))
    shop.toy.run(10, 2_000)
    assert shop.apply(api, web("quits")).toy.release() == (3, ReleaseStatus.DONE, "")


@pytest.mark.parametrize("order", UpdateOrder)
@pytest.mark.parametrize(
    ("action", "number"), [(FailureAction.ROLLBACK, 4), (FailureAction.PAUSE, 3)]
)
def test_the_next_version_that_ends_fails_too(order, action, number):
    shop = Quitting()
    for version in ("1", "quits", "quits too"):
        shop.apply(replace(web(version, order=order, failure_action=action), replicas=1))
    assert shop.toy.state.releases[SHOP][number].message.endswith(WHY)
    assert shop.serving() == {"web": "1"}


def test_work_that_has_completed_before_may_end_after_a_long_run():
    shop = Quitting().apply(web("quits")).apply(web("1")).apply(web("quits too"))
    assert shop.toy.release() == (3, ReleaseStatus.DONE, "")


def test_an_undo_may_return_to_a_version_whose_end_is_no_longer_kept():
    shop = Quitting().apply(web("quits"))
    for version in "1234":
        shop.apply(web(version))
    shop.toy.do(UndoRelease(app=SHOP, to=1))
    shop.toy.run(60, 5_000)
    assert (shop.toy.release(), shop.toy.living()) == ((6, ReleaseStatus.DONE, ""), [])


def test_a_second_restart_fails_like_the_first():
    shop = Quitting().apply(web("1"))
    toy, before = shop.toy, shop.ready()
    toy.behaviour = lambda one: (
        None if one.id in before else Report(task=one.id, state=TaskState.STOPPED, exit_code=0)
    )
    for number in (2, 3):
        toy.do(RestartServices(app=SHOP, services=("web",)))
        toy.run(60, 5_000)
        assert (toy.release()[:2], shop.ready()) == ((number, ReleaseStatus.FAILED), before)


def test_an_undo_may_return_to_a_version_that_ends():
    shop = Quitting().apply(web("quits")).apply(web("1"))
    shop.toy.do(UndoRelease(app=SHOP))
    shop.toy.run(60, 5_000)
    assert (shop.toy.release(), shop.toy.living()) == ((3, ReleaseStatus.DONE, ""), [])


def test_nobody_waits_for_a_successor_that_ends_after_the_release_is_done():
    shop = Quitting().apply(web("1")).apply(web("2"))
    toy, task = shop.toy, shop.toy.state.tasks[min(shop.ready())]
    toy.behaviour = lambda one: (
        None if one.ready else Report(task=one.id, state=TaskState.STOPPED, exit_code=0)
    )
    toy.do(ReportTasks(node=task.node, reports=(failed(task),)))
    toy.run(60, 5_000)
    survey = replace(a_look(toy.state), now=toy.now).survey
    health = health_of(survey, toy.state.services[a_service_key()])
    assert (health, len(shop.ready())) == ((Health.HEALTHY, ""), 1)


def test_exit_code_0_on_the_last_attempt_completes_nothing():
    shop = Quitting().apply(web("1", ONCE_MORE))
    toy = shop.toy
    toy.behaviour = lambda one: Report(task=one.id, state=TaskState.STOPPED, exit_code=0)
    toy.run(60, 5_000)
    survey = replace(a_look(toy.state), now=toy.now).survey
    why = "its restart policy allows no further attempt"
    health = health_of(survey, toy.state.services[a_service_key()])
    assert health == (Health.FAILING, f"web/1 failed, and {why}: exit code 0")
    assert what_next(survey, min(toy.state.replicas)) == why


def problems(shop):
    """Those of services: the nodes of this cluster have no proxy."""
    view = status_of(replace(a_look(shop.toy.state), now=shop.toy.now), Filter())
    return tuple(one for one in view.problems if one.startswith("shop."))


def test_status_names_a_server_that_has_ended_later_and_how_to_start_it():
    shop = Quitting().apply(web("1"))
    task = shop.toy.state.tasks[min(shop.ready())]
    ended = Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    shop.toy.do(ReportTasks(node=task.node, reports=(ended,)))
    shop.toy.run(60, 5_000)
    assert problems(shop) == (
        (
            "shop.web: 1 of 2 ended with exit code 0, after which `restart: on-failure` starts no "
            "other task; `orbctl rollout restart shop.web` does. Give it `restart: always` if it "
            'must keep running, or `restart: "no"` if it runs once'
        ),
    )
    assert values(shop.toy.state, "orb_service_stopped") == [1]
    shop.toy.do(RestartServices(app=SHOP, services=("web",)))
    shop.toy.run(60, 5_000)
    assert values(shop.toy.state, "orb_service_stopped") == [0]
    assert (problems(shop), len(shop.ready())) == ((), 2)


@pytest.mark.parametrize(
    "services",
    [
        [web("quits", ports=())],
        [web("quits", RestartPolicy(condition=RestartCondition.NONE))],
        [web("quits"), server("api::1", "1", replace(MIGRATE, service="web"))],
    ],
)
def test_status_does_not_name_completed_work(services):
    assert problems(Quitting().apply(*services)) == ()


def test_status_does_not_name_a_server_whose_old_tasks_still_run():
    update = {"failure_action": FailureAction.CONTINUE}
    shop = Quitting().apply(web("1", **update)).apply(web("quits", **update))
    assert (problems(shop), len(shop.ready())) == ((), 2)


def test_status_does_not_name_a_service_without_a_policy_that_has_finished():
    shop = Quitting().apply(replace(web("quits", RestartPolicy(), ports=()), may_finish=True))
    assert (problems(shop), shop.toy.living()) == ((), [])


@pytest.mark.parametrize("lives_ms", [0, 15_000])
def test_work_without_a_port_may_use_up_its_attempts_with_exit_code_0(lives_ms):
    def exits(task):
        is_due = task.replica.service == "web" and toy.now - task.created_at >= lives_ms
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0) if is_due else None

    toy = Toy(nodes=1, behaviour=exits)
    work = web("1", ONCE_MORE, ports=())
    toy.apply_app(work, server("api::1", "1"))
    toy.run(90, 3_000)
    survey = replace(a_look(toy.state), now=toy.now).survey
    assert health_of(survey, toy.state.services[a_service_key()]) == (Health.HEALTHY, "")
    assert what_next(survey, max(toy.state.replicas)) == "it has completed"
    assert (toy.release(), toy.log.count("RollBack")) == ((1, ReleaseStatus.DONE, ""), 0)
    toy.apply_app(work, server("api::1", "2"))
    toy.run(90, 10_000)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def checked(version, **update):
    """A server that only other services call."""
    spec = web(version, ports=(), **update)
    return replace(spec, task=replace(spec.task, healthcheck=Healthcheck(test=("CMD", "true"))))


@pytest.mark.parametrize("order", UpdateOrder)
def test_a_server_with_a_health_check_needs_no_port_for_its_rollback(order):
    shop = Quitting().apply(checked("1", order=order))
    shop.toy.run(60, 10_000)
    shop.apply(checked("quits", order=order))
    shop.toy.run(700, 10_000)  # its old tasks were stopped at the deadline
    assert (shop.toy.release()[:2], [*shop.ready().values()]) == (
        (3, ReleaseStatus.DONE),
        ["1"] * 2,
    )


def test_such_a_version_is_rolled_back_however_often_it_is_retried_at_once():
    good, bad = (
        replace(checked(one, order=UpdateOrder.STOP_FIRST), replicas=1) for one in ("1", "quits")
    )
    shop = Quitting().apply(good)
    shop.toy.run(60, 10_000)
    for attempt in range(1, 6):
        shop.toy.apply_app(bad)
        shop.toy.run(20, 2_000)
        assert (shop.toy.release()[0], [*shop.ready().values()]) == (1 + 2 * attempt, ["1"])


@pytest.mark.parametrize(("seconds", "is_named"), [(60, False), (700, True)])
def test_status_names_such_a_server_if_it_ends_after_a_long_time(seconds, is_named):
    toy = Toy()
    toy.apply_app(checked("1"))
    toy.run(seconds, 10_000)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.run(5)
    problems = status_of(a_look(toy.state), Filter()).problems
    assert any("2 of 2 ended with exit code 0" in one for one in problems) == is_named


def test_checked_work_that_is_corrected_during_its_first_run_completes():
    toy = Toy()
    toy.apply_app(checked("1"))
    toy.run(20)
    done = {"state": TaskState.STOPPED, "exit_code": 0}
    toy.behaviour = lambda task: Report(task=task.id, **done) if task.revision == 2 else None
    toy.apply_app(checked("2"))
    toy.run(30)
    toy.run(900, 10_000)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def test_a_server_without_a_port_is_rolled_back_also_just_after_its_nodes_were_lost():
    shop = Quitting().apply(checked("1"))
    shop.toy.run(120, 10_000)
    wanted = [task.id for task in shop.toy.state.tasks.values() if task.wanted]
    shop.toy.do(LoseTasks(tasks=tuple(wanted), reason="its node is down"))
    shop.toy.run(5)
    shop.apply(checked("quits"))
    shop.toy.run(700, 10_000)
    assert (shop.toy.release()[:2], [*shop.ready().values()]) == (
        (3, ReleaseStatus.DONE),
        ["1", "1"],
    )
