"""Time in which no server has led is no proof that a new version is good."""

from dataclasses import replace

import pytest

from controlplane.leadership import GAP_MS_MAX, Leadership
from controlplane.state.view import Measured
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus
from orb.spec import UpdateConfig
from orb.traffic import RolloutSpec
from tests.factories import NOW
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_steps import CANARY, SHOP, WEB, a_toy, web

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
