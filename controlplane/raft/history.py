"""Notices a leader whose history is not that of this server, before it replaces any entry."""

import math

from controlplane.raft.commit_mark import MARK_EVERY_S, CommitMark
from controlplane.raft.core import Core
from controlplane.raft.log import NotMember
from controlplane.raft.messages import Append, SnapshotChunk
from orb.logs import Logger

log = Logger("storage")


class History(Core):
    """The part of a server that protects its committed entries, also after a restart."""

    def __init__(self) -> None:
        super().__init__()
        self._marked = 0
        """The index of the newest entry that the disk marks as committed."""
        self._mark_after = 0.0
        self.file_lost_at = 0
        """What was committed when a file was last found missing; a snapshot must replace that."""
        self.lost_snapshot = 0
        """The index of the snapshot that was last found missing; it replaces no log file."""
        self._lacks_file = False

    def recall_committed(self) -> None:
        """Read the mark. It may not fit a log that has lost its end, or was copied before it."""
        mark = self.storage.commit_mark(self.identity)
        if self.journal.term_at(mark.entry) == mark.term and mark.known_in <= self.term:
            self._marked = mark.entry

    def mark_committed(self, now: float) -> None:
        """Write the mark if more is committed, and check the files. No answer waits for that."""
        journal = self.journal
        index = min(self.commit_index, journal.durable_index)
        if index <= max(self._marked, journal.first_index) or now < self._mark_after:
            return
        if journal.hard_sequence > journal.durable_sequence:
            return  # a crash would leave a mark that does not fit the log
        mark = CommitMark(index, journal.term_at(index) or 0, self.term)
        self._mark_after = math.inf

        def write() -> tuple[bool, bool]:
            self.storage.mark_committed(self.identity, mark)
            self.storage.keep_identity(self.identity)
            return self.storage.has_lost_log_file(), self.storage.snapshots.has_lost_file()

        def done(result: tuple[bool, bool] | Exception) -> None:
            self._mark_after = self.around.clock() + MARK_EVERY_S
            if not isinstance(result, Exception):
                self._marked = index
                lacks_log, lacks_snapshot = result
                if lacks_snapshot and self.snapshot is not None:
                    self.lost_snapshot = self.snapshot.index
                self._note_files(index, lacks_one=lacks_log or lacks_snapshot)

        self.around.bulk.submit(write, done)

    def _note_files(self, index: int, *, lacks_one: bool) -> None:
        if lacks_one:
            self.file_lost_at = index
            self.report_lost_file()
        self._lacks_file = lacks_one

    def report_lost_file(self) -> None:
        """Log it once, until a check finds all files again."""
        if not self._lacks_file:
            log.error(
                "a data file was deleted, replaced or emptied: its data will be stored again",
                remedy=(
                    "never delete, rotate or compress these files. Do not stop this server "
                    "before `orb-server backup` succeeds"
                ),
            )
        self._lacks_file = True

    def lacks_committed(self, peer: str, message: Append) -> bool:
        """Whether the leader lacks an entry that this server has committed: one of the two has
        continued alone, or from an old copy."""
        if self.commit_index < self.agreed_alone and message.term < self.journal.last_term:
            return not self._is_left_behind(peer, message)  # its log cannot have our last entry
        if message.term < self.term:
            return False
        if self._has_other_commands(message):
            return True
        committed = max(self.commit_index, self._marked)
        count = min(len(message.entries), committed - message.prev_index)
        if count < 0:  # its entry comes after ours, and terms only grow
            return message.prev_term < (self.journal.term_at(committed) or 0)
        theirs = message.entries[count - 1][0] if count else message.prev_term
        held = self.journal.term_at(message.prev_index + count)
        if held is not None:
            return theirs != held
        newest = self.journal.term_at(self.journal.first_index)
        return newest is not None and theirs > newest  # it is in the snapshot; terms only grow

    def snapshot_lacks_committed(self, peer: str, message: SnapshotChunk) -> bool:
        """The same for a snapshot, by its last entry: the heartbeats before it name none."""
        heartbeat = Append(message.term, message.index, message.last_term, 0, 0, [])
        return self.lacks_committed(peer, heartbeat)

    def _has_other_commands(self, message: Append) -> bool:
        """Whether one index and term stand for two commands: a majority that has returned to a
        snapshot uses its terms again."""
        first = max(message.prev_index, self.journal.first_index) + 1
        theirs = message.entries[first - message.prev_index - 1 :]
        ours = self.journal.rows(first, len(theirs))
        return any(
            term == their_term and command != their_command
            for (command, _, term), (their_term, their_command) in zip(ours, theirs, strict=False)
        )

    def _is_left_behind(self, peer: str, message: Append) -> bool:
        """Whether this server may continue alone beside a leader of an earlier term.

        Never before it has led: after a mistaken `recover`, it would end a working cluster. Later
        it may if that leader has committed nothing without it, like one that was paused and
        removed meanwhile, or if it was recovered from that leader's cluster.
        """
        has_led = self.voted_for == self.name
        has_all = self.journal.term_at(message.commit) == message.term
        return has_led and (has_all or self.around.expected_by(peer) not in {"", self.identity})

    def apart(self, leader: str) -> NotMember:
        """*leader* leads a cluster that lacks changes which this server has committed."""
        name = self.name
        former = recover = ""
        if self.voters != [name]:
            former = (
                f"if {leader} is left over from a former cluster, stop the servers of that one for "
                f"good and start {name} again. Otherwise, "
            )
            recover = f"run `orb-server recover` on {name}, "
        return NotMember(
            f"server {leader} leads a cluster that lacks changes which only server {name} has",
            remedy=(
                f"{former}to keep the data of {name}, stop all other servers for good, {recover}"
                f"then start {name}; to keep theirs, empty the folder of {name}, start it with "
                f"`join`, and run `orbctl server replace {name} {name}=HOST` (without a majority "
                "there, see `orb-server recover` in docs/install.md)"
            ),
        )
