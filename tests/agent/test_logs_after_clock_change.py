"""A followed log with a start time goes on when the node's clock is set back, in virtual time."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any, cast

import pytest

from agent.logs import LINES_WAITING_MAX, send_logs
from agent.runtime.base import OutputLine
from orb.ids import Millis, TaskId
from orb.v1 import agent_pb2 as pb
from tests.virtual_time import LoopClock, run

HOUR_MS = 3_600_000


class Node(LoopClock):
    """Its task writes the numbers 0 to 19, one a second. As in Docker 20.10, `since` hides every
    line with an earlier time."""

    def __init__(self) -> None:
        super().__init__()
        self.offset_ms = 2 * HOUR_MS
        self.stored: list[OutputLine] = []
        self.sent: list[int] = []

    def now(self) -> Millis:
        return Millis(super().now() + self.offset_ms)

    async def write(self, set_back_at: int) -> None:
        for number in range(20):
            self.offset_ms -= HOUR_MS if number == set_back_at else 0
            self.stored.append(OutputLine(self.now(), "stdout", str(number)))
            await self.sleep(1)

    async def logs(
        self, _task: TaskId, *, tail: int | None, since: Millis | None, follow: bool
    ) -> AsyncIterator[OutputLine]:
        position = 0 if tail is None else len(self.stored) - tail
        while True:
            lines, position = self.stored[position:], len(self.stored)
            for line in lines:
                if line.at >= (since or 0):
                    yield line
            if not follow:
                return
            await self.sleep(0.1)

    async def send(self, chunk: pb.LogChunk) -> None:
        self.sent += [int(line.text) for line in chunk.lines]

    async def receive(self) -> None:
        await self.sleep(20)

    async def finish(self) -> None:
        pass


def sent(since_s: int, set_back_at: int, *, resumed: bool) -> list[int]:
    """The answer to a request that comes after the line 5."""

    async def story() -> list[int]:
        node: Any = Node()
        writing = asyncio.ensure_future(node.write(set_back_at))
        await node.sleep(5.55)
        since = node.stored[0].at + since_s * 1_000
        wanted = pb.StartLogs(task=1, since=since, follow=True, resumed=resumed)
        await send_logs(node, node, wanted, node)
        await writing
        return cast("list[int]", node.sent)

    return run(story())


@pytest.mark.parametrize(
    ("set_back_at", "resumed", "missed"),
    [(99, True, []), (4, True, [4, 5, 6]), (10, True, [10]), (10, False, [10])],
    ids=["never", "before the request", "after it", "after a first request"],
)
def test_new_lines_are_sent_once(set_back_at: int, missed: list[int], *, resumed: bool) -> None:
    expected = [number for number in range(2, 20) if number not in missed]
    assert sent(2, set_back_at, resumed=resumed) == expected


def test_it_waits_for_a_future_time_that_a_person_has_chosen() -> None:
    assert sent(15, 99, resumed=False) == [15, 16, 17, 18, 19]


class Slow(Node):
    """Its lines are from before its clock was set back; it takes time to read or to send them."""

    def __init__(self, count: int, read_s: float, send_s: float) -> None:
        super().__init__()
        self.stored = [OutputLine(self.now(), "stdout", str(number)) for number in range(count)]
        self.offset_ms -= HOUR_MS
        self._read_s, self._send_s = read_s, send_s

    async def logs(self, task: TaskId, **asked: Any) -> AsyncIterator[OutputLine]:
        async for line in super().logs(task, **asked):
            if self._read_s:
                await self.sleep(self._read_s)
            yield line

    async def send(self, chunk: pb.LogChunk) -> None:
        await self.sleep(0 if self.sent else self._send_s)
        await super().send(chunk)


@pytest.mark.parametrize(
    ("count", "read_s", "send_s"),
    [(10, 0.4, 0), (2 * LINES_WAITING_MAX, 0, 5.5)],
    ids=["engine", "reader"],
)
def test_no_stored_line_is_lost_if_they_pass_slowly(
    count: int, read_s: float, send_s: float
) -> None:
    async def story() -> list[int]:
        node: Any = Slow(count, read_s, send_s)
        wanted = pb.StartLogs(task=1, since=node.stored[0].at, follow=True, resumed=True)
        await send_logs(node, node, wanted, node)
        return cast("list[int]", node.sent)

    assert run(story()) == [*range(count)]
