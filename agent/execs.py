"""Runs a command inside a task: sends its output to the server and passes on the user's input."""

import asyncio
from typing import Final

from agent.link import Exchange
from agent.runtime import kafka
from agent.runtime.base import Runtime, RuntimeFailure, Terminal
from orb.concurrency import Work, run_to_its_end, run_until_received
from orb.container import Hook
from orb.ids import TaskId
from orb.v1 import agent_pb2 as pb
from orb.wire import to_record

CHUNK_BYTES_MAX: Final = 32 * 1024
"""The largest piece of output in one message."""
ERROR_CHARACTERS_MAX: Final = 1_000
EXIT_SECONDS_MAX: Final = 5.0
"""How long an agent that stops waits for the end of commands."""

ExecExchange = Exchange[pb.ExecFromTask, pb.ExecToTask]


class Execs:
    """The commands of all sessions. Ending one may wait for an engine that hangs; if the next
    session waited for that, the node would count as down."""

    def __init__(self) -> None:
        self._serving: set[asyncio.Task[object]] = set()

    async def __aenter__(self) -> None:
        """Begin the time in which there are sessions."""

    async def __aexit__(self, *_: object) -> None:
        """Wait for the commands that are being ended."""
        if self._serving:
            await asyncio.wait(self._serving, timeout=EXIT_SECONDS_MAX)

    def create_task(self, work: Work, *, name: str) -> asyncio.Task[object]:
        """Run *work*, which its session must cancel."""
        serving = asyncio.create_task(work, name=name)  # noqa: TID251 - `__aexit__` waits for it
        self._serving.add(serving)
        serving.add_done_callback(self._serving.discard)
        return serving


async def serve_exec(runtime: Runtime, exchange: ExecExchange, wanted: pb.StartExec) -> None:
    """Run the command until it ends or the user disconnects; then clean up. Raises LinkBroken."""
    try:
        terminal = await _start(runtime, wanted)
    except RuntimeFailure as failure:
        await exchange.send(pb.ExecFromTask(error=str(failure)[:ERROR_CHARACTERS_MAX]))
        await exchange.finish()
        await exchange.receive()
        return
    try:
        await _serve(terminal, exchange, wanted)
    finally:
        # The server's request to stop may come now, and must not leave the command running.
        await run_to_its_end(terminal.close())


async def _start(runtime: Runtime, wanted: pb.StartExec) -> Terminal:
    task = TaskId(wanted.task)
    if wanted.HasField("kafka"):
        asked = wanted.kafka
        return await kafka.ask(runtime, task, asked.brokers, asked.topic, asked.group)
    hook = to_record(wanted.hook, Hook) if wanted.HasField("hook") else None
    command = hook.command if hook else tuple(wanted.command)
    return await runtime.execute(task, command, tty=wanted.tty, stdin=wanted.stdin, hook=hook)


async def _serve(terminal: Terminal, exchange: ExecExchange, wanted: pb.StartExec) -> None:
    if wanted.tty and wanted.rows and wanted.columns:
        await terminal.resize(wanted.rows, wanted.columns)
    await exchange.send(pb.ExecFromTask(started=True))
    # No timeout: megabytes of sent output may still wait for a slow reader, and would be dropped.
    await run_until_received(_send_all(terminal, exchange), _give_input(terminal, exchange))


async def _send_all(terminal: Terminal, exchange: ExecExchange) -> None:
    """Send the output, and then how the command has ended."""
    try:
        await _send_output(terminal, exchange)
        last = pb.ExecFromTask(exit_code=await terminal.wait())
    except RuntimeFailure as failure:
        last = pb.ExecFromTask(lost=str(failure)[:ERROR_CHARACTERS_MAX])
    await exchange.send(last)
    await exchange.finish()


async def _send_output(terminal: Terminal, exchange: ExecExchange) -> None:
    async for stream, data in terminal.output():
        for start in range(0, len(data), CHUNK_BYTES_MAX):
            piece = data[start : start + CHUNK_BYTES_MAX]
            if stream == "stdout":
                await exchange.send(pb.ExecFromTask(stdout=piece))
            else:
                await exchange.send(pb.ExecFromTask(stderr=piece))


async def _give_input(terminal: Terminal, exchange: ExecExchange) -> None:
    """Pass on the user's input until the user disconnects."""
    while (message := await exchange.receive()) is not None:
        match message.WhichOneof("message"):
            case "data":
                await terminal.write(message.data)
            case "end":
                await terminal.write(b"")
            case "resize":
                await terminal.resize(message.resize.rows, message.resize.columns)
            case _:
                pass
