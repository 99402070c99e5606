"""What the numbers of the proxies say of a new version, and how seldom they lie."""

from bisect import bisect_left
from dataclasses import replace
from random import Random

import pytest

from controlplane.reconcilers.gate import SURE, Sample, Verdict, judge, odds
from controlplane.state.tables import Service
from controlplane.state.view import Expired, Measured, Unanswered
from orb.ids import Millis
from orb.routes import LATENCY_BOUNDS_MS
from orb.traffic import Gate, RolloutSpec
from tests.factories import a_service, a_service_key, a_service_spec

WEB = a_service_key()
OLD = (1,)
"""The revision that was good."""
BUCKETS = len(LATENCY_BOUNDS_MS) + 1


def gated(*, errors: float | None = 0.01, p99_ms: int | None = None, least: int = 100) -> Service:
    limit = None if p99_ms is None else Millis(p99_ms)
    gate = Gate(errors=errors, p99_ms=limit, min_requests=least)
    spec = a_service_spec()
    return a_service(
        spec=type(spec)(
            name="web", task=spec.task, rollout=RolloutSpec(steps=(20, 100), gate=gate)
        ),
        release=2,
        revision=2,
    )


def measured(requests: int, errors: int = 0, *, slow: int = 0) -> Measured:
    """*slow* of the requests took longer than a second; the others ten milliseconds."""
    counts = [0] * BUCKETS
    counts[LATENCY_BOUNDS_MS.index(10)] = requests - slow
    counts[LATENCY_BOUNDS_MS.index(2_000)] = slow
    return Measured(requests=requests, errors=errors, latency_ms=tuple(counts))


def test_without_limits_nothing_is_looked_at() -> None:
    traffic = {(WEB, 2): measured(1_000, 900)}
    assert judge(gated(errors=None), traffic, OLD) == Verdict(basis="by health")


@pytest.mark.parametrize(("errors", "slow"), [(0, 0), (12, 0), (0, 12)])
def test_too_few_requests_decide_nothing_but_bad_ones_leave_a_doubt(errors, slow) -> None:
    traffic = {(WEB, 1): measured(1_000), (WEB, 2): measured(12, errors, slow=slow)}
    assert judge(gated(p99_ms=400), traffic, OLD) == Verdict(
        is_doubtful=bool(errors or slow),
        basis="by health checks only: there were 12 of the 100 requests that the gate needs",
        lacks_requests=True,
    )


def few_without_answer(kind: str, bad: int, requests: int) -> Measured:
    if kind == "expired":
        expired = Expired(latency_ms=measured(bad, slow=bad).latency_ms, slices=5)
        return replace(measured(requests, bad, slow=bad), expired=expired)
    unanswered = Unanswered(attempts=requests, **{kind: bad, f"{kind}_slices": 5})
    return replace(measured(requests - bad), unanswered=unanswered)


@pytest.mark.parametrize("kind", ["expired", "dropped", "hung"])
@pytest.mark.parametrize(("old_bad", "is_doubtful"), [(0, True), (60, False)])
def test_few_requests_without_an_answer_leave_a_doubt_unless_that_is_usual(
    kind, old_bad, is_doubtful
) -> None:
    service = gated(p99_ms=400)
    service = replace(service, rollout=replace(service.rollout, reached_at=Millis(1)))
    old, new = few_without_answer(kind, old_bad, 60), few_without_answer(kind, 12, 12)
    verdict = judge(service, {(WEB, 1): old, (WEB, 2): new}, OLD)
    assert (verdict.worse, verdict.is_doubtful) == ("", is_doubtful)


def test_a_version_that_fails_more_often_than_allowed_and_than_the_old_one_is_worse() -> None:
    traffic = {(WEB, 1): measured(2_000, 2), (WEB, 2): measured(500, 25)}
    assert judge(gated(), traffic, OLD) == Verdict(
        worse="5 % of 500 requests failed, of the old version 0.1 %; 1 % are allowed",
        basis="by 500 requests beside 2000 of the old one",
    )


def test_what_the_old_version_does_as_badly_is_not_the_new_ones_fault() -> None:
    traffic = {(WEB, 1): measured(2_000, 110), (WEB, 2): measured(500, 25)}
    assert judge(gated(), traffic, OLD) == Verdict(
        basis="by 500 requests beside 2000 of the old one"
    )


def test_a_slow_version_is_worse() -> None:
    traffic = {(WEB, 1): measured(2_000, slow=4), (WEB, 2): measured(500, slow=60)}
    assert judge(gated(errors=None, p99_ms=400), traffic, OLD).worse == (
        "12 % of 500 requests took longer than 400 ms, of the old version 0.2 %; 1 % may"
    )


