"""The files of a server: its log, its term and vote, and its newest snapshot."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from controlplane.raft.commit_mark import CommitMark, marked_log_file, read_mark, write_mark
from controlplane.raft.data_files import KEPT
from controlplane.raft.disk import Disk, is_gone
from controlplane.raft.log import Cut
from controlplane.raft.segments import (
    REMEDY,
    Entry,
    HardState,
    Record,
    RecoveredLog,
    Reset,
    Segments,
)
from controlplane.raft.snapshots import SnapshotInfo, Snapshots
from orb.errors import StorageDamaged
from orb.logs import Logger

logger = Logger("storage")

_OURS = ("log-", "snapshot-")
"""The prefixes of our file names."""
_BEYOND_ALL_FILES = "log-9999999999999999"
IDENTITY = "identity"
IDENTITY_NEW = "identity.tmp"
FIRST_INDEX = 1
"""The index before the first entry of every log, in term 0; pysyncobj puts a no-op there."""


@dataclass(frozen=True, slots=True)
class Recovered:
    """The data of a server after a restart."""

    hard: HardState
    snapshot: SnapshotInfo | None
    anchor: tuple[int, int]
    """(index, term) of the entry before the first one."""
    entries: Sequence[Entry]
    identity: str
    """The identity of the folder, created with it."""
    replaced: Reset | None
    """To be written first, if a snapshot has replaced the content of the log."""
    cut: Cut | None
    """The broken end of the log that was cut off."""
    had_gap: bool = False
    """Whether that end began with a gap, and had intact data after it."""
    lacks_files: bool = False
    """Whether committed entries were in files that are gone."""

    @property
    def last(self) -> tuple[int, int]:
        """(index, term) of the newest entry."""
        return (self.entries[-1].index, self.entries[-1].term) if self.entries else self.anchor

    def lacks_end(self, *, is_shortened: bool) -> bool:
        """Whether the log has lost more than an unfinished write. The log files have the term."""
        is_broken = self.had_gap or bool(self.cut and is_shortened)
        return is_broken or self.lacks_files or self.hard.term < self.last[1]


class Storage:
    """Access to the disk. One thread calls `append`, one other the methods for snapshots."""

    def __init__(self, disk: Disk, segment_bytes: int, salt: Callable[[], bytes]) -> None:
        self._disk = disk
        self._salt = salt
        self._segment_bytes = segment_bytes
        self._segments = Segments(disk, segment_bytes, salt)
        self.snapshots = Snapshots(disk)

    def load(self, *, up_to_gap: bool = False) -> Recovered:
        """Read and align log and snapshot. Raises StorageDamaged if they cannot be trusted; for
        *up_to_gap*, see `Segments.load`."""
        self._disk.sync_names()  # a killed process may have renamed a snapshot without a sync
        identity = self._identity()
        snapshot = self.snapshots.load()
        log = self._segments.load(up_to_gap=up_to_gap)
        self._warn_of_other_files()
        index, term = (snapshot.index, snapshot.term) if snapshot else (FIRST_INDEX, 0)
        entries = log.entries
        first = entries[0].index if entries else (log.reset.index + 1 if log.reset else index + 1)
        if first > index + 1:
            raise StorageDamaged(
                f"the log begins at entry {first}, but the snapshot ends at {index}",
                remedy=REMEDY,
            )
        anchor, kept, replaced = (index, term), entries, None
        if not _holds(log, index, term):
            kept = []
            if entries or log.reset not in {None, Reset(index, term)}:
                replaced = Reset(index, term)
        elif first <= index:
            anchor, kept = (entries[0].index, entries[0].term), entries[1:]
        found = Recovered(
            log.hard, snapshot, anchor, kept, identity, replaced, log.cut, log.had_gap
        )
        if self._lacks_files(found):
            return replace(found, lacks_files=True)
        for name in log.leftovers:
            self._disk.remove(name)
        return found

    def _lacks_files(self, found: Recovered) -> bool:
        """A mark beyond the log does not prove that: a copy may have read it after the log."""
        if self.commit_mark(found.identity).entry <= found.last[0]:
            return False
        return not found.entries or self._segments.newest() < marked_log_file(self._disk)

    def check_files(self, found: Recovered) -> None:
        """After `load`, raise StorageDamaged if the folder has lost its log or other files. Its
        server would still count as the one that has stored those entries and cast those votes."""
        entry = self.commit_mark(found.identity).entry
        if entry and not self._segments.names():
            why = f"the log files are missing or empty, but they have had {entry:,} entries"
        elif found.lacks_files:
            why = (
                f"files are missing or empty: the data ends at entry {found.last[0]:,} of {entry:,}"
            )
        else:
            return
        raise StorageDamaged(
            why,
            remedy=(
                "the files `log-…` and `snapshot-…` are the data of the cluster: put them back if "
                "you can. If this folder has the newest data that is left of the cluster, "
                f"`orb-server recover` continues with it. Otherwise {REMEDY}"
            ),
        )

    def has_lost_log_file(self) -> bool:
        """Whether one was removed, replaced or emptied; called by the thread for snapshots."""
        return self._segments.has_lost_file()

    def is_shortened(self) -> bool:
        """Whether the newest log file is shorter than it was created; `load` may shorten it."""
        names = self._segments.names()
        return bool(names) and self._disk.size(names[-1]) < self._segment_bytes

    def _warn_of_other_files(self) -> None:
        """Warn about files that look like ours but are not, such as copies."""
        known = {*self.snapshots.names(), *self._segments.names()}
        for name in self._disk.names():
            if name.startswith((*_OURS, KEPT)) and name not in known:
                logger.warning(f"the file {name} in the data folder is ignored: it may be a copy")

    def _identity(self) -> str:
        """Read the identity of this folder; a new folder first gets one, durably."""
        names = self._disk.names()
        if IDENTITY in names:
            text = self._disk.read(IDENTITY).decode("ascii", "replace")
            if not re.fullmatch(r"orb-raft 1 [0-9a-f]{16}\n", text):
                raise StorageDamaged(f"the file {IDENTITY} is damaged", remedy=REMEDY)
            return text.split()[2]
        if any(name.startswith(_OURS) for name in names):
            raise StorageDamaged(f"the file {IDENTITY} is missing", remedy=REMEDY)
        identity = self._salt().hex()
        self._create_identity(identity)
        return identity

    def has_other_identity(self, identity: str) -> bool:
        """Whether the files of another server have taken the place of ours."""
        is_ours = not is_gone(self._disk, IDENTITY, f"orb-raft 1 {identity}".encode())
        return not is_ours and not is_gone(self._disk, IDENTITY, b"orb-raft")

    def keep_identity(self, identity: str) -> None:
        """Create its file again if another program has removed or emptied it. Call this if the
        log is complete, or after `mark_committed`, which exposes its loss. Raises OSError."""
        if is_gone(self._disk, IDENTITY, b"orb-raft"):
            self._create_identity(identity)

    def _create_identity(self, identity: str) -> None:
        self._disk.create(IDENTITY_NEW)
        self.write_identity(identity, IDENTITY_NEW)
        self._disk.rename(IDENTITY_NEW, IDENTITY)
        self._disk.sync_names()

    def write_identity(self, identity: str, file: str = IDENTITY) -> None:
        """Give this folder *identity*, durably. Raises OSError.

        The file is overwritten within one sector, so it keeps its owner and needs no free space.
        """
        self._disk.write(file, 0, f"orb-raft 1 {identity}\n".encode())
        self._disk.sync(file)

    def commit_mark(self, identity: str) -> CommitMark:
        """What was last known to be committed."""
        return read_mark(self._disk, identity)

    def mark_committed(self, identity: str, mark: CommitMark) -> None:
        """Replace that; called by the thread for snapshots. Raises OSError."""
        write_mark(self._disk, identity, mark, self._segments.newest())

    def require(self, identity: str, mark: CommitMark) -> None:
        """Until the next mark, let `check_files` refuse data that ends before this one, whichever
        log files exist. Raises OSError."""
        write_mark(self._disk, identity, mark, _BEYOND_ALL_FILES)

    def append(self, records: Sequence[Record]) -> None:
        """Make *records* durable, all or none. Raises OSError."""
        self._segments.append(records)

    def spare_copy(self) -> None:
        """If a copy has taken the place of the log, keep its files when they become outdated.
        Called by the thread for the log. Raises OSError."""
        if self._segments.find_copy():
            label = self._salt().hex()
            for files in (self._segments, self.snapshots):
                files.remover.spare(files.names(), label)

    def begin_file(self) -> int:
        """Start a new log file; returns the last index before it. Raises OSError."""
        return self._segments.begin()

    def drop_to(self, index: int) -> int:
        """Delete log files without entries beyond *index*. Returns the index up to which no entry
        is left, at most that one. Raises OSError."""
        return self._segments.drop_to(index)


def _holds(log: RecoveredLog, index: int, term: int) -> bool:
    """Whether the log continues from (*index*, *term*); else a snapshot has replaced it."""
    if not log.entries:
        return False
    first = log.entries[0].index
    if first == index + 1:
        return log.reset is None or log.reset.index != index or log.reset.term == term
    return first <= index <= log.entries[-1].index and log.entries[index - first].term == term
