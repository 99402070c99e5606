"""Elections: pre-vote, votes, check-quorum, leadership transfer (thesis 3, 4.2.3, 9.6)."""

from typing import Final

from controlplane.raft.core import Core, Phase, Progress, RaftState
from controlplane.raft.messages import PreVote, PreVoteReply, RequestVote, TimeoutNow, Vote
from controlplane.raft.storage import FIRST_INDEX
from orb.errors import Conflict, NotLeader

STALL_S: Final = 0.05
"""A timer that fires this late shows that this process stood still, so others are not to blame."""

SILENCES: Final = 2.0
"""The tolerated silence of a leader is this multiple of its longest recent one, if that exceeds the
setting: on an overloaded machine, a late message does not mean a failure."""

PATIENCE_MAX_S: Final = 1.0
"""The upper limit of that tolerance; a random part is added."""

QUORUM_LOST_AFTER: Final = 2
"""A leader without a majority steps down after this many maximum election timeouts. After one of
them it already answers NoQuorum, and it never commits without a majority."""

DISKS_BEHIND: Final = 2
"""A candidate waits for others' votes this many times as long as its own took to be durable."""

FORGET_PER_S: Final = 0.05
"""By how many seconds the longest recent silence decreases each second."""


class Elections(Core):
    """The part of a server that elects a leader and gives up leadership."""

    def __init__(self) -> None:
        super().__init__()
        self._votes: set[str] = set()
        self._pre_votes: set[str] | None = None
        self._has_waited_after_stall = False
        self._silence = 0.0
        self._led_until = float("-inf")
        """When this server last had a majority as leader; only set after it stepped down."""
        self.heir: str | None = None
        """The server to which this leader transfers leadership."""
        self._heir_until = 0.0
        self._campaign_at = 0.0
        """When this server last asked for votes."""
        self._heir_told_at = 0.0

    def election_tick(self, now: float) -> float:
        """Do what is due; returns the time of the next call, in seconds of the clock."""
        if self.state == RaftState.LEADER:
            return self._check_quorum(now)
        grace = self.grace_for(self.leader)
        late = now - (self.election_at + grace)
        if late < 0:
            return self.election_at + grace
        if self.journal.hard_sequence > self.journal.durable_sequence:
            # The disk is slow: a new term would only add a write to it.
            self.leader = None
            self.election_at = now + self.settings.election_min_s
        elif late > STALL_S and not self._has_waited_after_stall:
            # Messages received while this process stood still have not been processed yet.
            self._has_waited_after_stall = True
            self.election_at = now + 2 * self.settings.heartbeat_s - grace
        else:
            self._pre_campaign()
        return self.election_at + self.grace_for(self.leader)

    def grace_for(self, peer: str | None) -> float:
        """How much longer *peer* may be silent. A process that has ended closes its connections."""
        grace = self.around.grace_s()
        is_there = grace and peer is not None and peer != self.name and self.around.connected(peer)
        return grace if is_there else 0.0

    def reset_election_timer(self) -> None:
        """Restart the election timeout with a new random length (paper 5.2)."""
        spread = self.settings.election_max_s - self.settings.election_min_s
        wait = self._patience() + spread * self.around.rng.random()
        self.election_at = self.around.clock() + wait
        self._has_waited_after_stall = False

    def _patience(self) -> float:
        """The tolerated silence of the leader, in seconds."""
        return max(self.settings.election_min_s, min(SILENCES * self._silence, PATIENCE_MAX_S))

    def note_leader_contact(self) -> None:
        """Record a message of the leader and the silence before it; restart the timeout."""
        now = self.around.clock()
        silent = now - self.leader_heard_at
        if silent < 2 * PATIENCE_MAX_S:
            self._silence = max(silent, self._silence - FORGET_PER_S * silent)
        self.leader_heard_at = now
        self.reset_election_timer()

    def _protected(self) -> bool:
        """Whether a leader seems alive, so that no other may replace it (thesis 4.2.3)."""
        if self.state == RaftState.LEADER:
            return True
        heard = self.around.clock() - self.leader_heard_at
        return self.leader is not None and heard < self._patience() + self.grace_for(self.leader)

    # -- campaigning

    def _pre_campaign(self) -> None:
        self.reset_election_timer()
        self.leader = None
        if not self.may_campaign() or self.disk_full or self.removed:
            return
        if self.state == RaftState.CANDIDATE:
            self.become_follower(self.term)
        # Without permission to lead, no answers are counted; the request still tells what this
        # server has.
        self._pre_votes = {self.name} if self.may_found() else None
        if self._pre_votes is not None and self.majority(self._pre_votes):
            self._campaign(transfer=False)
            return
        ask = PreVote(self.term + 1, self.journal.last_index, self.journal.last_term)
        for peer in self.config:
            if peer != self.name:
                self.send(peer, ask)

    def _campaign(self, *, transfer: bool) -> None:
        self._pre_votes = None
        self._votes = set()
        self.leader = None
        self.reset_election_timer()
        self.set_state(RaftState.CANDIDATE)
        is_first = self.journal.last_index == FIRST_INDEX
        skipped = self.first_terms_skipped if is_first else self.terms_skipped
        self.set_term(self.term + 1 + skipped, self.name)
        self.terms_skipped = 0
        self._campaign_at = self.around.clock()
        ask = RequestVote(self.term, self.journal.last_index, self.journal.last_term, transfer)
        durable = self.journal.hard_sequence
        self.send_when_durable(durable, self.name, Vote(self.term, granted=True))
        for peer in self.voters:
            if peer != self.name:
                self.send_when_durable(durable, peer, ask)

    def become_follower(self, term: int, leader: str | None = None) -> None:
        """Follow in *term*; requests to this server as leader are answered."""
        was_leading = self.state == RaftState.LEADER
        if was_leading:
            self._led_until = self.majority_heard_at()
        if term > self.term:
            self.set_term(term, None)
        self._pre_votes = None
        self._votes = set()
        self.heir = None
        self.leader = leader
        if self.state != RaftState.FOLLOWER:
            self.set_state(RaftState.FOLLOWER)
            self.reset_election_timer()
        self.leader_lost(was_leading)

    # -- answering

    def on_pre_vote(self, peer: str, message: PreVote) -> None:
        """Answer whether this server would vote; changes nothing."""
        self.note_candidate(peer, message)
        granted = (
            message.term > self.term
            and not self.is_refused(message)
            and not self._protected()
            and self.log_is_current(message.last_index, message.last_term)
        )
        self.send(peer, PreVoteReply(self.term, message.term, granted))
        self.tell_removed(peer)

    def on_pre_vote_reply(self, peer: str, message: PreVoteReply) -> None:
        """Count the servers that would vote; start an election with a majority."""
        if message.term > self.term:
            self.become_follower(message.term)
        elif self._pre_votes is not None and message.granted and message.asked == self.term + 1:
            self._pre_votes.add(peer)
            if self.majority(self._pre_votes):
                self._campaign(transfer=False)

    def on_request_vote(self, peer: str, message: RequestVote) -> None:
        """Vote at most once per term, durably, and only for a log that is at least as new."""
        self.note_candidate(peer, message)
        if message.term > self.term:
            if self._protected() and not message.transfer:
                return
            self.become_follower(message.term)
        granted = (
            message.term == self.term
            and not self.is_refused(message)
            and self.state == RaftState.FOLLOWER
            and self.voted_for in {None, peer}
            and self.log_is_current(message.last_index, message.last_term)
        )
        if granted:
            if self.voted_for is None:
                self.set_term(self.term, peer)
            self.reset_election_timer()
        durable = self.journal.hard_sequence
        self.send_when_durable(durable, peer, Vote(self.term, granted))

    def on_vote(self, peer: str, message: Vote) -> None:
        """Count each vote once, and only in its term."""
        if message.term > self.term:
            self.become_follower(message.term)
        elif self.state == RaftState.CANDIDATE and message.term == self.term and message.granted:
            self._votes.add(peer)
            if peer == self.name:
                # The disks of the others may need as long, after a write that is in progress.
                self.reset_election_timer()
                took = self.around.clock() - self._campaign_at
                self.election_at += DISKS_BEHIND * took
            if self.majority(self._votes):
                self.become_leader()

    # -- letting go

    def majority_heard_at(self) -> float:
        """When this server was last in contact with a majority: as leader by the answers, else by a
        message of the leader. Its state may be that old."""
        if self.state != RaftState.LEADER:
            return max(self.leader_heard_at, self._led_until)
        heard = {name: one.heard_at for name, one in self.progress.items()}
        heard[self.name] = self.around.clock()
        times = sorted(heard.get(name, float("-inf")) for name in self.voters)
        return times[(len(times) - 1) // 2]

    def heard_recently(self, within: float) -> set[str]:
        """The servers that answered this leader within *within* seconds, including itself."""
        since = self.around.clock() - within
        heard = {name for name, one in self.progress.items() if one.heard_at >= since}
        return heard | {self.name}

    def answering(self, timeouts: int = 1) -> set[str]:
        """The servers that answered this leader within so many election timeouts and their grace,
        including itself."""
        since = self.around.clock() - timeouts * self.settings.election_max_s
        progress = self.progress.items()
        heard = {name for name, one in progress if one.heard_at >= since - self.grace_for(name)}
        return heard | {self.name}

    def is_late(self, name: str) -> bool:
        """Whether a follower of this leader has been silent for an election timeout."""
        heard = self.heard_recently(self.settings.election_max_s)
        return name in self.progress and name not in heard

    def _check_quorum(self, now: float) -> float:
        """Step down without a majority (thesis 6.2), so that clients find another leader."""
        window = QUORUM_LOST_AFTER * self.settings.election_max_s
        if not self.majority(self.answering(QUORUM_LOST_AFTER)):
            self.become_follower(self.term)
            return self.election_at
        times = (one.heard_at for name, one in self.progress.items() if name in self.voters)
        return max(now + self.settings.heartbeat_s, min(times, default=now) + window)

    def on_timeout_now(self, peer: str, message: TimeoutNow) -> None:
        """Start an election without a pre-vote, as the leader requested (thesis 3.10)."""
        wanted = message.term == self.term and peer == self.leader
        if wanted and self.may_campaign() and not self.disk_full:
            self._campaign(transfer=True)

    def take_over(self) -> None:
        """Start an election although the leader lives, as if it had asked for that. This server
        loses if it lacks entries; then any server may win the next one."""
        if self.leader is not None and self.state == RaftState.FOLLOWER and not self.removed:
            self.on_timeout_now(self.leader, TimeoutNow(self.term))
            self.around.wake()

    def transfer_to(self, peer: str) -> None:
        """Transfer leadership to *peer*; new commands are refused until it leads or for a while.

        Raises NotLeader, or Conflict if *peer* cannot lead.
        """
        if self.state != RaftState.LEADER:
            raise NotLeader(self.leader)
        if peer not in self.progress or peer not in self.voters:
            raise Conflict(f"{peer} is not another voting server of this cluster")
        if self.progress[peer].disk_full:
            raise Conflict(f"the disk under server {peer} is full: it cannot lead")
        self.heir = peer
        self._heir_until = self.around.clock() + self.settings.election_max_s
        self._heir_told_at = float("-inf")
        self.around.wake()

    def transfer_if_unable_to_write(self) -> None:
        """If the disk is full or hangs, transfer leadership to a server that can write, if it
        would win. This server cannot shorten its log, and maybe not read its snapshot.

        This server cannot make its vote durable, so the others must be a majority without it.
        """
        if not (self.disk_full or self.is_stuck(self.name)) or self.heir is not None:
            return
        heard = self.heard_recently(self.settings.election_min_s)
        able = [
            name
            for name, one in self.progress.items()
            if name in self.voters and name in heard and self._can_write(one)
        ]
        if self.majority(set(able)):
            self.transfer_to(max(able, key=lambda name: self.progress[name].match))

    def _can_write(self, follower: Progress) -> bool:
        """Disks may hang together: a follower must have stored more than this leader, unless it
        waits for a snapshot."""
        if follower.disk_full:
            return False
        if self.disk_full:
            return follower.match > 0
        return follower.match > self.journal.durable_index or follower.phase is Phase.SNAPSHOT

    def handover_tick(self, now: float) -> None:
        """Request the election once the successor has all entries and all requests here are
        answered, unless the disk hangs; continue to lead if it does not take over."""
        if self.heir is None:
            return
        progress = self.progress.get(self.heir)
        if progress is None or now >= self._heir_until:
            self.heir = None
        elif (
            progress.match == self.journal.last_index
            and (self.last_applied == progress.match or self.is_stuck(self.name))
            and now - self._heir_told_at >= self.settings.heartbeat_s
        ):
            self._heir_told_at = now
            self.send(self.heir, TimeoutNow(self.term))
