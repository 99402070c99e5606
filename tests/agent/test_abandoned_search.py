"""A search that is given up must end: the next session waits for it."""

import asyncio
import json
from pathlib import Path

import pytest

from agent.search import LINE_BYTES_MAX, search_logs
from orb.v1 import agent_pb2 as pb
from tests.agent.fake_link import FakeExchange
from tests.agent.test_log_search import OnDisk, of_supervisor
from tests.agent.test_process_runtime import until

pytestmark = pytest.mark.slow


def bytes_read() -> int:
    return int(Path("/proc/thread-self/io").read_text().split()[1])


async def test_a_search_ends_while_its_matches_wait_for_a_slow_link(tmp_path: Path) -> None:
    async def is_buffer_full() -> bool:
        return bytes_read() - before > taken + 2 * LINE_BYTES_MAX

    lines = [(at, "x" + "\a" * 270_000) for at in range(1, 20)]
    taken = len(json.dumps(lines[0][1]))
    (tmp_path / "log").write_bytes(of_supervisor(*lines))
    exchange: FakeExchange[pb.LogChunk, pb.SendLogsReply] = FakeExchange()
    exchange.stuck, before = True, bytes_read()
    wanted = pb.StartSearch(tasks=[7], limit=100, pattern="x")
    searching = asyncio.ensure_future(search_logs(OnDisk(tmp_path / "log"), exchange, wanted))
    await asyncio.wait_for(until(is_buffer_full), 50)
    searching.cancel()

    assert await asyncio.wait({searching}, timeout=20) == ({searching}, set())
