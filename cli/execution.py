"""Runs a command in a replica: relays input, terminal sizes and output through one stream."""

import asyncio
import contextlib
import sys
from typing import TYPE_CHECKING, Final

import grpc

from cli import terminal
from cli.client import Client
from cli.formatting import plain
from cli.rpc_errors import translated
from cli.screen import note
from orb.errors import OrbError, Unavailable
from orb.v1 import control_pb2 as pb

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cli.queries import ExecQuery

    Stream = grpc.aio.StreamStreamCall[Message, pb.ExecOutput]

TRIES_MAX: Final = 3
"""How often a stream is reopened because the server does not lead."""
WAIT_S: Final = 0.5
WAITS_MAX: Final = 1_200
"""How often it asks for a new version, about as long as a release's default deadline; then it
fails."""
TOO_OLD: Final = "orb: the servers are too old for -u, -w and --env"
"""An old server runs this instead of the command, and its error shows the text."""
LOST_REMEDY: Final = (
    "unless the error names an exit code, the command may still run in {replica}, or have ended "
    "halfway: check that before you repeat it"
)
"""Two migrations or restores at the same time could damage data."""


async def execute(client: Client, query: ExecQuery) -> int:
    """Run the command and relay its input and output; returns the exit code. Raises OrbError."""
    awaited = 0
    for _ in range(WAITS_MAX):
        outcome = await _attempt(client, query, awaited)
        if isinstance(outcome, int):
            return outcome
        if outcome.revision != awaited:
            note(f"{plain(outcome.why)}; the name of a replica, such as `web/1`, does not wait")
        awaited = outcome.revision
        await asyncio.sleep(WAIT_S)
    raise Unavailable(
        "the command was not started: the new version does not run yet",
        remedy="`orbctl wait` shows why",
    )


async def _attempt(client: Client, query: ExecQuery, awaited: int) -> int | pb.ExecAwaited:
    """The exit code, or what the command waits for."""
    for _ in range(TRIES_MAX):
        stream = await client.channels.converse("Exec", pb.ExecOutput)
        try:
            await stream.write(_start(query, awaited))
            first = await stream.read()
        except grpc.aio.AioRpcError as error:
            if client.channels.follow(error):
                continue
            raise translated(error) from error
        else:
            if isinstance(first, pb.ExecOutput) and first.HasField("awaited"):
                return first.awaited
            return await _converse(stream, query, first)
        finally:
            stream.cancel()  # or the client would keep it, and its connection, until it closes
    raise Unavailable("the leader was not reached in time", remedy="try again in a moment")


async def _converse(stream: Stream, query: ExecQuery, first: object) -> int:
    if isinstance(first, pb.ExecOutput) and first.started.warning:
        note(f"warning: {plain(first.started.warning)}")
    with contextlib.ExitStack() as stack:
        changes: asyncio.Queue[pb.ExecInput] = asyncio.Queue(terminal.CHUNKS_WAITING_MAX)
        if had_terminal := query.tty and sys.stdin.isatty():
            if query.stdin:  # or Ctrl-C would reach neither orbctl nor the command
                stack.enter_context(terminal.raw())
            stack.enter_context(terminal.on_resize(lambda: _resized(changes)))
        async with asyncio.TaskGroup() as group:
            feeds = [group.create_task(_send(stream, changes))]
            if query.stdin:
                feeds.append(group.create_task(_relay_input(changes)))
            try:
                return await _receive(stream, first, terminal.Output(has_terminal=query.tty))
            except Unavailable as error:
                # A Docker Engine drops a command's terminal at the end of its input.
                if had_terminal and query.stdin and not sys.stdin.isatty():
                    why = "the terminal was closed before the command ended"
                    raise OrbError(why, remedy=error.remedy) from error
                raise
            finally:
                for feed in feeds:
                    feed.cancel()


async def _receive(stream: Stream, first: object, output: terminal.Output) -> int:
    """Show the output until the exit code arrives. Raises Unavailable if it never does."""
    message: object = first
    replica = first.started.replica if isinstance(first, pb.ExecOutput) else ""  # at its end
    remedy = LOST_REMEDY.format(replica=plain(replica) or "its container")
    try:
        while isinstance(message, pb.ExecOutput):
            if message.HasField("exit_code"):
                return message.exit_code
            output.write("stdout", message.stdout)
            output.write("stderr", message.stderr)
            message = await stream.read()
    except grpc.aio.AioRpcError as error:
        told = translated(error)
        told.remedy = remedy
        raise told from error
    raise Unavailable("the connection to the command was lost", remedy=remedy)


async def _send(stream: Stream, changes: asyncio.Queue[pb.ExecInput]) -> None:
    with contextlib.suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
        while True:
            await stream.write(await changes.get())


async def _relay_input(changes: asyncio.Queue[pb.ExecInput]) -> None:
    async for data in terminal.input_chunks():
        await changes.put(pb.ExecInput(data=data))
    await changes.put(pb.ExecInput(end=True))


def _resized(changes: asyncio.Queue[pb.ExecInput]) -> None:
    rows, columns = terminal.size(has_changed=True)
    with contextlib.suppress(asyncio.QueueFull):
        changes.put_nowait(pb.ExecInput(resize=pb.Resize(rows=rows, columns=columns)))


def _start(query: ExecQuery, awaited: int) -> pb.ExecInput:
    rows, columns = terminal.size()
    start = pb.ExecStart(
        environment=query.environment,
        name=query.name,
        command=query.command,
        tty=query.tty,
        stdin=query.stdin,
        rows=rows,
        columns=columns,
        may_wait=not query.tty,  # a person can read the warning instead
        awaited_revision=awaited,
    )
    if query.user or query.working_dir or query.variables:
        start.command[:] = [TOO_OLD]
        start.hook.command[:] = query.command
        start.hook.user, start.hook.working_dir = query.user, query.working_dir
        start.hook.environment.update(query.variables)
    return pb.ExecInput(start=start)