@pytest.mark.parametrize(("limit_ms", "is_worse"), [(400, True), (500, False)])
def test_a_limit_between_two_powers_of_ten_is_kept_to(limit_ms: int, *, is_worse: bool) -> None:
    counts = [0] * BUCKETS
    counts[bisect_left(LATENCY_BOUNDS_MS, 450)] = 500
    traffic = {
        (WEB, 1): measured(2_000),
        (WEB, 2): Measured(requests=500, latency_ms=tuple(counts)),
    }
    assert bool(judge(gated(errors=None, p99_ms=limit_ms), traffic, OLD).worse) is is_worse


def test_the_limit_counts_alone_once_the_old_version_gets_no_requests() -> None:
    traffic = {(WEB, 2): measured(500, 40)}
    assert judge(gated(), traffic, OLD) == Verdict(
        worse="8 % of 500 requests failed; 1 % are allowed",
        basis="by 500 requests beside none of the old one",
    )


def test_a_version_that_answers_nothing_right_has_failed_in_100_of_100() -> None:
    traffic = {(WEB, 1): measured(2_000), (WEB, 2): measured(500, 500)}
    assert judge(gated(), traffic, OLD).worse == (
        "100 % of 500 requests failed, of the old version 0 %; 1 % are allowed"
    )


def test_requests_of_other_services_count_for_nothing() -> None:
    other = a_service_key("api")
    traffic = {(other, 2): measured(500, 500), (WEB, 2): measured(500), (WEB, 1): measured(500)}
    assert judge(gated(), traffic, OLD).worse == ""


def test_a_bad_version_is_not_excused_by_another_bad_one_that_was_given_up_before_it() -> None:
    traffic = {(WEB, 1): measured(2_000), (WEB, 2): measured(500, 30), (WEB, 3): measured(900, 90)}
    assert judge(gated(), traffic, OLD).worse == (
        "6 % of 500 requests failed, of the old version 0 %; 1 % are allowed"
    )


def test_a_handful_of_errors_is_no_proof_though_it_looks_like_a_multiple() -> None:
    traffic = {(WEB, 1): measured(6_000, 30), (WEB, 2): measured(260, 7)}
    assert judge(gated(), traffic, OLD) == Verdict(
        is_doubtful=True, basis="by 260 requests beside 6000 of the old one"
    )


def test_a_moment_in_which_a_machine_stood_still_is_no_proof() -> None:
    def slow(requests: int, count: int, slices: int) -> Measured:
        spread = [0] * (1 + BUCKETS)
        spread[1 + LATENCY_BOUNDS_MS.index(2_000)] = slices
        return replace(measured(requests, slow=count), spread=tuple(spread))

    service, old = gated(errors=None, p99_ms=300), measured(7_850)
    for count, slices, is_worse in ((12, 1, False), (12, 3, True), (300, 1, True)):
        traffic = {(WEB, 1): old, (WEB, 2): slow(515, count, slices)}
        verdict = judge(service, traffic, OLD)
        assert (bool(verdict.worse), verdict.is_doubtful) == (is_worse, not is_worse)


def test_odds_are_those_of_a_fair_draw() -> None:
    assert round(odds(Sample(8, 10), Sample(0, 10), 0.01), 6) == round(0.5**8, 6)
    assert odds(Sample(100_000, 1_000_000), Sample(100_000, 1_000_000), 0.01) == 1
    assert odds(Sample(5, 100), Sample(0, 0), 0) < odds(Sample(5, 100), Sample(0, 0), 0.01)


def test_equal_versions_are_told_apart_less_than_once_in_a_hundred_rollouts() -> None:
    """Both fail at the very limit; each rollout is looked at forty times in its bake time."""
    rng = Random("equal versions")
    wrong = 0
    for _ in range(200):
        mine, theirs = [0, 0], [0, 0]
        for _ in range(40):
            for counts, requests in ((mine, 50), (theirs, 200)):
                counts[0] += sum(rng.random() < 0.01 for _ in range(requests))
                counts[1] += requests
            if odds(Sample(*mine), Sample(*theirs), 0.01) < SURE:
                wrong += 1
                break
    assert wrong <= 1


def test_five_in_a_hundred_errors_are_found_within_three_hundred_requests() -> None:
    rng = Random("a bad version")
    found = 0
    for _ in range(200):
        bad = sum(rng.random() < 0.05 for _ in range(300))
        found += odds(Sample(bad, 300), Sample(1, 1_200), 0.01) < SURE
    assert found >= 198


def test_few_requests_that_fail_as_often_as_those_of_the_old_version_leave_no_doubt():
    traffic = {(WEB, 1): measured(60, 6), (WEB, 2): measured(60, 6)}
    assert not judge(gated(), traffic, OLD).is_doubtful
