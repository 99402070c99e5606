"""A canary that its gate has rejected stays out, also if the release is not rolled back."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RestartServices, ScaleService, SetReleaseStatus, Steering
from controlplane.state.view import Measured
from orb.ids import Millis
from orb.lifecycle import Availability, TaskState
from orb.spec import FailureAction, Mount, MountKind, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_steps import CANARY, GOES_ON, WEB, S, a_toy, shares, steer, web
from tests.reconcilers.test_upgraded_databases import with_container

SLOW = replace(CANARY, bake_ms=Millis(300_000))
API = a_service_spec("api", replicas=1)
BAD = web("app:v2", replicas=1, update=GOES_ON, rollout=SLOW)


def at_first_step():
    toy = Toy()
    toy.apply_app(web(replicas=1, update=GOES_ON, rollout=SLOW), API)
    toy.run(60, 2_000)
    toy.apply_app(BAD, API)
    toy.run(30, 2_000)
    return toy


def reject(toy):
    """Let the gate fail. There are no requests afterwards."""
    toy.traffic = {(WEB, 2): Measured(requests=1_000, errors=1_000)}
    toy.run(2)
    toy.traffic = {}
    toy.run(400, 5_000)
    assert toy.release()[:2] == (2, S.FAILED)
    return toy


def revisions(toy, service=WEB):
    return [t.revision for t in toy.state.tasks.values() if t.wanted and t.replica.owner == service]


@pytest.mark.parametrize("seconds", [0.5, 6])
@pytest.mark.parametrize("event", ["crash", "drain"])
def test_the_good_version_returns_if_it_was_starting_again(event, seconds):
    toy = at_first_step()
    (old,) = (t for t in toy.state.tasks.values() if t.replica.owner == WEB and t.revision == 1)

    def starts_slowly(task):
        if task.id == old.id:
            return failed(task) if event == "crash" else None
        is_young = toy.now - task.created_at < 10_000
        return Report(task=task.id, state=TaskState.STARTING) if is_young else None

    toy.behaviour = starts_slowly
    if event == "drain":
        toy.set_availability(old.node, Availability.DRAINING)
    toy.run(seconds)
    assert revisions(reject(toy)) == [1]


@pytest.mark.parametrize("seconds", [8, 3_000])
def test_the_good_version_returns_after_it_could_not_start(seconds):
    toy = reject(at_first_step())
    toy.behaviour = lambda t: failed(t) if (t.replica.owner, t.revision) == (WEB, 1) else None
    toy.log.clear()
    toy.run(seconds, 2_000)
    assert toy.log.count("CreateTasks") < 10 + seconds / 60  # it backs off
    toy.behaviour = lambda _: None
    toy.run(400, 5_000)
    assert (toy.release()[:2], revisions(toy)) == ((2, S.FAILED), [1])


def test_scaling_to_zero_warns_that_the_steps_will_be_skipped():
    answer = reject(at_first_step()).do(ScaleService(service=WEB, replicas=0))
    assert answer.details[-1] == (
        "warning: without replicas, the new version of web skips its remaining steps with the next "
        "release, and gets all requests when you scale up; if it may be bad, first "
        "`orbctl undo shop web`"
    )


def test_scaling_tries_a_canary_again_that_never_had_requests():
    toy = Toy()
    toy.apply_app(web(replicas=1, update=GOES_ON, rollout=SLOW), API)
    toy.run(60, 2_000)
    toy.apply_app(BAD, API)
    toy.do(SetReleaseStatus(app=WEB.owner, number=2, status=S.FAILED, in_steps="web"))
    toy.do(ScaleService(service=a_service_key("api"), replicas=0))
    toy.run(1_200, 10_000)
    assert (toy.release(), revisions(toy)) == ((3, S.DONE, ""), [2])


def test_scaling_continues_the_steps_if_another_service_has_failed_the_release():
    toy = at_first_step()
    toy.do(SetReleaseStatus(app=WEB.owner, number=2, status=S.FAILED, message="no room for api"))
    toy.do(ScaleService(service=a_service_key("api"), replicas=0))
    toy.run(1_200, 10_000)
    assert (toy.release(), revisions(toy)) == ((3, S.DONE, ""), [2])


def test_a_canary_is_also_rejected_after_another_service_has_failed_the_release():
    toy = at_first_step()
    late = {"message": "api is late", "failed_replica": "api/1"}
    toy.behaviour = lambda t: failed(t) if (t.replica.owner, t.revision) == (WEB, 1) else None
    toy.do(SetReleaseStatus(app=WEB.owner, number=2, status=S.FAILED, **late))
    failed_at = toy.now
    toy.traffic = {(WEB, 2): Measured(requests=1_000, errors=1_000)}
    toy.run(20)
    toy.behaviour = lambda _: None
    why = "api is late; web: 100 % of 1000 requests failed; 1 % are allowed"
    assert (reject(toy).release(), revisions(toy)) == ((2, S.FAILED, why), [1])
    assert toy.state.releases[WEB.owner][2].status_since == failed_at  # or a late rollback is later


def test_a_canary_is_also_rejected_if_the_rollback_has_nothing_to_restore():
    toy = Toy()
    toy.apply_app(web(replicas=1, rollout=SLOW), API)
    toy.run(60, 2_000)
    toy.do(RestartServices(app=WEB.owner, services=("web",)))
    toy.run(30, 2_000)
    reject(toy).do(ScaleService(service=a_service_key("api"), replicas=2))
    assert toy.release()[:2] == (3, S.FAILED)
    assert toy.release()[2].count("requests failed") == 1  # rejected at once, not in a second pass


def test_scaling_another_service_does_not_roll_it_out():
    toy = reject(at_first_step())
    why = toy.release()[2]
    answer = toy.do(ScaleService(service=a_service_key("api"), replicas=2))
    assert answer.details[-1] == (
        "the scaling takes effect, but the release has failed as the one before, in the steps of "
        "web: apply the former version, or try them again with `orbctl rollout resume shop`"
    )
    toy.run(1_200, 10_000)
    assert toy.release() == (3, S.FAILED, why)
    assert (revisions(toy), revisions(toy, a_service_key("api"))) == ([1], [1, 1])


@pytest.mark.parametrize("numbers", [(3,), (0, 3)])
def test_more_replicas_get_the_good_version(numbers):
    toy = reject(at_first_step())
    for number in numbers:
        toy.do(ScaleService(service=WEB, replicas=number))
        toy.run(1_200, 10_000)
    assert (toy.release()[1], revisions(toy)) == (S.FAILED, [1, 1, 1])


@pytest.mark.parametrize(
    "again",
    [
        lambda toy: steer(toy, Steering.RESUME),
        lambda toy: toy.apply_app(BAD, API),
        lambda toy: toy.apply_app(BAD, a_service_spec("api", image="api:2", replicas=1)),
    ],
)
def test_another_try_has_the_whole_bake(again):
    toy = reject(at_first_step())
    again(toy)
    toy.run(290, 5_000)
    assert shares(toy) == {1: 80, 2: 20}
    toy.run(30, 5_000)
    assert shares(toy) == {1: 50, 2: 50}


def test_a_promotion_from_before_the_failure_does_not_count():
    toy = at_first_step()
    steer(toy, Steering.FINISH)
    steer(reject(toy), Steering.RESUME)
    toy.run(200, 5_000)
    assert (toy.release()[1], sorted(revisions(toy))) == (S.ROLLING, [1, 2])


@pytest.mark.parametrize("steps", [(20, 50, 100), (100,)])
def test_a_step_does_not_end_when_the_gate_pauses_it_again(steps):
    pauses = UpdateConfig(failure_action=FailureAction.PAUSE)
    rollout = replace(CANARY, steps=steps)
    toy = a_toy(web(update=pauses, rollout=rollout))
    toy.apply_app(web("app:v2", update=pauses, rollout=rollout))
    toy.traffic = {(WEB, 2): Measured(requests=1_000, errors=1_000)}
    toy.run(100, 2_000)
    before = (toy.release(), shares(toy), toy.living())
    assert before[0][1] is S.PAUSED
    for _ in range(3):
        steer(toy, Steering.RESUME)
        toy.run(100, 2_000)
        assert (toy.release(), shares(toy), toy.living()) == before
    toy.traffic = {(WEB, 2): Measured(requests=1_000)}
    steer(toy, Steering.RESUME)
    toy.run(100, 2_000)
    assert (toy.release(), revisions(toy)) == ((2, S.DONE, ""), [2] * 5)


def test_the_good_version_also_replaces_the_canary_of_an_earlier_failed_release():
    toy = reject(at_first_step())
    toy.do(ScaleService(service=WEB, replicas=3))
    toy.behaviour = lambda t: failed(t) if (t.replica.owner, t.revision) == (WEB, 1) else None
    toy.run(30)
    assert revisions(toy) == [2, 2, 2]
    toy.apply_app(web("app:v3", replicas=3, update=GOES_ON, rollout=SLOW), API)
    toy.traffic = {(WEB, 4): Measured(requests=1_000, errors=1_000)}
    toy.run(10)
    toy.log.clear()
    toy.run(600, 2_000)
    assert toy.log.count("CreateTasks") < 60  # it backs off
    toy.behaviour = lambda _: None
    toy.run(400, 5_000)
    assert (toy.release()[:2], revisions(toy)) == ((4, S.FAILED), [1, 1, 1])


def test_a_version_that_crashed_before_its_first_step_does_not_recover_while_it_fails_requests():
    update = replace(GOES_ON, order=UpdateOrder.STOP_FIRST)
    toy = a_toy(web(replicas=1, update=update))
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    toy.apply_app(web("app:v2", replicas=1, update=update))
    toy.run(30)
    toy.behaviour = lambda _: None
    toy.traffic = {(WEB, 2): Measured(requests=1_000, errors=1_000)}
    toy.run(400, 5_000)
    assert (toy.release()[:2], revisions(toy)) == ((2, S.FAILED), [2])
    toy.traffic = {(WEB, 2): Measured(requests=1_000)}
    toy.run(10)
    assert toy.release()[:2] == (2, S.DONE)


def test_a_resume_does_not_reach_the_next_step_while_the_gate_fails():
    pauses = UpdateConfig(failure_action=FailureAction.PAUSE)
    toy = a_toy(web(update=pauses))
    toy.apply_app(web("app:v2", update=pauses))
    toy.run(5)
    toy.behaviour = lambda task: (
        None if task.ready else Report(task=task.id, state=TaskState.STARTING)
    )
    toy.run(20)
    toy.traffic = {(WEB, 2): Measured(requests=1_000, errors=1_000)}
    toy.run(2)
    toy.behaviour = lambda _: None
    toy.run(10)
    steer(toy, Steering.RESUME)
    toy.run(10)
    assert (toy.release()[1], revisions(toy).count(2)) == (S.PAUSED, 3)
    assert shares(toy) == {1: 80, 2: 20}


def test_a_resume_without_steps_replaces_no_replica_while_the_gate_fails():
    update = UpdateConfig(
        failure_action=FailureAction.PAUSE, order=UpdateOrder.STOP_FIRST, delay_ms=Millis(30_000)
    )
    rollout = replace(CANARY, steps=())
    toy = a_toy(web(update=update, rollout=rollout))
    toy.apply_app(web("app:v2", update=update, rollout=rollout))
    toy.run(2)
    toy.traffic = {(WEB, 2): Measured(requests=1_000, errors=1_000)}
    toy.run(60, 2_000)
    steer(toy, Steering.RESUME)
    toy.run(60, 2_000)
    assert (toy.release()[1], sorted(revisions(toy))) == (S.PAUSED, [1, 1, 1, 1, 2])


def test_the_good_version_does_not_replace_an_earlier_canary_that_has_written_to_its_folder():
    def writing(image, replicas):
        spec = web(image, replicas=replicas, update=GOES_ON, rollout=SLOW)
        folder = Mount(kind=MountKind.BIND, source="/srv/uploads", target="/uploads")
        return with_container(spec, mounts=(folder,))

    toy = Toy()
    toy.apply_app(writing("app:v1", 1))
    toy.run(60, 2_000)
    toy.apply_app(writing("app:v2", 1))
    toy.run(30, 2_000)
    reject(toy).do(ScaleService(service=WEB, replicas=3))
    toy.behaviour = lambda t: failed(t) if t.revision == 1 else None
    toy.run(30)
    toy.apply_app(writing("app:v3", 3))
    toy.traffic = {(WEB, 4): Measured(requests=1_000, errors=1_000)}
    toy.run(610, 2_000)
    toy.behaviour = lambda _: None
    toy.run(400, 5_000)
    assert (toy.release()[:2], sorted(revisions(toy))) == ((4, S.FAILED), [1, 2, 2])
