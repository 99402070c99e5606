"""Snapshots on disk: written to a temporary file, synced, renamed and verified before use."""

import re
import struct
import zlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from msgspec import DecodeError, ValidationError, msgpack

from controlplane.raft.data_files import Remover
from controlplane.raft.disk import Disk, Format, is_gone
from controlplane.raft.segments import REMEDY
from orb.errors import StorageDamaged

FORMAT: Final = Format(version=1)
MAGIC: Final = b"ORBSNAP\n"
CHUNK_BYTES_MAX: Final = 260 * 1024 * 1024
"""The largest chunk of a snapshot; a larger one is a bug of the state machine."""

SYNC_EVERY_BYTES: Final = 4 * 1024 * 1024
"""Bytes after which the file is synced, so that syncs of the log never wait for much data."""

_HEADER: Final = struct.Struct("<8sHHQQII")  # magic, format, flags, index, term, config bytes, crc
_CHUNK: Final = struct.Struct("<II")  # length, crc; length 0 ends the file, crc then counts chunks
_PREFIX: Final = "snapshot-"
_NAME: Final = re.compile(r"snapshot-[0-9]{20}-[0-9]{20}")
OWN: Final = "own.tmp"
INCOMING: Final = "incoming.tmp"


class MemberRecord(NamedTuple):
    """A member in the configuration that the log stores."""

    address: str
    """host:port of its peer listener."""
    votes: bool
    identity: str = ""
    """The identity of its folder; empty until its leader first hears from it."""
    client: str = ""
    """host:port for orbctl and agents; empty if unknown."""


Configuration = Mapping[str, MemberRecord]
"""The members by name."""

_decode_config: Final = msgpack.Decoder(dict[str, MemberRecord]).decode


@dataclass(frozen=True, slots=True)
class SnapshotInfo:
    """A snapshot of everything up to *index*."""

    index: int
    term: int
    config: Configuration
    size: int
    """The length of its file in bytes."""

    @property
    def name(self) -> str:
        """The name of its file."""
        return f"{_PREFIX}{self.index:020d}-{self.term:020d}"


def encode_config(config: Configuration) -> bytes:
    """Encode the members; equal members give equal bytes."""
    return msgpack.encode({name: _fields(config[name]) for name in sorted(config)})


def _fields(member: MemberRecord) -> tuple[object, ...]:
    """The encoded fields of a member; *client* is newer, and left out if it is empty."""
    return member if member.client else member[:-1]


def decode_config(data: bytes) -> dict[str, MemberRecord]:
    """Decode the members. Raises ValueError."""
    try:
        config: dict[str, MemberRecord] = _decode_config(data)
    except (DecodeError, ValidationError) as error:
        raise ValueError(f"not a list of members: {error}") from error
    return config


