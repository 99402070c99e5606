"""The only module that uses pysyncobj 0.3.17: a SyncObj with our protocol, log and transport.

Every private name of pysyncobj that we read, call or replace is in this module, and listed in
ALIASES, CALLED and REPLACED: a test fails when one of them changes. The reasons, and the defects of
the original class, are in docs/adr/0003-pysyncobj.md.
"""

import asyncio
import contextlib
import errno
import random
import shlex
import ssl
from collections.abc import Callable, Iterator, Mapping
from importlib.metadata import version
from operator import attrgetter
from pathlib import Path
from typing import Any, Final

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf
from pysyncobj.node import Node
from pysyncobj.transport import Transport

from controlplane.raft.core import Kind, RaftState, Surroundings
from controlplane.raft.disk import FolderDisk
from controlplane.raft.founding import check_no_copy_inside
from controlplane.raft.greetings import Greetings
from controlplane.raft.journal import Journal
from controlplane.raft.log import FIRST_RELEASE, CanRead, Software, StateMachine
from controlplane.raft.owner import ClusterLog
from controlplane.raft.server import Proposal, Server
from controlplane.raft.settings import APPLY_FOR_S, RaftSettings
from controlplane.raft.snapshots import Configuration, MemberRecord, decode_config
from controlplane.raft.storage import Storage
from controlplane.raft.transport import PeerTransport
from controlplane.raft.worker import ThreadWorker
from orb.errors import (
    InvalidInput,
    NotLeader,
    OrbError,
    StorageFull,
    Unavailable,
    Unknown,
)
from orb.ids import ServerName
from orb.server_names import ServerNames

VERSION: Final = "0.3.17"
"""The only version whose private names are known to match."""

ALIASES: Final = {
    "term": "raftCurrentTerm",
    "voted_for": "votedForNodeId",
    "state": "raftState",
    "commit_index": "raftCommitIndex",
    "last_applied": "raftLastApplied",
    "journal": "raftLog",
}
"""Maps our names for the state in figure 2 to pysyncobj's private attributes."""

CALLED: Final = ("setCurrentTerm", "setState", "onBecomeLeader", "commandsQueue", "raftLeader")
"""Private names of pysyncobj that are used as they are."""

REPLACED: Final = (
    "onMessageReceived",
    "sendAppendEntries",
    "applyLogEntries",
    "doApplyCommand",
    "tryLogCompaction",
    "loadDumpFile",
    "connectedToAnyone",
    "changeCluster",
    "updateClusterConfiguration",
)
"""Private methods of pysyncobj that must never run: we replace each, or it raises."""


def _private(name: str) -> Any:
    """A property that reads and writes pysyncobj's private attribute *name*."""
    mangled = f"_SyncObj__{name}"

    def put(self: object, value: object) -> None:
        setattr(self, mangled, value)

    return property(attrgetter(mangled), put)


class NoTransport(Transport):  # type: ignore[misc] # pysyncobj has no types
    """Keeps pysyncobj's own protocol off the network; ours sends its messages itself."""

    ready = True

    def send(self, node: Node, message: object) -> bool:
        """Refuse: a message of pysyncobj's own protocol would be a bug."""
        raise AssertionError(f"pysyncobj wanted to send {message!r} to {node!r}")

    def addNode(self, node: Node) -> None:  # noqa: N802 - pysyncobj's name
        """Does nothing: controlplane.raft.membership manages the members."""

    def dropNode(self, node: Node) -> None:  # noqa: N802 - pysyncobj's name
        """Does nothing: controlplane.raft.membership manages the members."""

    def destroy(self) -> None:
        """Does nothing: there is nothing to close."""


