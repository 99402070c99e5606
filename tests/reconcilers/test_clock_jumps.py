"""A jump of the leader's clock does not change how a release ends."""

from dataclasses import replace

import pytest

from controlplane.clock_jumps import SKIPPED_MAX, ClockJumps
from controlplane.raft.log import Role
from controlplane.state.commands import SetAvailability
from orb.ids import Millis
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Mode, UpdateConfig
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import NOW
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_braked_releases import WITH_DATA, hanging
from tests.reconcilers.test_slow_stops import updated
from tests.reconcilers.test_steps import a_toy, web
from tests.test_leader import play

HOUR_S = 3_600
PLAIN = web("app:v2", replicas=2, rollout=None)
RELEASES = {
    "monitor": (replace(PLAIN, update=UpdateConfig(monitor_ms=Millis(300_000))), 0),
    "delay": (replace(PLAIN, update=UpdateConfig(delay_ms=Millis(300_000))), 0),
    "bake": (replace(PLAIN, rollout=RolloutSpec(steps=(50, 100), bake_ms=Millis(200_000))), 0),
    "slow start": (PLAIN, 300),
    "deadline": (PLAIN, 1_000),
}
"""Each new version, and the seconds that its tasks need to become ready."""


def ending(name, jumps_s):
    """After how many real seconds the release ends, and how."""
    (spec, start_s), started, seconds = RELEASES[name], {}, 0

    def starts(task):
        is_ready = task.revision != 2 or seconds - started.setdefault(task.id, seconds) >= start_s
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready)

    toy = a_toy(web(replicas=2, rollout=None))
    toy.behaviour = starts
    toy.apply_app(spec)
    for seconds in range(0, 2_000, 10):
        if seconds in jumps_s:
            toy.jump(jumps_s[seconds])
        toy.run(10, 10_000)
        if toy.release()[:2] != (2, ReleaseStatus.ROLLING):
            break
    return seconds, toy.release()[0]


@pytest.mark.parametrize("name", RELEASES)
@pytest.mark.parametrize("jumps_s", [{50: HOUR_S}, {50: 60, 100: HOUR_S}], ids=str)
def test_skipped_time_shortens_no_wait(name, jumps_s):
    assert ending(name, jumps_s) == ending(name, {})


def seconds_until_rollback(toy):
    began = toy.now
    while toy.release()[0] == 2 and toy.now < began + HOUR_S * 1_000:
        toy.run(20, 20_000)
    return (toy.now - began) // 1_000


@pytest.mark.parametrize("moment", [0, 1, 2], ids=["before", "during", "after"])
def test_a_jump_does_not_take_away_the_time_of_the_brake(moment):
    def left_s(jump_s):
        toy = Toy()
        hanging(toy, replace(WITH_DATA, replicas=1))
        for number, (silent, seconds) in enumerate((([], 10), (["n1", "n2"], 400), ([], 20))):
            toy.silent = silent
            toy.run(seconds, 10_000)
            if number == moment:
                toy.jump(jump_s)
            toy.run(seconds, 10_000)
        return seconds_until_rollback(toy)

    assert 0 <= left_s(HOUR_S) - left_s(0) <= 40  # at most the time before the brake


@pytest.mark.parametrize(("stop_s", "release"), [(1_500, 2), (86_400, 3)])
def test_nor_that_of_a_long_grace_period(stop_s, release):
    toy = updated(grace_s=1_800, stop_s=HOUR_S + stop_s)
    toy.run(100, 20_000)
    toy.jump(HOUR_S)
    toy.run(2_500, 50_000)
    assert toy.release()[0] == release


def test_a_jump_that_is_corrected_costs_only_the_time_in_between():
    seconds, release = ending("monitor", {})
    assert ending("monitor", {50: HOUR_S, 100: -HOUR_S}) == (seconds + 50, release)


@pytest.mark.parametrize(
    ("age_s", "back_s", "release"), [(HOUR_S, HOUR_S + 20, 2), (HOUR_S, HOUR_S - 20, 2), (20, 5, 3)]
)
def test_only_a_recent_release_relapses_after_the_clock_was_set_back(age_s, back_s, release):
    """The clock lands before the end of the release, or shortly after it."""

    def crashes(task):
        has_served = task.served_since is not None and toy.now - task.served_since >= 60_000
        return failed(task) if task.revision == 2 and has_served else None

    toy = a_toy(web(replicas=1, rollout=None))
    toy.apply_app(replace(PLAIN, replicas=1))
    toy.run(36, 2_000)
    toy.run(age_s, age_s * 1_000)
    toy.jump(-back_s)
    toy.run(10, 2_000)
    toy.behaviour = crashes
    toy.run(300, 4_000)
    assert toy.release() == (release, ReleaseStatus.DONE, "")


def test_many_small_jumps_do_not_displace_a_large_one():
    jumps = ClockJumps().with_jump(1_000_000, Millis(2_000_000))
    for number in range(1, 100):
        jumps = jumps.with_jump(2_000, Millis(2_000_000 + number * 10_000))
    assert jumps.shifted(Millis(1)) == 1 + 1_000_000 + (SKIPPED_MAX - 1) * 2_000


def test_the_leader_tells_a_jump_from_a_pause():
    async def scene(stage):
        stage.clock.freeze(60)
        await stage.clock.advance(1)
        stage.clock.jumped_ms = 500_000
        await stage.clock.advance(1)
        assert stage.leader.view.jumps.shifted(NOW) == pytest.approx(NOW + 500_000, abs=1)

    play(scene)


def test_a_new_leader_whose_clock_is_behind_takes_no_stored_time_for_recent():
    async def scene(stage):
        stage.state.latest = Millis(stage.clock.now() + HOUR_S * 1_000)
        stage.log.become(Role.LEADER, 3)
        await stage.clock.advance(0.1)
        jumps, now = stage.leader.view.jumps, stage.clock.now()
        ages_s = [jumps.greatest_age_ms(at, now) / 1_000 for at in (NOW, NOW + 60_000)]
        assert ages_s == pytest.approx([HOUR_S, HOUR_S - 60], abs=1)

    play(scene)


@pytest.mark.parametrize(("before_s", "during_s"), [(0, 0), (HOUR_S, 0), (0, 100), (0, HOUR_S)])
def test_a_job_has_the_whole_time_limit_of_a_drain(before_s, during_s):
    toy = Toy()
    toy.apply_app(web(replicas=1, rollout=None, mode=Mode.REPLICATED_JOB))
    toy.run(5)
    [job] = toy.state.tasks.values()
    drain = SetAvailability(node=job.node, availability=Availability.DRAINING)
    toy.jump(before_s)
    toy.do(replace(drain, job_timeout_ms=Millis(300_000)))
    toy.run(50, 10_000)
    toy.jump(during_s)
    toy.do(drain)
    toy.run(240, 10_000)
    assert toy.state.tasks[job.id].wanted
    toy.run(20, 10_000)
    assert not toy.state.tasks[job.id].wanted
