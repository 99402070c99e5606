"""Formats amounts, times and states for people, and parses times and counts."""

import datetime as dt
import re
from collections.abc import Mapping
from typing import Final

import click

from orb.cluster import Amounts
from orb.errors import InvalidInput
from orb.ids import Millis

COLOURS: Final[Mapping[str, str]] = {
    "ready": "green",
    "running": "green",
    "done": "green",
    "leader": "green",
    "healthy": "green",
    "suspect": "yellow",
    "cordoned": "yellow",
    "draining": "yellow",
    "pending": "yellow",
    "assigned": "yellow",
    "preparing": "yellow",
    "starting": "yellow",
    "stopping": "yellow",
    "rolling": "yellow",
    "paused": "yellow",
    "degraded": "yellow",
    "waiting": "yellow",
    "expiring": "yellow",
    "valid": "green",
    "expired": "red",
    "invalid": "red",
    "mismatched": "red",
    "down": "red",
    "failed": "red",
    "lost": "red",
    "unreachable": "red",
}
_UNITS: Final = (("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000))
_NUMBER: Final = r"(\d+(?:\.\d+)?)"
_UNIX_TIME: Final = re.compile(r"[12]\d{9}(\.\d+)?")
"""As a duration, such a number would be more than 30 years."""
_DATE: Final = re.compile(r"20\d\d(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])")
"""A date without hyphens, which could also be read as seconds."""
_DURATION: Final = re.compile(f"(?:{_NUMBER}d)?(?:{_NUMBER}h)?(?:{_NUMBER}m)?(?:{_NUMBER}s?)?")
LENGTH_MS_MAX: Final = 36_500 * 86_400_000
"""A hundred years; a longer duration is refused."""
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]+")


def now() -> Millis:
    """The current time."""
    from orb.clock import SystemClock  # imports asyncio, which help and completion do without

    return SystemClock().now()


def coloured(state: str) -> str:
    """The state in its colour; `click.echo` removes colours without a terminal."""
    return click.style(state, fg=COLOURS.get(state)) if state in COLOURS else state


def repeats(part: str, whole: str) -> bool:
    """Whether *part* repeats words of *whole*."""
    return part in whole


def plain(text: str) -> str:
    """*text* on one line, without control characters."""
    return _CONTROL.sub(" ", text).strip()


def age(since: int | None, at: int) -> str:
    """The time since then, in one or two units: `3m`, `2h5m`; `-` for never."""
    return "-" if since is None else duration(max(0, at - since))


def until(then: int | None, at: int) -> str:
    """The time until or since then: `in 89d`, `2h5m ago`; `-` for never."""
    if then is None:
        return "-"
    return f"in {duration(then - at)}" if then > at else f"{duration(at - then)} ago"


def duration(ms: int) -> str:
    """A duration in its largest unit, with the next one if the number is small."""
    for position, (unit, size) in enumerate(_UNITS):
        count, rest = divmod(ms, size)
        if not count:
            continue
        if count < 10 and position + 1 < len(_UNITS):
            smaller, small_size = _UNITS[position + 1]
            minor = rest // small_size
            return f"{count}{unit}{minor}{smaller}" if minor else f"{count}{unit}"
        return f"{count}{unit}"
    return "0s"


def memory(amount: int) -> str:
    """An amount of bytes in a suitable unit: `64M`, `1.5G`."""
    size = float(amount)
    for unit in ("B", "K", "M", "G", "T"):
        if size < 1024 or unit == "T":
            return f"{size:.0f}{unit}" if size >= 10 or size == int(size) else f"{size:.1f}{unit}"
        size /= 1024
    raise AssertionError("the last unit takes everything")


def per_second(rate: float | None) -> str:
    """A rate, such as `12.5/s` or `1234/s`; `-` if it is unknown."""
    if rate is None:
        return "-"
    return f"{rate:.0f}/s" if rate >= 100 else f"{rate:.3g}/s"


def cpus(amount: float) -> str:
    """A number of CPUs: `0.25`, `4`."""
    return f"{amount:.2f}".rstrip("0").rstrip(".")


def share(part: Amounts, whole: Amounts) -> str:
    """Used and total amounts: `0.3/4 cpus, 192M/8G`, with devices if there are any."""
    words = [
        f"{cpus(part.cpus)}/{cpus(whole.cpus)} cpus",
        f"{memory(part.memory_bytes)}/{memory(whole.memory_bytes)}",
    ]
    words += [
        f"{part.devices.get(kind, 0)}/{count} {kind}"
        for kind, count in sorted(whole.devices.items())
    ]
    return ", ".join(words)


def local_time(at: int | None, *, precise: bool = False) -> str:
    """A local time, to the second or with *precise* to the millisecond; `-` for none.
    `parse_moment` can read it, on other machines too."""
    if at is None:
        return "-"
    moment = dt.datetime.fromtimestamp(at / 1000, dt.UTC).astimezone()
    text = moment.isoformat(timespec="milliseconds" if precise else "seconds")
    return text.removesuffix("+00:00") + "Z" if text.endswith("+00:00") else text


def clock_time(at: int) -> str:
    """Like `local_time`, without the date."""
    return dt.datetime.fromtimestamp(at / 1000, dt.UTC).astimezone().strftime("%H:%M:%S")


def parse_duration(text: str) -> Millis:
    """Parse `90`, `90s`, `1h30m` or `1.5d`; a bare number is in seconds. Raises InvalidInput."""
    found = _DURATION.fullmatch(text.strip())
    if found is None or not any(found.groups()):
        raise InvalidInput(f"{text!r} is not a duration", remedy="write it as 90s, 10m or 1h30m")
    days, hours, minutes, seconds = (float(group or 0) for group in found.groups())
    length = (((days * 24 + hours) * 60 + minutes) * 60 + seconds) * 1000
    if length > LENGTH_MS_MAX:
        raise InvalidInput(f"{text[:40]!r} is too long", remedy="the maximum is 36500d")
    return Millis(round(length))


def parse_moment(text: str, at: Millis) -> Millis:
    """Parse `10m` (that long ago), RFC 3339 or `20240501` (by default in local time), or a Unix
    time as Docker does. Raises InvalidInput."""
    if _UNIX_TIME.fullmatch(text.strip()):
        return Millis(round(float(text) * 1000))
    try:
        if not _DATE.fullmatch(text.strip()):
            return Millis(max(1, at - parse_duration(text)))
    except InvalidInput:
        pass
    try:
        moment = dt.datetime.fromisoformat(text.strip().upper()).astimezone(dt.UTC)
    except ValueError, OverflowError:
        raise InvalidInput(
            f"{text!r} is not a time",
            remedy="write 10m for ten minutes ago, or 2024-05-01T12:00:00Z",
        ) from None
    return Millis(max(1, round(moment.timestamp() * 1000)))  # requests take 0 for the default


def count(number: int, noun: str) -> str:
    """`1 node`, `3 nodes`; `0 replicas`."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def listed(names: list[str], most: int = 5) -> str:
    """The first few names and the number of the others."""
    more = f" and {len(names) - most} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more


def system_error(error: OSError) -> str:
    """Describes an error of the operating system, with the file."""
    if isinstance(error, FileNotFoundError) and not error.filename:
        return "the current folder was deleted: change to another one"
    where = f"{error.filename}: " if error.filename else ""
    return f"{where}{error.strerror or error}"
