"""The history of metrics: what is kept, for how long, and what becomes of broken files."""

import asyncio
import math
import sqlite3
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import cast

import pytest

from controlplane.metrics.database import (
    COARSE_S,
    FINE_S,
    KEPT_S,
    Database,
    Moment,
    Point,
    Table,
)
from controlplane.metrics.packing import number_at, pack, unpack
from controlplane.metrics.store import FILE, SET_ASIDE, Store
from orb.errors import Unavailable
from tests import virtual_time

T0 = 1_700_000_400
"""A multiple of COARSE_S."""
assert T0 % COARSE_S == 0
MIB = 2**20
NAN = math.nan


def cpu(**rows: float) -> list[Table]:
    return [Table.of("node", ["cpu"], {name: [value] for name, value in rows.items()})]


def filled(*values: float, bytes_max: int = 64 * MIB) -> Database:
    database = Database(None, bytes_max)
    for number, value in enumerate(values):
        database.put(Moment(FINE_S, T0 + number * FINE_S), cpu(n1=value))
    return database


def test_numbers_are_read_as_they_were_written_but_for_a_thousandth() -> None:
    values = [0.0, 0.123456, 7.5, 16_000_000_000.0, 1e-9]

    assert list(unpack(pack(values))) == pytest.approx(values, rel=0.001)
    assert [number_at(pack(values), place) for place in range(5)] == list(unpack(pack(values)))


def test_small_whole_numbers_are_exact() -> None:
    assert list(unpack(pack([1.0, 4_999.0, 65_535.0]))) == [1.0, 4_999.0, 65_535.0]


def test_numbers_that_are_damaged_count_as_not_measured() -> None:
    damaged = pack([1.0, 2.0])[:-3]

    assert list(unpack(damaged)) == []
    assert math.isnan(number_at(damaged, 0))


def test_recent_moments_are_read_one_by_one() -> None:
    database = filled(1.0, 2.0, 3.0)

    assert database.read("node", "n1", "cpu", T0 + 10, T0 + 3600) == [
        Point(T0 + 10, FINE_S, 2.0),
        Point(T0 + 20, FINE_S, 3.0),
    ]


def test_what_was_not_measured_is_missing() -> None:
    database = filled(1.0, NAN, 3.0)

    assert [point.value for point in database.read("node", "n1", "cpu", T0, T0 + 60)] == [1.0, 3.0]
    assert database.read("node", "n2", "cpu", T0, T0 + 60) == []
    assert database.read("node", "n1", "memory", T0, T0 + 60) == []


def test_old_moments_become_averages() -> None:
    database = Database(None, 64 * MIB)
    steps = COARSE_S // FINE_S
    for number in range(steps):
        rows = {"n1": float(number)} if number % 2 else {"n1": float(number), "n2": 4.0}
        database.put(Moment(FINE_S, T0 + number * FINE_S), cpu(**rows))
    now = T0 + KEPT_S[FINE_S] + COARSE_S

    database.condense(T0 + COARSE_S)
    database.forget(now)

    assert database.moments(FINE_S) == []
    assert database.read("node", "n1", "cpu", T0, now) == [Point(T0, COARSE_S, (steps - 1) / 2)]
    assert database.read("node", "n2", "cpu", T0, now) == [Point(T0, COARSE_S, 4.0)]


def test_an_average_leaves_out_what_is_missing() -> None:
    database = filled(1.0, NAN, 3.0)

    database.condense(T0 + COARSE_S)

    assert database.tables(Moment(COARSE_S, T0)) == cpu(n1=2.0)


def test_the_first_minutes_of_a_cluster_keep_their_detail() -> None:
    database = filled()
    moments = list(range(T0 + 400, T0 + 700, FINE_S))
    for at in moments:
        database.put(Moment(FINE_S, at), cpu(n1=2.0))
    database.condense(T0 + 700)

    points = database.read("node", "n1", "cpu", T0 - 3_000, T0 + 700)

    assert points == [Point(at, FINE_S, 2.0) for at in moments]


def test_no_time_is_told_twice() -> None:
    database = filled(*[2.0] * 90)
    database.condense(T0 + 900)
    database.put(Moment(FINE_S, T0 + KEPT_S[FINE_S] + 60), cpu(n1=2.0))
    database.forget(T0 + KEPT_S[FINE_S] + 60)

    points = database.read("node", "n1", "cpu", T0, T0 + 900)

    assert [point.at for point in points] == [T0, *range(T0 + COARSE_S, T0 + 900, FINE_S)]


