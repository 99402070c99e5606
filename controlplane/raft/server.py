"""The Raft server: processes messages, timers, writes and committed entries, step by step."""

import contextlib
import errno
import math
from abc import abstractmethod
from collections import deque
from typing import Final, assert_never

from controlplane.raft.core import Answer, Kind, RaftState, Surroundings
from controlplane.raft.elections import Elections
from controlplane.raft.founding import Founding
from controlplane.raft.log import ENTRY_BYTES_MAX, PROPOSALS_MAX, Cut, NotMember, StateMachine
from controlplane.raft.lost_files import LostFiles
from controlplane.raft.messages import (
    Append,
    AppendReply,
    Message,
    PreVote,
    PreVoteReply,
    ReadIndex,
    ReadIndexReply,
    Removed,
    RequestVote,
    SnapshotChunk,
    SnapshotReply,
    Stranger,
    TimeoutNow,
    Vote,
)
from controlplane.raft.purge import Purge
from controlplane.raft.reads import Reads
from controlplane.raft.replication import Receiver
from controlplane.raft.settings import APPLY_AT_ONCE_MAX, LOG_BYTES_MAX, RaftSettings
from controlplane.raft.snapshots import Configuration
from controlplane.raft.storage import FIRST_INDEX, Recovered, Storage
from orb.errors import (
    NoQuorum,
    NotLeader,
    OrbError,
    StorageDamaged,
    StorageFull,
    TooLarge,
    Unavailable,
    Unknown,
)
from orb.logs import Logger

log = Logger("storage")

FULL: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
"""The errors of a full disk."""

SCARCE: Final = frozenset({errno.EMFILE, errno.ENFILE})
"""The errors for too many open files: no new log file can be opened now, and nothing was written.

After any other error, the disk is no longer trusted.
"""


class Proposal:
    """An entry that was proposed, and the callback for its result."""

    __slots__ = ("_answer", "deadline", "done")

    def __init__(self, answer: Answer, deadline: float) -> None:
        self._answer = answer
        self.deadline = deadline
        self.done = False

    def finish(self, result: bytes | None, error: OrbError | None) -> None:
        """Answer, once."""
        if not self.done:
            self.done = True
            self._answer(result, error)


