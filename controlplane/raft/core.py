"""The state that the parts of the protocol share (figure 2 of the paper), and how they send.

pysyncobj's SyncObj holds the state; `controlplane.raft.syncobj` maps these names to it. Nothing
here reads a clock, a random number or a disk directly: all of them are arguments.
"""

import math
import random
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final, Protocol

from controlplane.raft.journal import Journal
from controlplane.raft.log import StateMachine
from controlplane.raft.messages import AppendReply, Message, PreVote, RequestVote, Vote
from controlplane.raft.settings import RaftSettings
from controlplane.raft.snapshots import Configuration, SnapshotInfo
from controlplane.raft.storage import Storage
from orb.errors import OrbError

HELD_MAX: Final = 1_024
"""Messages that wait for the disk; at the limit the oldest are dropped, which Raft allows."""

Answer = Callable[[bytes | None, OrbError | None], None]
"""Called once, with the result or the error."""


class RaftState(IntEnum):
    """The role of a server, with pysyncobj's numbers."""

    FOLLOWER = 0
    CANDIDATE = 1
    LEADER = 2


class Kind(IntEnum):
    """The first byte of a command in the log; pysyncobj's numbers."""

    REGULAR = 0
    NO_OP = 1
    MEMBERSHIP = 2


class Worker(Protocol):
    """Runs slow work elsewhere, in order; calls *done* on the event loop."""

    def submit[T](self, work: Callable[[], T], done: Callable[[T | Exception], None]) -> None:
        """Run *work* and pass its result or exception to *done*."""
        ...


@dataclass(slots=True)
class Surroundings:
    """The environment of a server; the simulation passes another one than production."""

    clock: Callable[[], float]
    """Seconds, monotonic."""
    rng: random.Random
    send: Callable[[str, Message], None]
    """Try to send; loss is allowed, blocking is not."""
    connected: Callable[[str], bool]
    wake: Callable[[], None]
    """Schedule a call of `step`."""
    members: Callable[[Configuration], None]
    """Called with new members: connect to them, and refuse all others."""
    disk: Worker
    bulk: Worker
    """The worker for snapshots, so that these never delay a sync of the log."""
    moved: Callable[[], Mapping[str, tuple[str, str]]] = dict
    """Members whose real addresses, for servers and for clients, differ from the agreed ones."""
    expected_by: Callable[[str], str] = lambda _peer: ""
    """The identity of this server's folder in the log of another server; empty if unknown."""
    grace_s: Callable[[], float] = float
    """How much longer a connected server may be silent, because other work can hold it up."""


class Phase(IntEnum):
    """How a leader talks to one follower (as in etcd's raft)."""

    PROBE = 1
    """One append at a time, until the last common entry is known."""
    REPLICATE = 2
    """Several appends in flight."""
    SNAPSHOT = 3
    """The log no longer contains the entries that the follower needs."""


@dataclass(slots=True)
class Progress:
    """A leader's record of one follower."""

    next: int
    match: int = 0
    phase: Phase = Phase.PROBE
    inflight: deque[int] = field(default_factory=deque)
    """The last index of each append in flight."""
    probe_after: float = 0.0
    """No second probe before this time, unless an answer arrives."""
    sent_at: float = 0.0
    heard_at: float = 0.0
    """When the follower last answered; initially the start of this leader, so that it has time."""
    answered: bool = False
    """Whether the follower has answered this leader."""
    disk_full: bool = False
    """Whether the follower reports a full disk."""
    owes_since: float = math.inf
    """Since when the follower answers, but stores none of the entries that it lacks."""
    first_round: int = 0
    """The read round in which this leader began to send to the follower."""
    round: int = 0
    """The newest read round that the follower has acknowledged."""
    snapshot: SnapshotInfo | None = None
    sent_snapshot: int = 0
    """The index of the snapshot that the last piece was of. A silent follower may be installing
    it, also after a newer one has replaced it in *snapshot*."""
    offset: int = 0
    chunk_after: float = 0.0
    """When the current piece of a snapshot is sent again."""