class Snapshots:
    """The snapshot files of one server; used by one thread at a time."""

    def __init__(self, disk: Disk, form: Format = FORMAT) -> None:
        self._disk = disk
        self.remover = Remover(disk)
        self._form = form
        self.keep: frozenset[str] = frozenset()
        """Older files that are kept because they are being sent to another server."""
        self._newest = ""

    def load(self) -> SnapshotInfo | None:
        """Return the newest snapshot, verified. Raises StorageDamaged if it is not whole."""
        for leftover in (OWN, INCOMING):
            if leftover in self._disk.names():
                self._disk.remove(leftover)
        names = self.names()
        newest = self.verify(names[-1]) if names else None
        self._newest = names[-1] if names else ""
        self.drop_older()  # a killed process may have left them
        return newest

    def names(self) -> list[str]:
        """The names of the files of snapshots, the oldest first."""
        return [name for name in self._disk.names() if _NAME.fullmatch(name)]

    def has_lost_file(self) -> bool:
        """Whether another program has removed or emptied the newest one."""
        return bool(self._newest) and is_gone(self._disk, self._newest, MAGIC)

    def write(
        self,
        index: int,
        term: int,
        config: Configuration,
        chunks: Iterable[bytes],
        room: int = 0,
    ) -> SnapshotInfo:
        """Write a snapshot, sync and verify it, and delete the older ones.

        Needs *room* free bytes, so that enough remains for the log. A failed snapshot is deleted.
        Raises OSError.
        """
        try:
            self._disk.create(OWN, room)
            size = self._write(index, term, config, chunks)
            if room:
                self._disk.truncate(OWN, size)
            return self.install(OWN)
        except OSError:
            self._discard(OWN)
            raise

    def _discard(self, name: str) -> None:
        if name in self._disk.names():
            self._disk.remove(name)

    def _write(self, index: int, term: int, config: Configuration, chunks: Iterable[bytes]) -> int:
        """Write the file; return its size."""
        packed = encode_config(config)
        head = _HEADER.pack(MAGIC, self._form.version, 0, index, term, len(packed), 0)[:-4] + packed
        offset = synced = 0
        crc = struct.pack("<I", zlib.crc32(head))
        for data in _pieces(head[: _HEADER.size - 4] + crc + packed, chunks):
            self._disk.write(OWN, offset, data)
            offset += len(data)
            if offset - synced >= SYNC_EVERY_BYTES:
                self._disk.sync(OWN)
                synced = offset
        return offset

    def receive(self, offset: int, data: bytes, total: int = 0) -> None:
        """Store a piece of a snapshot of *total* bytes from another server; *offset* 0 starts
        again. Without enough room, the partial file is deleted. Raises OSError."""
        try:
            if offset == 0:
                self._disk.create(INCOMING, total)
            self._disk.write(INCOMING, offset, data)
        except OSError:
            self._discard(INCOMING)
            raise

    def drop_received(self) -> None:
        """Delete the pieces of a snapshot that will not be completed. Raises OSError."""
        self._discard(INCOMING)

    def install(self, name: str) -> SnapshotInfo:
        """Verify the file *name*, make it this server's snapshot, and delete the older ones."""
        try:
            self._disk.sync(name)  # some file systems only find here that they have no room
            info = self.verify(name)
            self.remover.make_way(info.name)
            self._disk.rename(name, info.name)
        except OSError:
            self._discard(name)
            raise
        self._newest = max(self._newest, info.name)
        self._disk.sync_names()
        self.drop_older()
        return info

    def drop_older(self) -> None:
        """Delete all snapshots but the newest and those in `keep`. Raises OSError."""
        for old in self.names()[:-1]:
            if old not in self.keep:
                self.remover.remove(old)

    def piece(self, info: SnapshotInfo, offset: int, size: int) -> bytes:
        """Part of a snapshot's file, to be sent to another server."""
        return self._disk.read(info.name, offset, size)

    def chunks(self, info: SnapshotInfo) -> Iterator[bytes]:
        """The chunks from the state machine, each verified again."""
        return self._chunks(info.name, self._header(info.name)[1])

    def verify(self, name: str) -> SnapshotInfo:
        """Read the whole file. Raises StorageDamaged unless every checksum matches."""
        info, start = self._header(name)
        for _ in self._chunks(name, start):
            pass
        return info

    def _header(self, name: str) -> tuple[SnapshotInfo, int]:
        head = self._disk.read(name, 0, _HEADER.size)
        if len(head) != _HEADER.size:
            raise _damaged(name, "it is too short")
        magic, form, flags, index, term, config_bytes, crc = _HEADER.unpack(head)
        if magic != MAGIC or config_bytes > CHUNK_BYTES_MAX:
            raise _damaged(name, "its header is damaged")
        packed = self._disk.read(name, _HEADER.size, config_bytes)
        if zlib.crc32(head[:-4] + packed) != crc:
            raise _damaged(name, "its header is damaged")
        if not self._form.reads(form, flags):
            raise StorageDamaged(
                f"{name}: format {form} (flags {flags}) is not known to this version",
                remedy="start the version of Orb that wrote it, or a newer one",
            )
        config = decode_config(self._form.upgraded(form, packed))
        return SnapshotInfo(index, term, config, self._disk.size(name)), _HEADER.size + config_bytes

    def _chunks(self, name: str, offset: int) -> Iterator[bytes]:
        count = 0
        while True:
            head = self._disk.read(name, offset, _CHUNK.size)
            if len(head) != _CHUNK.size:
                raise _damaged(name, "its end is missing")
            length, crc = _CHUNK.unpack(head)
            if length == 0:
                if crc != count or self._disk.size(name) != offset + _CHUNK.size:
                    raise _damaged(name, "chunks are missing")
                return
            data = self._disk.read(name, offset + _CHUNK.size, min(length, CHUNK_BYTES_MAX))
            if len(data) != length or zlib.crc32(data) != crc:
                raise _damaged(name, f"the chunk at byte {offset} is broken")
            yield data
            count += 1
            offset += _CHUNK.size + length


def _pieces(head: bytes, chunks: Iterable[bytes]) -> Iterator[bytes]:
    yield head
    count = 0
    for chunk in chunks:
        if not 0 < len(chunk) <= CHUNK_BYTES_MAX:
            raise ValueError(f"a snapshot's chunk has {len(chunk)} bytes")
        yield _CHUNK.pack(len(chunk), zlib.crc32(chunk)) + chunk
        count += 1
    yield _CHUNK.pack(0, count)


def _damaged(name: str, why: str) -> StorageDamaged:
    return StorageDamaged(f"snapshot {name} is damaged: {why}", remedy=REMEDY)