def test_moments_of_a_clock_that_was_wrong_are_forgotten() -> None:
    database = filled(1.0)
    database.put(Moment(FINE_S, T0 + 10**8), cpu(n1=1.0))

    database.forget(T0)

    assert database.moments(FINE_S) == [T0]


def test_what_is_gone_keeps_its_name_as_long_as_its_history() -> None:
    database = filled(1.0)
    database.put(Moment(FINE_S, T0 + 10), cpu(n2=1.0))

    assert database.names("node") == ["n1", "n2"]
    database.forget(T0 + KEPT_S[FINE_S] + 5)
    assert database.names("node") == ["n2"]


def test_the_oldest_moments_make_room_for_new_ones() -> None:
    database = Database(None, MIB)
    rows = {f"n{number}": [number / 7] for number in range(5_000)}

    for number in range(200):
        database.put(Moment(FINE_S, T0 + number * FINE_S), [Table.of("node", ["cpu"], rows)])

    kept = database.moments(FINE_S)
    assert database.bytes_used <= MIB
    assert len(kept) > 50
    assert kept == [T0 + number * FINE_S for number in range(200 - len(kept), 200)]


# --- files that are broken ------------------------------------------------------------------------


def with_store(directory: Path, work: Callable[[Store], Coroutine[None, None, None]]) -> None:
    async def run() -> None:
        store = Store(directory, 64 * MIB)
        try:
            await work(store)
        finally:
            await store.close()

    asyncio.run(run())


async def write_one(store: Store) -> None:
    await store.record(T0, lambda: cpu(n1=1.0))


async def read_one(store: Store) -> None:
    assert await store.read(("node", "n1", "cpu"), T0, T0) == [Point(T0, FINE_S, 1.0)]


def test_a_history_outlives_its_server(tmp_path: Path) -> None:
    found: list[Point] = []

    async def read(store: Store) -> None:
        found.extend(await store.read(("node", "n1", "cpu"), T0, T0))

    with_store(tmp_path, write_one)
    with_store(tmp_path, read)
    assert found == [Point(T0, FINE_S, 1.0)]


def test_a_damaged_file_begins_anew(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / FILE).write_bytes(b"this is no database" * 1_000)

    async def work(store: Store) -> None:
        await write_one(store)
        await read_one(store)

    with_store(tmp_path, work)
    assert [record.message for record in caplog.records] == [
        "the history of metrics was damaged: a new one is started"
    ]


@pytest.mark.parametrize(
    "damage",
    [
        (b"content BLOB", b"contenu BLOB"),
        (b"TABLE names", b"TAB\xccE names"),
        (b"\x40\x20\x20", b"\x40\x20\x21"),
        (b"cpu", b"cp\xf5"),
        "UPDATE numbers SET data = 7",
        "UPDATE moments SET at = x'00'",
        "UPDATE moments SET names = 9",
        "UPDATE moments SET step = 'x'",
        "PRAGMA user_version = 0",
    ],
)
def test_a_file_with_flipped_bits_is_set_aside(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, damage: tuple[bytes, bytes] | str
) -> None:
    with_store(tmp_path, write_one)
    path, later = tmp_path / FILE, T0 + COARSE_S
    if isinstance(damage, str):
        file = sqlite3.connect(path, isolation_level=None)
        file.execute(damage)
        file.close()
    else:
        path.write_bytes(path.read_bytes().replace(*damage))

    async def work(store: Store) -> None:
        await store.record(later, lambda: cpu(n1=2.0))
        assert await store.read(("node", "n1", "cpu"), T0, later) == [Point(later, FINE_S, 2.0)]

    with_store(tmp_path, work)
    assert sorted(one.name for one in tmp_path.iterdir()) == [FILE, SET_ASIDE]
    assert [record.message for record in caplog.records] == [
        "the history of metrics was damaged: a new one is started"
    ]


def test_damage_that_appears_later_is_noticed_at_the_first_error(tmp_path: Path) -> None:
    async def work(store: Store) -> None:
        await store.add(Moment(FINE_S, T0), [Table("node", b"", {"cpu": cast("bytes", 7)})], T0)
        await store.record(T0 + COARSE_S, lambda: cpu(n1=2.0))
        assert await store.moments() == [Moment(FINE_S, T0 + COARSE_S)]

    with_store(tmp_path, work)


