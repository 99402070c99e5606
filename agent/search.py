"""Searches the output of tasks for the server that requested it."""

import asyncio
import contextlib
import json
import os
import signal
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from agent.link import Exchange
from agent.runtime import log_search
from agent.runtime.base import Runtime, RuntimeFailure
from orb.concurrency import run_until_received
from orb.ids import TaskId
from orb.v1 import agent_pb2 as pb

SEARCH_S: Final = 60.0
"""The time limit of a search."""
LINES_PER_CHUNK: Final = 200
CHUNK_BYTES_MAX: Final = 256 * 1024
LINE_BYTES_MAX: Final = 8 * 1024 * 1024
"""The longest line of the program's answer: an escaped output line."""
ERROR_CHARACTERS_MAX: Final = 1_000
TOO_LONG: Final = (
    f"the search took longer than {SEARCH_S:.0f} s: name a service, or search for a fixed text"
)
TOO_MUCH: Final = (
    f"only its newest {log_search.KEPT_BYTES_MAX >> 20} MiB of matches are shown; there may be more"
)


async def search_logs(
    runtime: Runtime, exchange: Exchange[pb.LogChunk, pb.SendLogsReply], wanted: pb.StartSearch
) -> None:
    """Send the matches, until the server wants no more. Raises LinkBroken."""

    async def until_over() -> None:
        await exchange.receive()

    # The server has the timeout: megabytes of sent lines may still wait for a slow link.
    await run_until_received(_search_and_send(runtime, exchange, wanted), until_over())


async def _search_and_send(
    runtime: Runtime, exchange: Exchange[pb.LogChunk, pb.SendLogsReply], wanted: pb.StartSearch
) -> None:
    why: list[str] = []
    try:
        files, others = await runtime.log_files([TaskId(task) for task in wanted.tasks])
        why += others
        request = {
            "pattern": wanted.pattern,
            "ignore_case": wanted.ignore_case,
            "since": wanted.since,
            "limit": wanted.limit,
            "files": [file._asdict() for file in files],
        }
        if files:
            found, size = _found(json.dumps(request).encode()), 0
            async with asyncio.timeout(SEARCH_S), aclosing(found):
                async for chunk in found:
                    size += sum(len(line.text) for line in chunk.lines)
                    await exchange.send(chunk)
            if size >= log_search.KEPT_BYTES_MAX:
                why.append(TOO_MUCH)
    except RuntimeFailure as failure:
        why.append(str(failure))
    except TimeoutError:
        why.append(TOO_LONG)
    if why:
        await exchange.send(pb.LogChunk(error="; ".join(why)[:ERROR_CHARACTERS_MAX]))
    await exchange.finish()


async def _found(request: bytes) -> AsyncGenerator[pb.LogChunk]:
    """The answer of the program. Raises RuntimeFailure."""
    pipe = asyncio.subprocess.PIPE
    program = await asyncio.create_subprocess_exec(
        *log_search.PROGRAM,
        stdin=pipe,
        stdout=pipe,
        stderr=pipe,
        limit=LINE_BYTES_MAX,
        process_group=0,
    )
    given, answers, errors = program.stdin, program.stdout, program.stderr
    assert given is not None, "it is a pipe"  # noqa: S101 - for the type checker
    assert answers is not None, "it is a pipe"  # noqa: S101 - as above
    assert errors is not None, "it is a pipe"  # noqa: S101 - as above
    try:
        given.write(request)
        given.close()
        chunk, size = pb.LogChunk(), 0
        async for raw in answers:
            at, _, task, stream, text = json.loads(raw)
            chunk.lines.add(task=task, at=at, stream=stream, text=text)
            size += len(raw)
            if len(chunk.lines) >= LINES_PER_CHUNK or size >= CHUNK_BYTES_MAX:
                yield chunk
                chunk, size = pb.LogChunk(), 0
        if chunk.lines:
            yield chunk
        said = (await errors.read()).decode(errors="replace").strip()
        if await program.wait():
            raise RuntimeFailure(said.splitlines()[-1] if said else "the search was ended")
    finally:
        with contextlib.suppress(ProcessLookupError):  # the rest of its group may still run
            os.killpg(program.pid, signal.SIGKILL)
        await program.communicate()  # the pipe stays open while it has unread matches
