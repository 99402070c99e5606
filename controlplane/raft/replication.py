"""Log replication: sending entries as leader, and receiving them as follower.

The leader tracks what a majority has made durable. The follower handles AppendEntries exactly as in
figure 2 of the paper.
"""

import math
from typing import Final

from controlplane.raft.core import Core, Kind, Phase, Progress, RaftState
from controlplane.raft.history import History
from controlplane.raft.messages import STILL_ARRIVING, Append, AppendReply, SnapshotReply
from controlplane.raft.segments import REMEDY
from orb.errors import StorageDamaged

ENTRIES_PER_APPEND_MAX: Final = 4_096
"""Entries in one append; the rest goes into the next."""

PROBE_BYTES_MAX: Final = 1_024
"""Entries in a probe, in bytes; the rest waits for its answer. A probe is repeated as often as a
heartbeat, so copies of a long one would pile up in front of a slow link."""

ARRIVING_S_MAX: Final = 20.0
"""How long one message of the leader may hold off an election. Only its own link may be slow."""


class Replication(Core):
    """The part of a server that sends entries and counts acknowledgements."""

    def replicate(self, now: float) -> float:
        """Send pending entries to all followers; returns when the next heartbeat is due."""
        due = now + self.settings.heartbeat_s
        for peer, progress in self.progress.items():
            self._note_delay(progress, now)
            if self.around.connected(peer):
                self._send_pending(peer, progress, now)
            elif progress.phase is Phase.REPLICATE:
                self._probe(progress)
            if now >= progress.sent_at + self.settings.heartbeat_s:
                self.heartbeat(peer, progress, now)
            due = min(due, progress.sent_at + self.settings.heartbeat_s)
        return due

    def _note_delay(self, progress: Progress, now: float) -> None:
        answers = now - progress.heard_at < self.settings.election_max_s
        lacks = progress.match < self.journal.last_index and progress.phase is not Phase.SNAPSHOT
        owes = answers and lacks and not progress.disk_full
        progress.owes_since = min(progress.owes_since, now) if owes else math.inf

    def _send_pending(self, peer: str, progress: Progress, now: float) -> None:
        match progress.phase:
            case Phase.PROBE if now >= progress.probe_after:
                if self._send_entries(peer, progress, now):
                    progress.probe_after = now + self.settings.heartbeat_s
            case Phase.REPLICATE:
                window = self.settings.inflight_appends
                while progress.next <= self.journal.last_index and len(progress.inflight) < window:
                    first = progress.next
                    if not self._send_entries(peer, progress, now):
                        break
                    progress.inflight.append(progress.next - 1)
                    if progress.next == first:
                        break
            case _:
                pass

    def _send_entries(self, peer: str, progress: Progress, now: float) -> bool:
        """Send one append from *next* on; False if the log no longer has that entry."""
        prev = progress.next - 1
        prev_term = self.journal.term_at(prev)
        if prev_term is None:
            self.start_snapshot_to(peer, progress)
            return False
        entries: list[tuple[int, bytes]] = []
        size = 0
        for command, _, term in self.journal.rows(progress.next, ENTRIES_PER_APPEND_MAX):
            size += len(command) + 16
            if entries and size > self.settings.append_bytes:
                break
            if progress.phase is Phase.PROBE and size > PROBE_BYTES_MAX:
                break
            entries.append((term, command))
        if progress.phase is Phase.REPLICATE:
            progress.next += len(entries)
        self._send_append(peer, progress, now, (prev, prev_term), entries)
        return True

    def heartbeat(self, peer: str, progress: Progress, now: float) -> None:
        """Send an append without entries; it also detects lost ones."""
        prev = progress.next - 1
        prev_term = self.journal.term_at(prev)
        if prev_term is None and progress.phase is not Phase.SNAPSHOT:
            # Answers were lost, and the log was shortened beyond the sent entries meanwhile.
            self.start_snapshot_to(peer, progress)
        if prev_term is None or progress.phase is Phase.SNAPSHOT:
            prev, prev_term = 0, 0
        self._send_append(peer, progress, now, (prev, prev_term), [])

    def _send_append(
        self,
        peer: str,
        progress: Progress,
        now: float,
        prev: tuple[int, int],
        entries: list[tuple[int, bytes]],
    ) -> None:
        progress.sent_at = now
        message = Append(self.term, *prev, self.commit_index, self.read_round, entries)
        self.send(peer, message)

    def on_append_reply(self, peer: str, message: AppendReply) -> None:
        """Record what *peer* has; only replies of this term count."""
        if message.term > self.term:
            self.become_follower(message.term)
            return
        progress = self.progress.get(peer)
        if self.state != RaftState.LEADER or message.term < self.term or progress is None:
            return
        progress.heard_at, progress.answered = self.around.clock(), True
        progress.disk_full = message.full
        progress.round = max(progress.round, message.round)
        if message.success:
            self._accepted(progress, message.index)
        else:
            self._refused(progress, message)

    def _accepted(self, progress: Progress, index: int) -> None:
        while progress.inflight and progress.inflight[0] <= index:
            progress.inflight.popleft()
        if index > progress.match:
            progress.match, progress.owes_since = index, math.inf
            progress.next = max(progress.next, index + 1)
        confirmed = progress.match >= progress.next - 1
        if progress.phase is Phase.PROBE and confirmed:
            progress.phase = Phase.REPLICATE
            progress.inflight.clear()
        elif progress.phase is Phase.SNAPSHOT and self.journal.term_at(progress.match) is not None:
            progress.next = progress.match + 1
            progress.snapshot = None
            progress.phase = Phase.REPLICATE
            progress.inflight.clear()

    def _refused(self, progress: Progress, message: AppendReply) -> None:
        """Go back to where the logs may agree; outdated refusals change nothing."""
        if progress.phase is not Phase.SNAPSHOT and message.index == progress.match:
            # The follower lacks an entry that it has confirmed: its folder is an old copy, or its
            # log lost its end. If the refusal is only late, some entries are sent twice.
            progress.match = 0
        if progress.phase is Phase.SNAPSHOT or message.index <= progress.match:
            return
        if progress.phase is Phase.PROBE and message.index != progress.next - 1:
            return
        back = self._agreement_before(message.hint_index, message.hint_term)
        self._probe(progress)
        progress.next = max(progress.match, min(back, message.index - 1)) + 1
        progress.probe_after = 0.0

    def _probe(self, progress: Progress) -> None:
        progress.phase = Phase.PROBE
        progress.inflight.clear()
        progress.next = max(1, progress.match) + 1
        progress.probe_after = 0.0

    def _agreement_before(self, index: int, term: int) -> int:
        """The newest entry up to *index* whose term is at most *term*."""
        index = min(index, self.journal.last_index)
        while index > self.journal.first_index:
            held = self.journal.term_at(index)
            if held is not None and held <= term:
                break
            index -= 1
        return index

    def advance_commit(self) -> None:
        """Commit entries of this term that a majority has made durable (paper 5.4.2)."""
        held = sorted(self.stored_by(name) for name in self.voters)
        if not held:
            return
        index = held[(len(held) - 1) // 2]
        if index > self.commit_index and self.journal.term_at(index) == self.term:
            self.commit_index = index
            self.around.wake()

    def stored_by(self, name: str) -> int:
        """The last entry that a server has made durable, as far as this leader knows."""
        if name == self.name:
            return self.journal.durable_index
        progress = self.progress.get(name)
        return progress.match if progress else 0


class Receiver(History):
    """The part of a server that receives entries from the leader."""

    def __init__(self) -> None:
        super().__init__()
        self._followed = ("", 0)
        """The last leader and its term; unlike `leader`, it outlasts an election timeout."""
        self.arriving_at = -math.inf
        """When this server last told the leader that a message is still arriving."""

    def note_arriving(self, peer: str) -> None:
        """A part of a long message has arrived, and heartbeats wait behind it. If it is from the
        leader, start no election, and tell the leader that this server lives.

        That confirms no entry and no read. Votes and the age of the state still depend on whole
        messages.
        """
        now = self.around.clock()
        if now - self.leader_heard_at > ARRIVING_S_MAX:
            return
        is_due = now - max(self.leader_heard_at, self.arriving_at) >= self.settings.heartbeat_s
        if is_due and self._followed == (peer, self.term) and self.failure is None:
            self.arriving_at = now
            self.become_follower(self.term, peer)
            self.reset_election_timer()
            self.send(peer, SnapshotReply(self.term, STILL_ARRIVING, 0))
            self.around.wake()

    def on_append(self, peer: str, message: Append) -> None:
        """Check the append, truncate only at a conflict, append, and reply when it is durable."""
        if self.lacks_committed(peer, message):
            self.fail(self.apart(peer))
            return
        if message.term < self.term:
            self._refuse_former_leader(peer, message)
            return
        self.follow(peer, message.term)
        prev, entries = message.prev_index, message.entries
        if prev < self.commit_index:
            # Committed entries are the same in the logs of all later leaders (paper 5.4.3).
            entries = entries[self.commit_index - prev :]
            prev = self.commit_index
        elif self.journal.term_at(prev) != message.prev_term:
            self._refuse(peer, message)
            return
        if message.prev_index:  # the leader's log continues ours: no snapshot is needed any more
            self.lacks_room = False
        appended = self._append(peer, prev, entries)
        if self.failure is not None:
            return
        newest = prev + len(entries)
        self.commit_index = max(self.commit_index, min(message.commit, newest))
        sequence = self.journal.sequence if appended else self.journal.hard_sequence
        if self.disk_full and sequence > self.journal.durable_sequence:
            # That may take long: tell the leader that we live, and why we acknowledge nothing.
            self.send(peer, AppendReply(self.term, False, 0, message.round, 0, 0, full=True))  # noqa: FBT003 - a record
            return
        index = newest if appended else min(newest, self.journal.durable_index)
        full = self.takes_nothing
        reply = AppendReply(self.term, True, index, message.round, 0, 0, full)  # noqa: FBT003 - a record
        self.send_when_durable(sequence, peer, reply)

    def _refuse_former_leader(self, peer: str, message: Append) -> None:
        self.send(peer, AppendReply(self.term, False, message.prev_index, 0, 0, 0))  # noqa: FBT003 - a record
        if peer in self.known:  # a leader from before a recovery ignores that answer
            self.tell_removed(peer)

    def follow(self, peer: str, term: int) -> None:
        """Follow *peer*, which leads in *term*; the term is not older than ours."""
        if term > self.term or self.state != RaftState.FOLLOWER or self.leader != peer:
            if term == self.term and self.state == RaftState.LEADER:
                self.fail(
                    StorageDamaged(
                        f"{peer} and this server both lead in term {term}",
                        remedy="stop the cluster: two folders of one server are in use",
                    )
                )
                return
            self.become_follower(term, peer)
        self._followed = (peer, term)
        self.note_leader_contact()

    def _append(self, peer: str, prev: int, entries: list[tuple[int, bytes]]) -> bool:
        """Append new entries; returns whether there were any."""
        for offset, (term, _) in enumerate(entries):
            index = prev + 1 + offset
            held = self.journal.term_at(index)
            if held == term:
                continue
            if held is not None:
                if self.commit_index < index <= self.agreed_alone:
                    self.fail(self.apart(peer))
                    return False
                if index <= self.commit_index:
                    self.fail(
                        StorageDamaged(
                            f"the leader's entry {index} differs from one agreed on",
                            remedy=REMEDY,
                        )
                    )
                    return False
                self.journal.deleteEntriesFrom(index - self.journal.first_index)
                self.configs_dropped_from(index)
            for more, (new_term, command) in enumerate(entries[offset:], index):
                self.journal.add(command, more, new_term)
                if command[0] == Kind.MEMBERSHIP:
                    self.config_added(more, command)
            return True
        return False

    def _refuse(self, peer: str, message: Append) -> None:
        """Refuse, with the index where the logs may agree (paper 5.3, thesis 3.5)."""
        index = min(message.prev_index, self.journal.last_index)
        while index > self.journal.first_index:
            term = self.journal.term_at(index)
            if term is not None and term <= message.prev_term:
                break
            index -= 1
        reply = AppendReply(
            self.term,
            False,  # noqa: FBT003 - a record
            message.prev_index,
            message.round,
            index,
            self.journal.term_at(index) or 0,
            self.disk_full,
        )
        self.send(peer, reply)
