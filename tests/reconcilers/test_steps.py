"""Rollouts in steps, watched and judged: whole histories in the toy cluster."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.state.commands import Steering, SteerRollout
from controlplane.state.shares import weights
from controlplane.state.tables import Task
from controlplane.state.view import Measured
from orb.ids import Millis, ReplicaKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    FailureAction,
    Healthcheck,
    Mode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.traffic import Gate, RolloutSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_key, a_service_spec, a_task_spec
from tests.reconcilers.settling import Toy, failed

S = ReleaseStatus
WEB = a_service_key()
SHOP = WEB.owner
CANARY = RolloutSpec(
    steps=(20, 50, 100),
    bake_ms=Millis(20_000),
    gate=Gate(errors=0.01, min_requests=100),
)

GOES_ON = UpdateConfig(failure_action=FailureAction.CONTINUE)


def web(
    image: str = "app:v1",
    *,
    replicas: int = 5,
    rollout: RolloutSpec | None = CANARY,
    update: UpdateConfig | None = None,
    mode: Mode = Mode.REPLICATED,
) -> ServiceSpec:
    task = a_task_spec(image=image, healthcheck=Healthcheck(test=("CMD", "true")))
    spec = a_service_spec(replicas=replicas, task=task, update=update, mode=mode)
    return replace(spec, rollout=rollout)


def a_toy(spec: ServiceSpec | None = None) -> Toy:
    """A toy whose first release is done."""
    toy = Toy()
    toy.apply_app(spec or web())
    toy.run(5)
    assert toy.release() == (1, S.DONE, "")
    return toy


def versions(toy: Toy) -> dict[int, int]:
    """How many ready tasks each revision has."""
    found: dict[int, int] = {}
    for task in toy.state.tasks.values():
        if task.wanted and task.ready:
            found[task.revision] = found.get(task.revision, 0) + 1
    return found


def shares(toy: Toy) -> dict[int, int]:
    return dict(weights(toy.state, toy.state.services[WEB]))


def steer(toy: Toy, wish: Steering) -> None:
    toy.do(SteerRollout(app=SHOP, wish=wish))


def test_the_first_release_needs_no_steps() -> None:
    assert versions(a_toy()) == {1: 5}


def test_each_step_brings_more_of_the_new_version_beside_all_of_the_old_one() -> None:
    toy = a_toy()
    toy.apply_app(web("app:v2"))
    seen = []
    for _ in range(80):
        toy.run(1)
        now = (versions(toy), shares(toy))
        if not seen or seen[-1] != now:
            seen.append(now)
    assert seen == [
        ({1: 5, 2: 1}, {1: 80, 2: 20}),
        ({1: 5, 2: 3}, {1: 50, 2: 50}),
        ({1: 5, 2: 5}, {1: 0, 2: 100}),
        ({2: 5}, {}),
    ]
    assert toy.release() == (2, S.DONE, "")


def test_one_step_of_a_hundred_is_blue_and_green() -> None:
    toy = a_toy(web(rollout=replace(CANARY, steps=(100,))))
    toy.apply_app(web("app:v2", rollout=replace(CANARY, steps=(100,))))
    toy.run(10)
    assert (versions(toy), shares(toy)) == ({1: 5, 2: 5}, {1: 0, 2: 100})
    toy.run(20)
    assert (versions(toy), toy.release()) == ({2: 5}, (2, S.DONE, ""))


def test_while_new_tasks_start_they_have_no_share_yet() -> None:
    toy = a_toy()
    toy.behaviour = lambda task: None if task.revision == 1 else slow_to_be_ready(task)
    toy.apply_app(web("app:v2", rollout=replace(CANARY, steps=(50, 100))))
    toy.run(3)
    assert (versions(toy), shares(toy)) == ({1: 5}, {})


def slow_to_be_ready(task: Task) -> Report | None:
    if task.state is TaskState.RUNNING:
        return None
    return Report(task=task.id, state=TaskState.RUNNING, ready=False, container_id="c")


def test_a_step_that_needs_approval_waits_for_a_person() -> None:
    toy = a_toy()
    toy.apply_app(web("app:v2", rollout=replace(CANARY, approve=True)))
    toy.run(900)
    assert versions(toy) == {1: 5, 2: 1}
    steer(toy, Steering.PROMOTE)
    toy.run(60)
    assert versions(toy) == {1: 5, 2: 3}
    steer(toy, Steering.FINISH)
    toy.run(10)
    assert (versions(toy), toy.release()) == ({2: 5}, (2, S.ROLLING, ""))
    toy.run(15)
    assert toy.release() == (2, S.DONE, "")


def test_a_pause_keeps_old_and_new_as_they_are_until_it_is_resumed() -> None:
    toy = a_toy()
    toy.apply_app(web("app:v2"))
    toy.run(5)
    steer(toy, Steering.PAUSE)
    toy.run(900)
    assert versions(toy) == {1: 5, 2: 1}
    assert toy.release() == (2, S.PAUSED, "by test")
    steer(toy, Steering.RESUME)
    toy.run(90)
    assert (versions(toy), toy.release()) == ({2: 5}, (2, S.DONE, ""))


def test_a_gate_rolls_back_within_the_bake_time_and_only_the_step_has_met_it() -> None:
    toy = a_toy()
    toy.apply_app(web("app:v2"))
    toy.run(5)
    assert shares(toy) == {1: 80, 2: 20}
    toy.traffic = {
        (WEB, 1): Measured(requests=4_000, errors=4),
        (WEB, 2): Measured(requests=1_000, errors=50),
    }
    toy.run(1)
    assert versions(toy) == {1: 5}
    assert toy.state.releases[SHOP][2].status is S.FAILED
    assert toy.state.releases[SHOP][2].message == (
        "web: 5 % of 1000 requests failed, of the old version 0.1 %; 1 % are allowed"
    )
    assert toy.release() == (3, S.DONE, "")


@pytest.mark.parametrize(("falls", "bakes"), [(0, 200), (1, 300), (9, 400)])
def test_a_new_leader_measures_a_step_anew_but_no_rollout_waits_for_ever(
    falls: int, bakes: int
) -> None:
    toy = a_toy()
    toy.apply_app(web("app:v2", rollout=replace(CANARY, bake_ms=Millis(200_000))))
    toy.run(1)
    for _ in range(falls):
        toy.run(100, step_ms=1_000)
        toy.leading_since = toy.now  # and what the one before was told is lost
    toy.run(210, step_ms=1_000)
    told = [event for event in toy.state.events if event.kind == "rollout.step"]
    reached, over = told[:2]
    assert over.message.startswith("web: step 1 of 3 is good")
    assert (over.at - reached.at) // 1_000 == bakes


@pytest.mark.parametrize(("errors", "more_seconds"), [(0, 0), (7, 40)])
def test_with_too_few_requests_health_alone_decides_and_that_is_said(errors, more_seconds) -> None:
    toy = a_toy()
    toy.apply_app(web("app:v2"))
    toy.traffic = {(WEB, 2): Measured(requests=7, errors=errors)}
    toy.run(30)
    assert toy.state.services[WEB].rollout.step == (0 if errors else 1)
    toy.run(more_seconds)
    assert toy.state.services[WEB].rollout.judged == (
        "by health checks only: there were 7 of the 100 requests that the gate needs"
    )


def test_the_steps_with_too_few_requests_are_known_until_the_next_version() -> None:
    toy = a_toy()
    toy.apply_app(web("app:v2"))
    toy.run(30)
    toy.traffic = {(WEB, 2): Measured(requests=700)}
    toy.run(200)
    assert (versions(toy).keys(), toy.state.services[WEB].rollout.unjudged) == ({2}, (1,))
    shown = rollouts(replace(a_look(toy.state), now=toy.now), Filter())
    assert [list(one.unjudged_steps) for one in shown] == [[1]]
    toy.apply_app(web("app:v3"))
    assert toy.state.services[WEB].rollout.unjudged == ()


@pytest.mark.parametrize("rollout", [CANARY, None])
def test_a_version_that_dies_after_a_while_is_rolled_back_at_once(
    rollout: RolloutSpec | None,
) -> None:
    toy = a_toy(web(rollout=rollout))

    def dies_late(task: Task) -> Report | None:
        old = task.revision != 2 or task.ready_since is None
        return None if old or toy.now - task.ready_since < 8_000 else failed(task, "out of luck")

    toy.behaviour = dies_late
    toy.apply_app(web("app:v2", rollout=rollout))
    toy.run(15)
    assert toy.state.releases[SHOP][2].message.startswith("web/1 failed on n")
    assert toy.state.releases[SHOP][2].message.endswith(": out of luck")
    toy.run(15)
    assert toy.release() == (3, S.DONE, "")
    assert toy.state.services[WEB].spec.task.container.image == "app:v1"
    assert versions(toy) == {toy.state.services[WEB].revision: 5}


def test_a_release_is_done_only_after_its_tasks_have_been_watched() -> None:
    toy = a_toy(web(rollout=None))
    toy.apply_app(web("app:v2", rollout=None))
    toy.run(25)
    assert (versions(toy), toy.release()) == ({2: 5}, (2, S.ROLLING, ""))
    toy.run(10)
    assert toy.release() == (2, S.DONE, "")


def test_what_is_never_ready_is_rolled_back_after_the_deadline() -> None:
    toy = a_toy(web(rollout=RolloutSpec(deadline_ms=Millis(60_000))))
    toy.behaviour = lambda task: None if task.revision == 1 else slow_to_be_ready(task)
    toy.apply_app(web("app:v2", rollout=RolloutSpec(deadline_ms=Millis(60_000))))
    toy.run(58)
    assert toy.release() == (2, S.ROLLING, "")
    toy.run(5)
    assert (
        toy.state.releases[SHOP][2].message
        == "web/1 is not ready on n3: no progress within the deadline"
    )
    assert (toy.release(), versions(toy)) == ((3, S.DONE, ""), {1: 5})


def test_a_release_that_failed_and_came_true_later_is_done_and_can_be_gone_back_to() -> None:
    toy, began = Toy(), Toy().now

    def waits_for_its_database(task: Task) -> Report | None:
        return failed(task) if task.revision > 1 or toy.now - began < 40_000 else None

    toy.behaviour = waits_for_its_database
    toy.apply_app(web(rollout=None))
    toy.run(30)
    assert toy.release()[:2] == (1, S.FAILED)
    toy.run(90)
    assert toy.release() == (1, S.DONE, "")
    toy.apply_app(web("app:v2", rollout=None))
    toy.run(60)
    assert (toy.release(), versions(toy)) == ((3, S.DONE, ""), {1: 5})


def test_who_waits_for_a_long_job_has_its_own_time_after_that() -> None:
    toy = a_toy(web(rollout=None))
    job = a_service_spec("migrate", replicas=1, mode=Mode.REPLICATED_JOB)
    waits = (Dependency(service="migrate", condition=Condition.COMPLETED),)
    began = toy.now

    def works_for_an_hour(task: Task) -> Report | None:
        if task.replica.service == "web" or task.state is not TaskState.RUNNING:
            return None
        is_done = toy.now - began >= 3_600_000
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0) if is_done else None

    toy.behaviour = works_for_an_hour
    toy.apply_app(job, replace(web("app:v2", rollout=None), depends_on=waits))
    toy.run(3_700, step_ms=5_000)
    assert (toy.release(), versions(toy)) == ((2, S.DONE, ""), {2: 5})


def test_a_node_that_is_lost_while_a_release_is_watched_for_long_does_not_end_it() -> None:
    patient = UpdateConfig(monitor_ms=Millis(3_600_000))
    toy = a_toy(web(rollout=None, update=patient))
    toy.apply_app(web("app:v2", rollout=None, update=patient))
    toy.run(3_000, step_ms=5_000)
    toy.silent.append("n1")
    toy.run(60)
    assert (toy.release(), versions(toy)) == ((2, S.ROLLING, ""), {2: 5})


def test_a_service_may_want_to_be_paused_instead() -> None:
    update = UpdateConfig(failure_action=FailureAction.PAUSE)
    toy = a_toy(web(rollout=None, update=update))
    toy.behaviour = lambda task: None if task.revision == 1 else failed(task)
    toy.apply_app(web("app:v2", rollout=None, update=update))
    toy.run(60)
    number, status, message = toy.release()
    assert (number, status) == (2, S.PAUSED)
    assert message.startswith("web/1 failed 4 times")
    assert versions(toy) == {1: 5}


def test_some_may_fail_if_the_service_says_so() -> None:
    update = UpdateConfig(max_failure_ratio=0.2, monitor_ms=Millis(5_000))
    toy = a_toy(web(rollout=None, update=update))

    def one_fails(task: Task) -> Report | None:
        return failed(task) if task.revision == 2 and task.replica.number == 3 else None

    toy.behaviour = one_fails
    toy.apply_app(web("app:v2", rollout=None, update=update))
    toy.run(60)
    number, status, message = toy.release()
    assert (number, status) == (2, S.DONE)
    assert message.startswith("as many may: web/3 failed ")


def test_who_wants_to_go_on_goes_through_the_steps_without_the_replicas_that_fail() -> None:
    toy = a_toy(web(update=GOES_ON))
    toy.behaviour = lambda task: (
        failed(task) if task.revision == 2 and task.replica.number == 2 else None
    )
    toy.apply_app(web("app:v2", update=GOES_ON))
    toy.run(120)
    number, status, message = toy.release()
    assert (number, status, versions(toy)) == (2, S.FAILED, {1: 1, 2: 4})
    assert message.startswith("web/2 failed ")


def test_who_wants_to_go_on_is_told_soon_that_a_step_has_nobody_left() -> None:
    toy = a_toy(web(update=GOES_ON))
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    toy.apply_app(web("app:v2", update=GOES_ON))
    toy.run(30)
    number, status, message = toy.release()
    assert (number, status, versions(toy)) == (2, S.FAILED, {1: 5})
    assert message.startswith("web/1 failed ")


def test_a_rollback_that_fails_too_is_paused_and_never_loops() -> None:
    toy = a_toy(web(rollout=None, update=UpdateConfig(order=UpdateOrder.STOP_FIRST)))
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    toy.behaviour = lambda task: (
        None if task.created_at < toy.state.services[WEB].since else (failed(task))
    )
    toy.apply_app(web("app:v2", rollout=None, update=update))
    toy.run(120)
    number, status, message = toy.release()
    assert (number, status) == (3, S.PAUSED)
    assert message.startswith("going back has failed too: web/1 failed ")


def test_the_newest_spec_wins_over_a_broken_rollout() -> None:
    toy = a_toy()
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    toy.apply_app(web("app:v2"))
    toy.run(2)
    toy.apply_app(web("app:v3"))
    toy.run(90)
    assert (versions(toy), toy.release()) == ({3: 5}, (3, S.DONE, ""))
    assert toy.state.releases[SHOP][2].status is S.SUPERSEDED


def test_a_global_service_comes_in_steps_too() -> None:
    toy = a_toy(web(mode=Mode.GLOBAL))
    toy.apply_app(web("app:v2", mode=Mode.GLOBAL))
    toy.run(6)
    assert (versions(toy), shares(toy)) == ({1: 3, 2: 1}, {1: 80, 2: 20})
    toy.run(80)
    assert (versions(toy), toy.release()) == ({2: 3}, (2, S.DONE, ""))


def test_what_stops_first_is_replaced_step_by_step() -> None:
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    toy = a_toy(web(update=update))
    toy.apply_app(web("app:v2", update=update))
    toy.run(8)
    assert versions(toy) == {1: 4, 2: 1}
    toy.run(120)
    assert (versions(toy), toy.release()) == ({2: 5}, (2, S.DONE, ""))


def test_a_node_that_dies_in_a_step_does_not_stop_the_rollout() -> None:
    toy = a_toy()
    toy.apply_app(web("app:v2"))
    toy.run(6)
    toy.silent.append("n1")
    toy.run(120)
    assert (versions(toy), toy.release()) == ({2: 5}, (2, S.DONE, ""))
    assert ReplicaKey(*WEB, 1) in toy.state.replicas


def test_a_canary_that_fails_leaves_what_was_released_during_it() -> None:
    def fails(task: Task) -> Report | None:
        is_bad = toy.state.spec_of(task).container.image == "app:v2"
        return failed(task) if is_bad else None

    api = a_service_spec("api", replicas=2)
    toy = Toy()
    toy.apply_app(api, web())
    toy.run(5)
    toy.apply_app(api, web("app:v2"))
    toy.run(10)
    toy.apply_app(replace(api, task=a_task_spec(image="api:v2")), web("app:v2"))
    toy.run(3)
    toy.behaviour = fails
    toy.run(60)
    assert toy.state.releases[SHOP][3].status is S.FAILED
    assert toy.release() == (4, S.DONE, "")
    images = [toy.state.spec_of(t).container.image for t in toy.state.tasks.values() if t.wanted]
    assert sorted(images) == ["api:v2"] * 2 + ["app:v1"] * 5