class Core(ABC):
    """The state of a server, and the operations that every part of the protocol uses."""

    name: str
    term: int
    voted_for: str | None
    state: int
    leader: str | None
    commit_index: int
    last_applied: int
    journal: Journal
    identity: str
    """The identity of this server's data folder; only `recover` changes it."""
    settings: RaftSettings
    around: Surroundings
    machine: StateMachine
    storage: Storage
    snapshot: SnapshotInfo | None
    failure: OrbError | None
    """Set when this server can no longer take part safely; its owner then stops it."""

    def __init__(self) -> None:
        self.leader_heard_at = float("-inf")
        self.election_at = 0.0
        self.progress: dict[str, Progress] = {}
        self.read_round = 0
        """Incremented by each barrier; heartbeats carry it (thesis 6.4)."""
        self.disk_full = False
        self.writing_since = math.inf
        """When the write to the log began that is in progress."""
        self.agreed_alone = 0
        """The last entry that this server found at its start and had agreed on alone."""
        self.terms_skipped = 0
        """How many terms the next election of this server skips."""
        self.first_terms_skipped = 0
        """The same for an election with an empty log, which founds a cluster."""
        self.lacks_room = False
        """Whether there is no room for the snapshot that the leader sends."""
        self.removed = False
        self.term_start = 0
        """The index of the no-op of this leader's term."""
        self._held: deque[tuple[int, str, Message]] = deque(maxlen=HELD_MAX)
        self.failure = None

    @property
    def takes_nothing(self) -> bool:
        """Whether the disk has no room for the log, or for the snapshot that must come first."""
        return self.disk_full or self.lacks_room

    # -- members: controlplane.raft.membership

    @property
    @abstractmethod
    def config(self) -> Configuration:
        """The members: the newest configuration in the log, committed or not (thesis 4.1)."""

    @property
    @abstractmethod
    def config_index(self) -> int:
        """The index of the entry that made the newest configuration."""

    @property
    @abstractmethod
    def voters(self) -> list[str]:
        """The names of the members that vote, sorted."""

    @property
    @abstractmethod
    def known(self) -> Configuration:
        """The members, and those removed since the last snapshot."""

    @abstractmethod
    def note_leader_contact(self) -> None:
        """Record a message of the leader, and restart the election timeout."""

    @abstractmethod
    def may_campaign(self) -> bool:
        """Whether this server may ask for votes."""

    @abstractmethod
    def heard_recently(self, within: float) -> set[str]:
        """The servers that answered this leader within *within* seconds, including itself."""

    @abstractmethod
    def tell_removed(self, peer: str) -> None:
        """If this server leads and *peer* was removed, tell *peer*."""

    @abstractmethod
    def configs_dropped_from(self, index: int) -> None:
        """The log was truncated at *index*: return to the previous configuration."""

    @abstractmethod
    def config_added(self, index: int, command: bytes) -> None:
        """A configuration was appended to the log at *index*."""

    @abstractmethod
    def config_restored(self, index: int, config: Configuration) -> None:
        """A snapshot up to *index* contained its configuration."""

    @abstractmethod
    def members_changed(self) -> None:
        """Tell pysyncobj and the transport the new members."""

    # -- the beginning of a cluster: controlplane.raft.founding

    @abstractmethod
    def may_found(self) -> bool:
        """Whether a server with an empty log may become leader, as far as this one knows."""

    @abstractmethod
    def note_candidate(self, peer: str, message: PreVote | RequestVote) -> None:
        """Learn from a vote request whether *peer* has data."""

    @abstractmethod
    def is_refused(self, message: PreVote | RequestVote) -> bool:
        """Whether a candidate must not lead because it would start a second cluster."""

    # -- leadership: controlplane.raft.elections

    @abstractmethod
    def become_follower(self, term: int, leader: str | None = None) -> None:
        """Follow in *term*; all waiting requests are answered (paper 5.1)."""

    @abstractmethod
    def reset_election_timer(self) -> None:
        """Restart the election timeout with a new random length (paper 5.2)."""

    @abstractmethod
    def set_term(self, term: int, vote: str | None) -> None:
        """Store term and vote (pysyncobj's own method, which writes to the journal)."""

    @abstractmethod
    def set_state(self, state: RaftState) -> None:
        """Become *state* (pysyncobj's own method)."""

    @abstractmethod
    def become_leader(self) -> None:
        """Start to lead: pysyncobj's own method appends the no-op of the new term (thesis 6.4)."""

    @abstractmethod
    def follow(self, peer: str, term: int) -> None:
        """*peer* leads in *term* (controlplane.raft.replication)."""

    # -- snapshots: controlplane.raft.install

    @abstractmethod
    def start_snapshot_to(self, peer: str, progress: Progress) -> None:
        """Send *peer* a snapshot, because the log no longer contains what it needs."""

    @abstractmethod
    def leader_lost(self, was_leading: bool) -> None:  # noqa: FBT001 - a fact, not a switch
        """Answer all requests that wait for the former leader."""

    # -- small verbs

    def majority(self, names: Mapping[str, bool] | set[str]) -> bool:
        """Whether *names* hold more than half of the voters."""
        voters = self.voters
        return 2 * sum(name in names for name in voters) > len(voters)

    def is_stuck(self, name: str) -> bool:
        """Whether a server has needed longer for a write than any request waits. Only the leader
        knows this of others."""
        since = self.writing_since if name == self.name else math.inf
        if name in self.progress:
            since = self.progress[name].owes_since
        return self.around.clock() - since > self.settings.answer_within_s

    def log_is_current(self, last_index: int, last_term: int) -> bool:
        """Whether a log with this last entry is at least as new as ours (paper 5.4.1)."""
        return (last_term, last_index) >= (self.journal.last_term, self.journal.last_index)

    def send(self, peer: str, message: Message) -> None:
        """Send now; for messages that do not depend on unsynced writes."""
        self.around.send(peer, message)

    def send_when_durable(self, sequence: int, peer: str, message: Message) -> None:
        """Send once write *sequence* of the journal is on disk; *peer* may be this server."""
        if sequence <= self.journal.durable_sequence and peer != self.name:
            self.around.send(peer, message)
        else:
            self._held.append((sequence, peer, message))

    def release_held(self) -> list[Message]:
        """Send the messages that waited for the disk; returns those to this server itself."""
        own: list[Message] = []
        later: deque[tuple[int, str, Message]] = deque(maxlen=HELD_MAX)
        for sequence, peer, message in self._held:
            if sequence > self.journal.durable_sequence:
                later.append((sequence, peer, message))
            elif isinstance(message, Vote | AppendReply) and message.term < self.term:
                continue
            elif peer == self.name:
                own.append(message)
            else:
                self.around.send(peer, message)
        self._held = later
        return own

    def fail(self, error: OrbError) -> None:
        """Stop taking part, because going on could break a guarantee."""
        if self.failure is None:
            self.failure = error
        self.around.wake()
