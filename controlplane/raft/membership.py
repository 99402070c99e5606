"""Changes of the members: through the log, one server at a time (thesis 4.1 and 4.2)."""

from collections.abc import Mapping
from itertools import takewhile

from controlplane.raft.core import Core, Kind, Phase, Progress, RaftState
from controlplane.raft.messages import (
    AppendReply,
    Message,
    PreVoteReply,
    Removed,
    SnapshotReply,
    Stranger,
    Vote,
)
from controlplane.raft.settings import LEARNER_LAG_ENTRIES_MAX, MEMBERS_MAX
from controlplane.raft.snapshots import (
    Configuration,
    MemberRecord,
    decode_config,
    encode_config,
)
from orb.errors import Conflict, NotFound, NotLeader, Unavailable


class Membership(Core):
    """The part of a server that knows the members and changes them safely."""

    def __init__(self) -> None:
        super().__init__()
        self._configs: list[tuple[int, Configuration]] = [(0, {})]
        self._voters: list[str] = []
        self._unknown: list[str] = []
        self._identities: dict[str, str] = {}

    @property
    def config(self) -> Configuration:
        """The members: the newest configuration in the log, committed or not (thesis 4.1)."""
        return self._configs[-1][1]

    @property
    def voters(self) -> list[str]:
        """The names of the members that vote, sorted."""
        return self._voters

    @property
    def config_index(self) -> int:
        """The index of the entry that made the newest configuration."""
        return self._configs[-1][0]

    def config_at(self, index: int) -> Configuration:
        """The configuration in force at *index*, for a snapshot that ends there."""
        return next(config for at, config in reversed(self._configs) if at <= index)

    def config_before(self, index: int) -> Configuration:
        """The configuration that the one at *index* replaced."""
        return next((config for at, config in reversed(self._configs) if at < index), {})

    def start_config(self, index: int, config: Configuration) -> None:
        """Start with the configuration of the snapshot or first start, and changes in the log."""
        self._configs = [(index, dict(config))]
        for command, at, _ in self.journal[1:]:
            if at > index and command[0] == Kind.MEMBERSHIP:
                self._configs.append((at, decode_config(command[1:])))
        self._config_changed()

    def last_config_alone(self) -> int:
        """The index of the last former configuration in which only this server voted; 0 if none.

        It is committed, or no other would follow it. A server that knows this from its start does
        not take the log of the cluster that it has left by `recover`.
        """
        for index, config in reversed(self._configs[:-1]):
            if [name for name, member in config.items() if member.votes] == [self.name]:
                return index
        return 0

    def config_added(self, index: int, command: bytes) -> None:
        """A configuration was appended to the log at *index*, and applies at once."""
        self._configs.append((index, decode_config(command[1:])))
        self._config_changed()

    def configs_dropped_from(self, index: int) -> None:
        """The log was truncated at *index*: return to the previous configuration."""
        while self._configs[-1][0] >= index:
            self._configs.pop()
        self._config_changed()

    def config_restored(self, index: int, config: Configuration) -> None:
        """A snapshot up to *index* contained its configuration."""
        newer = [pair for pair in self._configs if pair[0] > index]
        self._configs = [(index, dict(config)), *newer]
        self._config_changed()

    def forget_configs_before(self, index: int) -> None:
        """A snapshot up to *index* is durable: drop older configurations."""
        if len(self._configs) > 1 and self._configs[1][0] <= index:
            while len(self._configs) > 1 and self._configs[1][0] <= index:
                self._configs.pop(0)
            self.members_changed()

    @property
    def known(self) -> Configuration:
        """The members, and those removed since the last snapshot, which must still be told."""
        known: dict[str, MemberRecord] = {}
        for _, config in self._configs:
            known.update(config)
        return known

    def _config_changed(self) -> None:
        self._voters = sorted(name for name, member in self.config.items() if member.votes)
        self._unknown = [name for name, member in self.config.items() if not member.identity]
        for name in list(self._identities):
            if name not in self.config or self.is_awaited(name):
                del self._identities[name]  # the next server with this name has another folder
        self.members_changed()
        if self.state == RaftState.LEADER:
            self.meet_followers()

    def meet_followers(self) -> None:
        """Keep a progress record for every other member, and no others."""
        now = self.around.clock()
        for name in self.config:
            if name != self.name and name not in self.progress:
                self.progress[name] = Progress(
                    next=self.journal.last_index + 1, heard_at=now, first_round=self.read_round
                )
        for name in set(self.progress) - set(self.config):
            del self.progress[name]

    def is_awaited(self, name: str) -> bool:
        """Whether a server was added, but has not answered yet. Only its address tells it from a
        removed one with its name."""
        member = self.config.get(name)
        return member is not None and not member.votes and not member.identity

    def has_known_folder(self, peer: str, identity: str, message: Message) -> bool:
        """Whether *peer* still has its known folder. A server with an empty one has lost its votes
        and entries, and may neither vote nor count (the paper assumes stable storage)."""
        member = self.config.get(peer)
        if member is None:
            return True
        is_unproven = self.is_awaited(peer) and identity != self._identities.get(peer)
        if is_unproven and not self._answers_at_added_address(peer, message):
            return not isinstance(message, AppendReply | SnapshotReply) or message.term > self.term
        self._identities[peer] = identity
        if member.identity in {"", identity}:
            return True
        if self.state == RaftState.LEADER:
            self.send(peer, Stranger(self.term, identity))
        return not isinstance(message, Vote | PreVoteReply | AppendReply | SnapshotReply)

    def _answers_at_added_address(self, peer: str, message: Message) -> bool:
        """A predecessor that has hung answers what was sent before its removal. That has an earlier
        round, because a barrier precedes each addition."""
        progress = self.progress.get(peer)
        if progress is None or not isinstance(message, AppendReply):
            return False
        return message.term == self.term and message.round >= progress.first_round

    def has_lost_folder(self, name: str) -> bool:
        """Whether a member answers with another folder than its known one."""
        known, said = self.config[name].identity, self._identities.get(name, "")
        return name != self.name and bool(known and said) and known != said

    def newly_known(self) -> Configuration | None:
        """The configuration with the identity of a member that connected for the first time."""
        for name in self._unknown:
            identity = self.identity if name == self.name else self._identities.get(name)
            if identity:
                return {**self.config, name: self.config[name]._replace(identity=identity)}
        return None

    def with_moves(self, moved: Mapping[str, tuple[str, str]]) -> Configuration | None:
        """The configuration with a member's new addresses, for servers and for clients."""
        for name, (address, client) in moved.items():
            member = self.config.get(name)
            if member is not None:
                now = member._replace(address=address, client=client or member.client)
                if now != member:
                    return {**self.config, name: now}
        return None

    def tell_removed(self, peer: str) -> None:
        """If this server leads and *peer* was removed, tell *peer*."""
        agreed = self.config_index <= self.commit_index
        if self.state == RaftState.LEADER and agreed and peer not in self.config:
            self.send(peer, Removed(self.term, self.config_index))

    def change(self, config: Configuration) -> bytes:
        """Return the command that makes *config* the configuration.

        Raises NotLeader, Unavailable while another change is under way, Conflict if this one is
        unsafe.
        """
        if self.state != RaftState.LEADER:
            raise NotLeader(self.leader)
        if self.commit_index < max(self.term_start, self.config_index):
            raise Unavailable(
                "another change of the servers is in progress", remedy="try again in a moment"
            )
        now = self.config
        touched = [name for name in {**now, **config} if now.get(name) != config.get(name)]
        if len(touched) != 1:
            raise Conflict(f"a change touches one server, not {len(touched)}")
        if len(config) > MEMBERS_MAX:
            raise Conflict(f"a cluster has at most {MEMBERS_MAX} servers")
        self._check_healthy([name for name, member in config.items() if member.votes])
        return bytes([Kind.MEMBERSHIP]) + encode_config(config)

    def _check_healthy(self, voters: list[str]) -> None:
        """Raise Conflict if the change would leave no majority of servers that answer and can
        write; Unavailable while that is not known yet."""
        if not voters:
            raise Conflict(
                "the last voting server cannot be removed",
                remedy="first add another one under another name: `orbctl server add`",
            )
        heard = self.heard_recently(self.settings.election_min_s) & set(voters)
        new = {name for name in heard if name != self.name and not self.progress[name].answered}
        full = {name for name in heard - new if self.is_full(name)}
        able = heard - new - full
        behind = {name for name in able if self.needs_snapshot(name)}
        if 2 * len(able - behind) > len(voters):
            return
        if 2 * len(able) > len(voters):  # only the end of a transfer shows that it has room
            raise Unavailable(
                f"a majority would need {', '.join(sorted(behind))}, which has not caught up",
                remedy="try again once it has received the state",
            )
        lately = self.heard_recently(self.settings.answer_within_s) & set(voters)
        silent = {name for name in lately - heard if self._may_be_busy(name)}
        awaited = new | {name for name in silent if not self.is_full(name)}
        if 2 * len(able | awaited) > len(voters):  # they may be busy, or this leader is new
            raise Unavailable(
                f"a majority would need {', '.join(sorted(awaited))}, which does not answer now",
                remedy="try again in a moment",
            )
        raise Conflict(
            f"only {len(able)} of the {len(voters)} voting servers would answer and have "
            f"free disk space{_named(full)}",
            remedy=(
                "start the others, free disk space, or first remove servers that no longer exist"
            ),
        )

    def _may_be_busy(self, name: str) -> bool:
        """Whether a silent server has shown this leader that it runs."""
        return self.progress[name].answered or self.around.connected(name)

    def needs_snapshot(self, name: str) -> bool:
        """Whether this leader must send the state to a server before any further entry."""
        return name in self.progress and self.progress[name].phase is Phase.SNAPSHOT

    def is_full(self, name: str) -> bool:
        """Whether a server's disk is full, as far as this leader knows."""
        return self.disk_full if name == self.name else self.progress[name].disk_full

    def may_campaign(self) -> bool:
        """Whether this server votes, or did before an uncommitted change (thesis 4.2.2)."""
        if self.name in self._voters:
            return True
        before = self.config_before(self.config_index).get(self.name)
        return self.config_index > self.commit_index and before is not None and before.votes

    def with_learner(self, name: str, address: str, client: str = "") -> Configuration:
        """The configuration with *name* as a learner. Raises Conflict if it is a member."""
        if name in self.config:
            raise Conflict(f"{name} is already a member", remedy="remove it first")
        return {**self.config, name: MemberRecord(address, votes=False, client=client)}

    def with_voter(self, name: str) -> Configuration:
        """The configuration with the learner *name* voting.

        Raises NotLeader, NotFound, or Conflict while it has not caught up.
        """
        if self.state != RaftState.LEADER:
            raise NotLeader(self.leader)
        if name not in self.config:
            raise NotFound(f"{name} is not a member of this cluster", remedy="add it first")
        if self.config[name].votes:
            raise Conflict(f"{name} already has a vote")
        progress = self.progress.get(name)
        silent = self.around.clock() - self.settings.election_min_s
        if progress is None or progress.match == 0 or progress.heard_at < silent:
            raise Conflict(f"{name} does not answer", remedy="start it, or wait until it answers")
        behind = self.behind(name)
        if behind is None:
            raise Conflict(
                f"{name} has not stored the data yet",
                remedy="wait; if that lasts, check its free disk space",
            )
        if behind > LEARNER_LAG_ENTRIES_MAX:
            raise Conflict(f"{name} is {behind} entries behind", remedy="wait until it caught up")
        return {**self.config, name: self.config[name]._replace(votes=True)}

    def behind(self, name: str) -> int | None:
        """How many entries a member lacks; None if this server does not know.

        Also None for a learner whose small number would pass for having caught up: a few entries
        can be all the data of a cluster.
        """
        progress = self.progress.get(name)
        if progress is None or not progress.match:
            return None
        count = self.journal.last_index - progress.match
        if self.config[name].votes or count > LEARNER_LAG_ENTRIES_MAX:
            return count
        takes_entries = progress.phase is not Phase.SNAPSHOT and not progress.disk_full
        return count if takes_entries and progress.match >= self._added_at(name) else None

    def _added_at(self, name: str) -> int:
        """The index since which a member is in all configurations that are still known."""
        return min(at for at, _ in takewhile(lambda one: name in one[1], reversed(self._configs)))

    def without(self, name: str) -> Configuration:
        """The configuration without *name*. Raises NotFound, or Conflict if it is unsafe."""
        if name not in self.config:
            raise NotFound(f"{name} is not a member of this cluster")
        return {key: value for key, value in self.config.items() if key != name}


def _named(full: set[str]) -> str:
    return f" (full: {', '.join(sorted(full))})" if full else ""
