"""Founds a cluster only once every configured server was seen with an empty folder.

A majority of empty servers is not enough: they may belong to a cluster and have just lost their
disks, while the others still hold the committed entries.

When most servers of a cluster are lost for good, `recover` lets one continue alone with its data,
under a new identity.
"""

import os
import socket
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from controlplane.raft.core import Core, Kind
from controlplane.raft.disk import Disk, FolderDisk
from controlplane.raft.messages import PreVote, RequestVote
from controlplane.raft.postponed_disk import PostponedDisk
from controlplane.raft.segments import Entry, HardState, Record
from controlplane.raft.settings import RaftSettings
from controlplane.raft.snapshots import Configuration, MemberRecord, decode_config, encode_config
from controlplane.raft.storage import FIRST_INDEX, IDENTITY, Recovered, Storage
from orb.durable_files import sync
from orb.errors import Conflict, InvalidInput, NotFound, StorageDamaged
from orb.file_permissions import reachable
from orb.logs import Logger
from orb.tls import Credentials, common_name, peer_contexts

ANSWER_S: Final = 3.0
"""The timeout for an answer of another server, in seconds."""

LISTEN_S: Final = 5.0
"""How long the only server of its log waits at its start for a leader that the log does not know,
in seconds. A leader tries to connect every second, or after a lost packet every three."""

TERMS_SKIPPED_MAX: Final = 2**20
"""A server that founds a cluster or continues alone skips a random number of terms, less than this.
Otherwise two clusters could use one term for different entries, and would take their logs for
equal when a data folder of one is added to the other."""

RECOVERED: Final = "recovered"
"""A file that `recover` leaves in the data folder: nodes may be ahead of that data. It is empty, or
has the index of the entry after which the log broke off, and then `_GAP` if it had one there."""
_GAP: Final = b" gap"

AFTER_A_GAP: Final = (
    "the log had a gap there. If this is a copy that was made while the server ran, that is "
    "normal, and it has all changes from before the copy: start the server. Otherwise the disk "
    "has lost data: start it only if you have no complete copy to recover from"
)
_AFTER_A_BREAK: Final = "start it only if you have no complete copy to recover from"

logger = Logger("storage")


class Founding(Core):
    """The part of a server that decides whether a first leader may be elected."""

    def __init__(self) -> None:
        super().__init__()
        self._empty: set[str] = set()
        """Servers that requested a vote with an empty log, since this one started."""
        self._holding: set[str] = set()
        """Servers that requested a vote with entries in their log."""

    def is_founding(self) -> bool:
        """Whether this server has no data, and its members are only those of the configuration."""
        known = any(member.identity for member in self.config.values())
        return (
            self.snapshot is None
            and self.journal.last_index == FIRST_INDEX
            and bool(self.config)
            and not known
        )

    def founders_missing(self) -> Sequence[str]:
        """The servers that were not seen with an empty folder yet, sorted."""
        return [name for name in self.voters if name not in self._empty and name != self.name]

    def holders(self) -> Sequence[str]:
        """The servers that already have the log of a cluster, sorted."""
        return sorted(self._holding)

    def may_found(self) -> bool:
        """Whether a server with an empty log may become leader, as far as this one knows."""
        return not (self.is_founding() and self.founders_missing())

    def choose_first_term(self) -> None:
        """If this server founds a cluster, let it begin with a term that no other cluster has."""
        self.first_terms_skipped = self.around.rng.randrange(TERMS_SKIPPED_MAX)

    def keep_own_entries(self) -> None:
        """If this server is the only voter, stop rather than let a leader replace its entries."""
        if self.voters == [self.name]:
            self.agreed_alone = self.journal.last_index

    def listen_first(self) -> None:
        """Before this server leads alone, let the leader of a larger cluster reach it.

        Its folder may be a copy from the time before the others were added. The leader then sends
        what is missing. Entries are never replaced by others: then this server stops.
        """
        if self.voters == [self.name] and not self.is_founding():
            self.keep_own_entries()
            self.terms_skipped = self.around.rng.randrange(TERMS_SKIPPED_MAX)
            self.election_at = self.around.clock() + LISTEN_S

    def note_candidate(self, peer: str, message: PreVote | RequestVote) -> None:
        """Learn from a vote request whether *peer* has data."""
        if not self.is_founding():
            return
        if message.last_index == FIRST_INDEX:
            self._empty.add(peer)
            self._holding.discard(peer)
        else:
            self._empty.discard(peer)
            self._holding.add(peer)

    def is_refused(self, message: PreVote | RequestVote) -> bool:
        """Whether a candidate must not lead because it would start a second cluster."""
        return message.last_index == FIRST_INDEX and not self.may_found()


