from dataclasses import replace
from pathlib import Path

import pytest

from agent.verdict import (
    ASSUMED,
    QUICK_FIRST_MS,
    UNTIL_FIRST_SUCCESS_MS,
    Health,
    check_for,
    fail,
    is_dead,
    succeed,
    wait_before_next,
)
from orb.ids import Millis
from orb.spec import Healthcheck, Port, Protocol, TaskSpec
from tests.factories import a_task_spec
from tests.manifest.loading import service_of

CHECK = Healthcheck(
    test=("CMD", "ask"), interval_ms=Millis(1_000), retries=3, start_period_ms=Millis(5_000)
)


def failing(health: Health, *times: int, check: Healthcheck = CHECK) -> Health:
    for at in times:
        health = fail(check, health, "no", started_at=Millis(0), now=Millis(at))
    return health


def test_nobody_dies_within_the_start_period() -> None:
    health = failing(Health(), *range(0, 6_000, 100))

    assert (health.failures, health.ready, is_dead(CHECK, health)) == (0, False, False)


def test_after_the_start_period_one_failure_an_interval_counts() -> None:
    health = failing(Health(), *range(0, 7_950, 100))
    assert (health.failures, is_dead(CHECK, health)) == (2, False)

    health = failing(health, 8_000)
    assert is_dead(CHECK, health)


def test_the_first_good_answer_ends_the_start_period() -> None:
    health = failing(succeed(Health()), 1_000, 1_100, 1_200)

    assert is_dead(CHECK, health)


def test_a_task_loses_its_traffic_before_it_is_given_up() -> None:
    well = succeed(Health())

    assert [failing(well, *range(count)).ready for count in range(4)] == [True, True, False, False]
    assert [is_dead(CHECK, failing(well, *range(count))) for count in range(4)] == [
        False, False, False, True,
    ]  # fmt: skip


def test_a_good_answer_forgives_the_bad_ones() -> None:
    assert succeed(failing(succeed(Health()), 1, 2)) == Health(ready=True, was_ready=True, asked=4)


def test_a_check_without_retries_gives_up_at_the_first_failure() -> None:
    check = Healthcheck(test=("CMD", "ask"), retries=0)

    assert is_dead(check, failing(succeed(Health()), 1, check=check))


def test_a_starting_task_is_asked_often_and_then_at_its_interval() -> None:
    check = Healthcheck(
        test=("CMD", "ask"), interval_ms=Millis(10_000), start_interval_ms=Millis(500)
    )

    waits = [wait_before_next(check, Health(asked=asked)) for asked in (0, 1, 2, 3, 4, 1_000_000)]

    assert waits == [0, QUICK_FIRST_MS, 2 * QUICK_FIRST_MS, 4 * QUICK_FIRST_MS, 500, 500]
    assert wait_before_next(check, succeed(Health())) == 10_000


def test_no_check_makes_the_agent_ask_without_a_pause() -> None:
    check = Healthcheck(test=("CMD", "x"), interval_ms=Millis(0), start_interval_ms=Millis(0))

    assert wait_before_next(check, Health(asked=1)) == QUICK_FIRST_MS


def test_a_long_start_interval_ends_with_the_start_period() -> None:
    check = replace(CHECK, start_period_ms=Millis(60_000), start_interval_ms=Millis(30_000))
    waits = [wait_before_next(check, Health(asked=asked), has_port=False) for asked in (0, 1, 9)]

    assert waits == [30_000, 30_000, 1_000]
    assert wait_before_next(check, Health(), has_port=False, age_ms=60_000) == 0, "a new agent"


def test_the_declared_check_goes_before_the_one_of_the_image() -> None:
    image = Healthcheck(test=("CMD", "image"))

    assert check_for(a_task_spec(healthcheck=CHECK), image) == CHECK
    assert check_for(a_task_spec(), image) is image
    assert check_for(a_task_spec(healthcheck=Healthcheck(test=("NONE",))), image) is None


