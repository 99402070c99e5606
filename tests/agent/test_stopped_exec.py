"""A command whose user is gone is ended, whenever the server asks to stop its stream."""

import asyncio
from typing import Any, cast

from agent.execs import serve_exec
from agent.link import LinkBroken
from orb.v1 import agent_pb2 as pb


class Command:
    """Is its runtime and its broken stream too. Ending it takes an answer of the engine."""

    def __init__(self) -> None:
        self.asked, self.answered = asyncio.Event(), asyncio.Event()
        self.has_ended = False

    async def execute(self, *_: object, **__: object) -> "Command":
        return self

    async def send(self, _: object) -> None:
        raise LinkBroken("the user is gone")

    async def close(self) -> None:
        self.asked.set()
        await self.answered.wait()
        self.has_ended = True


async def test_a_request_to_stop_does_not_interrupt_the_end_of_a_command() -> None:
    command = cast("Any", Command())
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(serve_exec(command, command, pb.StartExec(command=["psql"])))
        await command.asked.wait()
        serving.cancel()
        command.answered.set()
    assert (serving.cancelled(), command.has_ended) == (True, True)
