"""Stores the history of metrics in SQLite: for each moment and kind of object, the names and the
values of each metric.

For the last two hours, moments are FINE_S apart; older ones are averaged over COARSE_S and kept for
two weeks. All functions block: `controlplane.metrics.store` calls them in a thread.
"""

import hashlib
import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Final, NamedTuple

from controlplane.metrics.packing import averages, number_at, pack, pack_names, unpack_names

FINE_S: Final = 10
COARSE_S: Final = 600
KEPT_S: Final[Mapping[int, int]] = {FINE_S: 2 * 3600, COARSE_S: 14 * 24 * 3600}
"""How long moments are kept, by the seconds between them."""
FUTURE_S: Final = 3600
"""A moment further in the future was recorded with a wrong clock, and is deleted."""
FORMAT: Final = 1
"""The version of the file format. A file with a higher version is not touched."""
LISTS_CACHED: Final = 16
_PAGES_FREED_AT_ONCE: Final = 1_000

_TABLES: Final = f"""
PRAGMA auto_vacuum = INCREMENTAL;
PRAGMA journal_mode = WAL;
BEGIN;
CREATE TABLE names (id INTEGER PRIMARY KEY AUTOINCREMENT, digest BLOB NOT NULL UNIQUE,
  content BLOB NOT NULL);
CREATE TABLE moments (id INTEGER PRIMARY KEY, step INTEGER NOT NULL, at INTEGER NOT NULL,
  kind TEXT NOT NULL, names INTEGER NOT NULL, UNIQUE (step, at, kind));
CREATE TABLE numbers (moment INTEGER NOT NULL, metric TEXT NOT NULL, data BLOB NOT NULL,
  PRIMARY KEY (moment, metric));
PRAGMA user_version = {FORMAT};
COMMIT;
"""
_WRONG_ROWS: Final = """
SELECT (SELECT count(*) FROM names WHERE typeof(digest) != 'blob' OR typeof(content) != 'blob')
  + (SELECT count(*) FROM moments WHERE typeof(step) != 'integer' OR typeof(at) != 'integer'
     OR typeof(kind) != 'text' OR names NOT IN (SELECT names.id FROM names) OR moments.id IS NULL)
  + (SELECT count(*) FROM numbers WHERE typeof(moment) != 'integer' OR typeof(metric) != 'text'
     OR typeof(data) != 'blob')
"""
"""It names every column, so it also fails if the description of a table is damaged."""


class TooNew(Exception):
    """A newer version of Orb has written the file."""


@dataclass(frozen=True, slots=True)
class Table:
    """The metrics of all objects of one *kind* at one moment."""

    kind: str
    names: bytes
    """The names, encoded by `packing.pack_names`."""
    columns: Mapping[str, bytes]
    """The values by metric, encoded by `packing.pack`; one for each name."""

    @classmethod
    def of(cls, kind: str, metrics: Sequence[str], rows: Mapping[str, Sequence[float]]) -> Table:
        """Build a table from one row of values per name."""
        names = sorted(rows)
        columns = (
            zip(*(rows[name] for name in names), strict=True) if names else ([],) * len(metrics)
        )
        packed = {metric: pack(column) for metric, column in zip(metrics, columns, strict=True)}
        return cls(kind, pack_names(names), packed)


class Moment(NamedTuple):
    """A point in time with tables: seconds since the epoch, a multiple of *step*."""

    step: int
    at: int


class Point(NamedTuple):
    """The average over *step* seconds from *at*."""

    at: int
    step: int
    value: float