class Server(Elections, Founding, Receiver, Reads, Purge, LostFiles):
    """The protocol, driven by `receive`, `propose`, `barrier` and `step`; it never blocks."""

    def __init__(
        self, name: str, machine: StateMachine, storage: Storage, settings: RaftSettings
    ) -> None:
        super().__init__()
        self.name = name
        self.machine = machine
        self.storage = storage
        self.settings = settings
        self.snapshot = None
        self.cut: Cut | None = None
        """The broken end of the log that was cut off at the start."""
        self._waiting: deque[Proposal] = deque()
        self._retry_at = 0.0
        self._has_warned = False

    def begin(self, found: Recovered, bootstrap: Configuration, around: Surroundings) -> None:
        """Start with the recovered data; *bootstrap* has the members for a first start."""
        self.around = around
        self.identity = found.identity
        index = found.snapshot.index if found.snapshot else FIRST_INDEX
        self.snapshot, self.cut = found.snapshot, found.cut
        if found.snapshot is not None:
            self.machine.restore(self.storage.snapshots.chunks(found.snapshot))
        self.commit_index = self.last_applied = index
        self.start_config(index, found.snapshot.config if found.snapshot else bootstrap)
        self.commit_index = max(index, self.last_config_alone())
        self.recall_committed()
        self.choose_first_request()
        self.reset_election_timer()

    def close(self) -> None:
        """Answer all waiting requests, because this server stops."""
        stopping = Unavailable("this server is stopping", remedy="try another server")
        self.failure = self.failure or stopping
        self.abandon()
        self.close_reads(stopping)

    # -- from outside

    def receive(self, peer: str, identity: str, message: Message) -> None:
        """Process a message from another server; the answer may wait for the disk."""
        if self.failure is None and self.has_known_folder(peer, identity, message):
            self._handle(peer, message)
            self.around.wake()

    def _handle(self, peer: str, message: Message) -> None:  # noqa: C901, PLR0912 - a table
        match message:
            case Append():
                self.on_append(peer, message)
            case AppendReply():
                self.on_append_reply(peer, message)
            case PreVote():
                self.on_pre_vote(peer, message)
            case PreVoteReply():
                self.on_pre_vote_reply(peer, message)
            case RequestVote():
                self.on_request_vote(peer, message)
            case Vote():
                self.on_vote(peer, message)
            case SnapshotChunk():
                self.on_snapshot_chunk(peer, message)
            case SnapshotReply():
                self.on_snapshot_reply(peer, message)
            case TimeoutNow():
                self.on_timeout_now(peer, message)
            case ReadIndex():
                self.on_read_index(peer, message)
            case ReadIndexReply():
                self.on_read_index_reply(peer, message)
            case Removed():
                self.on_removed(peer, message)
            case Stranger():
                self.on_stranger(message)
            case _:
                assert_never(message)

    def propose(self, entry: bytes, answer: Answer) -> None:
        """Propose *entry*; *answer* is called once. Raises what `Log.propose` documents."""
        if len(entry) > ENTRY_BYTES_MAX:
            raise TooLarge(
                f"a command of {len(entry)} bytes is over the limit of {ENTRY_BYTES_MAX}",
                remedy="split it into smaller ones",
            )
        self._accepting()
        self._enqueue(entry, Kind.REGULAR, answer)

    def propose_config(self, config: Configuration, answer: Answer) -> None:
        """Propose a change of the members. Raises what `change` and `propose` raise."""
        self._accepting()
        command = self.change(config)
        self.take_queue()
        self._enqueue(command[1:], Kind.MEMBERSHIP, answer)
        self.take_queue()

    def propose_trial(self, config: Configuration) -> int:
        """Append an entry without effect; returns its index. Raises as `propose_config` would."""
        self._accepting()
        self.change(config)
        self._enqueue(b"", Kind.NO_OP, lambda _result, _error: None)
        self.take_queue()
        return self.journal.last_index

    def _accepting(self) -> None:
        """Raise the reason if a proposal would certainly fail now."""
        if self.state != RaftState.LEADER:
            raise NotLeader(self.leader) if self.leader is not None else self.why_no_leader()
        if self.heir is not None:
            raise NotLeader(self.heir)
        if not self.majority(self.answering()):
            raise NoQuorum("no majority of the servers answers", remedy="start the others")
        self._check_room()
        if len(self._waiting) >= PROPOSALS_MAX or self.journal.bytes > LOG_BYTES_MAX:
            self._drop_done()
            if self.journal.bytes > LOG_BYTES_MAX and self.snapshot_trouble:
                raise StorageFull(
                    f"server {self.name} cannot shorten its log: {self.snapshot_trouble}",
                    remedy="check its disk or free some space; changes are then accepted again",
                )
            if len(self._waiting) >= PROPOSALS_MAX or self.journal.bytes > LOG_BYTES_MAX:
                raise Unavailable("too many commands are waiting", remedy="try again later")

    def _check_room(self) -> None:
        """Raise StorageFull if this disk, or those of too many other servers, are full."""
        full = {name for name, one in self.progress.items() if one.disk_full}
        if self.disk_full:
            full.add(self.name)
        if not full:
            return
        able = self.answering() - full
        if self.disk_full or not self.majority(able):
            disk = "disk under server" if len(full) == 1 else "disks under servers"
            verb = "is" if len(full) == 1 else "are"
            raise StorageFull(
                f"the {disk} {', '.join(sorted(full))} {verb} full: nothing can be written",
                remedy="free some space; changes are then accepted again",
            )

    def _enqueue(self, entry: bytes, kind: Kind, answer: Answer) -> None:
        deadline = self.around.clock() + self.settings.answer_within_s
        proposal = Proposal(answer, deadline)
        self._waiting.append(proposal)
        self.enqueue(entry, kind, proposal)
        self.around.wake()

    # -- pysyncobj's part: controlplane.raft.syncobj

    @abstractmethod
    def queued(self) -> bool:
        """Whether proposals wait to be taken into the log."""

    @abstractmethod
    def enqueue(self, entry: bytes, kind: Kind, proposal: Proposal) -> None:
        """Queue a proposal for the next step."""

    @abstractmethod
    def take_queue(self) -> None:
        """Append what is queued to the log."""

    @abstractmethod
    def abandon(self) -> None:
        """Answer all proposals: those in the queue as not done, those in the log as unknown."""

    @abstractmethod
    def apply_committed(self, most: int) -> bool:
        """Apply up to *most* entries; return whether there are more."""

    # -- a step

    def step(self) -> float:
        """Do all that is due; returns the time of the next call, in seconds of the clock."""
        now = self.around.clock()
        if self.failure is not None:
            return now + self.settings.heartbeat_s
        self.take_queue()
        due = self.election_tick(now)
        if self.state == RaftState.LEADER:
            self.advance_commit()
            self._adopt()
            self.transfer_if_unable_to_write()
            self.handover_tick(now)
        if self.apply_committed(APPLY_AT_ONCE_MAX):
            self.around.wake()
        if self.state == RaftState.LEADER:
            due = min(due, self.replicate(now))
            self.resend_pieces(now)
        self.read_tick(now)
        self._write(now)
        self.mark_committed(now)
        self.compact(now)
        return min(due, self._time_limits(now))

    def _write(self, now: float) -> None:
        """Pass all unsaved data to the storage thread, as one write with one sync."""
        if self.is_stuck(self.name) and not self._has_warned:
            self._has_warned = True
            log.warning("a write to the log does not end: check whether the disk hangs")
        if self.writing_since < math.inf or not self.journal.dirty or now < self._retry_at:
            return
        self.writing_since = now
        sequence, records = self.journal.take()

        def done(result: Exception | None) -> None:
            self._written(sequence, result)

        self.around.disk.submit(lambda: self.storage.append(records), done)

    def _written(self, sequence: int, result: Exception | None) -> None:
        self.writing_since, self._has_warned = math.inf, False
        if result is None:
            self.disk_full = False
            self.journal.synced(sequence)
            for message in self.release_held():
                self._handle(self.name, message)
        elif isinstance(result, OSError) and result.errno in FULL | SCARCE:
            self.disk_full = result.errno in FULL
            self._retry_at = self.around.clock() + self.settings.disk_retry_s
        else:
            self.fail(
                StorageDamaged(
                    f"the disk under server {self.name} failed: {result}",
                    remedy="check the disk, then start the server again",
                )
            )
        self.around.wake()

    def _time_limits(self, now: float) -> float:
        """Answer requests whose timeout has expired; returns when to check again."""
        self._drop_done()
        while self._waiting and self._waiting[0].deadline <= now:
            late = self._waiting.popleft()
            late.finish(None, Unknown("not confirmed in time: the change may still be made"))
        later = now + self.settings.answer_within_s
        if self._waiting:
            later = min(later, self._waiting[0].deadline)
        if self.reads_waiting:
            later = min(later, now + self.settings.heartbeat_s)
        if self.disk_full:
            later = min(later, max(now, self._retry_at))
        return later

    def _drop_done(self) -> None:
        while self._waiting and self._waiting[0].done:
            self._waiting.popleft()

    def leader_lost(self, was_leading: bool) -> None:  # noqa: FBT001 - a fact, not a switch
        """Answer all requests that wait for this server as leader."""
        if was_leading:
            self.progress = {}
            self.abandon()
            self.fail_reads()
            self.members_changed()  # a follower tries all addresses of an awaited server

    # -- members

    def config_agreed(self, index: int, config: Configuration) -> None:
        """A configuration was committed: tell removed members, or stop if this is one."""
        if self.state == RaftState.LEADER:
            for name in set(self.config_before(index)) - set(config) - {self.name}:
                self.tell_removed(name)
            if self.name not in self.voters:
                self.become_follower(self.term)
        was = self.config_before(index).get(self.name)
        out = self.name not in config and index == self.config_index
        # A new server that catches up reads old configurations without it, or without a former
        # server of its name.
        if out and was is not None and was.identity == self.identity:
            self._leave()

    def on_removed(self, peer: str, message: Removed) -> None:
        """The leader reports that this server was removed."""
        news = message.term >= self.term and message.index >= self.config_index
        # A server that waits to be added also receives news about the former owner of its name.
        # Nobody can remove the only member: the sender has been recovered too.
        if news and peer != self.name and self.config.keys() - {self.name}:
            self._leave()

    def on_stranger(self, message: Stranger) -> None:
        """The leader knows another folder under this server's name: this one lacks its votes."""
        if message.identity not in {"", self.identity}:
            return  # it is for another machine with this name
        if message.term >= self.term and self.config:
            self.fail(
                NotMember(
                    f"the cluster knows server {self.name} with another data folder",
                    remedy=(
                        "restore that folder; or start this server with `join` and run "
                        f"`orbctl server replace {self.name} {self.name}=HOST`"
                    ),
                )
            )

    def _adopt(self) -> None:
        """Record a member's folder identity and its current addresses in the log, once known."""
        config = self.newly_known() or self.with_moves(self.around.moved())
        if config is not None and self.commit_index >= max(self.term_start, self.config_index):
            with contextlib.suppress(OrbError):
                self.propose_config(config, lambda _result, _error: None)

    def _leave(self) -> None:
        self.removed = True
        self.fail(
            NotMember(
                f"server {self.name} was removed from the cluster",
                remedy="to add it again, empty its folder and start it with `join`",
            )
        )
