"""A target for answers, and the load of a replica at which it is missed."""

import pytest

from controlplane.metrics.latency import FORGET_MS, WINDOW_MS, Latency
from orb.ids import Millis
from orb.routes import LATENCY_BOUNDS_MS


def answers(within_ms: int, count: int = 100) -> list[int]:
    return [count * (bound == within_ms) for bound in LATENCY_BOUNDS_MS] + [0]


def needed(latency: Latency, now: int, took_ms: int, replicas: int, rate: float) -> float | None:
    """With answers of that time, and a target of 200 ms."""
    latency.add(answers(took_ms))
    return latency.needed(Millis(now), 200, replicas, rate)


def test_slow_answers_ask_for_more_replicas_and_fast_ones_for_some_fewer() -> None:
    latency = Latency()
    assert needed(latency, 0, 300, 4, 400) is None  # how many there are is new

    assert needed(latency, 1_000, 300, 4, 400) == 6
    assert latency.p99_ms == 300
    assert needed(latency, 1_000 + 2 * WINDOW_MS, 10, 4, 100) == 2.8


def test_a_load_that_was_too_much_is_not_reached_again_for_an_hour() -> None:
    latency = Latency()
    needed(latency, 0, 300, 4, 400)
    needed(latency, 1_000, 300, 4, 400)  # 100 a second each were too much
    needed(latency, 20_000, 10, 6, 400)

    assert needed(latency, 21_000, 10, 6, 400) == 5
    assert needed(latency, 2_000 + FORGET_MS, 10, 6, 400) == 6 * 0.7


@pytest.mark.parametrize(("target_ms", "expected"), [(100, 5), (2_000, 6 * 0.7)])
def test_a_load_that_was_too_much_is_forgotten_if_the_target_is_raised(
    target_ms: int, expected: float
) -> None:
    latency = Latency()
    needed(latency, 0, 300, 4, 400)
    needed(latency, 1_000, 300, 4, 400)
    needed(latency, 20_000, 10, 6, 400)

    latency.add(answers(10))
    assert latency.needed(Millis(21_000), target_ms, 6, 400) == expected


def test_no_more_answers_are_kept_than_are_judged() -> None:
    latency = Latency()
    for now in range(0, 20 * WINDOW_MS, 2_000):
        latency.add(answers(10))
        latency.needed(Millis(now), 200, 4, rate=50)
    assert len(latency) <= WINDOW_MS / 2_000 + 1


def judged(
    latency: Latency, seconds: range, took_ms: int, replicas: int = 10
) -> list[tuple[int, float | None]]:
    """One request a second, each answered in that time: what is needed, whenever that changes."""
    found: list[tuple[int, float | None]] = []
    for second in seconds:
        latency.add(answers(took_ms, count=1))
        count = latency.needed(Millis(1_000 * second), 200, replicas, rate=1.0)
        if not found or found[-1][1] != count:
            found.append((second, count))
    return found


def test_a_service_that_few_ask_for_grows_after_some_slow_answers() -> None:
    latency = Latency()
    judged(latency, range(100), took_ms=100, replicas=2)

    assert judged(latency, range(100, 110), took_ms=300, replicas=2) == [(100, 2), (102, 3)]


def test_replicas_stay_until_there_are_enough_fast_answers_for_fewer() -> None:
    assert judged(Latency(), range(200), took_ms=50) == [(0, None), (1, 10), (50, 7)]


def test_first_answers_of_new_replicas_may_be_slow() -> None:
    latency = Latency()
    judged(latency, range(100), took_ms=50, replicas=5)

    found = judged(latency, range(100, 108), took_ms=300, replicas=10)

    assert found == [(100, None), (101, 10)]


def test_a_service_that_hardly_anybody_asks_for_gets_fewer_replicas_in_the_end() -> None:
    latency = Latency()
    found = []
    for second in range(0, 400, 2):
        is_asked = second % 60 == 0
        if is_asked:
            latency.add(answers(50, count=1))
        found.append(latency.needed(Millis(1_000 * second), 200, 10, rate=0.5 * is_asked))

    assert found == [None] + [0.0] * 29 + [10] * 120 + [7] * 50


@pytest.mark.parametrize("target_ms", [8_000, 10_000, 30_000])
def test_answers_that_are_too_slow_to_be_measured_ask_for_more_replicas(target_ms: int) -> None:
    latency = Latency()
    latency.needed(Millis(0), target_ms, 6, 50)
    latency.add([0] * len(LATENCY_BOUNDS_MS) + [100])

    assert latency.needed(Millis(2_000), target_ms, 6, 50) == 12
