"""Encodes entries and answers: versioned records as msgpack `[version, kind, body]`."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, cast, get_args

import msgspec

from controlplane.state.commands import (
    Answer,
    Applied,
    Batch,
    Command,
    Entry,
    Refusal,
    Refused,
    Single,
)
from controlplane.state.first_release import refusal_of
from controlplane.state.vocabulary import Speaker, unread
from orb.errors import StorageDamaged
from orb.ids import Millis

Step = Callable[[str, object], object]
"""Converts the decoded body of a kind to the next format version."""

NEWER: Final = "Run a newer Orb on this server; what it has stored is kept as it is."
"""The remedy if a newer Orb has written data that this one cannot read."""

_PACK: Final = msgspec.msgpack.Encoder()
_ENVELOPE: Final = msgspec.msgpack.Decoder(tuple[int, str, msgspec.Raw])


@dataclass(frozen=True, slots=True)
class Format:
    """The written format version, and the steps that upgrade older ones."""

    version: int
    upgrades: Mapping[int, Step] = field(default_factory=dict)
    """The steps from each version to the next. Each released version has one, and a golden file."""

    def pack(self, kind: str, body: object) -> bytes:
        """Encode a record."""
        return _PACK.encode((self.version, kind, body))

    def unpack(self, data: bytes | memoryview) -> tuple[str, msgspec.Raw]:
        """The kind and the upgraded body. Raises StorageDamaged."""
        try:
            version, kind, body = _ENVELOPE.decode(data)
        except msgspec.DecodeError as error:
            raise StorageDamaged(f"a record cannot be read: {error}") from error
        if version > self.version:
            raise StorageDamaged(
                f"a record is of version {version}; this server reads up to {self.version}",
                remedy=NEWER,
            )
        return kind, self._upgraded(version, kind, body)

    def _upgraded(self, version: int, kind: str, body: msgspec.Raw) -> msgspec.Raw:
        if version == self.version:
            return body
        plain: object = msgspec.msgpack.decode(body)
        for older in range(version, self.version):
            if older not in self.upgrades:
                raise StorageDamaged(f"a record is of version {older}, which no Orb has written")
            plain = self.upgrades[older](kind, plain)
        return msgspec.Raw(_PACK.encode(plain))


FORMAT: Final = Format(version=1)
"""The current format. A new field with a default needs no new version; any other change does."""

_BATCH: Final = "Batch"
_COMMANDS: Final[Mapping[str, msgspec.msgpack.Decoder[Any]]] = {
    kind.__name__: msgspec.msgpack.Decoder(kind) for kind in get_args(Single)
}


class _Entry(msgspec.Struct, array_like=True):
    now: int
    author: str
    trace: str
    client: str
    sequence: int
    kind: str
    command: msgspec.Raw


class _Applied(msgspec.Struct, array_like=True, tag="applied"):
    number: int
    changed: bool
    details: tuple[str, ...]
    parts: tuple[_Applied | _Refused, ...]


class _Refused(msgspec.Struct, array_like=True, tag="refused"):
    why: str
    missing: bool
    kind: Refusal | None = None
    """None if it follows from the text (controlplane.state.first_release)."""


_ENTRY: Final = msgspec.msgpack.Decoder(_Entry)
_PARTS: Final = msgspec.msgpack.Decoder(tuple[tuple[str, msgspec.Raw], ...])
_ANSWER: Final = msgspec.msgpack.Decoder(_Applied | _Refused)


def encode_entry(entry: Entry, speaker: Speaker | None = None) -> bytes:
    """Encode an entry; *speaker* adapts it to servers of other releases."""
    return FORMAT.pack("entry", _entry_body(entry, speaker))


def _entry_body(entry: Entry, speaker: Speaker | None = None) -> object:
    command = entry.command
    body: object = command
    if isinstance(command, Batch):
        body = [(type(one).__name__, one) for one in command.commands]
    stamp = (entry.now, entry.author, entry.trace, entry.client, entry.sequence)
    return (*stamp, type(command).__name__, speaker.plain(body) if speaker else body)


def decode_entry(data: bytes | memoryview, form: Format = FORMAT) -> Entry:
    """Decode an entry. Raises StorageDamaged if it is invalid or has parts that this Orb does not
    know: ignoring them would make the states of servers differ."""
    body = _body(data, "entry", form)
    entry = _decoded(body)
    check_read(body, _entry_body(entry), "an entry")
    return entry


def check_read(sent: msgspec.Raw, read: object, what: str) -> None:
    """Raise StorageDamaged if *read* lacks something that *sent* contains."""
    again = _PACK.encode(read)
    if again == bytes(sent):
        return
    lost = unread(msgspec.msgpack.decode(sent), msgspec.msgpack.decode(again))
    if lost:
        raise StorageDamaged(
            f"{what} holds `{lost.lstrip('.')}`, which this Orb does not know", remedy=NEWER
        )


def _decoded(body: msgspec.Raw) -> Entry:
    try:
        entry = _ENTRY.decode(body)
        return Entry(
            command=_command(entry.kind, entry.command),
            now=Millis(entry.now),
            author=entry.author,
            trace=entry.trace,
            client=entry.client,
            sequence=entry.sequence,
        )
    except msgspec.DecodeError as error:
        raise StorageDamaged(f"an entry cannot be read: {error}") from error


def encode_answer(answer: Answer) -> bytes:
    """Encode an answer for the proposer."""
    return FORMAT.pack("answer", _packed(answer))


def decode_answer(data: bytes | memoryview, form: Format = FORMAT) -> Answer:
    """Decode an answer of `apply`. Raises StorageDamaged if it is invalid."""
    body = _body(data, "answer", form)
    try:
        return _unpacked(_ANSWER.decode(body))
    except msgspec.DecodeError as error:
        raise StorageDamaged(f"an answer cannot be read: {error}") from error


def _body(data: bytes | memoryview, expected: str, form: Format) -> msgspec.Raw:
    kind, body = form.unpack(data)
    if kind != expected:
        raise StorageDamaged(f"{expected} was expected, but the record is of the kind {kind!r}")
    return body


def _command(kind: str, body: msgspec.Raw) -> Command:
    if kind == _BATCH:
        return Batch(commands=tuple(_single(one, part) for one, part in _PARTS.decode(body)))
    return _single(kind, body)


def _single(kind: str, body: msgspec.Raw) -> Single:
    decoder = _COMMANDS.get(kind)
    if decoder is None:
        raise StorageDamaged(f"this Orb does not know the command {kind!r}", remedy=NEWER)
    return cast("Single", decoder.decode(body))


def _packed(answer: Answer) -> tuple[object, ...]:
    """The fields for `_Refused` and `_Applied`. The state stores answers, whose bytes must be equal
    on servers of all releases, so a kind that follows from the text is left out."""
    if isinstance(answer, Refused):
        body = ("refused", answer.why, answer.missing)
        return body if answer.kind is refusal_of(answer.why) else (*body, answer.kind)
    parts = tuple(_packed(part) for part in answer.parts)
    return "applied", answer.number, answer.changed, answer.details, parts


def _unpacked(answer: _Applied | _Refused) -> Answer:
    if isinstance(answer, _Refused):
        kind = refusal_of(answer.why) if answer.kind is None else answer.kind
        return Refused(answer.why, answer.missing, kind)
    return Applied(
        number=answer.number,
        changed=answer.changed,
        details=answer.details,
        parts=tuple(_unpacked(part) for part in answer.parts),
    )
