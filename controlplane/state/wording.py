"""Names and formats the fields of a spec as in a manifest, for messages."""

from collections.abc import Mapping
from dataclasses import fields
from enum import IntEnum
from typing import Any, Final, cast

from orb.command_words import quoted
from orb.container import Hook, Ulimit
from orb.spec import Condition, Dependency, Mount, MountKind, Port, Protocol, PublishMode
from orb.traffic import Ingress

NOTHING: Final = "(none)"
TEXT_CHARACTERS_MAX: Final = 70
"""The longest value in a line; a longer one is cut."""

_KEYS: Final[Mapping[str, str]] = {
    **dict.fromkeys(("task", "container", "files", "security", "kernel", "networking"), ""),
    "healthcheck_times": "healthcheck",
    "mounts": "volumes",
    "update": "update_config",
    "restart": "restart_policy",
    "attempts_max": "max_attempts",
    "spread": "preferences",
    "milli_cpus": "cpus",
    "least": "min",
    "most": "max",
}
"""Fields with another name in Compose; empty for those that Compose lacks."""
_UNITS: Final = ("_ms", "_us", "_bytes")
_LENGTHS: Final = ((3_600_000, "h"), (60_000, "m"), (1_000, "s"), (1, "ms"))
_AMOUNTS: Final = ((1 << 30, "G"), (1 << 20, "M"), (1 << 10, "K"))
_IN_ONE_LINE: Final = frozenset({"command", "entrypoint", "test"})


def key(field: str) -> str:
    """The name of a field in the manifest."""
    if field in _KEYS:
        return _KEYS[field]
    return next((field.removesuffix(unit) for unit in _UNITS if field.endswith(unit)), field)


def value(field: str, what: object, *, quotes: bool = False) -> str:
    """The value of a field as in a manifest, on one line, cut if it is long. With *quotes*, the
    words of commands get those that they need."""
    text = " ".join(_text(field, _with_quotes(field, what) if quotes else what).split())
    return text if len(text) <= TEXT_CHARACTERS_MAX else f"{text[:TEXT_CHARACTERS_MAX]}…"


def _with_quotes(field: str, what: object) -> object:
    if isinstance(what, Hook):
        return " ".join(quoted(what.command))
    if not isinstance(what, tuple):
        return what
    return tuple(quoted(what) if field in _IN_ONE_LINE else (_with_quotes("", one) for one in what))


def _text(field: str, what: object) -> str:
    match what:
        case None | "" | ():
            return NOTHING
        case bool():
            return str(what).lower()
        case IntEnum():
            return what.name.lower().replace("_", "-")
        case int() | float():
            return _number(field, what)
        case tuple():
            between = " " if field in _IN_ONE_LINE else ", "
            return between.join(_text("", each) for each in what)
        case _:
            return _record(what)


def _number(field: str, what: float) -> str:
    if field == "milli_cpus":
        return f"{what / 1000:g}"
    if field.endswith("_ms"):
        return _time(int(what))
    if field.endswith("_bytes"):
        return _size(int(what))
    return str(what) if isinstance(what, int) else f"{what:g}"


def _time(length: int) -> str:
    """A duration: `1m30s`."""
    words: list[str] = []
    for size, unit in _LENGTHS:
        count, length = divmod(length, size)
        if count:
            words.append(f"{count}{unit}")
    return "".join(words) or "0s"


def _size(amount: int) -> str:
    """A size: `512M`."""
    size, unit = next((each for each in _AMOUNTS if amount and amount % each[0] == 0), (1, ""))
    return f"{amount // size}{unit}"


def _record(what: object) -> str:
    """An item of a list: what distinguishes it from the others, without secrets."""
    match what:
        case Port():
            return _port(what)
        case Mount():
            kind = "tmpfs" if what.kind is MountKind.TMPFS else what.source
            return ":".join(filter(None, (kind, what.target, "ro" if what.read_only else "")))
        case Dependency():
            waits = what.condition is not Condition.STARTED
            return f"{what.service} ({what.condition.name.lower()})" if waits else what.service
        case Ulimit():
            return f"{what.name}={what.soft}:{what.hard}"
        case Ingress():
            return f"{what.host}{what.path}"
        case str():
            return what
        case _:
            return _first_word(what)


def _first_word(record: object) -> str:
    """The path of a device, the name of a network, or the command of a hook."""
    values = (getattr(record, field.name) for field in fields(cast("Any", record)))
    return next(
        (_text("command", each) for each in values if each and isinstance(each, str | tuple)), ""
    )


def _port(port: Port) -> str:
    outside = "" if port.published is None else str(port.published or "any")
    way = ":".join(filter(None, (port.host_ip or "[::]" * port.ipv6, outside, str(port.target))))
    protocol = "" if port.protocol is Protocol.TCP else f"/{port.protocol.name.lower()}"
    return way + protocol + (" (host)" if port.mode is PublishMode.HOST else "")
