"""Snapshots: created off the event loop, sent in pieces, and installed completely or not at all."""

import math
from typing import Final, NamedTuple

from controlplane.raft.core import Phase, Progress, RaftState
from controlplane.raft.history import History
from controlplane.raft.membership import Membership
from controlplane.raft.messages import STILL_ARRIVING, AppendReply, SnapshotChunk, SnapshotReply
from controlplane.raft.settings import LOG_BYTES_MAX
from controlplane.raft.snapshots import INCOMING, SnapshotInfo
from orb.errors import StorageDamaged
from orb.logs import Logger

log = Logger("snapshots")

RETRY_S_MAX: Final = 10.0
"""The longest pause before a failed snapshot is repeated, in seconds."""

SILENT_S_MAX: Final = 30.0
"""How long an older snapshot is kept for a server that does not answer, in seconds."""

SNAPSHOT_BYTES_MAX: Final = 16 * 1024 * 1024 * 1024
"""The largest snapshot that is accepted from a leader; a larger one is ignored."""


class _Incoming(NamedTuple):
    """A transfer from the leader."""

    leader: str
    term: int
    up_to: int
    """The index of the snapshot."""
    size: int
    """It may change if the leader has to write the snapshot again."""
    offset: int = 0
    """The next byte that is expected."""