@pytest.mark.parametrize(
    ("written", "of_image", "changed"),
    [
        ("interval: 3s", {"start_period_ms": 300_000}, {"start_period_ms": 300_000}),
        ("start_period: 9s", {"start_period_ms": 300_000}, {}),
        ("interval: 1s", {"retries": 60}, {"start_period_ms": 57_000}),
        ("retries: 2, start_period: 1s", {"interval_ms": 90_000}, {"start_period_ms": 121_000}),
        ("interval: 1s, retries: 2", {"interval_ms": 90_000, "retries": 60}, {}),
        ("retries: 3", {"interval_ms": 1_000, "timeout_ms": 1_000}, {}),
        ("retries: 3", {"timeout_ms": 120_000}, {"timeout_ms": 120_000}),
        ("timeout: 5s", {"timeout_ms": 120_000}, {}),
    ],
)
def test_a_start_with_another_test_gets_the_time_of_the_image(
    tmp_path: Path, written: str, of_image: dict[str, int], changed: dict[str, int]
) -> None:
    spec = service_of(tmp_path, f"healthcheck: {{test: [CMD, ask], {written}}}").task
    image = Healthcheck(test=("CMD", "image"), **of_image)

    assert check_for(spec, image) == replace(spec.healthcheck, **changed)


def test_the_manifest_can_change_single_numbers_of_the_check_of_the_image(tmp_path: Path) -> None:
    image = Healthcheck(test=("CMD", "image"), interval_ms=Millis(7_000), retries=9)
    spec = service_of(tmp_path, "healthcheck: {start_period: 5m, retries: 2}").task

    assert check_for(spec, image) == replace(image, start_period_ms=Millis(300_000), retries=2)
    assert check_for(spec, None) is None


def test_without_a_check_the_first_tcp_port_is_asked_and_kills_nobody_at_the_start() -> None:
    ports = (Port(target=53, protocol=Protocol.UDP), Port(target=80), Port(target=81))

    check = check_for(a_task_spec(ports=ports), None)

    assert check is not None
    assert (check.test, check.start_period_ms) == (("TCP", "80"), UNTIL_FIRST_SUCCESS_MS)


def test_a_port_without_a_network_is_not_asked(tmp_path: Path) -> None:
    spec = service_of(tmp_path, "network_mode: none\nexpose: [80]").task
    assert [port.target for port in spec.ports] == [80]
    assert check_for(spec, None, 80) is None


def test_a_check_that_nobody_declared_gives_up_no_task_that_has_run_for_a_minute() -> None:
    check = check_for(a_task_spec(ports=(Port(target=80),)), None)
    assert check is not None

    new = failing(succeed(Health()), 20_000, 30_000, 40_000, check=check)
    assert (new.ready, is_dead(check, new)) == (False, True)

    waiting = failing(succeed(Health()), *range(60_000, 600_000, 1_000), check=check)
    assert (waiting.ready, is_dead(check, waiting)) == (False, False)
    assert wait_before_next(check, waiting) == check.start_interval_ms


def test_a_port_that_only_the_image_names_delays_the_start_for_a_minute_at_most() -> None:
    check = check_for(a_task_spec(), None, 5432)
    assert check is not None
    assert check.test == ("TCP", "5432", ASSUMED)

    waiting = failing(Health(), 100, 59_999, check=check)
    assert (waiting.ready, is_dead(check, waiting)) == (False, False)
    assert failing(waiting, 60_000, check=check).ready
    assert failing(succeed(waiting), 1_000, 20_000, 40_000, check=check).ready


def test_a_declared_check_counts_whatever_its_words_are() -> None:
    check = replace(CHECK, test=("CMD", "check", ASSUMED))

    health = fail(check, Health(), "no", started_at=Millis(0), now=Millis(10**9))

    assert (health.ready, health.failures) == (False, 1)


def test_a_task_without_check_and_ports_is_not_asked() -> None:
    disabled = TaskSpec(
        container=a_task_spec().container, ports=(Port(target=80),), healthcheck_disabled=True
    )

    assert check_for(a_task_spec(), None) is None
    assert check_for(disabled, CHECK) is None
