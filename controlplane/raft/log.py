"""The interface of the log for the rest of the control plane."""

from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, Protocol

from orb.errors import Conflict
from orb.ids import Millis, ServerName

ENTRY_BYTES_MAX: Final = 4 * 1024 * 1024
"""The largest command, in bytes; a larger one is refused with TooLarge before it is proposed."""

PROPOSALS_MAX: Final = 4_096
"""How many proposals may wait at once; one more is refused with Unavailable."""

DISPLACED: Final = (
    "writes to a data folder that was moved, deleted or covered by a mount: a restart loses these "
    "changes. If its disk was mounted late, restart it. If `data` is now a copy, stop the server "
    "and replace that copy by a new one"
)
"""What a server with `LogStatus.is_displaced` does."""


class Role(IntEnum):
    """The role of a server in the current term."""

    FOLLOWER = 1
    CANDIDATE = 2
    LEADER = 3
    LEARNER = 4


@dataclass(frozen=True, slots=True)
class Software:
    """What a server reports about its program; the first release, 0.1.0, reports nothing."""

    version: str = "0.1.0"
    rules: int = 1
    """The newest rules of `apply` that it supports (controlplane.state.rules)."""
    words: frozenset[str] = frozenset()
    """What it can read beyond the first release (controlplane.state.vocabulary)."""


FIRST_RELEASE: Final = Software()
"""The program of a server that reports nothing."""

CanRead = Callable[[Software], bool]
"""Whether a program can read everything in the log."""


@dataclass(frozen=True, slots=True)
class Member:
    """A server as the log sees it. *address* is host:port of its peer listener."""

    name: ServerName
    address: str
    role: Role
    healthy: bool
    """Whether it was heard within an election timeout (always true of the server that answers)."""
    client: str = ""
    """host:port for orbctl and agents; empty if unknown."""
    behind: int | None = None
    """Entries that it has not made durable yet; None if unknown: only the leader knows, once the
    server has answered it. A learner has no small number before it has stored the data."""
    disk_full: bool = False
    """Whether its disk is full; only the leader knows this of others."""
    is_stuck: bool = False
    """Whether it answers, but its writes do not end; only the leader knows this of others."""
    software: Software | None = None
    """Its program according to its last greeting; None before that."""
    too_old: bool = False
    """Whether its program cannot read the log, so that no other server talks to it."""
    has_lost_folder: bool = False
    """Whether it answers with another folder than the one that the cluster knows: it lost its votes
    and entries, and does not count. For a learner, only while an empty server answers: `orbctl
    server replace` removes it then, and must not do so because its predecessor has returned."""
    cut: Cut | None = None
    """What was missing at the end of its log when it started; None if nothing."""
    certificate_ends: Millis | None = None
    """When the certificate expires that it has shown to the server that answers."""
    directory: str | None = None
    """A digest of the ACME directory in its configuration; empty without one, None if unknown."""
    mesh: str = ""
    """The option `mesh` in its configuration; empty if unknown."""
    needs_snapshot: bool = False
    """Whether it takes no entries until it has received the state; only the leader knows this."""
    is_late: bool = False
    """Whether it has not answered this leader for an election timeout; it may still be healthy."""
    wrong_dates: str = ""
    """Why the server that answers refuses the dates of its certificate, and the remedy."""
    unreached: tuple[ServerName, ...] = ()
    """The running servers to which it has had no connection for some time; only the leader knows
    this."""


@dataclass(frozen=True, slots=True)
class Cut:
    """A damaged end of a log, which the server cut off when it started."""

    bytes: int
    """The length of the incomplete record; 0 if the file ended between two records."""


@dataclass(frozen=True, slots=True)
class Beginning:
    """Why a server with an empty folder does not take part in a cluster yet."""

    missing: Sequence[ServerName]
    """Servers that were not seen with an empty folder yet; a new cluster needs all of them."""
    holders: Sequence[ServerName]
    """Those servers that have the data of a cluster."""


