"""Describes a Raft server and the other members, as that server sees them."""

import asyncio
import math
from typing import Final

from controlplane.raft.core import RaftState
from controlplane.raft.disk import FolderDisk
from controlplane.raft.log import Beginning, CanRead, Cut, LogStatus, Member, Role, Software
from controlplane.raft.messages import Hello
from controlplane.raft.missing_links import MissingLinks
from controlplane.raft.server import Server
from controlplane.raft.transport import PeerTransport
from orb.ids import ServerName

CAMPAIGNS_UNHEARD: Final = 2
"""Without a leader, a server that answers none of this many elections counts as unhealthy."""

FOUNDERS_WITHIN_S: Final = 3.0
"""The servers of a new cluster start together; missing ones are only reported after this time."""


class Observer:
    """The part of `ClusterLog` that only reads."""

    def __init__(
        self, server: Server, transport: PeerTransport, disk: FolderDisk, can_read: CanRead
    ) -> None:
        self._server = server
        self._transport = transport
        self._disk = disk
        self._can_read = can_read
        self._loop = asyncio.get_running_loop()
        self._opened_at = self._loop.time()
        self._heard: dict[str, float] = {}
        self._links = MissingLinks()

    def status(self) -> LogStatus:
        """The current status, as this server sees it."""
        server = self._server
        return LogStatus(
            role=self._role(),
            leader=ServerName(server.leader) if server.leader is not None else None,
            term=server.term,
            committed=server.commit_index,
            applied=server.last_applied,
            quorum=self._quorum(),
            members=[self._member(name) for name in sorted(server.config)],
            disk_full=server.takes_nothing,
            silent_s=self._silence(),
            snapshot_trouble=server.snapshot_trouble,
            beginning=self._beginning(),
            last=(server.journal.last_term, server.journal.last_index),
            claimed_by=self._claimed_by(),
            rivals=self._rivals(),
            is_displaced=self._disk.is_displaced,
            grace_s=server.around.grace_s(),
        )

    def _summary(self) -> tuple[object, ...]:
        """The values whose change is news for those who watch the status."""
        server = self._server
        return (
            server.state,
            server.leader,
            server.term,
            server.commit_index,
            server.last_applied,
            server.config_index,
            server.heir,
            self._quorum(),
            server.takes_nothing,
            tuple(self._healthy(name) for name in server.config),
            [name for name, one in server.progress.items() if one.disk_full],
            tuple(self._software(name) for name in server.config),
            self._beginning(),
            self._claimed_by(),
            self._rivals(),
            [self._unreached_by(name) for name in server.config],
        )

    def _role(self) -> Role:
        server = self._server
        if server.state == RaftState.LEADER:
            return Role.LEADER
        if server.name not in server.voters:
            return Role.LEARNER
        return Role.CANDIDATE if server.state == RaftState.CANDIDATE else Role.FOLLOWER

    def _quorum(self) -> bool:
        server, window = self._server, self._server.settings.election_max_s
        if server.state == RaftState.LEADER:
            return server.majority(server.answering())
        heard = self._loop.time() - max(server.leader_heard_at, server.arriving_at)
        return server.leader is not None and heard < window + server.grace_for(server.leader)

    def _silence(self) -> float:
        """The possible age of this server's state, in seconds; see `LogStatus.silent_s`."""
        return self._loop.time() - max(self._server.majority_heard_at(), self._opened_at)

    def _beginning(self) -> Beginning | None:
        """Why this server, which has no data, may not found a cluster yet."""
        server = self._server
        if server.leader is not None or server.may_found():
            return None
        if self._loop.time() - self._opened_at < FOUNDERS_WITHIN_S and not server.holders():
            return None
        missing = tuple(ServerName(name) for name in server.founders_missing())
        return Beginning(missing, tuple(ServerName(name) for name in server.holders()))

    def _claimed_by(self) -> tuple[ServerName, ...]:
        if len(self._server.config) > 1 or self._server.state != RaftState.LEADER:
            return ()
        return tuple(map(ServerName, self._transport.claims.claimants(self._loop.time())))

    def _rivals(self) -> tuple[ServerName, ...]:
        transport, config = self._transport, self._server.config
        former = (name for name in transport.greetings.dropped_by() if name not in config)
        is_member = self._server.name in config
        return tuple(ServerName(name) for name in former if is_member and transport.connected(name))

    def _unreached_by(self, name: str) -> tuple[ServerName, ...]:
        return tuple(map(ServerName, self._links.unreached_by(name, self._loop.time())))

    def _healthy(self, name: str) -> bool:
        server = self._server
        if name == server.name:
            return True
        if server.has_lost_folder(name):
            return False
        if server.state == RaftState.LEADER:
            return name in server.answering()
        if self._quorum():  # followers do not talk to each other
            return name == server.leader or self._transport.connected(name)
        silence = self._loop.time() - self._heard.get(name, -math.inf)
        return silence < CAMPAIGNS_UNHEARD * server.settings.election_max_s

    def _member(self, name: str) -> Member:
        server = self._server
        address, votes, _, client = server.config[name]
        if name == server.leader:
            role = Role.LEADER
        elif not votes:
            role = Role.LEARNER
        else:
            role = self._role() if name == server.name else Role.FOLLOWER
        progress, software = server.progress.get(name), self._software(name)
        hello = self._hello(name)
        return Member(
            ServerName(name),
            address,
            role,
            self._healthy(name),
            client,
            behind=server.behind(name),
            disk_full=progress.disk_full
            if progress
            else name == server.name and server.takes_nothing,
            is_stuck=server.is_stuck(name),
            needs_snapshot=server.needs_snapshot(name),
            is_late=server.is_late(name),
            software=software,
            too_old=software is not None and not self._can_read(software),
            has_lost_folder=server.has_lost_folder(name)
            and (votes or self._transport.has_empty_namesake(name)),
            cut=self._cut(name),
            certificate_ends=self._transport.certificate_ends(name),
            wrong_dates=self._transport.wrong_dates(name),
            directory=hello.directory if hello else None,
            mesh=hello.mesh if hello else "",
            unreached=self._unreached_by(name),
        )

    def _software(self, name: str) -> Software | None:
        """A member's program; ignores the greeting of another folder with its name."""
        greetings = self._transport.greetings
        if name == self._server.name:
            return greetings.own
        identity = self._server.config[name].identity
        if not identity and greetings.is_of_removed(name):
            return None  # the successor has not greeted yet
        return greetings.software(name, identity)

    def _hello(self, name: str) -> Hello | None:
        if name == self._server.name:
            return self._transport.hello
        return self._transport.greetings.hello_of(name, self._server.config[name].identity)

    def _cut(self, name: str) -> Cut | None:
        if name == self._server.name:
            return self._server.cut
        return self._transport.greetings.cut(name, self._server.config[name].identity)
