"""A followed log with a start time goes on when the node's clock is set back, in virtual time."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any, cast

import pytest

from agent.logs import send_logs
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


@pytest.mark.parametrize(
    ("set_back_at", "missed"),
    [(99, []), (4, [4, 5, 6]), (10, [10])],
    ids=["never", "before the request", "after it"],
)
def test_new_lines_are_sent_once(set_back_at: int, missed: list[int]) -> None:
    async def story() -> list[int]:
        node: Any = Node()
        writing = asyncio.ensure_future(node.write(set_back_at))
        await node.sleep(5.55)
        wanted = pb.StartLogs(task=1, since=node.stored[2].at, follow=True)
        await send_logs(node, node, wanted, node)
        await writing
        return cast("list[int]", node.sent)

    assert run(story()) == [number for number in range(2, 20) if number not in missed]
