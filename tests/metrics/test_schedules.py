"""Which item of a `schedule` applies on the days when clocks change."""

import datetime as dt

import pytest

from controlplane.metrics.backlog import bounds_at
from orb.autoscale import Autoscale, Bounds
from orb.ids import Millis

USUAL, FEW = (5, 20), (1, 1)


def bounds(begin: str, end: str, zone: str, now: str) -> set[tuple[int, int]]:
    """The limits of a service that has one replica from *begin* to *end*, for both orders."""
    items = (Bounds(cron=begin, timezone=zone, least=1, most=1), Bounds(cron=end, timezone=zone))
    at = Millis(int(dt.datetime.fromisoformat(now).timestamp() * 1000))
    return {bounds_at(Autoscale(least=5, most=20, schedule=s), at) for s in (items, items[::-1])}


@pytest.mark.parametrize(
    ("begin", "end", "zone", "now", "expected"),
    [
        ("30 2 * * *", "0 3 * * *", "Europe/Oslo", "2027-03-28 12:00+02:00", USUAL),
        ("0 2 * * *", "0 3 * * *", "America/New_York", "2027-03-14 12:00-04:00", USUAL),
        ("10 2 * * *", "40 2 * * *", "Europe/Oslo", "2027-03-28 03:20+02:00", USUAL),
        ("30 2 * * *", "0 4 * * *", "Europe/Oslo", "2027-03-28 01:59+01:00", USUAL),
        ("30 2 * * *", "0 4 * * *", "Europe/Oslo", "2027-03-28 03:00+02:00", FEW),
        ("30 23 * * *", "0 0 * * *", "America/Nuuk", "2027-03-28 12:00-01:00", USUAL),
    ],
)
def test_items_at_times_that_the_clock_skips_keep_their_order(
    begin: str, end: str, zone: str, now: str, expected: tuple[int, int]
) -> None:
    assert bounds(begin, end, zone, now) == {expected}


def test_an_item_does_not_begin_again_in_the_hour_that_the_clock_repeats() -> None:
    assert bounds("10 2 * * *", "40 2 * * *", "Europe/Oslo", "2027-10-31 02:20+01:00") == {USUAL}
