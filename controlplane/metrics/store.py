"""The metrics history of a server: a database in a thread of its own.

Nothing here may delay Raft. An error affects only the history, and is logged once.
"""

import asyncio
import shutil
import sqlite3
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from controlplane.metrics.database import (
    COARSE_S,
    FINE_S,
    KEPT_S,
    Database,
    Moment,
    Point,
    Table,
    TooNew,
)
from controlplane.raft.core import Worker
from controlplane.raft.worker import ThreadWorker
from orb.errors import Unavailable
from orb.logs import Logger

FILE: Final = "metrics.db"
SET_ASIDE: Final = "metrics.db.damaged"
"""The last damaged file; it replaces an earlier one."""
SUFFIXES: Final = ("", "-wal", "-shm")
"""The files that SQLite makes of one database."""
FREE_BYTES_MIN: Final = 256 * 1024 * 1024
"""With less free disk space, nothing is written: the rest is reserved for the Raft log."""
CLOSE_S: Final = 2.0
"""How long closing the file may take, in seconds."""
WAITING_MAX: Final = 100
"""Queries that wait for the thread; more are refused."""
IN_MEMORY_BYTES_MAX: Final = 64 * 1024 * 1024
"""The limit of a database in memory."""
FORGET_EVERY_S: Final = 60

_DAMAGED: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
_UNCLEAR: Final = (0, sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CONSTRAINT, sqlite3.SQLITE_MISMATCH)
"""Damage causes these errors, but so does a wrong request. 0: the error has no code."""
_OF_CONTENT: Final = (sqlite3.Error, TypeError, ValueError)
"""The errors that a damaged file can cause."""
_PRIMARY: Final = 0xFF
"""The bits of an SQLite error code that give the kind of error."""

log = Logger("metrics")


class _NotKept(Exception):
    """The history is unavailable, for this reason."""


TROUBLES: Final = (_NotKept, sqlite3.Error, OSError)
"""The errors that a database file can raise."""