class HardenedSyncObj(Server, SyncObj):  # type: ignore[misc] # pysyncobj has no types
    """A SyncObj with the guarantees of the Raft thesis."""

    term: int = _private(ALIASES["term"])
    voted_for: str | None = _private(ALIASES["voted_for"])
    state: int = _private(ALIASES["state"])
    commit_index: int = _private(ALIASES["commit_index"])
    last_applied: int = _private(ALIASES["last_applied"])
    journal: Journal = _private(ALIASES["journal"])

    def __init__(
        self,
        name: str,
        bootstrap: Configuration,
        machine: StateMachine,
        storage: Storage,
        settings: RaftSettings,
        around: Surroundings,
    ) -> None:
        """Recover from *storage*. Raises StorageDamaged."""
        assert_version()
        self._leader: str | None = None
        super().__init__(name, machine, storage, settings)
        # Only what pysyncobj's constructor checks; none of its timers run.
        conf = SyncObjConf(
            autoTick=False,
            appendEntriesPeriod=5.0,
            raftMinTimeout=16.0,
            raftMaxTimeout=17.0,
            connectionTimeout=18.0,
            leaderFallbackTimeout=30.0,
            commandsWaitLeader=False,
            commandsQueueSize=0,
            dynamicMembershipChange=False,
            useFork=False,
        )
        me = Node(name)
        SyncObj.__init__(self, me, [], conf, transport=NoTransport(self, me, []))
        found = storage.load()
        storage.check_files(found)
        self.journal = Journal(found)
        self.term = max(found.hard.term, self.journal.last_term)
        self.voted_for = found.hard.vote if found.hard.term == self.term else None
        self.begin(found, bootstrap, around)

    @property
    def leader(self) -> str | None:
        """The name of the leader of the current term, if known."""
        return self._leader

    @leader.setter
    def leader(self, name: str | None) -> None:
        self._leader = name
        self._SyncObj__raftLeader = None if name is None else Node(name)

    # -- what pysyncobj does for us

    def set_term(self, term: int, vote: str | None) -> None:
        """Note term and vote."""
        self._SyncObj__setCurrentTerm(term, vote)

    def set_state(self, state: RaftState) -> None:
        """Become *state*."""
        self._SyncObj__setState(int(state))

    def become_leader(self) -> None:
        """Start to lead; pysyncobj's method appends the no-op of the new term."""
        self.progress = {}
        self.leader = self.name
        self.meet_followers()
        self._SyncObj__onBecomeLeader()
        self.term_start = self.journal.last_index
        self.members_changed()  # a leader tries fewer addresses of an awaited server

    def members_changed(self) -> None:
        """Tell pysyncobj and the transport the new members."""
        self._SyncObj__otherNodes = {Node(name) for name in self.config if name != self.name}
        self.around.members(self.known)

    def queued(self) -> bool:
        """Whether proposals wait in pysyncobj's queue."""
        return bool(getattr(self._SyncObj__commandsQueue, "_FastQueue__queue"))  # noqa: B009 - mangled

    def enqueue(self, entry: bytes, kind: Kind, proposal: Proposal) -> None:
        """Put a proposal into pysyncobj's queue."""

        def answer(result: bytes | None, reason: int) -> None:
            error = None if reason == FAIL_REASON.SUCCESS else self._error(reason)
            proposal.finish(result, error)

        self._applyCommand(entry, answer, int(kind))

    def take_queue(self) -> None:
        """Append queued proposals to the log; pysyncobj records the callback for each index."""
        before = self.journal.last_index
        self._checkCommandsToApply()
        for command, index, _ in self.journal.rows(before + 1, self.journal.last_index - before):
            if command[0] == Kind.MEMBERSHIP:
                self.config_added(index, command)

    def _error(self, reason: int) -> OrbError:
        match reason:
            case FAIL_REASON.NOT_LEADER | FAIL_REASON.MISSING_LEADER:
                return NotLeader(self.leader if self.leader != self.name else None)
            case FAIL_REASON.QUEUE_FULL | FAIL_REASON.REQUEST_DENIED:
                return Unavailable("the command was not added to the log", remedy="try again")
            case _:
                return Unknown("the server lost the leadership: the change may still be made")

    def abandon(self) -> None:
        """Answer proposals in the queue as not done, and those in the log as unknown."""
        while self.queued():
            _, answer = self._SyncObj__commandsQueue.get_nowait()
            answer(None, FAIL_REASON.NOT_LEADER)
        waiting = self._SyncObj__commandsWaitingCommit
        for index in sorted(waiting):
            for _, answer in waiting.pop(index):
                answer(None, FAIL_REASON.UNKNOWN_OUTCOME)

    def apply_committed(self, most: int) -> bool:
        """Apply up to *most* committed entries; answers those proposed here in the same term."""
        end = min(self.commit_index, self.last_applied + most, self.journal.last_index)
        stop_at = self.around.clock() + APPLY_FOR_S
        waiting = self._SyncObj__commandsWaitingCommit
        for command, index, term in self.journal.rows(
            self.last_applied + 1, end - self.last_applied
        ):
            result = self._apply(index, command)
            self.last_applied = index
            for proposed_in, answer in waiting.pop(index, ()):
                same = proposed_in == term
                answer(result, FAIL_REASON.SUCCESS if same else FAIL_REASON.DISCARDED)
            if command[0] == Kind.MEMBERSHIP:
                self.config_agreed(index, decode_config(command[1:]))
            if self.around.clock() > stop_at:
                break
        return self.commit_index > self.last_applied and self.failure is None

    def _apply(self, index: int, command: bytes) -> bytes:
        """Pass a command to the state machine, without pickle."""
        self.note_applied(len(command))
        return self.machine.apply(index, command[1:]) if command[0] == Kind.REGULAR else b""


def _never(name: str) -> Any:
    def refuse(_self: object, *_args: object, **_kwargs: object) -> None:
        raise AssertionError(f"pysyncobj's own {name} must not run")

    return refuse


for _name in REPLACED:
    setattr(HardenedSyncObj, f"_SyncObj__{_name}", _never(_name))
setattr(HardenedSyncObj, "_SyncObj__sendAppendEntries", lambda _self: None)  # noqa: B010 - mangled


