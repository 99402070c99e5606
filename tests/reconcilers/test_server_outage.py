"""Time in which no server has led is no proof that a new version is good."""

from dataclasses import replace

import pytest

from controlplane.leadership import GAP_MS_MAX, Leadership
from controlplane.state.commands import SetAvailability
from controlplane.state.tables import Task
from controlplane.state.view import Measured
from orb.ids import Millis
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Mode, UpdateConfig, UpdateOrder
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import NOW
from tests.reconcilers.settling import Toy, failed, runs_well
from tests.reconcilers.test_steps import CANARY, GOES_ON, SHOP, WEB, a_toy, versions, web

ROLLOUTS = [replace(CANARY, steps=(100,)), replace(CANARY, steps=())]


def after_an_outage(rollout: RolloutSpec, monitor_s: int = 20) -> Toy:
    """The only server was off for ten minutes while the new version was watched."""
    toy = a_toy()
    update = UpdateConfig(monitor_ms=Millis(monitor_s * 1_000), parallelism=5)
    toy.apply_app(web("app:v2", rollout=rollout, update=update))
    toy.run(10)
    toy.now = toy.leading_since = Millis(toy.now + 600_000)
    return toy


@pytest.mark.parametrize("rollout", ROLLOUTS)
def test_a_bad_version_still_meets_its_gate(rollout: RolloutSpec) -> None:
    toy = after_an_outage(rollout)
    toy.run(10)
    toy.traffic = {(WEB, 2): Measured(requests=1_000, errors=500)}
    toy.run(1)
    assert toy.state.releases[SHOP][2].status is ReleaseStatus.FAILED


@pytest.mark.parametrize(("monitor_s", "watched_s"), [(20, 20), (300, 60)])
def test_a_good_version_is_watched_for_a_minute_at_most(monitor_s: int, watched_s: int) -> None:
    toy = after_an_outage(ROLLOUTS[1], monitor_s)
    toy.run(watched_s - 1)
    assert toy.release() == (2, ReleaseStatus.ROLLING, "")
    toy.run(1)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def test_without_a_gate_the_agents_may_first_report_a_crash() -> None:
    toy = after_an_outage(RolloutSpec())
    toy.run(3)
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    toy.run(30)
    release = toy.state.releases[SHOP][2]
    assert (release.status, release.was_done) == (ReleaseStatus.FAILED, False)


def test_short_pauses_of_the_leader_do_not_keep_a_release_open() -> None:
    term, later = Leadership(1, NOW, NOW), Millis(NOW + 60_000)
    assert term.after_gap(GAP_MS_MAX, later) == Leadership(1, later, NOW)
    assert term.after_gap(GAP_MS_MAX + 1, later) == Leadership(1, later, later)


def pass_without_leader(toy: Toy, seconds: int) -> None:
    toy.now = toy.leading_since = Millis(toy.now + seconds * 1_000)


@pytest.mark.parametrize(
    ("starts_s", "status"), [(200, ReleaseStatus.DONE), (400, ReleaseStatus.FAILED)]
)
def test_after_a_power_cut_a_watched_version_has_its_whole_deadline(
    starts_s: int, status: ReleaseStatus
) -> None:
    toy = after_an_outage(RolloutSpec(deadline_ms=Millis(300_000)))
    had, ready_at = set(toy.state.tasks), toy.now + starts_s * 1_000

    def boots(task: Task) -> Report | None:
        if task.id in had:
            return failed(task)
        return Report(task=task.id, state=TaskState.RUNNING, ready=toy.now >= ready_at)

    toy.behaviour = boots
    toy.run(320, step_ms=2_500)
    assert toy.state.releases[SHOP][2].status is status


@pytest.mark.parametrize("crashes", [True, False])
def test_a_failed_release_recovers_only_once_the_agents_have_reported(*, crashes: bool) -> None:
    toy = a_toy(web(rollout=None))
    update = replace(GOES_ON, monitor_ms=Millis(60_000), parallelism=5)
    toy.apply_app(web("app:v2", rollout=None, update=update))
    toy.run(10)
    toy.behaviour = failed
    toy.settle()
    toy.behaviour = runs_well
    toy.run(20)
    assert (versions(toy), toy.release()[1]) == ({2: 5}, ReleaseStatus.FAILED)
    pass_without_leader(toy, 70)
    toy.behaviour = failed if crashes else runs_well
    toy.run(5)
    assert toy.release()[1] is (ReleaseStatus.FAILED if crashes else ReleaseStatus.DONE)


@pytest.mark.parametrize("crashes", [True, False])
def test_the_last_old_replica_does_not_stop_before_the_agents_have_reported(
    *, crashes: bool
) -> None:
    update = UpdateConfig(delay_ms=Millis(60_000), order=UpdateOrder.STOP_FIRST)
    toy = a_toy(web(replicas=2, rollout=None, update=update))
    toy.apply_app(web("app:v2", replicas=2, rollout=None, update=update))
    toy.run(10)
    [old] = (task.id for task in toy.state.tasks.values() if task.wanted and task.revision == 1)
    pass_without_leader(toy, 70)
    toy.behaviour = lambda task: failed(task) if crashes and task.revision == 2 else None
    toy.run(5)
    assert toy.state.tasks[old].wanted is crashes


@pytest.mark.parametrize("has_completed", [True, False])
def test_a_drain_does_not_repeat_a_job_that_has_completed_meanwhile(*, has_completed: bool) -> None:
    toy = Toy()
    toy.apply_app(web(replicas=1, rollout=None, mode=Mode.REPLICATED_JOB))
    toy.run(5)
    [job] = toy.state.tasks.values()
    assert job.node is not None
    limit = Millis(60_000)
    toy.do(SetAvailability(node=job.node, availability=Availability.DRAINING, job_timeout_ms=limit))
    pass_without_leader(toy, 70)
    if has_completed:
        toy.behaviour = lambda task: Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.run(5)
    assert len(toy.state.tasks) == (1 if has_completed else 2)


@pytest.mark.parametrize("step_ms", [250, 300])
@pytest.mark.parametrize("waits_for", ["delay_ms", "monitor_ms"])
def test_a_new_task_that_died_with_the_leader_proves_nothing(waits_for: str, step_ms: int) -> None:
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST, **{waits_for: Millis(20_000)})
    replicas = 2 if waits_for == "delay_ms" else 1
    toy = a_toy(web(replicas=replicas, rollout=None, update=update))
    toy.apply_app(web("app:v2", replicas=replicas, rollout=None, update=update))
    toy.run(18)
    [new] = (task for task in toy.state.tasks.values() if task.revision == 2)
    old = [task.id for task in toy.state.tasks.values() if task.wanted and task.revision == 1]
    pass_without_leader(toy, 1)
    toy.silent.append(new.node)
    del toy.heard[new.node]
    toy.run(6, step_ms=step_ms)
    assert [one for one in old if toy.state.tasks[one].wanted] == old
    assert toy.release() == (2, ReleaseStatus.ROLLING, "")
