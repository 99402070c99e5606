"""Recurring times in cron's format: `0 8 * * 1-5`, in the local time of a zone."""

import calendar
import datetime as dt
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from typing import Final, NamedTuple
from zoneinfo import ZoneInfoNotFoundError

from orb.errors import InvalidInput
from orb.ids import Millis
from orb.time_zones import zone_named

DAYS_MAX: Final = 8 * 366
"""The search for the last time goes back this far: 29 February recurs within eight years."""
_LEAP_YEAR: Final = 2000
_STEP_DIGITS_MAX: Final = 4_300
"""Python converts no longer numbers."""
_SHORT: Final = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
}
_MONTHS: Final = (
    *("jan", "feb", "mar", "apr", "may", "jun"),
    *("jul", "aug", "sep", "oct", "nov", "dec"),
)
_DAYS: Final = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_FIELDS: Final[tuple[tuple[str, int, int, tuple[str, ...]], ...]] = (
    ("minute", 0, 59, ()),
    ("hour", 0, 23, ()),
    ("day of the month", 1, 31, ()),
    ("month", 1, 12, _MONTHS),
    ("day of the week", 0, 7, _DAYS),
)


class Match(NamedTuple):
    """A matching time. Later ones compare as greater."""

    at: Millis
    offset: dt.timedelta
    """The written time minus that on the clock; negative if the clock has skipped it."""


@dataclass(frozen=True, slots=True)
class Cron:
    """The matching times. If days of the month and of the week are given, either is sufficient, as
    in cron."""

    minutes: frozenset[int]
    hours: frozenset[int]
    days: frozenset[int]
    months: frozenset[int]
    weekdays: frozenset[int]
    """From 0 (Sunday) to 6."""
    either_day: bool
    zone: dt.tzinfo

    @property
    def never_occurs(self) -> bool:
        """Whether none of its months has one of its days, even in a leap year."""
        longest = max(calendar.monthrange(_LEAP_YEAR, month)[1] for month in self.months)
        return not self.either_day and min(self.days) > longest

    def last(self, now: Millis) -> Millis | None:
        """The newest matching time that is not after *now*; None: there was none in the last
        years."""
        found = self.last_match(now)
        return None if found is None else found.at

    def last_match(self, now: Millis) -> Match | None:
        """Like `last`, but also orders the times that a change of the clock has skipped."""
        local = dt.datetime.fromtimestamp(now / 1000, self.zone)
        for back in range(DAYS_MAX):
            day = local.date() - dt.timedelta(days=back)
            if self._is_on(day):
                for found in map(_match, self._latest_first(day)):
                    if found.at <= now:
                        return found
        return None

    def _is_on(self, day: dt.date) -> bool:
        in_month, in_week = day.day in self.days, day.isoweekday() % 7 in self.weekdays
        is_right = in_month or in_week if self.either_day else in_month and in_week
        return day.month in self.months and is_right

    def _latest_first(self, day: dt.date) -> Iterator[dt.datetime]:
        for hour in sorted(self.hours, reverse=True):
            for minute in sorted(self.minutes, reverse=True):
                yield dt.datetime(day.year, day.month, day.day, hour, minute, tzinfo=self.zone)


def _match(written: dt.datetime) -> Match:
    """A time that the clock skips matches when the clock jumps, as in cron. One that it repeats
    matches the first time."""
    local = written
    while local.timestamp() > local.replace(fold=1).timestamp():  # only true of skipped times
        local += dt.timedelta(minutes=1)
    return Match(Millis(int(local.timestamp() * 1000)), written - local)


@lru_cache(maxsize=1_024)
def parse(text: str, timezone: str = "") -> Cron:
    """Parse the five fields. Raises InvalidInput."""
    words = _SHORT.get(text, text).lower().split()
    if len(words) != len(_FIELDS):
        raise InvalidInput(
            f"{text[:80]!r} is not a cron time such as `0 8 * * 1-5`",
            remedy="write minute, hour, day of the month, month and day of the week",
        )
    fields = [_field(word, *about) for word, about in zip(words, _FIELDS, strict=True)]
    return Cron(
        minutes=fields[0],
        hours=fields[1],
        days=fields[2],
        months=fields[3],
        weekdays=frozenset(day % 7 for day in fields[4]),
        either_day=not any(words[place].startswith(("*", "?")) for place in (2, 4)),
        zone=_zone(timezone),
    )


def _zone(name: str) -> dt.tzinfo:
    if name in {"", "UTC"}:
        return dt.UTC
    try:
        return zone_named(name)
    except ZoneInfoNotFoundError, ValueError, OSError, TypeError, RecursionError:
        raise InvalidInput(
            f"{name[:80]!r} is not a known time zone",
            remedy="write a name such as Europe/Oslo",
        ) from None


def _field(text: str, what: str, least: int, most: int, names: tuple[str, ...]) -> frozenset[int]:
    found: set[int] = set()
    for part in text.split(","):
        span, slash, step = part.partition("/")
        first, dash, last = span.partition("-")
        is_any = span in {"*", "?"}
        low = least if is_any else _number(first, what, least, most, names)
        high = most if is_any or (slash and not dash) else low
        if dash:
            high = _number(last, what, least, most, names)
        is_number = step.isascii() and step.isdigit() and len(step) <= _STEP_DIGITS_MAX
        if low > high or (slash and not (is_number and int(step))):
            is_to_sunday = names is _DAYS and low > high == 0
            hint = f"write Sunday as 7 at the end of a range: `{low}-7`" if is_to_sunday else ""
            raise InvalidInput(f"{part[:40]!r} is not a valid {what} in a cron time", remedy=hint)
        found.update(range(low, high + 1, int(step) if slash else 1))
    return frozenset(found)


def _number(text: str, what: str, least: int, most: int, names: tuple[str, ...]) -> int:
    if text in names:
        return names.index(text) + least
    if text.isascii() and text.isdigit() and len(text) <= 2 and least <= int(text) <= most:
        return int(text)
    raise InvalidInput(f"{text[:40]!r} is not a valid {what}: use {least} to {most}")