def assert_version() -> None:
    """Raise InvalidInput unless the installed pysyncobj has the known version."""
    found = version("pysyncobj")
    if found != VERSION:
        raise InvalidInput(
            f"pysyncobj {found} is installed, but only {VERSION} is known to be safe here",
            remedy=f"pip install pysyncobj=={VERSION}",
        )


def open_log(  # noqa: PLR0913 - the whole surroundings of a server, by keyword
    *,
    name: ServerName,
    peers: Mapping[ServerName, str],
    bind: str,
    directory: Path,
    machine: StateMachine,
    server_tls: ssl.SSLContext,
    client_tls: ssl.SSLContext,
    rng: random.Random,
    settings: RaftSettings | None = None,
    join: bool = False,
    clients: Mapping[ServerName, str] | None = None,
    software: Software = FIRST_RELEASE,
    can_read: CanRead = lambda _software: True,
    acme_directory: str | None = None,
    mesh: str = "",
    grace_s: Callable[[], float] = float,
) -> ClusterLog:
    """Recover the data in *directory* and return the log; must be called on the running event loop.

    *peers* has the peer address (host:port) of all servers for a first start, including this one,
    and *clients* their addresses for orbctl and agents; later the log determines the members. With
    *join* this server is new in a running cluster, and waits to be added. *acme_directory* is a
    digest that the other servers are told, as they are of the option *mesh*.

    Raises StorageDamaged, StorageFull, InvalidInput, or Conflict if the folder is in use.
    """
    settings = settings or RaftSettings()
    first, loop = _members(name, peers, clients or {}), asyncio.get_running_loop()
    with _writable(name, directory):
        disk = _open_folder(directory, founds_alone=len(peers) == 1 and not join)
    storage = Storage(disk, settings.segment_bytes, lambda: rng.randbytes(8))
    contexts = (server_tls, client_tls)
    transport = PeerTransport(name, bind, contexts, rng, names=ServerNames(directory))
    transport.greetings, transport.configured = Greetings(software, acme_directory, mesh), first
    workers = [ThreadWorker(f"{what} of {name}", loop) for what in ("log", "snapshots")]
    around = Surroundings(
        clock=loop.time,
        rng=rng,
        send=transport.send,
        connected=transport.connected,
        wake=lambda: log.wake(),  # noqa: PLW0108 - log does not exist yet
        members=lambda config: transport.set_peers(config or first),
        disk=workers[0],
        bulk=workers[1],
        moved=lambda: transport.moved,
        expected_by=transport.greetings.expects,
        grace_s=grace_s,
    )
    with contextlib.ExitStack() as undo:
        undo.callback(disk.close)
        with _writable(name, directory):
            server = HardenedSyncObj(
                name, {} if join else first, machine, storage, settings, around
            )
        _check_owner(server, directory)
        undo.pop_all()
    log = ClusterLog(server, peers[name], transport, disk, workers, can_read)
    return log


def _open_folder(directory: Path, *, founds_alone: bool) -> FolderDisk:
    if founds_alone:
        check_no_copy_inside(directory)
    return FolderDisk(directory)


def _check_owner(server: Server, directory: Path) -> None:
    """Raise InvalidInput if the folder belongs to a server with another name: the others, or the
    log itself, would never let this one lead or vote."""
    config, identity = server.config, server.identity
    owner = next((name for name, one in config.items() if one.identity == identity), server.name)
    if owner != server.name:
        more = "; `orb-server recover` renames the only server" if len(config) == 1 else ""
        raise InvalidInput(
            f"{directory} has the data of server {owner}, but this server is {server.name}",
            remedy=f"set `name` to {owner}, or give a new server an empty folder{more}",
        )


def _members(
    name: ServerName, peers: Mapping[ServerName, str], clients: Mapping[ServerName, str]
) -> dict[str, MemberRecord]:
    """The members according to the configuration of server *name*. Raises InvalidInput."""
    if name not in peers:
        raise InvalidInput(f"server {name} is not among the servers {', '.join(sorted(peers))}")
    return {
        str(peer): MemberRecord(address, votes=True, client=clients.get(peer, ""))
        for peer, address in peers.items()
    }


@contextlib.contextmanager
def _writable(name: str, directory: Path) -> Iterator[None]:
    """Translate system errors at the start of a server. Raises StorageFull."""
    try:
        yield
    except OSError as error:
        remedy = "free some space and check the permissions of the folder"
        if error.errno == errno.EROFS:
            remedy = (
                "mount the disk for writing; or if systemd protects the folder, add "
                f"`ReadWritePaths={directory}` with `systemctl edit orb-server`"
            )
        elif error.errno == errno.EEXIST:
            remedy = (
                f"{error.filename} is not a folder: if it is a link, mount the disk to which it "
                "leads"
            )
        elif error.errno == errno.EACCES:
            remedy = (
                "the folder and all its files must belong to the user of the server, for example "
                f"by `chown -R orb: {shlex.quote(str(directory))}`"
            )
        raise StorageFull(
            f"server {name} cannot write in {directory}: {error.strerror}", remedy=remedy
        ) from error