class Database:
    """A database file. All methods raise sqlite3.Error."""

    def __init__(self, path: Path | None, bytes_max: int) -> None:
        """Open or create the file; None for a database in memory. Raises TooNew."""
        self.dropped_until = 0
        """Moments up to this time were deleted to make room for newer ones."""
        self._bytes_max = bytes_max
        if path is not None:
            path.touch(0o600)  # the mode of all server data
        self._file = sqlite3.connect(
            path or ":memory:", isolation_level=None, check_same_thread=False, timeout=0
        )
        try:
            self._prepare()
            self._page_bytes = self._one("PRAGMA page_size")
        except BaseException:
            self._file.close()
            raise
        self._places = lru_cache(LISTS_CACHED)(self._places_of)

    def _prepare(self) -> None:
        # Otherwise SQLite maps a file into memory, and a disk that refuses writes causes SIGBUS.
        self._file.execute("PRAGMA locking_mode = EXCLUSIVE")
        version = self._one("PRAGMA user_version")
        if version > FORMAT:
            raise TooNew(f"its format is {version}; this version of Orb knows {FORMAT}")
        if version < FORMAT:
            self._file.executescript(_TABLES)
        self._file.execute("PRAGMA synchronous = NORMAL")

    def close(self) -> None:
        """Close the file."""
        self._file.close()

    def is_sound(self) -> bool:
        """Read the whole file: SQLite has no checksums, and takes most flipped bits for data."""
        for texts in ("SELECT DISTINCT kind FROM moments", "SELECT DISTINCT metric FROM numbers"):
            self._file.execute(texts).fetchall()  # fails unless they are UTF-8
        (verdict,) = self._file.execute("PRAGMA integrity_check(1)").fetchone()
        return verdict == "ok" and not self._one(_WRONG_ROWS)

    @property
    def bytes_used(self) -> int:
        """The size of the database without its free pages."""
        return self._page_bytes * (
            self._one("PRAGMA page_count") - self._one("PRAGMA freelist_count")
        )

    # --- writing ------------------------------------------------------------------------------
    def put(self, moment: Moment, tables: Iterable[Table]) -> None:
        """Store a moment; replaces an earlier version of it."""
        with self._transaction():
            self._delete([moment])
            for table in tables:
                self._insert(moment, table)
        self._limit_size()

    def condense(self, now: int) -> None:
        """Average each completed coarse step, while its fine moments exist."""
        fine = self.moments(FINE_S)
        known = {*self.moments(COARSE_S)}
        over = now // COARSE_S * COARSE_S
        for start in sorted({at // COARSE_S * COARSE_S for at in fine if at < over} - known):
            inside = [Moment(FINE_S, at) for at in fine if start <= at < start + COARSE_S]
            self.put(Moment(COARSE_S, start), self._averaged(inside))

    def forget(self, now: int) -> None:
        """Delete expired moments and those in the future. Averages stay while that applies to most
        of them: the clock may be wrong now."""
        for step, kept in KEPT_S.items():
            moments = self.moments(step)
            old = [at for at in moments if not now - kept <= at <= now + FUTURE_S]
            if old and (step == FINE_S or 2 * len(old) <= len(moments)):
                with self._transaction():
                    self._delete([Moment(step, at) for at in old])
        self._file.execute("DELETE FROM names WHERE id NOT IN (SELECT names FROM moments)")
        if self._one("PRAGMA freelist_count") > self._one("PRAGMA page_count") // 4:
            self._file.execute(f"PRAGMA incremental_vacuum({_PAGES_FREED_AT_ONCE})").fetchall()

    # --- reading ------------------------------------------------------------------------------
    def moments(self, step: int) -> list[int]:
        """The times of all moments, oldest first."""
        rows = self._file.execute(
            "SELECT DISTINCT at FROM moments WHERE step = ? ORDER BY at", (step,)
        )
        return [at for (at,) in rows]

    def tables(self, moment: Moment) -> list[Table]:
        """The tables of a moment."""
        found = self._file.execute(
            "SELECT moments.id, kind, content FROM moments JOIN names ON names.id = moments.names"
            " WHERE step = ? AND at = ?",
            moment,
        ).fetchall()
        return [Table(kind, names, dict(self._columns(number))) for number, kind, names in found]

    def read(self, kind: str, name: str, metric: str, since: int, until: int) -> list[Point]:
        """The values of one metric of an object in a time range, oldest first, as fine as they are
        stored. Missing values are left out."""
        series, border = (kind, name, metric), self._fine_from(until)
        return [
            *self._points(COARSE_S, series, since - COARSE_S + 1, min(border - 1, until)),
            *self._points(FINE_S, series, max(border, since - FINE_S + 1), until),
        ]

    def names(self, kind: str) -> list[str]:
        """The names of all objects of that kind."""
        rows = self._file.execute(
            "SELECT DISTINCT names FROM moments WHERE kind = ?", (kind,)
        ).fetchall()
        return sorted({name for (number,) in rows for name in self._places(number)})

    # --- below --------------------------------------------------------------------------------
    def _fine_from(self, until: int) -> int:
        """The time from which fine moments are read; averages cover what is before."""
        fine = self._file.execute(
            "SELECT min(at) FROM moments WHERE step = ?", (FINE_S,)
        ).fetchone()[0]
        if fine is None:
            return until + 1
        start: int = fine // COARSE_S * COARSE_S
        if self._is_whole_from(start):
            return start
        has_average = self._one(
            "SELECT count(*) FROM moments WHERE step = ? AND at = ?", COARSE_S, start
        )
        return start + COARSE_S if has_average else fine

    def _is_whole_from(self, start: int) -> bool:
        """Whether the history begins in this coarse step, and none of it has expired yet."""
        newest = self._one("SELECT max(at) FROM moments WHERE step = ?", FINE_S)
        older = self._one("SELECT count(*) FROM moments WHERE step = ? AND at < ?", COARSE_S, start)
        return not older and newest - start < KEPT_S[FINE_S]

    def _points(
        self, step: int, series: tuple[str, str, str], since: int, until: int
    ) -> Iterator[Point]:
        kind, name, metric = series
        rows = self._file.execute(
            "SELECT at, names, data FROM moments JOIN numbers ON numbers.moment = moments.id"
            " WHERE step = ? AND at BETWEEN ? AND ? AND kind = ? AND metric = ? ORDER BY at",
            (step, since, until, kind, metric),
        )
        for at, names, data in rows:
            place = self._places(names).get(name)
            value = None if place is None else number_at(data, place)
            if value is not None and value == value:  # noqa: PLR0124 - not NaN
                yield Point(at, step, value)

    def _places_of(self, names: int) -> Mapping[str, int]:
        """The position of each name in the columns."""
        question = "SELECT content FROM names WHERE id = ?"
        (content,) = self._file.execute(question, (names,)).fetchone()
        return {name: place for place, name in enumerate(unpack_names(content))}

    def _columns(self, moment: int) -> Iterator[tuple[str, bytes]]:
        return self._file.execute("SELECT metric, data FROM numbers WHERE moment = ?", (moment,))

    def _averaged(self, moments: Sequence[Moment]) -> Iterator[Table]:
        """One table of each kind with the averages of several moments."""
        first, last = moments[0].at, moments[-1].at
        kinds = self._file.execute(
            "SELECT DISTINCT kind, metric FROM moments JOIN numbers ON numbers.moment = moments.id"
            " WHERE step = ? AND at BETWEEN ? AND ? ORDER BY kind, metric",
            (FINE_S, first, last),
        ).fetchall()
        for kind in dict.fromkeys(kind for kind, _ in kinds):
            ids = self._file.execute(
                "SELECT DISTINCT names FROM moments"
                " WHERE step = ? AND at BETWEEN ? AND ? AND kind = ?",
                (FINE_S, first, last, kind),
            ).fetchall()
            names = sorted({name for (number,) in ids for name in self._places(number)})
            columns = {}
            for metric in [metric for of, metric in kinds if of == kind]:
                rows = self._file.execute(
                    "SELECT names, data FROM moments JOIN numbers ON numbers.moment = moments.id"
                    " WHERE step = ? AND at BETWEEN ? AND ? AND kind = ? AND metric = ?",
                    (FINE_S, first, last, kind, metric),
                )
                columns[metric] = pack(averages(names, rows, self._places))
            yield Table(kind, pack_names(names), columns)

    def _insert(self, moment: Moment, table: Table) -> None:
        digest = hashlib.blake2b(table.names, digest_size=16).digest()
        self._file.execute(
            "INSERT OR IGNORE INTO names (digest, content) VALUES (?, ?)", (digest, table.names)
        )
        names = self._one("SELECT id FROM names WHERE digest = ?", digest)
        repair = "UPDATE names SET content = ? WHERE id = ? AND content != ?"
        if self._file.execute(repair, (table.names, names, table.names)).rowcount:
            self._places.cache_clear()  # the list was damaged on disk
        number = self._file.execute(
            "INSERT INTO moments (step, at, kind, names) VALUES (?, ?, ?, ?)",
            (*moment, table.kind, names),
        ).lastrowid
        self._file.executemany(
            "INSERT INTO numbers VALUES (?, ?, ?)",
            [(number, metric, data) for metric, data in table.columns.items()],
        )

    def _delete(self, moments: Iterable[Moment]) -> None:
        for moment in moments:
            self._file.execute(
                "DELETE FROM numbers"
                " WHERE moment IN (SELECT id FROM moments WHERE step = ? AND at = ?)",
                moment,
            )
            self._file.execute("DELETE FROM moments WHERE step = ? AND at = ?", moment)

    def _limit_size(self) -> None:
        """Delete the oldest moments until the file fits its limit."""
        while self.bytes_used > self._bytes_max:
            oldest = self._file.execute(
                "SELECT DISTINCT step, at FROM moments ORDER BY at LIMIT 10"
            ).fetchall()
            if len(oldest) < 2:
                return
            with self._transaction():
                self._delete([Moment(*one) for one in oldest[:-1]])
            self.dropped_until = max(self.dropped_until, oldest[-2][1])

    def _transaction(self) -> _Transaction:
        return _Transaction(self._file)

    def _one(self, question: str, *values: object) -> int:
        """The single value that the query returns."""
        found: int = self._file.execute(question, values).fetchone()[0]
        return found


class _Transaction:
    """Commits all changes, or none."""

    def __init__(self, file: sqlite3.Connection) -> None:
        self._file = file

    def __enter__(self) -> None:
        self._file.execute("BEGIN IMMEDIATE")

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        if kind is None:
            self._file.execute("COMMIT")
        elif self._file.in_transaction:
            self._file.execute("ROLLBACK")
