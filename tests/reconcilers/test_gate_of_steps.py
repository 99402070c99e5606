"""The gate judges all requests of a step, and those that the new version leaves unanswered."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from controlplane.reconcilers.gate import Verdict, judge_view
from controlplane.routing.step_counts import StepCounts
from controlplane.routing.traffic import SLICE_MS, Window
from controlplane.state.commands import Steering
from controlplane.state.view import Measured, View
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus
from orb.routes import Traffic
from orb.spec import FailureAction, UpdateConfig
from orb.traffic import Gate, RolloutSpec
from tests.reconcilers.test_gate import measured
from tests.reconcilers.test_steps import WEB, a_toy, steer, web

GATE = Gate(errors=0.01, p99_ms=Millis(400), min_requests=250)
PAUSES = UpdateConfig(failure_action=FailureAction.PAUSE)


def report(revision: int, requests: int, errors: int = 0, **more: int) -> Traffic:
    latency = measured(requests, slow=more.pop("slow", 0)).latency_ms
    plain = Traffic(service=WEB, revision=revision, requests=requests, errors=errors)
    return replace(plain, latency_ms=latency, **{"attempts": requests, **more})


class Canary:
    """A release at its first step, and the counts that a leader keeps."""

    def __init__(self, gate: Gate = GATE) -> None:
        rollout = RolloutSpec(steps=(20, 100), bake_ms=Millis(600_000), gate=gate)
        self.toy = a_toy(web(rollout=rollout, update=PAUSES))
        self.toy.apply_app(web("app:v2", rollout=rollout, update=PAUSES))
        self.toy.run(5)
        self.window, self.steps = Window(), StepCounts(self.toy.state)
        self.now = self.toy.now

    def verdict(self, slices: int, traffic: Callable[[int], list[Traffic]]) -> Verdict:
        for number in range(slices):
            self.now = Millis(self.now + SLICE_MS)
            self.window.add(traffic(number), self.now)
            self.steps.add(traffic(number), self.now)
        state, lately = self.toy.state, self.window.sums(self.now)
        view = View(state=state, traffic=lately, step_traffic=self.steps.sums())
        return judge_view(view, state.services[WEB])


def test_errors_count_if_only_the_whole_step_has_enough_requests() -> None:
    assert Canary().verdict(30, lambda _: [report(1, 90), report(2, 10, 3)]) == Verdict(
        worse="30 % of 300 requests failed, of the old version 0 %; 1 % are allowed",
        basis="by 300 requests beside 2700 of the old one",
    )


def test_a_sudden_burst_counts_however_good_the_step_was_before() -> None:
    def traffic(number: int) -> list[Traffic]:
        return [report(1, 400), report(2, 100, 10 if number >= 117 else 0)]

    assert Canary().verdict(120, traffic).worse == (
        "2.5 % of 1200 requests failed, of the old version 0 %; 1 % are allowed"
    )


@pytest.mark.parametrize("kind", ["errors", "slow"])
def test_a_past_incident_and_a_few_stray_requests_do_not_fail_a_step(kind: str) -> None:
    bad = {15: 90, 16: 90, 30: 1, 45: 1}

    def traffic(number: int) -> list[Traffic]:
        return [report(1, 400), report(2, 100, **{kind: bad.get(number, 0)})]

    assert Canary().verdict(60, traffic) == Verdict(
        basis="by 6000 requests beside 24000 of the old one"
    )


def test_each_step_has_its_own_counts() -> None:
    canary = Canary()
    canary.verdict(3, lambda _: [report(2, 10)])
    steer(canary.toy, Steering.PROMOTE)
    canary.toy.run(5)
    canary.verdict(1, lambda _: [report(2, 7)])
    assert [one.requests for one in canary.steps.sums().values()] == [7]


def test_a_pause_keeps_the_counts_unless_the_release_has_failed() -> None:
    canary = Canary()
    canary.verdict(3, lambda _: [report(2, 10)])
    steer(canary.toy, Steering.PAUSE)
    assert [one.requests for one in canary.steps.sums().values()] == [30]
    steer(canary.toy, Steering.RESUME)
    canary.toy.traffic = {(WEB, 2): Measured(requests=500, errors=400)}
    canary.toy.run(1)
    assert (canary.toy.release()[1], canary.steps.sums()) == (ReleaseStatus.PAUSED, {})


@pytest.mark.parametrize(
    ("old", "new", "worse"),
    [
        (
            report(1, 400),
            report(2, 70, attempts=100, dropped=30),
            (
                "30 % of 600 requests were closed without an answer, of the old version 0 %; "
                "1 % are allowed"
            ),
        ),
        (
            report(1, 400),
            report(2, 0, hung=100),
            (
                "100 % of 600 requests had no answer after 10 s, of the old version 0 %; "
                "1 % may take longer than 400 ms"
            ),
        ),
        (report(1, 400, dropped=20), report(2, 100, dropped=10), ""),
        (report(1, 400, hung=40), report(2, 100, hung=30), ""),
        (report(1, 9_000, hung=40), report(2, 100, hung=10), ""),
        (report(1, 0), report(2, 100, dropped=30, hung=30), ""),
    ],
    ids=["dropped", "hung", "both drop some", "both poll", "sticky", "nothing to compare"],
)
def test_unanswered_requests_count_if_the_old_version_has_far_fewer(
    old: Traffic, new: Traffic, worse: str
) -> None:
    assert Canary().verdict(6, lambda _: [old, new]).worse == worse


def test_a_version_that_drops_every_request_is_worse_and_does_not_count_as_used() -> None:
    canary = Canary()
    verdict = canary.verdict(3, lambda _: [report(1, 400), report(2, 0, attempts=99, dropped=99)])
    assert verdict.worse == (
        "100 % of 297 requests were closed without an answer, of the old version 0 %; "
        "1 % are allowed"
    )
    assert list(canary.window.used) == [(WEB, 1)]


def test_unanswered_requests_of_one_moment_are_only_a_doubt_for_a_minute() -> None:
    canary = Canary()
    verdict = canary.verdict(2, lambda _: [report(1, 900), report(2, 200, dropped=99, hung=99)])
    assert (verdict.worse, verdict.is_doubtful) == ("", True)
    assert canary.verdict(12, lambda _: [report(1, 900), report(2, 200)]) == Verdict(
        basis="by 2800 requests beside 12600 of the old one"
    )


@pytest.mark.parametrize("limit", [None, Millis(20_000)])
def test_hung_requests_need_a_limit_that_they_exceed(limit: Millis | None) -> None:
    canary = Canary(replace(GATE, p99_ms=limit))
    assert canary.verdict(6, lambda _: [report(1, 400), report(2, 70, hung=30)]).worse == ""


def test_a_shared_outage_is_no_fault_if_the_new_version_has_enough_requests_first() -> None:
    def traffic(number: int) -> list[Traffic]:
        is_down = 5 <= number < 11
        return [report(1, 9, 9 * is_down), report(2, 10, 10 * is_down)]

    assert Canary().verdict(25, traffic) == Verdict(
        basis="by 250 requests beside 225 of the old one"
    )


def test_a_few_late_requests_to_the_old_version_excuse_nothing_at_the_last_step() -> None:
    canary = Canary()
    steer(canary.toy, Steering.PROMOTE)
    canary.toy.run(5)
    canary.verdict(1, lambda _: [report(1, 2)])
    assert canary.verdict(30, lambda _: [report(2, 10, 3)]).worse == (
        "30 % of 300 requests failed; 1 % are allowed"
    )


@pytest.mark.parametrize("kind", ["errors", "slow"])
@pytest.mark.parametrize(
    ("old", "new", "is_worse"),
    [(20, 22, False), (10, 16, True), (None, 11, False), (None, 16, True)],
)
def test_a_long_step_does_not_turn_a_small_difference_into_a_failure(
    kind: str, old: int | None, new: int, *, is_worse: bool
) -> None:
    rows = [report(2, 1_000, **{kind: new})]
    rows += [] if old is None else [report(1, 1_000, **{kind: old})]
    verdict = Canary().verdict(720, lambda _: rows)
    assert (bool(verdict.worse), verdict.is_doubtful) == (is_worse, False)


def test_the_message_shows_shares_that_are_below_a_tenth_of_a_percent() -> None:
    canary = Canary(replace(GATE, errors=0.0001))
    verdict = canary.verdict(
        120, lambda n: [report(1, 2_500, int(n % 8 == 0)), report(2, 2_500, 1)]
    )
    assert verdict.worse == (
        "0.04 % of 300000 requests failed, of the old version 0.005 %; 0.01 % are allowed"
    )


@pytest.mark.parametrize("kind", ["hung", "dropped"])
@pytest.mark.parametrize(("in_wave", "is_worse"), [(500, False), (2_500, True)])
def test_waves_of_unanswered_requests_are_not_compared_with_the_last_moment_of_the_old_version(
    kind: str, in_wave: int, *, is_worse: bool
) -> None:
    canary = Canary()
    steer(canary.toy, Steering.PROMOTE)
    canary.toy.run(5)
    canary.verdict(1, lambda _: [report(1, 1_000)])
    verdict = canary.verdict(36, lambda n: [report(2, 2_500, **{kind: in_wave * (n % 3 == 0)})])
    assert (bool(verdict.worse), verdict.is_doubtful) == (is_worse, False)