class Store:
    """The history. Writes never raise; reads raise Unavailable if there is no history."""

    def __init__(
        self, directory: Path | None, bytes_max: int, worker: Worker | None = None
    ) -> None:
        """Store at most *bytes_max* in *directory*, or in memory. Needs a running loop."""
        self._directory = directory
        self._bytes_max = bytes_max if directory else min(bytes_max, IN_MEMORY_BYTES_MAX)
        self._thread = worker or ThreadWorker("metrics", asyncio.get_running_loop())
        self._waiting = 0
        self._database: Database | None = None
        self._too_new = ""
        self._is_off = False
        """Whether the last write failed; the failure was logged."""
        self.replaced = 0
        """How often a damaged file was replaced with an empty one."""
        self._forgot_at = 0

    async def close(self) -> None:
        """Finish pending work and close the file. Does not wait for a disk that hangs: the thread
        ends with the process, and SQLite repairs the file when it is next opened."""
        try:
            async with asyncio.timeout(CLOSE_S):
                await self._in_thread(self._close)
        except (TimeoutError, *TROUBLES) as error:
            log.warning(
                "the history of metrics was not closed",
                why=str(error) or "its disk does not respond",
            )
            return
        if isinstance(self._thread, ThreadWorker):
            await self._thread.stop()

    # --- writing ------------------------------------------------------------------------------
    async def record(self, at: int, make: Callable[[], Sequence[Table]]) -> None:
        """Store what *make* returns as the FINE_S seconds from *at*, and average completed steps.
        *make* runs in the thread."""

        def work(database: Database) -> None:
            database.put(Moment(FINE_S, at), make())
            database.condense(at + FINE_S)
            self._forget(database, at)

        await self._write(work)

    @property
    def dropped_until(self) -> int:
        """Moments up to this time were deleted for lack of room."""
        return 0 if self._database is None else self._database.dropped_until

    async def add(self, moment: Moment, tables: Sequence[Table], now: int) -> None:
        """Store a moment from another server."""

        def work(database: Database) -> None:
            database.put(moment, tables)
            self._forget(database, now)

        await self._write(work)

    # --- asking -------------------------------------------------------------------------------
    async def read(self, series: tuple[str, str, str], since: int, until: int) -> list[Point]:
        """The values of a kind, name and metric in a time range, in seconds since the epoch."""
        return await self._ask(lambda database: database.read(*series, since, until))

    async def names(self, kind: str) -> list[str]:
        """The names of all objects of that kind in the history, including removed ones."""
        return await self._ask(lambda database: database.names(kind))

    async def moments(self) -> list[Moment]:
        """All moments: newest first, and fine ones before averages."""
        return await self._ask(
            lambda database: [
                Moment(step, at) for step in KEPT_S for at in reversed(database.moments(step))
            ]
        )

    async def tables(self, moment: Moment) -> list[Table]:
        """The tables of a moment; empty if it was deleted."""
        return await self._ask(lambda database: database.tables(moment))

    # --- in the thread ------------------------------------------------------------------------
    def _open(self) -> Database:
        """The database, opened at the first use. Raises _NotKept, sqlite3.Error or OSError."""
        if self._too_new:
            raise _NotKept(self._too_new)
        if self._database is None:
            file = None if self._directory is None else self._directory / FILE
            try:
                self._database = Database(file, self._bytes_max)
            except TooNew as error:
                self._too_new = f"{file} was written by a newer version of Orb: {error}"
                raise _NotKept(self._too_new) from None
            if not self._database.is_sound():  # a damaged index hides new moments without an error
                raise sqlite3.DatabaseError("its content is inconsistent")
        return self._database

    def _with_room(self) -> Database:
        if self._directory is not None:
            free = shutil.disk_usage(self._directory).free
            if free < FREE_BYTES_MIN:
                mib = FREE_BYTES_MIN // 2**20
                raise _NotKept(f"less than {mib} MiB are free on the disk of {self._directory}")
        return self._open()

    def _forget(self, database: Database, now: int) -> None:
        if abs(now - self._forgot_at) >= FORGET_EVERY_S:
            self._forgot_at = now
            database.forget(now)

    def _close(self) -> None:
        if self._database is not None:
            self._database.close()
            self._database = None

    def _begin_anew(self, why: Exception) -> None:
        """Set a damaged file aside; the other servers have a copy of its content."""
        self._close()
        if self._directory is not None:
            with suppress(OSError):  # then it is deleted
                (self._directory / FILE).replace(self._directory / SET_ASIDE)
            for suffix in SUFFIXES:
                (self._directory / f"{FILE}{suffix}").unlink(missing_ok=True)
        if not self.replaced:
            log.warning("the history of metrics was damaged: a new one is started", why=why)
        self.replaced += 1

    def _do[T](self, work: Callable[[], T]) -> T:
        """Run *work*; run it again if the file was damaged."""
        try:
            return work()
        except _OF_CONTENT as error:
            code = _code_of(error)
            if not (code in _DAMAGED or (code in _UNCLEAR and self._is_damaged())):
                raise
            self._begin_anew(error)
        return work()

    def _is_damaged(self) -> bool:
        """Examine the file. A failure of the disk says nothing about its content."""
        try:
            return not self._open().is_sound()
        except _OF_CONTENT as error:
            return _code_of(error) in {*_DAMAGED, *_UNCLEAR}

    # --- between the loop and the thread ------------------------------------------------------
    async def _write(self, work: Callable[[Database], None]) -> None:
        try:
            await self._in_thread(lambda: work(self._with_room()))
        except TROUBLES as error:
            if not self._is_off:
                log.warning("metrics are not stored", why=error)
            self._is_off = True
        else:
            if self._is_off:
                log.info("metrics are stored again")
            self._is_off = False

    async def _ask[T](self, question: Callable[[Database], T]) -> T:
        if self._waiting >= WAITING_MAX:
            raise Unavailable("too many requests for the history of metrics", remedy="try again")
        try:
            return await self._in_thread(lambda: question(self._open()))
        except TROUBLES as error:
            raise Unavailable(f"this server has no history of metrics: {error}") from None

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        done: asyncio.Future[T] = asyncio.get_running_loop().create_future()

        def settle(found: T | Exception) -> None:
            if done.cancelled():
                return
            if isinstance(found, Exception):
                done.set_exception(found)
            else:
                done.set_result(found)

        self._waiting += 1
        try:
            self._thread.submit(lambda: self._do(work), settle)
            return await done
        finally:
            self._waiting -= 1


def _code_of(error: Exception) -> int:
    return int(getattr(error, "sqlite_errorcode", 0)) & _PRIMARY


assert COARSE_S % FINE_S == 0, "averages are of whole moments"  # noqa: S101 - of constants
