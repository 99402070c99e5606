"""The log on disk: append-only segments of checksummed frames, synced before they are acknowledged.

A segment is a header (magic, format, salt, checksum) and frames. A frame is what one sync makes
durable: magic, length, checksum, number, payload. The checksum also covers the segment's random
salt, so that no command can contain a valid frame. Frame numbers continue over all segments, which
reveals gaps. A crash can only break the frame that was being written; it is cut off. A broken frame
before valid ones was durable once, so the log is refused. Only a recovery may end it at a gap of
zeros, which a copy gets if the server writes past the place that is being read.
"""

import re
import struct
import zlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Annotated, Final

from msgspec import DecodeError, Meta, Struct, ValidationError, msgpack

from controlplane.raft.data_files import INDEX_MAX, SEGMENT_MAGIC, Remover, Segment
from controlplane.raft.disk import Disk, Format
from controlplane.raft.log import Cut
from orb.errors import StorageDamaged

FORMAT: Final = Format(version=1)
"""The first format version; later ones will need a step to upgrade it. Newer ones are refused."""

FRAME_MAGIC: Final = b"\xf5Orb"
_HEADER: Final = struct.Struct("<8sHH8sI")
_FRAME: Final = struct.Struct("<4sIIQ")
_GAP: Final = bytes(16)
"""The start of a gap. It is where a frame should begin, because the copy has met the end of the log
there. Zeros that begin within a frame are a lost block."""
_PREFIX: Final = "log-"
_NAME: Final = re.compile(r"log-[0-9]{16}")
_Count = Annotated[int, Meta(ge=0, le=INDEX_MAX)]


class Entry(Struct, frozen=True, array_like=True, tag=1):
    """An entry of the log. It replaces the entry at *index* and all after it."""

    index: _Count
    term: _Count
    command: bytes


class HardState(Struct, frozen=True, array_like=True, tag=2):
    """The current term and who got this server's vote in it (paper, figure 2)."""

    term: _Count
    vote: str | None


class Reset(Struct, frozen=True, array_like=True, tag=3):
    """The log is empty and continues after a snapshot up to *index*."""

    index: _Count
    term: _Count


Record = Entry | HardState | Reset

_encode: Final = msgpack.Encoder().encode
_decode: Final = msgpack.Decoder(list[Record]).decode

REMEDY: Final = (
    "move the data folder away. If a majority of the servers has its data, start this one with an "
    "empty folder and `join`, and run `orbctl server replace`. Otherwise continue with another "
    "server or an intact copy: see `orb-server recover` in docs/install.md"
)


@dataclass(slots=True)
class RecoveredLog:
    """The content of the segments: entries in order, without a gap."""

    hard: HardState = field(default_factory=lambda: HardState(0, None))
    entries: list[Entry] = field(default_factory=list)
    reset: Reset | None = None
    cut: Cut | None = None
    """The broken end that was cut off."""
    had_gap: bool = False
    """Whether that end began with zeros, and had valid frames after them."""
    leftovers: list[str] = field(default_factory=list)
    """Files before a gap, to be deleted if the files after it are enough."""


