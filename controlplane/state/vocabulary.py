"""Determines what servers of different releases can send each other, from the record types.

A word is the name of a record (`SetLabels`), of one of its fields (`SetLabels.remove`), or of a
value of an enumeration (`Availability.3`). The words are derived automatically: a new command,
field or value is a new word. It is used once every server knows it (`State.words`,
controlplane.state.rules).
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import MISSING, Field, dataclass, field, fields, is_dataclass
from enum import Enum
from functools import cache
from typing import Any, Final, get_args, get_type_hints

from msgspec import Struct

from controlplane.state.commands import Entry
from controlplane.state.first_release import RECORDS
from controlplane.state.tables import State

Words = frozenset[str]


def words_of(kinds: Iterable[Any]) -> Words:
    """All words of these types and the types of their fields."""
    seen: dict[Any, None] = {}
    waiting = list(kinds)
    words: set[str] = set()
    while waiting:
        kind = waiting.pop()
        if kind in seen:
            continue
        seen[kind] = None
        waiting += get_args(kind)
        if isinstance(kind, type) and issubclass(kind, Enum):
            words.update([kind.__name__, *(_word(kind, str(one.value)) for one in kind)])
        elif isinstance(kind, type) and is_dataclass(kind):
            hints = get_type_hints(kind)
            words.update([kind.__name__, *(_word(kind, name) for name in hints)])
            waiting += hints.values()
        elif hasattr(kind, "_fields"):
            waiting += get_type_hints(kind).values()
    return frozenset(words)


def _word(kind: type, part: str) -> str:
    return f"{kind.__name__}.{part}"


def _first() -> Iterable[str]:
    for line in RECORDS.splitlines():
        name, *parts = line.split()
        yield name
        yield from (f"{name}.{part}" for part in parts)


FIRST: Final[Words] = frozenset(_first())
"""The words of the first release, which every server knows."""
SINCE: Final[Words] = words_of([Entry, State]) - FIRST
"""The words that this Orb knows beyond those."""


IN_TEXT_TOO: Final[Words] = frozenset(
    {
        "CreateTasks.cause",
        "StopTasks.drained",
        "StopTasks.makes_room_for",
        "SetReleaseStatus.failed_replica",
        "RollBack.failed_replica",
        "Task.cause",
        "Task.drained",
        "Task.makes_room_for",
        "Release.paused_by",
        "Release.failed_replica",
    }
)
"""Fields that can always be left out, because a text contains the same: newer servers read it from
there (controlplane.state.first_release)."""
HINTS: Final[Words] = frozenset(
    {
        "AdvanceRollout.lacked_requests",
        "Port.application",
        "Port.ipv6",
        "Mount.content",
        "RollBack.service",
        "RollBack.spares",
        "RollBack.upgraded",
        "ServiceSpec.may_finish",
        "RestartPolicy.ends_if_lost",
        "ContainerSpec.sigterm_set",
        "TaskSpec.healthcheck_times",
    }
)
"""Fields that can be left out until all servers know them: older releases worked without them. So
the same manifests can be applied during an upgrade."""
_MAY_LACK: Final = IN_TEXT_TOO | HINTS


def agreed(state: State) -> Words | None:
    """The words that may be used; None for all that this Orb knows."""
    return None if state.words is None or state.words >= SINCE else FIRST | state.words


@dataclass(slots=True)
class Speaker:
    """Converts records to plain data for servers that only know *words*.

    An unknown field is left out if it has its default, which means "as before".
    """

    words: Words
    drops: bool = False
    """Whether to leave out unknown fields with other values too."""
    lacking: dict[str, None] = field(default_factory=dict)
    """The words that were needed but not allowed."""

    def plain(self, value: Any) -> Any:
        """The value as lists, maps and scalars."""
        if isinstance(value, Enum):
            self._known(_word(type(value), str(value.value)))
            return value
        if is_dataclass(value):
            return self._record(value)
        if isinstance(value, Struct):
            return self._positions(value)
        if isinstance(value, tuple | list):
            return [self.plain(one) for one in value]
        if isinstance(value, Mapping):
            return {key: self.plain(one) for key, one in value.items()}
        return value

    def _positions(self, record: Struct) -> list[Any]:
        """The fields of a record without names; leaves out default values at the end."""
        values = [getattr(record, name) for name in record.__struct_fields__]
        usual = record.__struct_defaults__
        while usual and values[-1] == usual[-1]:
            usual = usual[:-1]
            values.pop()
        return [self.plain(value) for value in values]

    def _record(self, record: Any) -> dict[str, Any]:
        body: dict[str, Any] = {}
        self._known(record.__class__.__name__)
        for name, word, default in _parts(record.__class__):
            value = getattr(record, name)
            if word in self.words:
                body[name] = self.plain(value)
            elif value != default and word not in _MAY_LACK:
                self.lacking[word] = None
                if not self.drops:
                    body[name] = self.plain(value)
        return body

    def _known(self, word: str) -> None:
        if word not in self.words:
            self.lacking[word] = None


@cache
def _parts(kind: Any) -> tuple[tuple[str, str, Any], ...]:
    """The name, word and default of each field."""
    return tuple((one.name, _word(kind, one.name), _default(one)) for one in fields(kind))


def _default(one: Field[Any]) -> Any:
    return one.default if one.default_factory is MISSING else one.default_factory()


def lacking(value: object, words: Words | None) -> Collection[str]:
    """The words that *value* needs beyond *words*."""
    if words is None:
        return ()
    speaker = Speaker(words)
    speaker.plain(value)
    return speaker.lacking


def unread(sent: object, read: object, where: str = "") -> str:
    """Where *read* lacks something of *sent*, both as plain data; empty if it lacks nothing."""
    if isinstance(sent, dict) and isinstance(read, dict):
        gone = next((key for key in sent if key not in read), None)
        if gone is not None:
            return f"{where}.{gone}"
        found = (unread(sent[key], read[key], f"{where}.{key}") for key in sent)
        return next(filter(None, found), "")
    if isinstance(sent, list) and isinstance(read, list):
        if len(sent) > len(read):
            return f"{where}[{len(read)}]"
        pairs = enumerate(zip(sent, read, strict=False))
        found = (unread(one, other, f"{where}[{at}]") for at, (one, other) in pairs)
        return next(filter(None, found), "")
    return ""