def test_a_wrong_request_does_not_cost_the_history(tmp_path: Path) -> None:
    async def work(store: Store) -> None:
        await write_one(store)
        await store.add(Moment(FINE_S, T0 + FINE_S), cpu(n1=2.0) * 2, T0)
        await read_one(store)

    with_store(tmp_path, work)


def test_a_damaged_list_of_names_is_repaired_by_the_next_moment(tmp_path: Path) -> None:
    """SQLite does not notice such damage, and all moments with these names share the list."""
    with_store(tmp_path, write_one)
    file = sqlite3.connect(tmp_path / FILE, isolation_level=None)
    file.execute("UPDATE names SET content = zeroblob(length(content))")
    file.close()

    async def work(store: Store) -> None:
        series, later = ("node", "n1", "cpu"), T0 + FINE_S
        assert await store.read(series, T0, later) == []
        await store.record(later, lambda: cpu(n1=2.0))
        points = [Point(T0, FINE_S, 1.0), Point(later, FINE_S, 2.0)]
        assert await store.read(series, T0, later) == points

    with_store(tmp_path, work)


def test_a_newer_file_stays_as_it_is(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    file = sqlite3.connect(tmp_path / FILE)
    file.execute("PRAGMA user_version = 999")
    file.close()
    before = (tmp_path / FILE).read_bytes()

    async def work(store: Store) -> None:
        await write_one(store)
        await write_one(store)
        with pytest.raises(Unavailable, match="newer version"):
            await read_one(store)

    with_store(tmp_path, work)
    assert (tmp_path / FILE).read_bytes() == before
    assert [record.message for record in caplog.records] == ["metrics are not stored"]


def test_a_folder_that_cannot_be_written_costs_the_history_only(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def work(store: Store) -> None:
        await write_one(store)
        await write_one(store)
        (tmp_path / "later").mkdir()
        await write_one(store)
        await read_one(store)

    caplog.set_level("INFO")
    with_store(tmp_path / "later", work)
    assert [record.message for record in caplog.records] == [
        "metrics are not stored",
        "metrics are stored again",
    ]


def test_a_disk_that_hangs_does_not_keep_a_server_from_ending(
    caplog: pytest.LogCaptureFixture,
) -> None:
    class Hanging:
        def submit(self, *_: object) -> None:
            """It never comes back."""

    virtual_time.run(Store(None, MIB, Hanging()).close())
    assert [record.message for record in caplog.records] == [
        "the history of metrics was not closed"
    ]


@pytest.mark.parametrize("days", [30, -30])
def test_a_clock_that_is_wrong_for_a_while_leaves_the_averages(days: int) -> None:
    database, wrong = Database(None, 64 * MIB), T0 + days * 24 * 3600
    right = [T0 + number * COARSE_S for number in range(5)]
    for at in (*right, wrong):
        database.put(Moment(COARSE_S, at), cpu(n1=1.0))

    database.forget(wrong)
    database.forget(right[-1])

    assert database.moments(COARSE_S) == right


def test_averages_from_before_a_long_pause_go_once_there_are_as_many_new_ones() -> None:
    database, later = Database(None, 64 * MIB), T0 + 2 * KEPT_S[COARSE_S]
    for at in (T0, T0 + COARSE_S, later, later + COARSE_S):
        database.put(Moment(COARSE_S, at), cpu(n1=1.0))

    database.forget(later + COARSE_S)

    assert database.moments(COARSE_S) == [later, later + COARSE_S]


def test_a_clock_that_is_set_back_for_a_while_replaces_no_average() -> None:
    database = Database(None, 64 * MIB)
    for at in (T0, T0 + COARSE_S):
        database.put(Moment(COARSE_S, at), cpu(n1=1.0))

    database.put(Moment(FINE_S, T0), cpu(n1=9.0))
    database.forget(T0)
    database.condense(T0 + COARSE_S)

    assert database.tables(Moment(COARSE_S, T0)) == cpu(n1=1.0)


def test_no_file_is_mapped_into_memory_where_a_failed_write_would_kill_the_server(
    tmp_path: Path,
) -> None:
    def mapped() -> list[str]:
        lines = Path("/proc/self/maps").read_text().splitlines()
        return [line for line in lines if str(tmp_path) in line]

    async def work(store: Store) -> None:
        await write_one(store)
        assert mapped() == []

    with_store(tmp_path, work)
    with_store(tmp_path, work)
