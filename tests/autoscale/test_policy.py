from dataclasses import replace
from random import Random

import pytest

from controlplane.autoscale.load import Load, Metric
from controlplane.autoscale.policy import Decision, Demand, Situation, decide

REPORT_S = 2
TARGET = 50.0


def noisy(rates: list[float], seed: int = 1) -> list[float]:
    chance = Random(seed)
    return [max(0.0, chance.gauss(rate, (rate / REPORT_S) ** 0.5)) for rate in rates]


def load_of(rates: list[float], keep_s: float = 120) -> Load:
    """A report each two seconds, the last one at second 0."""
    load = Load()
    for place, rate in enumerate(rates):
        load.add((place + 1 - len(rates)) * REPORT_S, rate, max(1, rate) / REPORT_S, keep_s)
    return load


def situation(replicas: int, **other: float) -> Situation:
    known = {"least": 1, "most": 20, "now_s": 0, "changed_s": -1_000, "down_after_s": 120}
    return Situation(replicas=replicas, **{**known, "start_s": 10, **other})


def decided(load: Load, replicas: int, **other: float) -> Decision | None:
    return decide(
        [Demand(metric=Metric.REQUESTS, load=load, target=TARGET)], situation(replicas, **other)
    )


def test_a_jump_of_the_load_is_followed_after_one_report() -> None:
    load = load_of([250] * 100 + [412])

    assert decided(load, 5) == Decision(
        replicas=8, metric=Metric.REQUESTS, amount=412, target=TARGET
    )


def test_a_load_that_only_varies_changes_nothing() -> None:
    rates = noisy([260.0] * 500)

    changes = [decided(load_of(rates[:count]), 6) for count in range(80, 500, 7)]

    assert changes == [None] * 60


def test_a_steady_rise_gets_replicas_before_it_needs_them() -> None:
    rising = load_of([200 + 2 * step for step in range(35)])  # 1/s more each second, 268 now

    found = decided(rising, 5, start_s=10), decided(rising, 5, start_s=60)

    assert [each and each.replicas for each in found] == [None, 6]


def test_a_load_that_is_a_little_too_high_gets_replicas_only_if_it_stays_so() -> None:
    little, much = [250.0] * 100 + [310.0] * 3, [250.0] * 100 + [450.0] * 3

    found = [decided(load_of(rates), 5) for rates in (little, much, little + [310.0] * 90)]

    assert [each and each.replicas for each in found] == [None, 9, 6]


def test_a_small_saving_waits_longer_than_a_large_one() -> None:
    fallen = [1_000.0] * 100 + [930.0] * 80
    much = [1_000.0] * 100 + [500.0] * 80

    found = [decided(load_of(rates), 20) for rates in (fallen, much, fallen + [930.0] * 300)]

    assert [each and each.replicas for each in found] == [None, 10, 19]


def test_replicas_go_only_after_fewer_have_been_enough_for_long_enough() -> None:
    fallen = [500.0] * 100 + [90.0] * 61

    assert decided(load_of(fallen[:-10]), 10) is None
    assert decided(load_of(fallen), 10, changed_s=-100) is None
    assert decided(load_of(fallen), 10) == Decision(
        replicas=2, metric=Metric.REQUESTS, amount=pytest.approx(92, abs=1), target=TARGET
    )


def test_a_gap_in_the_measurements_keeps_all_replicas_and_still_lets_more_come() -> None:
    load = load_of([100.0] * 200)
    load.interrupt()

    assert decided(load, 10) is None
    load.add(2, 100, 50, 120)
    assert decided(load, 10, now_s=2) is None
    assert decided(load, 1, now_s=2) == Decision(
        replicas=2, metric=Metric.REQUESTS, amount=100, target=TARGET
    )


def test_the_metric_that_asks_for_the_most_decides() -> None:
    requests = Demand(metric=Metric.REQUESTS, load=load_of([100.0] * 100), target=50)
    cpu = Demand(metric=Metric.CPU, load=load_of([3_000.0] * 100), target=500)

    assert decide([requests, cpu], situation(3)) == Decision(
        replicas=6, metric=Metric.CPU, amount=3_000, target=500
    )
    assert decide([requests, cpu], situation(9)) == Decision(
        replicas=6, metric=Metric.CPU, amount=pytest.approx(3_000, rel=0.03), target=500
    )


def test_the_bounds_are_kept_whatever_the_load_is() -> None:
    assert decided(load_of([5_000.0] * 9), 20) is None
    assert decided(load_of([5_000.0] * 9), 25) == Decision(
        replicas=20, metric=Metric.REQUESTS, amount=5_000, target=TARGET
    )
    assert decided(Load(), 0) == Decision(replicas=1)


def test_a_service_without_any_request_may_go_to_nothing_and_no_other() -> None:
    idle, rare = load_of([0.0] * 100), load_of([0.0] * 90 + [1.0] + [0.0] * 9)

    assert decided(rare, 1, least=0) is None
    assert decided(idle, 1, least=0) == Decision(
        replicas=0, metric=Metric.REQUESTS, amount=0, target=TARGET
    )


def test_a_load_that_has_not_been_measured_for_long_adds_no_replicas() -> None:
    load = load_of([500.0] * 100)

    found = [decided(load, 5, now_s=age_s) for age_s in (60, 61)]

    assert [each and each.replicas for each in found] == [10, None]


@pytest.mark.parametrize(
    ("rate", "replicas", "absent", "wanted"),
    [
        (140.0, 3, (2,), 4),
        (140.0, 3, (2, 3), 5),
        (140.0, 4, (2,), None),
        (140.0, 9, (2, 8), 4),
        (140.0, 4, (4,), 3),
        (105.0, 4, (2, 3), None),
        (40.0, 4, (2,), 1),
        (5_000.0, 3, (2,), 20),
    ],
)
def test_replicas_that_cannot_run_take_no_load(
    rate: float, replicas: int, absent: tuple[int, ...], wanted: int | None
) -> None:
    demand = Demand(metric=Metric.REQUESTS, load=load_of([rate] * 200), target=TARGET)
    decision = decide([demand], replace(situation(replicas), absent=absent))
    assert (decision and decision.replicas) == wanted
