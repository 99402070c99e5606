"""The gate tells gRPC calls that are meant to expire from those of a version that hangs."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from controlplane.reconcilers.gate import judge_view
from controlplane.routing.baselines import Baselines
from controlplane.routing.step_counts import StepCounts
from controlplane.routing.traffic import SLICE_MS, Window, together
from controlplane.state.commands import Steering
from controlplane.state.shares import weight_of
from controlplane.state.view import Expired, Measured, View
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus
from orb.routes import Traffic
from orb.traffic import Gate, RolloutSpec
from tests.reconcilers.test_gate import measured
from tests.reconcilers.test_gate_of_steps import GATE, report
from tests.reconcilers.test_steps import WEB, a_toy, steer, web


def calls(revision: int, expired: int, errors: int = 0, total: int = 100) -> Traffic:
    """Calls with a deadline above the p99 of the gate."""
    counts = report(revision, total, errors + expired, slow=expired, attempts=0)
    return replace(counts, expired_ms=measured(expired, slow=expired).latency_ms)


class Service:
    """A service with a gate, and the counts that a leader keeps."""

    def __init__(self, steps: tuple[int, ...] = (100,), gate: Gate = GATE) -> None:
        self.rollout = RolloutSpec(steps=steps, bake_ms=Millis(600_000), gate=gate)
        self.toy = a_toy(web(rollout=self.rollout))
        self.window, self.steps = Window(), StepCounts(self.toy.state)
        self.baselines, self.now = Baselines(self.toy.state), self.toy.now
        self.is_judged = False

    def release(self, image: str = "app:v2") -> None:
        self.is_judged = True
        self.toy.apply_app(web(image, rollout=self.rollout))
        self.toy.run(5)

    def failure(self, slices: int, traffic: Callable[[int], list[Traffic]]) -> str:
        """The first verdict against the new version."""
        state = self.toy.state
        for number in range(slices):
            self.now = Millis(self.now + SLICE_MS)
            self.window.add(traffic(number), self.now)
            self.steps.add(traffic(number), self.now)
            lately = self.window.sums(self.now)
            self.baselines.update(lately, self.now)
            view = View(state=state, traffic=lately, step_traffic=self.steps.sums())
            view = replace(view, baselines=self.baselines.known)
            if self.is_judged and (worse := judge_view(view, state.services[WEB]).worse):
                return worse
        return ""


def switched(expired: int, steps: tuple[int, ...] = (100,), gate: Gate = GATE) -> Service:
    """The new version has all calls, and the last polls of the old one have ended."""
    service = Service(steps, gate)
    service.failure(12, lambda _: [calls(1, expired)])
    service.release()
    assert weight_of(service.toy.state.services[WEB]) == 100
    service.failure(1, lambda _: [calls(1, expired, total=expired)])
    return service


@pytest.mark.parametrize("steps", [(100,), ()])
@pytest.mark.parametrize(("old", "new"), [(2, 3), (30, 30), (30, 60), (100, 100)])
def test_long_polls_that_both_versions_have_pass_at_100_percent(
    steps: tuple[int, ...], old: int, new: int
) -> None:
    assert switched(old, steps).failure(120, lambda _: [calls(2, new)]) == ""


@pytest.mark.parametrize(
    ("old", "new", "worse"),
    [
        (0, calls(2, 100), "100 % of 300 calls had no answer at their deadline"),
        (0, calls(2, 5), "5 % of 300 calls had no answer at their deadline"),
        (
            2,
            calls(2, 30),
            "30 % of 300 calls had no answer at their deadline, of the old version 2 %",
        ),
        (
            70,
            calls(2, 100),
            "100 % of 300 calls had no answer at their deadline, of the old version 70 %",
        ),
        (50, calls(2, 50, 20), "20 % of 300 requests failed, of the old version 0 %"),
    ],
    ids=["hangs", "hangs rarely", "hangs beside polls", "hangs beside many polls", "fails"],
)
def test_a_version_that_newly_hangs_or_fails_is_worse(old: int, new: Traffic, worse: str) -> None:
    assert switched(old).failure(12, lambda _: [new]) == f"{worse}; 1 % are allowed"


def test_a_hang_counts_long_after_the_last_call_to_the_old_version() -> None:
    assert switched(30).failure(60, lambda n: [calls(2, 30 if n < 40 else 100)]) == (
        "70.8 % of 1200 calls had no answer at their deadline, of the old version 30 %; "
        "1 % are allowed"
    )


def test_a_hang_counts_with_only_p99_and_if_only_the_whole_step_has_enough_calls() -> None:
    service = switched(0, gate=replace(GATE, errors=None))
    assert service.failure(60, lambda _: [calls(2, 5, total=5)]) == (
        "100 % of 250 calls had no answer at their deadline of more than 400 ms; 1 % are allowed"
    )


def test_a_short_incident_and_a_few_stray_calls_are_no_hang() -> None:
    bad = {15: 90, 16: 90, 30: 1, 45: 1}
    assert switched(0).failure(60, lambda n: [calls(2, bad.get(n, 0))]) == ""


def test_a_hang_of_both_versions_in_a_step_is_no_fault() -> None:
    service = Service((50, 100))
    service.release()
    both = [[calls(one, expired) for one in (1, 2)] for expired in (100, 0)]
    assert service.failure(60, lambda n: both[n > 20]) == ""


@pytest.mark.parametrize("strays", [0, 1, 50])
def test_a_hang_of_both_versions_without_steps_is_no_fault(strays: int) -> None:
    service = Service(())
    service.failure(12, lambda n: [calls(1, strays if n == 9 else 0)])
    service.release()
    both = [[calls(one, expired) for one in (1, 2)] for expired in (0, 60)]
    assert service.failure(36, lambda n: both[n >= 12]) == ""


@pytest.mark.parametrize("steps", [(100,), ()])
def test_the_last_polls_of_the_old_version_do_not_hide_a_hang(steps: tuple[int, ...]) -> None:
    service = switched(30, steps)
    assert service.failure(12, lambda _: [calls(2, 30)]) == ""
    assert service.failure(12, lambda _: [calls(2, 100)]) == (
        "70.8 % of 1200 calls had no answer at their deadline, of the old version 30 %; "
        "1 % are allowed"
    )


def test_the_shrinking_minute_of_the_old_version_does_not_hide_a_partial_hang() -> None:
    """Its other calls end at once and its polls 15 s later, so their share grows."""
    service = Service(())
    service.failure(12, lambda _: [calls(1, 15)])
    service.release()
    assert service.failure(3, lambda _: [calls(1, 15, total=15), calls(2, 0, total=34)]) == ""
    assert service.failure(6, lambda _: [calls(2, 66)]) == (
        "49.3 % of 402 calls had no answer at their deadline, of the old version 15 %; "
        "1 % are allowed"
    )


def test_the_baseline_follows_the_good_version_while_it_has_a_share() -> None:
    service = Service((50, 100))
    service.failure(12, lambda _: [calls(1, 10)])
    service.release()
    service.failure(12, lambda _: [calls(1, 20), calls(2, 30)])
    steer(service.toy, Steering.PROMOTE)
    service.toy.run(5)
    service.failure(24, lambda _: [report(1, 1), calls(2, 30)])
    expired = Expired(latency_ms=measured(240, slow=240).latency_ms)
    assert service.baselines.known == {WEB: Measured(requests=1200, expired=expired)}
    steer(service.toy, Steering.PROMOTE)
    service.toy.run(120)
    assert service.toy.release() == (2, ReleaseStatus.DONE, "")
    service.failure(12, lambda _: [calls(2, 0)])
    assert service.baselines.known == {}


def test_expired_calls_stay_among_the_errors_of_a_service_until_their_minute_ends() -> None:
    service = Service()
    service.failure(12, lambda _: [calls(1, 100)])
    assert together(service.window.sums(service.now), WEB, [1]) == measured(1200, 1200, slow=1200)
    service.failure(12, lambda _: [calls(1, 0)])
    assert service.window.sums(service.now) == {(WEB, 1): measured(1200)}


def test_long_polls_do_not_make_a_short_incident_look_persistent() -> None:
    assert switched(30).failure(60, lambda n: [calls(2, 30, 50 if n == 20 else 0)]) == ""


def test_calls_that_expire_before_p99_pass_a_gate_without_a_limit_of_errors() -> None:
    service = switched(0, gate=replace(GATE, errors=None, p99_ms=Millis(10_000)))
    assert service.failure(12, lambda _: [calls(2, 100)]) == ""


@pytest.mark.parametrize(
    ("new", "worse"),
    [
        (calls(1, 90), ""),
        (calls(1, 50, 20), "20 % of 300 requests failed; 1 % are allowed"),
        (calls(1, 100), "100 % of 300 calls had no answer at their deadline; 1 % are allowed"),
    ],
    ids=["polls", "fails", "hangs"],
)
def test_a_service_without_an_old_version_may_have_long_polls(new: Traffic, worse: str) -> None:
    service = Service()
    service.is_judged = True
    assert service.failure(12, lambda _: [new]) == worse


def test_only_the_limit_counts_for_a_leader_that_has_not_seen_the_old_version() -> None:
    service = switched(30)
    for counts in (service.window, service.steps, service.baselines):
        counts.clear()
    assert service.failure(12, lambda _: [calls(2, 30)]) == (
        "30 % of 300 calls had no answer at their deadline; 1 % are allowed"
    )


def test_the_baseline_outlasts_a_release_that_is_replaced() -> None:
    service = switched(30)
    assert service.failure(24, lambda _: [calls(2, 30)]) == ""
    service.release("app:v3")
    assert service.failure(24, lambda _: [calls(3, 30)]) == ""