def check_no_copy_inside(directory: Path) -> None:
    """Raise InvalidInput if a new data folder has the data of a server one level down, as after
    `cp -a COPY FOLDER`. The only server would found an empty cluster beside it. Raises OSError."""
    if (directory / IDENTITY).exists():
        return
    for log in sorted(directory.glob("*/log-*")):
        if os.path.exists(log.with_name(IDENTITY)):  # noqa: PTH110 - it may be closed to this user
            raise InvalidInput(
                f"{directory} has no data of a server, but {log.parent} has",
                remedy=(
                    "to continue with that data, move its files one level up; if it is a copy, "
                    "then run `orb-server recover`. For a new, empty cluster, move that folder away"
                ),
            )


def recover(
    directory: Path,
    name: str,
    member: MemberRecord,
    salt: Callable[[], bytes],
    runs: Callable[[str, str], bool],
    listed: Sequence[tuple[str, str]] = (),
) -> int:
    """Make server *name* the only member of its cluster; returns the index of its newest entry.

    The server must be stopped, and starts as usual afterwards. Entries that only other servers had
    are lost. *member* has its addresses in case its log lacks them; *runs* tells whether the server
    of a name runs at an address. *listed* has the names and addresses in its configuration: an old
    copy lacks servers that were added or have moved since.

    Raises NotFound if *directory* is empty, StorageDamaged, OSError, or Conflict while this or
    another server of the cluster runs. A log that lacks its end is recovered before StorageDamaged
    is raised, each time until the server has continued with it. Any other refusal changes nothing.
    """
    if not reachable(directory).is_dir():
        raise NotFound(f"there is no folder {directory}", remedy="check the option `data`")
    disk = FolderDisk(directory)
    try:
        for file in filter(Path.is_file, directory.iterdir()):
            sync(file)  # it may just have been copied from a backup
        return go_on_alone(disk, name, member, salt, runs, listed)
    finally:
        disk.close()


def go_on_alone(
    disk: Disk,
    name: str,
    member: MemberRecord,
    salt: Callable[[], bytes],
    runs: Callable[[str, str], bool] = lambda _name, _address: False,
    listed: Sequence[tuple[str, str]] = (),
) -> int:
    """Like `recover`, on an open disk."""
    postponed = PostponedDisk(disk)  # loading repairs the files
    storage = Storage(postponed, RaftSettings().segment_bytes, salt)
    is_shortened = storage.is_shortened()
    found = storage.load(up_to_gap=True)
    last, newest = found.last
    if last == FIRST_INDEX:
        raise NotFound(
            f"server {name} has no data to continue with",
            remedy="run this on the server with the newest data; add an empty server with `join`",
        )
    lacks_end = found.lacks_end(is_shortened=is_shortened)
    noted, noted_gap = noted_break(disk, found)
    had_gap = found.had_gap or (noted_gap and not lacks_end)
    broke_at = noted or (last if lacks_end else 0)
    members = _configuration(found)
    agreed = [(other, known.address) for other, known in members.items()]
    for other, address in dict.fromkeys([*agreed, *listed]):
        if other != name and runs(other, address):
            raise _still_runs(other, address, name)
    if broke_at and not noted:  # before the repair, which removes the evidence
        _note_break(disk, broke_at, had_gap=had_gap)
    postponed.carry_out()
    if not had_gap:
        _report_end(found, broke_at or last, lacks_end=bool(broke_at))
    storage.write_identity(found.identity)  # fail now if the file cannot be written
    if not broke_at:
        disk.create(RECOVERED)  # first: the server must not be able to start alone without it
    disk.sync_names()
    # The server records its identity once it leads.
    alone = {name: members.get(name, member)._replace(votes=True, identity="")}
    skipped = int.from_bytes(salt()) % TERMS_SKIPPED_MAX
    term = max(found.hard.term, newest) + 1 + skipped
    command = bytes([Kind.MEMBERSHIP]) + encode_config(alone)
    records: list[Record] = [HardState(term, None), Entry(last + 1, term, command)]
    storage.append([found.replaced, *records] if found.replaced else records)
    # Former servers that return ignore the answers of another folder, and so do not learn its term.
    # Last, because after a failure above the folder must still count as their member.
    storage.write_identity(salt().hex())
    if broke_at:  # only now, because this may be the best data that is left
        raise StorageDamaged(
            f"server {name} is now the only server of its cluster, but the log in its data folder "
            f"breaks off after entry {broke_at:,}",
            remedy=AFTER_A_GAP if had_gap else _AFTER_A_BREAK,
        )
    return last