class Install(Membership, History):
    """The part of a server that creates, sends and installs snapshots."""

    def __init__(self) -> None:
        super().__init__()
        self._making = False
        self._make_after = 0.0
        self._retry_s = 0.0
        self.snapshot_trouble = ""
        """Why no snapshot can be written; empty if there is no problem."""
        self._bytes_applied = 0
        self._incoming: _Incoming | None = None
        self._receiving = False
        self._receive_after = 0.0
        self.wanted_snapshot: SnapshotInfo | None = None
        """The snapshot that a follower last needed while it was lost, and log files too."""

    # -- making

    def note_applied(self, size: int) -> None:
        """Count *size* more bytes of applied entries that are not in a snapshot yet."""
        self._bytes_applied += size

    def compact(self, now: float) -> None:
        """Create a snapshot if enough was applied since the last one. Delete older ones that other
        servers have received meanwhile, because they may contain deleted secrets."""
        if self.storage.snapshots.keep:
            self._keep_sent()
        if self._incoming and self._incoming.up_to <= self.commit_index and not self._receiving:
            self._incoming = None  # entries have arrived instead, so no further piece is accepted
            self.around.bulk.submit(self.storage.snapshots.drop_received, self._dropped)
        base = self.snapshot.index if self.snapshot else 1
        enough = (
            self.last_applied - base >= self.settings.snapshot_every_entries
            or self._bytes_applied >= self.settings.snapshot_every_bytes
        )
        # A snapshot that is being received replaces ours, unless the transfer stalled.
        newer = self._incoming is not None and self._incoming.up_to > self.last_applied
        if enough and now >= self._make_after and not newer:
            self.make_snapshot()

    def make_snapshot(self, *, again: bool = False) -> None:
        """Copy the state now; encode and write it in another thread. Does nothing while another
        snapshot is written. With *again*, also if the newest one has this state."""
        if self._making:
            return
        index = self.last_applied
        term = self.journal.term_at(index)
        if term is None or (self.snapshot and index <= self.snapshot.index and not again):
            return
        self._making = True
        applied, self._bytes_applied = self._bytes_applied, 0
        config = self.config_at(index)
        chunks = self.machine.snapshot()
        # The log must still have room next to the snapshot.
        room = self.snapshot.size + 2 * self.settings.segment_bytes if self.snapshot else 0

        def write() -> SnapshotInfo:
            return self.storage.snapshots.write(index, term, config, chunks, room)

        self.around.bulk.submit(write, lambda result: self._made(result, applied))

    def _made(self, result: SnapshotInfo | Exception, applied: int) -> None:
        self._making = False
        match result:
            case SnapshotInfo():
                self._log_failure("")
                self._retry_s = 0.0
                self._use_snapshot(result)
            case OSError():
                # The log is complete, so nothing is lost; it only grows.
                self._log_failure(result.strerror or str(result))
                self._bytes_applied += applied
                self._retry_s = min(self._retry_s * 2 or self.settings.disk_retry_s, RETRY_S_MAX)
                self._make_after = self.around.clock() + self._retry_s
            case StorageDamaged():
                self.fail(result)
            case _:
                self.fail(StorageDamaged(f"a snapshot could not be written: {result!r}"))

    def _log_failure(self, trouble: str) -> None:
        """Log once why no snapshot can be written, and once when that works again."""
        if trouble and trouble != self.snapshot_trouble:
            log.warning("no snapshot can be written: the log keeps growing", why=trouble)
        elif self.snapshot_trouble and not trouble:
            log.info("snapshots can be written again")
        self.snapshot_trouble = trouble

    def _use_snapshot(self, info: SnapshotInfo) -> None:
        """Shorten the log now that the snapshot is durable and verified."""
        if self.snapshot is None or info.index >= self.snapshot.index:
            self.snapshot = info
        for one in self.progress.values():
            if one.snapshot is not None and one.snapshot.name == info.name:
                one.snapshot = None  # its file was written again, and may have another size
        self.forget_configs_before(info.index)
        floor = min(self._keep_from(info.index), self.journal.durable_index, self.last_applied)
        if floor > self.journal.first_index:
            self.journal.deleteEntriesTo(floor - self.journal.first_index)
        first = self.journal.first_index
        self.around.disk.submit(lambda: self.storage.drop_to(first), self._dropped)

    def _keep_from(self, index: int) -> int:
        """The index after which entries are kept for slow followers, limited in size."""
        bytes_left = self.settings.snapshot_every_bytes
        lowest = max(self.journal.first_index, index - self.settings.trailing_entries)
        while index > lowest and bytes_left > 0:
            bytes_left -= len(self.journal.rows(index, 1)[0][0])
            index -= 1
        return min(index, self._needed_by_followers(index))

    def _needed_by_followers(self, index: int) -> int:
        """The index from which followers still need entries; ignored if these fill half of the
        memory.

        Without them, a server would need the next snapshot as soon as it has installed one.
        """
        if self.journal.bytes > LOG_BYTES_MAX // 2:
            return index
        needed = [
            one.sent_snapshot if one.phase is Phase.SNAPSHOT else one.match
            for name, one in self.progress.items()
            if one.answered and (self.around.connected(name) or self._may_resume(one))
            if name not in self.config or not self.has_lost_folder(name)
        ]
        return max(min((at for at in needed if at), default=index), self.journal.first_index)

    def _may_resume(self, progress: Progress) -> bool:
        """Whether it was sent a snapshot. A short break of the connection must not cost it the log
        behind that one, neither in the transfer nor while it catches up afterwards."""
        is_recent = self.around.clock() - progress.heard_at <= SILENT_S_MAX
        return progress.sent_snapshot > 0 and is_recent

    def _dropped(self, result: object) -> None:
        """Files that could not be deleted are deleted after the next snapshot."""

    # -- sending

    def start_snapshot_to(self, peer: str, progress: Progress) -> None:
        """Send the newest snapshot from its beginning."""
        if self.snapshot is None:
            return
        progress.phase = Phase.SNAPSHOT
        progress.snapshot = self.snapshot
        progress.offset = 0
        self._keep_sent()
        self._send_piece(peer, progress)

    def _keep_sent(self) -> None:
        """Keep a snapshot while it is being sent, even if there is a newer one, and no longer."""
        before = self.storage.snapshots.keep
        self.storage.snapshots.keep = frozenset(
            one.snapshot.name
            for one in self.progress.values()
            if one.phase is Phase.SNAPSHOT and one.snapshot is not None
        )
        if before - self.storage.snapshots.keep:
            self.around.bulk.submit(self.storage.snapshots.drop_older, self._dropped)

    def resend_pieces(self, now: float) -> None:
        """Repeat unanswered pieces. Replace a snapshot by the newest one if the log no longer
        continues from it, or if the server cannot take it: it may contain deleted secrets."""
        for peer, progress in self.progress.items():
            if progress.phase is Phase.SNAPSHOT and now >= progress.chunk_after:
                old = progress.snapshot
                stalled = progress.disk_full or now - progress.heard_at > SILENT_S_MAX
                if old is None or stalled or self.journal.term_at(old.index) is None:
                    self.start_snapshot_to(peer, progress)
                else:
                    self._send_piece(peer, progress)

    def _send_piece(self, peer: str, progress: Progress) -> None:
        info, offset = progress.snapshot, progress.offset
        progress.chunk_after = self.around.clock() + self.settings.election_max_s
        # Heartbeats ask first who is there. An empty server that waits to replace the member would
        # find the member's folder in the snapshot, and stop.
        answers = peer in self.heard_recently(self.settings.election_max_s)
        if info is None or not answers or not self.around.connected(peer):
            return
        progress.sent_snapshot = info.index
        progress.chunk_after = math.inf  # repeated reads would pile up in front of a slow disk
        term, size = self.term, self.settings.snapshot_chunk_bytes

        def done(result: bytes | Exception) -> None:
            progress.chunk_after = self.around.clock() + self.settings.election_max_s
            if isinstance(result, Exception) or not result:  # the file may have been emptied
                if progress.snapshot is info:
                    progress.snapshot = None  # resend_pieces starts with the newest one
                if result == b"" or isinstance(result, FileNotFoundError):
                    self._write_again(info)
            elif self.term == term and self.state == RaftState.LEADER:
                piece = SnapshotChunk(term, info.index, info.term, offset, info.size, result)
                self.send(peer, piece)

        self.around.bulk.submit(lambda: self.storage.snapshots.piece(info, offset, size), done)

    def _write_again(self, lost: SnapshotInfo) -> None:
        """Replace a snapshot that another program has deleted or emptied. The usual repair waits
        for a change, which may not commit without the follower that needs this file.

        If log files are lost too, the folder may have a backup now, which this would delete. The
        purge sets that aside first.
        """

        def done(lacks_log: bool | Exception) -> None:  # noqa: FBT001 - a result, not a switch
            is_due = lost is self.snapshot and self.around.clock() >= self._make_after
            if isinstance(lacks_log, Exception) or not is_due or self._making:
                return
            self.report_lost_file()
            if lacks_log:
                self.wanted_snapshot, self.lost_snapshot = lost, lost.index
                self.file_lost_at = max(self.file_lost_at, self.commit_index)
            else:
                self.make_snapshot(again=True)

        self.around.bulk.submit(self.storage.has_lost_log_file, done)

    def on_snapshot_reply(self, peer: str, message: SnapshotReply) -> None:
        """Send the next piece, or wait longer for a message that is still arriving."""
        if message.term > self.term:
            self.become_follower(message.term)
            return
        progress = self.progress.get(peer)
        if self.state != RaftState.LEADER or message.term < self.term or progress is None:
            return
        progress.heard_at, progress.answered = self.around.clock(), True
        if message.index == STILL_ARRIVING:
            again_at = progress.heard_at + self.settings.election_max_s
            progress.chunk_after = max(progress.chunk_after, again_at)
            progress.owes_since = math.inf  # its disk is not to blame
            return
        info = progress.snapshot
        if progress.phase is not Phase.SNAPSHOT or info is None or message.index != info.index:
            return
        if message.offset != progress.offset and message.offset < info.size:
            progress.offset = message.offset
            self._send_piece(peer, progress)

    # -- receiving

    def on_snapshot_chunk(self, peer: str, message: SnapshotChunk) -> None:
        """Write the next piece; after the last one, verify and install the snapshot."""
        if message.term < self.term:
            # Heartbeats tell it the term. A leader of 0.1 would take it from this answer also if
            # it is of another folder.
            return
        if self.snapshot_lacks_committed(peer, message):
            self.fail(self.apart(peer))
            return
        self.follow(peer, message.term)
        if message.index <= self.commit_index:
            durable = min(self.commit_index, self.journal.durable_index)
            self.send(peer, AppendReply(self.term, True, durable, 0, 0, 0))  # noqa: FBT003 - a record
            return
        if self._receiving or message.total > SNAPSHOT_BYTES_MAX:
            return
        if self.lacks_room and self.around.clock() < self._receive_after:
            return
        begun = _Incoming(peer, message.term, message.index, message.total)
        if self._incoming is None or self._incoming._replace(offset=0) != begun:
            self._incoming = begun
        wanted = self._incoming.offset
        if message.offset != wanted:
            self.send(peer, SnapshotReply(self.term, message.index, wanted))
            return
        self._write_piece(peer, message)

    def _write_piece(self, peer: str, message: SnapshotChunk) -> None:
        self._receiving = True
        end = message.offset + len(message.data)
        whole = end == message.total

        def write() -> SnapshotInfo | None:
            self.storage.snapshots.receive(message.offset, message.data, message.total)
            return self.storage.snapshots.install(INCOMING) if whole else None

        def done(result: SnapshotInfo | Exception | None) -> None:
            self._receiving = False
            self._note_room(result, message.total)
            match result:
                case None:
                    self._incoming = _Incoming(
                        peer, message.term, message.index, message.total, end
                    )
                    self.send(peer, SnapshotReply(self.term, message.index, end))
                case SnapshotInfo():
                    self._incoming = None
                    self._install(result)
                case _:
                    self._incoming = None  # full disk or damaged copy: it is sent again

        self.around.bulk.submit(write, done)

    def _note_room(self, result: SnapshotInfo | Exception | None, size: int) -> None:
        """Tell the leader (in the next answers) and operators that a snapshot finds no room."""
        was, self.lacks_room = self.lacks_room, isinstance(result, OSError)
        if self.lacks_room:
            self._receive_after = self.around.clock() + self.settings.disk_retry_s
        if self.lacks_room and not was:
            why = str(result)
            log.error("no room for the snapshot that this server needs", bytes=size, why=why)

    def _install(self, info: SnapshotInfo) -> None:
        """Replace the state by the snapshot, unless ours is newer by now."""
        if self.snapshot is None or info.index > self.snapshot.index:
            self.snapshot = info
        if info.index > self.commit_index:
            try:
                self.machine.restore(self.storage.snapshots.chunks(info))
            except StorageDamaged as error:
                self.fail(error)
                return
            if self.journal.term_at(info.index) != info.term:
                self.journal.reset(info.index, info.term)
                self.configs_dropped_from(info.index + 1)
            self.commit_index = self.last_applied = info.index
            self._bytes_applied = 0
            self.config_restored(info.index, info.config)
        index = min(self.commit_index, self.journal.last_index)
        reply = AppendReply(self.term, True, index, 0, 0, 0)  # noqa: FBT003 - a record
        if self.leader is not None:
            self.send_when_durable(self.journal.sequence, self.leader, reply)
        self.around.wake()
