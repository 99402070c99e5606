"""Stores the data of deleted files again when a server stops, because only its memory has it."""

from controlplane.raft.commit_mark import CommitMark
from controlplane.raft.membership import Membership
from controlplane.raft.segments import Entry, HardState, Reset
from controlplane.raft.storage import FIRST_INDEX
from orb.errors import StorageDamaged
from orb.logs import Logger

log = Logger("storage")


class LostFiles(Membership):
    """The part of a server that leaves a complete folder behind."""

    def store_lost_files(self) -> None:
        """Check the files, and replace them if one is lost. It blocks, and the threads for the disk
        must have ended. Raises StorageDamaged."""
        storage = self.storage
        try:
            if storage.has_other_identity(self.identity):
                return
            if storage.has_lost_log_file() or storage.snapshots.has_lost_file():
                self._repair()
                log.warning("a data file was deleted, replaced or emptied: it was stored again")
            storage.keep_identity(self.identity)
        except (OSError, StorageDamaged) as error:
            why = error.message if isinstance(error, StorageDamaged) else error
            raise StorageDamaged(
                f"a data file was deleted, replaced or emptied, and cannot be stored again: {why}",
                remedy=(
                    "make room if the disk is full, and put the file back; else replace or "
                    "recover this server: see docs/install.md"
                ),
            ) from error

    def _repair(self) -> None:
        """If this breaks off, the mark shows the loss, and `recover` needs the identity."""
        storage, index = self.storage, self.last_applied
        mark = CommitMark(index, self.journal.term_at(index) or 0, self.term)
        former = storage.commit_mark(self.identity)
        if former.entry >= index and self.journal.term_at(former.entry) == former.term:
            mark = former
        confirmed = self.journal.durable_index  # without a term, it does not count as committed
        storage.require(self.identity, mark if mark.entry == confirmed else CommitMark(confirmed))
        storage.keep_identity(self.identity)
        storage.spare_copy()
        self._store_all()
        storage.mark_committed(self.identity, mark)

    def _store_all(self) -> None:
        """The snapshot comes first: it has most of the data, and the disk may be nearly full."""
        storage, index = self.storage, self.last_applied
        term = self.journal.term_at(index) or 0
        if index > FIRST_INDEX:
            storage.snapshots.write(index, term, self.config_at(index), self.machine.snapshot())
            storage.drop_to(index)  # makes room, and no older file can pass for the whole log
        rows = self.journal.rows(index + 1, self.journal.last_index - index)
        entries = (Entry(at, its_term, command) for command, at, its_term in rows)
        storage.begin_file()
        storage.append([HardState(self.term, self.voted_for), Reset(index, term), *entries])
        storage.drop_to(index)
