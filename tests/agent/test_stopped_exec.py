"""A command whose user is gone is ended, whenever the server asks to stop its stream."""

import asyncio
import socket
from typing import Any, cast
from unittest.mock import Mock

from agent.execs import Execs, serve_exec
from agent.link import LinkBroken
from agent.runtime.containers.streams import Relayed
from agent.streams import Streams
from orb.clock import SystemClock
from orb.v1 import agent_pb2 as pb


class Command:
    """Is its runtime and its broken stream too. Ending it takes an answer of the engine."""

    def __init__(self) -> None:
        self.asked, self.answered = asyncio.Event(), asyncio.Event()
        self.has_ended = False

    async def execute(self, *_: object, **__: object) -> Command:
        return self

    async def send(self, _: object) -> None:
        raise LinkBroken("the user is gone")

    def cancel(self) -> None:
        pass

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


async def test_a_session_does_not_wait_for_the_end_of_a_command_but_the_agent_does() -> None:
    command, execs = cast("Any", Command()), Execs()
    streams = Streams(Mock(exec=lambda _: command), command, Mock(), SystemClock(), execs)
    async with execs, asyncio.TaskGroup() as group:
        session = group.create_task(streams.run())
        await asyncio.sleep(0)
        streams.hear(pb.ServerMessage(start_exec=pb.StartExec(command=["psql"])))
        await command.asked.wait()
        session.cancel()
        ended, _ = await asyncio.wait({session}, timeout=20)
        command.answered.set()
    assert (ended, command.has_ended) == ({session}, True)


class LateEngine(Command):
    """Confirms the start of a process when it is told to."""

    pid = 0
    connect = Command.execute
    exec_create = exec_inspect = None

    async def read(self, *_: object, **__: object) -> dict[str, object]:
        return {"Id": "e", "Running": True, "Pid": self.pid, "ContainerID": "/"}  # in every cgroup

    async def open(self, *_: object) -> object:
        self.asked.set()
        await self.answered.wait()
        ours, theirs = socket.socketpair()
        with theirs:
            return await asyncio.open_connection(sock=ours)


async def test_a_command_is_ended_if_its_user_leaves_during_its_start() -> None:
    process, engine = await asyncio.create_subprocess_exec("sleep", "20"), cast("Any", LateEngine())
    engine.pid = process.pid
    async with asyncio.TaskGroup() as group:
        starting = group.create_task(Relayed.start(engine, "c", ["x"], tty=False, stdin=False))
        await engine.asked.wait()
        starting.cancel()
        engine.answered.set()
    assert (starting.cancelled(), await process.wait()) == (True, -9)
