"""Whoever connects to a server without a certificate of its cluster is named once."""

import asyncio
import logging
import socket
from pathlib import Path

import pytest

from controlplane.rejected_connections import RejectedConnections, connected
from tests.virtual_time import LoopClock, run


def test_who_is_gone_without_a_call_is_named_once(caplog: pytest.LogCaptureFixture) -> None:
    there = ["10.0.0.5", "10.0.0.6", "10.0.0.7"]

    async def story() -> None:
        rejected = RejectedConnections(7400, LoopClock(), lambda _port: iter(there))
        async with asyncio.TaskGroup() as group:
            running = group.create_task(rejected.run())
            for _ in range(50):
                rejected.connection_started()
            rejected.called("10.0.0.5")
            await asyncio.sleep(1)
            del there[:2]
            await asyncio.sleep(1)
            there.append("10.0.0.6")
            rejected.connection_started()
            there.remove("10.0.0.6")
            await asyncio.sleep(5)
            running.cancel()

    with caplog.at_level(logging.INFO, "orb"):
        run(story())
    assert [(one.levelname, getattr(one, "orb_fields", None)) for one in caplog.records] == [
        ("INFO", {"addresses": "10.0.0.6"})
    ], "10.0.0.5 has made a call, and 10.0.0.7 may still make one"


@pytest.mark.parametrize(
    ("connections", "cpu_s", "expected"), [(3, 0, 60), (1_000, 0, 2), (3, 0.058, 5)]
)
def test_a_long_table_is_read_less_often(connections, cpu_s, expected, monkeypatch):
    reads = []
    monkeypatch.setattr("controlplane.rejected_connections.thread_time", lambda: cpu_s * len(reads))

    def look(port):
        reads.append(port)
        return iter(["10.0.0.5"] * connections)

    async def story():
        rejected = RejectedConnections(7400, LoopClock(), look)
        for _ in range(60):
            rejected.connection_started()
            await asyncio.sleep(0.25)

    run(story())
    assert len(reads) == expected


@pytest.mark.parametrize(
    ("family", "host"), [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")]
)
def test_the_system_says_who_is_connected(family: socket.AddressFamily, host: str) -> None:
    with socket.create_server((host, 0), family=family) as server:
        port = server.getsockname()[1]
        assert list(connected(port)) == []
        with socket.create_connection((host, port)):
            assert list(connected(port)) == [host]


def test_a_machine_without_these_tables_says_nothing(tmp_path: Path) -> None:
    assert list(connected(7400, (tmp_path / "none",))) == []


def test_a_connection_that_is_listed_twice_counts_once(tmp_path: Path) -> None:
    rows = ("0: 7F00007F:1CE8 0A00000A:9000 01", "1: 7F00007F:1CE8 0A00000A:9000 01")
    other, cut = "2: 7F00007F:1CE8 0A00000A:9001 01", "3: 7F00007F:1CE8 0A00"
    (tmp_path / "tcp").write_text("\n".join(("header", *rows, other, cut)))
    assert list(connected(7400, (tmp_path / "tcp",))) == ["10.0.0.10", "10.0.0.10"]


def test_a_client_that_stays_without_a_call_causes_few_reads_of_a_long_table():
    read_at = []

    async def story():
        clock = LoopClock()

        def look(_port):
            read_at.append(clock.monotonic())
            return iter(["10.0.0.5"] * 1_000)

        rejected = RejectedConnections(7400, clock, look)
        rejected.connection_started()
        async with asyncio.TaskGroup() as group:
            running = group.create_task(rejected.run())
            await asyncio.sleep(25)
            running.cancel()

    run(story())
    assert [at - read_at[0] for at in read_at] == pytest.approx([0, 10, 20])