@dataclass(frozen=True, slots=True)
class LogStatus:
    """The status of the log, as one server sees it."""

    role: Role
    leader: ServerName | None
    term: int
    committed: int
    """The index of the newest entry known to be committed."""
    applied: int
    """The index of the newest entry in this server's state."""
    quorum: bool
    """Whether a majority was heard within an election timeout, as far as this server can know."""
    members: Sequence[Member]
    disk_full: bool = False
    """Whether this server's disk is full: writes are refused until there is room."""
    silent_s: float = 0.0
    """How long ago, in seconds, this server last heard from its leader, or as leader from a
    majority: its state may be that old. Before the first contact, the time since its start."""
    snapshot_trouble: str = ""
    """Why this server cannot write a snapshot, so that its log grows; empty if it can."""
    beginning: Beginning | None = None
    """Set while this server has no data and may not found a cluster yet."""
    last: tuple[int, int] = (0, 0)
    """Term and index of the newest entry in this server's log, committed or not. Of several logs,
    that with the greatest pair is the newest."""
    claimed_by: tuple[ServerName, ...] = ()
    """While this server leads a cluster alone: the servers whose cluster has it as a member too,
    with another data folder."""
    rivals: tuple[ServerName, ...] = ()
    """Former members that run, and count this server as a former one: both have been recovered."""
    is_displaced: bool = False
    """Whether the path of this server's data folder no longer leads to the one that it writes."""
    grace_s: float = 0.0
    """How much longer than usual the servers may wait for a silent leader, in seconds."""


class StateMachine(Protocol):
    """The state to which the log applies its entries, on the event loop. It must never raise."""

    @property
    def forgotten_at(self) -> int:
        """The last index at which it deleted a secret: older entries must leave the disk soon."""
        ...

    def apply(self, index: int, entry: bytes) -> bytes:
        """Apply the agreed entry at *index* and return its answer: deterministic and total."""
        ...

    def snapshot(self) -> Iterable[bytes]:
        """The state at this moment in chunks, which are encoded lazily in another thread."""
        ...

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the state by that of a snapshot. Raises StorageDamaged if it cannot be read."""
        ...


class NotMember(Conflict):
    """This server is not, or no longer, a member of its cluster: a restart does not help."""


class Members(Protocol):
    """The members, and their changes: one server at a time, by a majority."""

    def status(self) -> LogStatus:
        """The current status."""
        ...

    async def barrier(self) -> None:
        """Like `Log.barrier`."""
        ...

    async def add_learner(self, name: ServerName, address: str, client: str = "") -> None:
        """Add a server that receives the log but does not vote.

        Raises Conflict if it cannot be, and what `Log.propose` raises.
        """
        ...

    async def promote(self, name: ServerName) -> None:
        """Make a learner a voter. Raises NotFound, Conflict while it is behind, and as above."""
        ...

    async def remove(self, name: ServerName) -> None:
        """Remove a server, which then stops. Raises NotFound, Conflict, as above."""
        ...

    async def hand_over(self, name: ServerName, *, to_leave: bool = False) -> None:
        """Transfer leadership to *name*; if that is *to_leave* the cluster, only if the others can
        do without this server. Raises Unavailable, Conflict."""
        ...


class Log(Protocol):
    """An ordered, durable list of entries that a majority of servers agrees on."""

    async def run(self) -> None:
        """Take part in agreement until cancelled; then close everything cleanly."""
        ...

    async def propose(self, entry: bytes) -> bytes:
        """Commit *entry*, durably, and apply it; returns the result of `apply`.

        Raises NotLeader, NoQuorum, StorageFull, TooLarge or Unavailable if it was certainly not
        done, and Unknown if it may have been (leadership or the answer was lost).
        """
        ...

    async def barrier(self) -> None:
        """Return once this server's state holds every entry acknowledged before the call.

        Raises NotLeader or NoQuorum (within 5 s, never a hang).
        """
        ...

    def unapplied(self) -> Iterable[bytes]:
        """The entries in this server's log that its state lacks, committed or not, oldest first."""
        ...

    def status(self) -> LogStatus:
        """The current status."""
        ...

    def changes(self) -> AsyncIterator[LogStatus]:
        """Yield the status at once, and again after it or the state has changed (coalesced)."""
        ...
