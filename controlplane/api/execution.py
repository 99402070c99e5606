"""Runs a command inside a replica and relays its input and output."""

import asyncio
import shlex
from collections.abc import AsyncIterator, Sequence
from typing import Final

from controlplane.api.exec_in_release import Awaited, target_of
from controlplane.api.names import Asked
from controlplane.api.reading import Parts, Reading
from controlplane.dispatcher.relays import ExecRelay
from controlplane.edge import Context
from controlplane.state.tables import Task
from orb.command_words import quoted
from orb.concurrency import run_until_first_ends
from orb.errors import Conflict, InvalidInput, Unavailable
from orb.logs import Logger
from orb.passwords import discreet
from orb.v1 import agent_pb2
from orb.v1 import control_pb2 as pb
from orb.validate.shapes import PAIRS_MAX

START_WITHIN_S: Final = 10.0
"""How long a caller may take to send the first message, in seconds."""
WORDS_MAX: Final = 1_000
"""Arguments of one command; more are refused."""
LOGGED_WORDS_MAX: Final = 100
"""Arguments of a command in the log; the rest are counted."""
LOGGED_CHARACTERS_MAX: Final = 2_000
"""Characters of an argument in the log; of a longer one only the length is logged."""
TOO_OLD: Final = "orb: the agent of this node is too old for -u, -w and --env"
"""An old agent runs this instead of the command, and its error shows the text."""
TERMINAL_CELLS_MAX: Final = 10_000
"""Rows or columns of a terminal; more are refused."""

log = Logger("exec")


async def execute(
    parts: Parts,
    reading: Reading,
    requests: AsyncIterator[pb.ExecInput],
    context: Context,
    author: str,
) -> None:
    """Run the command in the first message, and log who runs it. Raises OrbError."""
    start = await _start(requests)
    look = await reading.look(stale=False)
    asked = Asked(start.environment, start.name)
    target = target_of(look, asked, may_wait=start.may_wait, awaited=start.awaited_revision)
    if isinstance(target, Awaited):
        awaited = pb.ExecAwaited(why=target.why, revision=target.revision)
        await context.write(pb.ExecOutput(awaited=awaited))
        return
    task, warning = target
    assert task.node is not None, "what runs has a node"  # noqa: S101 - `target_of` chose it
    started = pb.ExecStarted(replica=task.replica.name, node=task.node, warning=warning)
    wish = agent_pb2.StartExec(
        task=task.id,
        command=start.command,
        tty=start.tty,
        stdin=start.stdin,
        rows=start.rows,
        columns=start.columns,
    )
    if start.HasField("hook"):
        wish.hook.CopyFrom(start.hook)
        wish.command[:] = [TOO_OLD]
    log_command(task, author, start.hook.command or start.command)
    async with parts.dispatcher.relays.execution(task.node, wish) as relay:
        await run_until_first_ends(_to_person(relay, started, context), _to_task(relay, requests))


def log_command(task: Task, author: str, words: Sequence[str]) -> None:
    """Log the command, without passwords that can be recognised."""
    kept = [
        word if len(word) <= LOGGED_CHARACTERS_MAX else f"({len(word)} characters)"
        for word in words[:LOGGED_WORDS_MAX]
    ]
    # A script is searched first, because quoting it splits a quoted password within.
    pairs = zip(kept, quoted(kept), strict=True)
    shown = [shlex.quote(discreet(word)) if word == marked else marked for word, marked in pairs]
    more = len(words) - len(shown)
    log.info(
        "a user runs a command in a task",
        environment=task.replica.environment,
        app=task.replica.app,
        replica=task.replica.name,
        node=task.node,
        by=author,
        command=discreet(" ".join(shown)) + (f" and {more} more words" if more else ""),
    )


async def _start(requests: AsyncIterator[pb.ExecInput]) -> pb.ExecStart:
    """The first message, checked."""
    try:
        async with asyncio.timeout(START_WITHIN_S):
            first = await anext(requests, None)
    except TimeoutError:
        raise InvalidInput(f"no `start` message arrived within {START_WITHIN_S:.0f} s") from None
    if first is None or first.WhichOneof("input") != "start":
        raise InvalidInput("the first message must be `start`")
    start = first.start
    command = start.hook.command if start.HasField("hook") else start.command
    if not command or len(command) > WORDS_MAX:
        raise InvalidInput(f"a command has 1 to {WORDS_MAX} words")
    if start.hook.privileged:
        raise InvalidInput("a command has no more rights than its task")
    if len(start.hook.environment) > PAIRS_MAX:
        raise InvalidInput(f"a command has at most {PAIRS_MAX} variables")
    if not (0 <= start.rows <= TERMINAL_CELLS_MAX and 0 <= start.columns <= TERMINAL_CELLS_MAX):
        raise InvalidInput("the size of the terminal is out of range")
    return start


async def _to_person(relay: ExecRelay, started: pb.ExecStarted, context: Context) -> None:
    """Relay the output of the command until it ends. Raises Conflict or Unavailable."""
    async for message in relay.incoming.read():
        match message.WhichOneof("message"):
            case "started":
                await context.write(pb.ExecOutput(started=started))
            case "stdout":
                await context.write(pb.ExecOutput(stdout=message.stdout))
            case "stderr":
                await context.write(pb.ExecOutput(stderr=message.stderr))
            case "exit_code":
                await context.write(pb.ExecOutput(exit_code=message.exit_code))
                return
            case "error":
                raise Conflict(f"the command could not be started: {message.error}")
            case "lost":
                raise Unavailable(
                    f"{started.node} has no complete result of the command: {message.lost}"
                )
            case _:
                continue  # an agent newer than this server


async def _to_task(relay: ExecRelay, requests: AsyncIterator[pb.ExecInput]) -> None:
    """Relay the caller's input. The end of the input does not end the command."""
    async for message in requests:
        match message.WhichOneof("input"):
            case "data":
                await relay.outgoing.put(agent_pb2.ExecToTask(data=message.data))
            case "end":
                await relay.outgoing.put(agent_pb2.ExecToTask(end=True))
            case "resize":
                size = agent_pb2.TerminalSize(
                    rows=min(TERMINAL_CELLS_MAX, max(0, message.resize.rows)),
                    columns=min(TERMINAL_CELLS_MAX, max(0, message.resize.columns)),
                )
                await relay.outgoing.put(agent_pb2.ExecToTask(resize=size))
            case _:
                continue  # a caller newer than this server
    await asyncio.Event().wait()
