"""Parses and writes DNS messages, as far as a node's own names need it. Pure.

Messages with other contents are forwarded unchanged.
"""

import socket
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import accumulate
from typing import Final

TTL_SECONDS: Final = 5
"""The lifetime of an answer, also of one that a name does not exist."""
NAME_BYTES_MAX: Final = 255
LABEL_BYTES_MAX: Final = 63
QUESTION_BYTES_MAX: Final = 4_096
"""A longer question is not answered."""
_HEADER: Final = struct.Struct("!6H")
_FIXED: Final = struct.Struct("!HHIH")
_ANSWER: Final = 0x8480
"""Flags: a response, authoritative, recursion available."""
_RECURSION: Final = 0x0100
_OWNER: Final = b"\xc0\x0c"
"""The name of the question, as a pointer to its position."""
_IN: Final = 1


class Code(IntEnum):
    """Response codes."""

    OK = 0
    FAILED = 2
    NO_SUCH_NAME = 3
    NOT_KNOWN = 4
    REFUSED = 5


class Kind(IntEnum):
    """Record types."""

    A = 1
    SOA = 6
    PTR = 12
    MX = 15
    AAAA = 28
    SRV = 33
    ANY = 255


@dataclass(frozen=True, slots=True)
class Question:
    """A DNS question; *head* and *rest* are its bytes, which the answer repeats."""

    number: int
    flags: int
    name: str
    """In lower case, without the last dot."""
    kind: int
    section: bytes


@dataclass(frozen=True, slots=True)
class Service:
    """A port of a service and where it answers."""

    port: int
    name: str
    weight: int = 1


@dataclass(frozen=True, slots=True)
class Answer:
    """Addresses, names or ports; empty if the name has no record of this type."""

    code: Code = Code.OK
    addresses: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    services: tuple[Service, ...] = ()

    @property
    def is_empty(self) -> bool:
        """Whether it has no records."""
        return not (self.addresses or self.names or self.services)


def read_question(data: bytes) -> Question | None:
    """Parse the question of a message; None if it is not supported."""
    if not _HEADER.size < len(data) <= QUESTION_BYTES_MAX:
        return None
    number, flags, questions, *_ = _HEADER.unpack_from(data)
    if questions != 1 or flags & 0xF800:
        return None
    labels, place, length = [], _HEADER.size, 0
    while place < len(data) and data[place]:
        size = data[place]
        length += size + 1
        label = data[place + 1 : place + 1 + size]
        if size > LABEL_BYTES_MAX or length > NAME_BYTES_MAX or len(label) < size or b"." in label:
            return None
        labels.append(label)
        place += size + 1
    end = place + 5
    if end > len(data):
        return None
    kind, _ = struct.unpack_from("!HH", data, place + 1)
    name = b".".join(labels).decode("ascii", errors="replace").lower()
    return Question(number, flags, name, kind, data[_HEADER.size : end])


def write_answer(question: Question, answer: Answer, zone: str, bytes_max: int) -> bytes:
    """Encode an answer. Records that exceed *bytes_max* are omitted and the message is marked as
    truncated: clients then ask again over TCP."""
    records = _records(answer)
    room = bytes_max - _HEADER.size - len(question.section)
    fitting = sum(size <= room for size in accumulate(map(len, records)))
    whole, is_cut = b"".join(records[:fitting]), fitting < len(records)
    authority = _soa(zone) if answer.is_empty and answer.code in _NEGATIVE else b""
    flags = _ANSWER | (question.flags & _RECURSION) | answer.code | (0x0200 if is_cut else 0)
    counts = (1, fitting, 1 if authority else 0, 0)
    return _HEADER.pack(question.number, flags, *counts) + question.section + whole + authority


_NEGATIVE: Final = frozenset({Code.OK, Code.NO_SUCH_NAME})


def has_failed(answer: bytes) -> bool:
    """Whether to ask the next resolver, because this one failed or refused."""
    return len(answer) < _HEADER.size or answer[3] & 0x0F in _NOT_SAID


_NOT_SAID: Final = frozenset({Code.FAILED, Code.NOT_KNOWN, Code.REFUSED})


def refusal(data: bytes, code: Code) -> bytes:
    """An error response to a message that is not forwarded.

    It repeats the question: some clients discard a response without it and wait for their timeout.
    """
    number, flags, *_ = _HEADER.unpack_from(data)
    question = read_question(data)
    header = _HEADER.pack(number, 0x8080 | (flags & 0x7900) | code, question is not None, 0, 0, 0)
    return header + (question.section if question else b"")


def _records(answer: Answer) -> Sequence[bytes]:
    found = [_record(Kind.A, socket.inet_aton(address)) for address in answer.addresses]
    found += [_record(Kind.PTR, _name(name)) for name in answer.names]
    for service in answer.services:
        fixed = struct.pack("!HHH", 0, service.weight, service.port)
        found.append(_record(Kind.SRV, fixed + _name(service.name)))
    return found


def _record(kind: Kind, data: bytes) -> bytes:
    return _OWNER + _FIXED.pack(kind, _IN, TTL_SECONDS, len(data)) + data


def _soa(zone: str) -> bytes:
    """The SOA record, which limits how long a negative answer may be cached."""
    numbers = struct.pack("!5I", 1, 3_600, 600, 86_400, TTL_SECONDS)
    data = _name(f"dns.{zone}") + _name(f"orb.{zone}") + numbers
    return _name(zone) + _FIXED.pack(Kind.SOA, _IN, TTL_SECONDS, len(data)) + data


def _name(name: str) -> bytes:
    labels = [
        label.encode("ascii", errors="replace")[:LABEL_BYTES_MAX] for label in name.split(".")
    ]
    return b"".join(bytes([len(label)]) + label for label in labels if label) + b"\0"
