"""Remembers across a restart how much of the log is committed.

Raft does not need that. But if a majority returns to a snapshot of its disks, its leader lacks
committed entries, and a restarted server would let it replace the only copy of them. The mark is
only used to notice that, and that files are gone: one that is old, missing or damaged
protects less, and does no harm.
"""

import re
import zlib
from typing import Final, NamedTuple

from controlplane.raft.disk import Disk

COMMITTED: Final = "committed"
MARK_EVERY_S: Final = 1.0
"""The minimum time between two writes of the mark, each of which needs a sync."""


class CommitMark(NamedTuple):
    """An entry that is committed."""

    entry: int = 0
    """Its index."""
    term: int = 0
    known_in: int = 0
    """The term in which this server knew that. Only leaders from then on must have the entry."""


def write_mark(disk: Disk, identity: str, mark: CommitMark, log_file: str = "") -> None:
    """Overwrite the mark within one sector; *log_file* is the newest one. Raises OSError."""
    if COMMITTED not in disk.names():
        disk.create(COMMITTED)
        disk.sync_names()
    disk.write(COMMITTED, 0, _encoded(identity, mark) + f"{log_file}\n".encode())
    disk.sync(COMMITTED)


def read_mark(disk: Disk, identity: str) -> CommitMark:
    """The mark, or an empty one if it is damaged or from before `recover` changed *identity*."""
    try:
        return decoded_mark(disk.read(COMMITTED, 0, len(_encoded("", CommitMark()))), identity)
    except OSError:
        return CommitMark()


def decoded_mark(data: bytes, identity: str) -> CommitMark:
    """The same for the content of the file."""
    try:
        entry, term, known_in = map(int, data.split()[:3])
    except ValueError:
        return CommitMark()
    mark = CommitMark(entry, term, known_in)
    return mark if data.startswith(_encoded(identity, mark)) else CommitMark()


def marked_log_file(disk: Disk) -> str:
    """The name of the log file that was the newest at the time of the mark; empty if unknown."""
    try:
        line = disk.read(COMMITTED, len(_encoded("", CommitMark())), 64)
    except OSError:
        return ""
    return line.decode().strip() if re.fullmatch(rb"log-[0-9]{16}\n", line) else ""


def _encoded(identity: str, mark: CommitMark) -> bytes:
    numbers = b"%020d %020d %020d" % mark
    return b"%s %08x\n" % (numbers, zlib.crc32(identity.encode() + numbers))
