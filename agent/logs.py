"""Sends the log lines of a task to the server that requested them."""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from agent.link import Exchange
from agent.runtime.base import OutputLine, Runtime, RuntimeFailure
from orb.clock import Clock
from orb.concurrency import run_all, run_until_first_ends, run_until_received
from orb.ids import Millis, TaskId
from orb.v1 import agent_pb2 as pb

LINES_WAITING_MAX: Final = 1_000
"""Lines that were read and are not sent yet; at this limit reading pauses."""
CHARACTERS_WAITING_MAX: Final = 4 * 1024 * 1024
"""The same limit for their characters."""
LINES_PER_CHUNK_MAX: Final = 200
CHUNK_BYTES_MAX: Final = 256 * 1024
"""A chunk is sent when it reaches this size or the line limit, or when no line waits."""
ERROR_CHARACTERS_MAX: Final = 1_000
SILENT_S: Final = 1.0
"""After this time without a line, the stored lines of a followed log count as read."""


class _Waiting(asyncio.Queue[OutputLine | str]):
    """A queue of lines; its last item is the reason for the end, empty if all lines were read."""

    def _init(self, maxsize: int) -> None:
        super()._init(maxsize)
        self._characters = 0
        self.added = 0

    def _put(self, item: OutputLine | str) -> None:
        self._characters += _size(item)
        self.added += 1
        super()._put(item)

    def _get(self) -> OutputLine | str:
        item = super()._get()
        self._characters -= _size(item)
        return item

    def full(self) -> bool:
        """Whether reading must pause."""
        return super().full() or self._characters >= CHARACTERS_WAITING_MAX


def _size(item: OutputLine | str) -> int:
    return len(item) if isinstance(item, str) else len(item.text)


async def send_logs(
    runtime: Runtime,
    exchange: Exchange[pb.LogChunk, pb.SendLogsReply],
    wanted: pb.StartLogs,
    clock: Clock,
) -> None:
    """Send all lines, or until the server wants no more. Raises LinkBroken."""
    waiting = _Waiting(LINES_WAITING_MAX)

    async def send() -> None:
        if (start := await _start_of_empty_tail(runtime, wanted)) is not None:
            await exchange.send(pb.LogChunk(start=start))
        await run_all(_read(runtime, wanted, waiting, clock), _send(waiting, exchange))

    # No timeout: megabytes of sent lines may still wait for a slow reader, and would be dropped.
    await run_until_received(send(), _until_over(exchange))


async def _start_of_empty_tail(runtime: Runtime, wanted: pb.StartLogs) -> int | None:
    """Where to resume a followed tail if no line says so. A second tail would leave out the lines
    of the interruption."""
    if not (wanted.follow and wanted.HasField("tail")):
        return None
    lines = runtime.logs(TaskId(wanted.task), tail=1, since=None, follow=False)
    try:
        times = [line.at async for line in lines if line.at >= wanted.since]
    except RuntimeFailure:
        return None  # reading reports it
    if not times:
        return 0
    return None if wanted.tail else times[-1] + 1


async def _until_over(exchange: Exchange[pb.LogChunk, pb.SendLogsReply]) -> None:
    """Wait for the server's answer, which comes once it has all lines or wants no more."""
    await exchange.receive()


async def _read(runtime: Runtime, wanted: pb.StartLogs, waiting: _Waiting, clock: Clock) -> None:
    task, end = TaskId(wanted.task), ""
    tail = wanted.tail if wanted.HasField("tail") else None
    since = Millis(wanted.since) if wanted.HasField("since") else None
    lines = runtime.logs(task, tail=tail, since=since, follow=wanted.follow)
    try:
        if since is None or not wanted.follow:
            await _copy(lines, waiting)
        elif not await _copy_until_hidden(lines, waiting, wanted, clock):
            await _copy(runtime.logs(task, tail=0, since=None, follow=True), waiting)
    except RuntimeFailure as failure:
        end = str(failure)[:ERROR_CHARACTERS_MAX]
    await waiting.put(end)


async def _copy(lines: AsyncIterator[OutputLine], waiting: _Waiting) -> None:
    async for line in lines:
        await waiting.put(line)


async def _copy_until_hidden(
    lines: AsyncIterator[OutputLine], waiting: _Waiting, wanted: pb.StartLogs, clock: Clock
) -> bool:
    """Whether it has copied all lines. It gives up when none come and the clock is before the start
    again, as after it was set back: the runtime would hide new lines until it reaches that time."""

    async def watch() -> None:
        has_begun = wanted.resumed  # otherwise a person may have chosen a time in the future
        while True:
            has_begun = has_begun or clock.now() >= wanted.since
            added, was_full = waiting.added, waiting.full()
            await clock.sleep(SILENT_S)
            is_silent = added == waiting.added and not was_full
            if has_begun and is_silent and clock.now() < wanted.since:
                is_hidden.set()
                return

    is_hidden = asyncio.Event()
    await run_until_first_ends(_copy(lines, waiting), watch())
    return not is_hidden.is_set()


async def _send(waiting: _Waiting, exchange: Exchange[pb.LogChunk, pb.SendLogsReply]) -> None:
    end = None
    while end is None:
        chunk, end = await _chunk(waiting)
        if chunk:
            await exchange.send(pb.LogChunk(lines=chunk))
    if end:
        await exchange.send(pb.LogChunk(error=end))
    await exchange.finish()


async def _chunk(waiting: _Waiting) -> tuple[list[pb.OutputLine], str | None]:
    """The available lines, after waiting for the first one; also says whether the end was
    reached."""
    chunk: list[pb.OutputLine] = []
    size = 0
    item = await waiting.get()
    while not isinstance(item, str):
        chunk.append(pb.OutputLine(at=item.at, stream=item.stream, text=item.text))
        size += len(item.text)
        if len(chunk) >= LINES_PER_CHUNK_MAX or size >= CHUNK_BYTES_MAX or waiting.empty():
            return chunk, None
        item = waiting.get_nowait()
    return chunk, item