class Segments:
    """The log files of one server. After `load`, all calls come from one thread at a time."""

    def __init__(
        self, disk: Disk, segment_bytes: int, salt: Callable[[], bytes], form: Format = FORMAT
    ) -> None:
        self._disk = disk
        self.remover = Remover(disk)
        self._form = form
        self._version = form.version
        """The format version of the open segment."""
        self._segment_bytes = segment_bytes
        self._new_salt = salt
        self._segments: list[Segment] = []
        self._salt = b""
        self._offset = 0
        self._size = 0
        self._sequence = 0
        self._begun = False
        self._hard = HardState(0, None)

    def load(self, *, up_to_gap: bool = False) -> RecoveredLog:
        """Read everything, cut a torn tail. Raises StorageDamaged if the middle is broken; with
        *up_to_gap*, a gap of zeros in the newest file ends the log instead."""
        found = RecoveredLog()
        names = self.names()
        if names:
            # A killed process may have written its last frame without a sync.
            self._disk.sync(names[-1])
        for name in names:
            last = name == names[-1]
            data = self._disk.read(name)
            if not self._open(name, data, last=last):
                continue
            self._forget_before_a_hole(name, found)
            segment = Segment(name, self._last_index())
            self._segments.append(segment)
            for payload in self._frames(name, data, found, last=last, up_to_gap=up_to_gap):
                self._take(name, payload, found)
                segment.is_needed = True
        self._hard = found.hard
        return found

    def names(self) -> list[str]:
        """The names of the log files, the oldest first."""
        return [name for name in self._disk.names() if _NAME.fullmatch(name)]

    def newest(self) -> str:
        """The name of the file that is being written, or empty. Any thread may ask."""
        return "".join(segment.name for segment in self._segments[-1:])

    def has_lost_file(self) -> bool:
        """Whether another program has removed, replaced or emptied a file. Any thread may ask."""
        return any(
            one.is_needed and one.is_lost(self._disk) and one.is_needed
            for one in self._segments[:]  # `drop_to` may delete one meanwhile
        )

    def find_copy(self) -> bool:
        """Whether other log files have taken the place of ours. `drop_to` then removes them too."""
        if not self.has_lost_file():
            return False
        others = sorted(set(self.names()) - {one.name for one in self._segments})
        self._segments[:0] = map(Segment, others)
        return bool(others) or any(one.is_replaced(self._disk) for one in self._segments)

    def append(self, records: Sequence[Record]) -> None:
        """Write *records* as one frame and sync it; if OSError is raised, nothing has changed."""
        is_blank = self._offset == _HEADER.size  # a crash came before its term and vote
        payload = _encode([self._hard, *records] if is_blank else records)
        if self._begun:
            self._cut_begun()
        is_full = self._offset + _FRAME.size + len(payload) > self._size
        if is_full or self._version != self._form.version:
            self._rotate(_FRAME.size + len(payload))
        self._write(payload)
        for record in records:
            self._note(record)

    def _note(self, record: Record) -> None:
        """The newest segment durably has *record*, which may have shortened the log."""
        if isinstance(record, HardState):
            self._hard = record
            return
        newest = self._segments[-1]
        if record.index < newest.last_index:
            for segment in self._segments:
                segment.last_index = min(segment.last_index, record.index)
        newest.last_index = record.index
        if isinstance(record, Entry):
            newest.lowest_index = min(newest.lowest_index, record.index)

    def begin(self) -> int:
        """Start a new segment, so that older ones can be deleted; returns their last index."""
        if self._begun and not self._segments[-1].is_lost(self._disk):
            self._cut_begun()
        self._rotate(0)
        return self._segments[-1].last_index

    def drop_to(self, index: int) -> int:
        """Delete the segments that hold nothing beyond *index*, oldest first. Returns the index up
        to which no entry is left, at most that one."""
        dropped = False
        kept = 2 if self._offset == _HEADER.size else 1  # a blank one lacks term and vote
        while len(self._segments) > kept and self._segments[0].last_index <= index:
            self._segments[0].is_needed = False
            with suppress(FileNotFoundError):
                self.remover.remove(self._segments[0].name)
            self._segments.pop(0)
            dropped = True
        if dropped:
            self._disk.sync_names()
        return min([index, *(segment.lowest_index - 1 for segment in self._segments)])

    def _last_index(self) -> int:
        """The end of the log; a segment without entries has that of those before it."""
        return self._segments[-1].last_index if self._segments else 0

    def _write(self, payload: bytes) -> None:
        number = self._sequence + 1
        crc = self._checksum(number, payload)
        frame = _FRAME.pack(FRAME_MAGIC, len(payload), crc, number) + payload
        name = self._segments[-1].name
        self._begun = True
        self._disk.write(name, self._offset, frame)
        self._disk.sync(name)
        self._begun = False
        self._segments[-1].written = (frame[: _FRAME.size], self._offset)
        self._offset += len(frame)
        self._sequence = number
        self._segments[-1].is_needed = True

    def _cut_begun(self) -> None:
        """After a partial write to a full disk, remove the partial frame before the next write."""
        self._cut(self._segments[-1].name)
        self._begun = False

    def _cut(self, name: str) -> None:
        """Truncate the file after the last complete frame, and write no more to it.

        One zero byte stays after the frame, if the disk has room: a file that ends directly after a
        frame was truncated by something else.
        """
        try:
            self._disk.write(name, self._offset, b"\0")
        except OSError:
            self._disk.truncate(name, self._offset)
        else:
            self._disk.truncate(name, self._offset + 1)
        self._disk.sync(name)
        self._size = self._offset

    def _checksum(self, number: int, payload: bytes) -> int:
        start = zlib.crc32(self._salt + struct.pack("<QI", number, len(payload)))
        return zlib.crc32(payload, start)

    def _rotate(self, frame_bytes: int) -> None:
        """Start a segment that contains term and vote, so that older ones can be deleted."""
        hard = _encode([self._hard])
        size = max(self._segment_bytes, _HEADER.size + _FRAME.size + len(hard) + frame_bytes)
        name = f"{_PREFIX}{self._sequence + 1:016d}"
        salt = self._new_salt()
        head = _HEADER.pack(SEGMENT_MAGIC, self._form.version, 0, salt, 0)[:-4]
        if self.newest() == name:
            self._size = self._offset  # a failure below deletes it, so the next write must rotate
        try:
            self._disk.create(name, size)
            self._disk.write(name, 0, head + struct.pack("<I", zlib.crc32(head)))
            self._disk.sync(name)
            self._disk.sync_names()
        except OSError:
            if name in self._disk.names():
                self._disk.remove(name)
            raise
        before = self._last_index()
        if self.newest() == name:
            self._segments.pop()  # it was created before, but nothing could be written to it
        self._segments.append(Segment(name, before))
        self._salt, self._offset, self._size = salt, _HEADER.size, size
        self._version = self._form.version
        self._write(hard)

    def _open(self, name: str, data: bytes, *, last: bool) -> bool:
        """Read a segment's header; deletes the last one if its header was never written (False)."""
        head = data[: _HEADER.size]
        good = (
            len(head) == _HEADER.size and zlib.crc32(head[:-4]) == struct.unpack("<I", head[-4:])[0]
        )
        if not good:
            if last and not data[_HEADER.size :].strip(b"\0"):
                self._disk.remove(name)
                self._disk.sync_names()
                return False
            raise _damaged(name, "its header is damaged")
        magic, form, flags, salt, _ = _HEADER.unpack(head)
        if magic != SEGMENT_MAGIC or not self._form.reads(form, flags):
            raise StorageDamaged(
                f"log file {name}: format {form} (flags {flags}) is not known to this version",
                remedy="start the version of Orb that wrote it, or a newer one",
            )
        self._salt, self._offset, self._size = salt, _HEADER.size, len(data)
        self._version = form
        return True

    def _forget_before_a_hole(self, name: str, found: RecoveredLog) -> None:
        """Drop segments before a gap, such as old ones whose deletion was lost.

        `controlplane.raft.storage` decides whether the rest is enough.
        """
        number = int(name.removeprefix(_PREFIX))
        if self._segments and number != self._sequence + 1:
            found.leftovers.extend(segment.name for segment in self._segments)
            self._segments.clear()
            found.entries.clear()
            found.reset = None
            self._sequence = number - 1

    def _frames(
        self, name: str, data: bytes, found: RecoveredLog, *, last: bool, up_to_gap: bool
    ) -> Iterator[bytes]:
        while (payload := self._frame(data, self._offset, self._sequence + 1)) is not None:
            header = data[self._offset : self._offset + _FRAME.size]
            self._segments[-1].written = (header, self._offset)
            self._offset += _FRAME.size + len(payload)
            self._sequence += 1
            yield payload
        rest = data[self._offset :]
        if not rest.strip(b"\0"):
            if last and not rest and len(data) < self._segment_bytes:
                found.cut = Cut(bytes=0)
            return
        goes_on = self._good_frame_in(data, self._offset)
        found.had_gap = up_to_gap and goes_on and data.startswith(_GAP, self._offset)
        if not last or (goes_on and not found.had_gap):
            raise _damaged(
                name, f"it is damaged from byte {self._offset} on, but later data is intact"
            )
        found.cut = Cut(bytes=len(rest.rstrip(b"\0")))
        self._cut(name)

    def _frame(self, data: bytes, offset: int, number: int | None) -> bytes | None:
        """The payload of a complete and valid frame at *offset*, or None."""
        if offset + _FRAME.size > len(data):
            return None
        magic, length, crc, found = _FRAME.unpack_from(data, offset)
        start = offset + _FRAME.size
        if magic != FRAME_MAGIC or start + length > len(data):
            return None
        payload = data[start : start + length]
        if self._checksum(found, payload) != crc:
            return None
        first = self._sequence == 0 and len(self._segments) == 1
        if number is not None and found != number:
            if not first:
                return None
            self._sequence = found - 1
        return payload

    def _good_frame_in(self, data: bytes, offset: int) -> bool:
        at = data.find(FRAME_MAGIC, offset)
        while at != -1:
            if self._frame(data, at, None) is not None:
                return True
            at = data.find(FRAME_MAGIC, at + 1)
        return False

    def _take(self, name: str, payload: bytes, found: RecoveredLog) -> None:
        try:
            records: list[Record] = _decode(self._form.upgraded(self._version, payload))
        except (DecodeError, ValidationError) as error:
            raise _damaged(name, f"a frame cannot be read: {error}") from error
        for record in records:
            self._note(record)
            match record:
                case HardState():
                    found.hard = record
                case Reset():
                    found.entries.clear()
                    found.reset = record
                case Entry():
                    self._place(name, record, found)

    def _place(self, name: str, entry: Entry, found: RecoveredLog) -> None:
        """Append *entry*, or replace a conflicting one."""
        entries, reset = found.entries, found.reset
        if entries and entry.index < entries[0].index:
            # The replaced entries started in a segment that a snapshot made unnecessary.
            entries.clear()
        first = entries[0].index if entries else reset.index + 1 if reset else entry.index
        position = entry.index - first
        if not 0 <= position <= len(entries):
            raise _damaged(name, f"entry {entry.index} does not follow the one before it")
        del entries[position:]
        entries.append(entry)


def _damaged(name: str, why: str) -> StorageDamaged:
    return StorageDamaged(f"log file {name} is damaged: {why}", remedy=REMEDY)
