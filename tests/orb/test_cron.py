import datetime as dt
import re
from importlib.resources import files

import pytest

from orb import time_zones
from orb.cron import parse
from orb.errors import InvalidInput
from orb.ids import Millis


def last(cron: str, now: str, zone: str = "") -> str:
    at = Millis(int(dt.datetime.fromisoformat(f"{now}+00:00").timestamp() * 1000))
    found = parse(cron, zone).last(at)
    assert found is not None
    return f"{dt.datetime.fromtimestamp(found / 1000, dt.UTC):%Y-%m-%d %H:%M}"


@pytest.mark.parametrize(
    ("cron", "now", "expected"),
    [
        ("0 8 * * 1-5", "2026-12-23 08:00", "2026-12-23 08:00"),
        ("0 8 * * 1-5", "2026-12-23 07:59", "2026-12-22 08:00"),
        ("0 8 * * mon-fri", "2026-12-27 12:00", "2026-12-25 08:00"),
        ("*/20 9-17 * * *", "2026-12-23 20:00", "2026-12-23 17:40"),
        ("0 0 13 * 5", "2026-12-17 12:00", "2026-12-13 00:00"),
        ("0 0 29 2 *", "2027-01-01 00:00", "2024-02-29 00:00"),
        ("0 0 * * 7", "2026-12-23 12:00", "2026-12-20 00:00"),
        ("@monthly", "2026-12-23 12:00", "2026-12-01 00:00"),
    ],
)
def test_the_last_time_is_found(cron: str, now: str, expected: str) -> None:
    assert last(cron, now) == expected


def test_times_are_those_of_the_zone_in_summer_and_winter() -> None:
    assert last("0 8 * * *", "2026-12-23 12:00", "Europe/Oslo") == "2026-12-23 07:00"
    assert last("0 8 * * *", "2026-07-23 12:00", "Europe/Oslo") == "2026-07-23 06:00"


@pytest.mark.parametrize(
    ("cron", "zone", "why"),
    [
        ("0 8 * *", "", "is not a cron time such as `0 8 * * 1-5`"),
        ("0 25 * * *", "", "'25' is not a valid hour: use 0 to 23"),
        ("0 8 * * 5-1", "", "'5-1' is not a valid day of the week"),
        ("*/0 * * * *", "", "'*/0' is not a valid minute"),
        pytest.param(f"*/{'1' * 5_000} * * * *", "", "is not a valid minute", id="long step"),
        ("0 8 * * *", "Europe/Atlantis", "is not a known time zone"),
        ("0 8 * * *", "__init__/Oslo", "is not a known time zone"),
        pytest.param("0 8 * * *", "a/" * 500 + "b", "is not a known time zone", id="deep zone"),
    ],
)
def test_what_is_no_time_is_refused(cron: str, zone: str, why: str) -> None:
    with pytest.raises(InvalidInput, match=re.escape(why)):
        parse(cron, zone)


@pytest.mark.parametrize("days", ["sat-sun", "Sat-Sun", "6-0"])
def test_a_range_that_ends_on_sunday_is_refused_with_one_that_works(days: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        parse(f"0 8 * * {days}")
    assert caught.value.remedy == "write Sunday as 7 at the end of a range: `6-7`"
    assert parse("0 8 * * 6-7").weekdays == {6, 0}


@pytest.fixture
def zones(tmp_path, monkeypatch):
    """The empty folder of the system's time zones."""
    monkeypatch.setattr(time_zones, "FOLDERS", (str(tmp_path),))
    monkeypatch.delenv("PYTHONTZPATH", raising=False)
    time_zones.zone_named.cache_clear()
    parse.cache_clear()
    yield tmp_path
    time_zones.zone_named.cache_clear()
    parse.cache_clear()


@pytest.mark.usefixtures("zones")
def test_time_zones_are_known_on_a_machine_that_has_none() -> None:
    found = last("0 8 * * *", "2026-01-10T20:00", "US/Eastern")
    assert found == last("0 13 * * *", "2026-01-10T20:00")


@pytest.mark.parametrize("name", ["localtime", "Cuba"])
def test_the_time_zones_of_the_system_come_first(zones, name):
    (zones / name).write_bytes((files("tzdata") / "zoneinfo/Europe/Oslo").read_bytes())
    assert last("0 8 * * *", "2026-01-10T20:00", name) == last("0 7 * * *", "2026-01-10T20:00")


@pytest.mark.parametrize(
    "name", ["/usr/share/zoneinfo/UTC", "../zoneinfo/UTC", "Europe", "zone.tab", "a\0", "a" * 300]
)
def test_only_names_of_zones_are_read(name):
    with pytest.raises(InvalidInput, match="is not a known time zone"):
        parse("0 8 * * *", name)


def test_the_variable_of_python_replaces_the_folders_of_the_system(zones, monkeypatch):
    (zones / "Cuba").write_bytes((files("tzdata") / "zoneinfo/Europe/Oslo").read_bytes())
    monkeypatch.setenv("PYTHONTZPATH", "")
    assert last("0 8 * * *", "2020-01-10T20:00", "Cuba") == last("0 13 * * *", "2020-01-10T20:00")