def _still_runs(other: str, address: str, name: str) -> Conflict:
    """The refusal for server *name*. Either of the two may have the newest data."""
    return Conflict(
        f"server {other} still runs at {address}: nothing was changed",
        remedy=(
            "if a majority of the servers has its latest data, start those, and nothing is lost. "
            f"Otherwise find the server with the newest data, which may be {other} (see "
            "docs/install.md), stop all servers, and run this on that one. If the others have "
            f"returned to a snapshot, do not start {name} to compare: they can overwrite its data"
        ),
    )


def _note_break(disk: Disk, index: int, *, had_gap: bool) -> None:
    """Record durably that the log breaks off after the entry at *index*. Raises OSError."""
    disk.create(RECOVERED)
    disk.write(RECOVERED, 0, b"%d%s\n" % (index, _GAP if had_gap else b""))
    disk.sync(RECOVERED)
    disk.sync_names()


def noted_break(disk: Disk, found: Recovered) -> tuple[int, bool]:
    """The entry after which an earlier run found the log broken off, and whether at a gap. 0 if it
    did not, or if the server has continued since: a leader adds other entries than `recover`."""
    note = disk.read(RECOVERED).strip() if RECOVERED in disk.names() else b""
    digits = note.removesuffix(_GAP)
    index = int(digits) if digits.isdigit() else 0
    later = (entry for entry in found.entries if entry.index > index)
    is_unused = all(entry.command[0] == Kind.MEMBERSHIP for entry in later)
    is_valid = is_unused and found.anchor[0] <= index <= found.last[0]
    return (index, digits != note) if is_valid else (0, False)


def _report_end(found: Recovered, last: int, *, lacks_end: bool) -> None:
    """Log what the end of the log lacks. Loading has repaired it, so the server will not notice."""
    if lacks_end:
        logger.error(
            "the end of the log is missing: later changes are lost, and their apps would end",
            last_entry=last,
            remedy=(
                "if this is a copy that was interrupted or filled its disk, do not start the "
                "server: delete the folder, and recover from a complete copy"
            ),
        )
    elif found.cut:
        logger.warning(
            "an unfinished write was removed, as is normal after a crash or a copy during a write",
            last_entry=last,
        )


def recovery_in(directory: Path) -> str:
    """The identity that `recover` has lately given to this loaded folder; empty if it has not."""
    is_recovered = (directory / RECOVERED).exists()
    return (directory / IDENTITY).read_text().split()[-1] if is_recovered else ""


def runs_at(credentials: Credentials, name: str, address: str) -> bool:
    """Whether server *name* seems to run at *address*: the connection is accepted, and the
    certificate is not that of another server. Raises NotFound, InvalidInput."""
    _, dialling = peer_contexts(credentials)
    host, _, port = address.rpartition(":")
    try:
        plain = socket.create_connection((host.strip("[]"), int(port)), ANSWER_S)
    except OSError, UnicodeError:  # UnicodeError: a name with two dots in a row
        return False
    with plain:
        try:
            with dialling.wrap_socket(plain) as connection:
                return common_name(connection) == f"server:{name}"
        except ssl.SSLError, TimeoutError:
            return True  # the server may run with an expired certificate, or be too busy
        except OSError:
            return False


def _configuration(found: Recovered) -> Configuration:
    """The newest configuration in the folder."""
    config: Configuration = found.snapshot.config if found.snapshot else {}
    for entry in found.entries:
        if entry.command[0] == Kind.MEMBERSHIP:
            config = decode_config(entry.command[1:])
    return config
