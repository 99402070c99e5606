"""The user learns that the runtime has lost a command, as at a restart of the engine."""

import asyncio
from collections.abc import AsyncIterator
from unittest.mock import AsyncMock, call

from agent.execs import serve_exec
from agent.runtime.base import RuntimeFailure
from orb.v1 import agent_pb2 as pb


async def test_the_reason_follows_the_output() -> None:
    finished = asyncio.Event()

    async def output() -> AsyncIterator[tuple[str, bytes]]:
        yield "stdout", b"half"

    async def receive() -> None:
        await finished.wait()

    command = AsyncMock(output=output, wait=AsyncMock(side_effect=RuntimeFailure("no engine")))
    exchange = AsyncMock(receive=receive, finish=AsyncMock(side_effect=finished.set))
    await serve_exec(AsyncMock(execute=AsyncMock(return_value=command)), exchange, pb.StartExec())
    assert exchange.send.await_args_list == [
        call(pb.ExecFromTask(started=True)),
        call(pb.ExecFromTask(stdout=b"half")),
        call(pb.ExecFromTask(lost="no engine")),
    ]
    command.close.assert_awaited_once()
