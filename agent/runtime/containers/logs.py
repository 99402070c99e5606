"""Reads the output of containers: line by line from the engine, or as log files.

The engine splits long lines into pieces of 16 KiB with a timestamp before each. This module joins
them. `tail` counts pieces, not lines.
"""

import asyncio
import contextlib
import datetime as dt
import os
import re
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import docker.errors

from agent.runtime.base import LogFile, OutputLine, RuntimeFailure
from agent.runtime.containers.engine import Engine, closing, frames
from agent.runtime.containers.host_config import LOG_DRIVER
from agent.runtime.containers.tasks import TaskContainers
from agent.runtime.log_search import LINE_BYTES_MAX, text_of
from orb.ids import Millis, TaskId

NO_FILES: Final = "the log driver {} keeps no files that can be searched"
UNREADABLE: Final = (
    "the agent cannot read the engine's log files: it must run as root, and not in a container"
)
DELETED: Final = "the log file of a container was deleted; `orbctl restart` gives it a new one"
INCOMPLETE: Final = (
    "the Docker Engine did not send the last lines; it has restarted, or its log file is damaged"
)
NEVER: Final = "0001"
"""The start year that the engine reports for a container that was never started."""

PIECE_BYTES: Final = 16 * 1024
"""The engine splits lines at this size."""
GROWN_BYTES_MAX: Final = 3 * PIECE_BYTES
"""The driver `json-file` stores three bytes for each that is not UTF-8, as in a split character."""
STAMP_BYTES: Final = len("2026-01-02T03:04:05.123456789Z ")
MORE_PIECES: Final = 8
"""If the last pieces contain too few lines, this many times as many are requested."""
NEW_PIECES_MAX: Final = 100_000
"""Pieces that a container may write while the start of its last lines is being searched."""
SAME_TIME_MAX: Final = 16
"""Lines with the same timestamp (in ns) that can be distinguished."""

_STAMP: Final = re.compile(rb"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z ")


async def lines_of(
    engine: Engine,
    containers: TaskContainers,
    task: TaskId,
    *,
    tail: int | None,
    since: Millis | None,
    follow: bool,
) -> AsyncIterator[OutputLine]:
    """The lines of a task, oldest first. Raises RuntimeFailure."""
    found = await containers.find(task)
    if found is None:
        raise RuntimeFailure("its container and its output were removed")
    api = await engine.connect()
    inspected = await engine.read(api.inspect_container, found["Id"])
    tty = bool(inspected["Config"]["Tty"])
    lines = log_lines(engine, found["Id"], tty=tty, tail=tail, since=since, follow=follow)
    async with contextlib.aclosing(lines):
        async for line in lines:
            yield line


async def files_of(
    engine: Engine, containers: TaskContainers, tasks: Sequence[TaskId]
) -> tuple[list[LogFile], list[str]]:
    """The log files of those tasks that have a container here, and why others cannot be searched.
    Raises RuntimeFailure."""
    there = await containers.listed()
    api = await engine.connect()

    async def look(task: TaskId) -> Mapping[str, Any] | None:
        with contextlib.suppress(docker.errors.NotFound):
            inspected: Mapping[str, Any] = await engine.read(
                api.inspect_container, there[task]["Id"]
            )
            return inspected
        return None

    wanted = [task for task in tasks if task in there]
    found, why = [], {}
    for task, inspected in zip(wanted, await asyncio.gather(*map(look, wanted)), strict=True):
        if inspected is None or inspected["State"]["StartedAt"].startswith(NEVER):
            continue
        driver, path = inspected["HostConfig"]["LogConfig"]["Type"], inspected["LogPath"]
        if driver != LOG_DRIVER:
            why[driver] = NO_FILES.format(driver)
        elif not os.access(path, os.R_OK):
            sees_folder = bool(path) and os.access(Path(path).parent, os.R_OK)
            cause = DELETED if sees_folder else UNREADABLE
            why[cause] = cause
        else:
            found.append(LogFile(task, path, is_json=True))
    return found, list(why.values())


class _Line(NamedTuple):
    stamp: str
    """The timestamp as the engine writes it, in nanoseconds."""
    line: OutputLine


class _Start(NamedTuple):
    """The position at which to start reading."""

    after: str
    """The time in the engine's format; empty: start at the first line."""
    skipped: int = 0
    """The number of lines to skip from there."""
    pieces: int | None = None
    """The number of pieces to request; None: all."""


class _Joined:
    """Joins pieces into lines."""

    def __init__(self, awaited: str = "") -> None:
        self.awaited = awaited.encode()
        """A timestamp, until a piece has reached it."""
        self.pieces = 0
        """The number of pieces received."""
        self._begun: dict[str, bytearray] = {}
        """The incomplete line of each stream, with its timestamp."""

    def add(self, stream: str, piece: bytes) -> _Line | None:
        """Add a piece; return the line that it completes."""
        self.pieces += 1
        # With a terminal and the driver `local`, the end of a long line contains the next line.
        if self.awaited in piece or (piece > self.awaited and _STAMP.match(piece)):
            self.awaited = b""
        begun = self._begun.setdefault(stream, bytearray())
        said = piece[STAMP_BYTES:] if begun and _STAMP.match(piece) else piece
        if len(begun) <= STAMP_BYTES + LINE_BYTES_MAX:  # the rest would be cut off anyway
            begun += said.removesuffix(b"\n")
        # Docker 20.10 drops the line break of a long line with the driver `local`, which also keeps
        # the copy for drivers such as `syslog`. Only the last piece of a line is short.
        if not said.endswith(b"\n") and len(piece) >= STAMP_BYTES + PIECE_BYTES:
            return None
        del self._begun[stream]
        return _line(stream, bytes(begun))

    def rest(self) -> Iterator[_Line]:
        """The incomplete lines."""
        return (_line(stream, bytes(begun)) for stream, begun in self._begun.items() if begun)


async def log_lines(
    engine: Engine,
    container: str,
    *,
    tty: bool,
    tail: int | None,
    since: Millis | None,
    follow: bool,
) -> AsyncGenerator[OutputLine]:
    """The lines of a container, oldest first; with *follow* until it ends. Raises
    RuntimeFailure, without *follow* also if the engine stops early, which looks like the end."""
    output = _Output(engine, container, tty=tty)
    start = _Start("" if since is None else f"{since // 1_000}.{since % 1_000:03d}", pieces=tail)
    awaited = "" if follow or tail == 0 else await output.last_stamp(start.after)
    if tail:
        start = await output.find_last(tail, start.after)
    number, joined = 0, _Joined(awaited)
    async with contextlib.aclosing(output.lines(joined, start, follow=follow)) as lines:
        async for each in lines:
            number += 1
            if number > start.skipped:
                yield each.line
            if tail and not follow and number == start.skipped + tail:
                return
    if joined.awaited:
        raise RuntimeFailure(INCOMPLETE)


class _Output:
    """The output of one container."""

    def __init__(self, engine: Engine, container: str, *, tty: bool) -> None:
        self._engine = engine
        self._path = f"/containers/{container}/logs"
        self._tty = tty

    async def last_stamp(self, after: str) -> str:
        """The timestamp of the last piece; empty if it is before that time or cannot be read."""
        stamp = ""
        try:
            async for each in self.lines(_Joined(), _Start(after, pieces=1), follow=False):
                stamp = each.stamp
        except RuntimeFailure as failure:
            if failure.temporary:
                raise
        return stamp

    async def find_last(self, count: int, after: str) -> _Start:
        """The position of the last *count* lines after that time."""
        asked = count + 1
        while True:
            joined, stamps = _Joined(), deque[str](maxlen=count + SAME_TIME_MAX)
            number = 0
            async for each in self.lines(joined, _Start(after, pieces=asked), follow=False):
                stamps.append(each.stamp)
                number += 1
            if joined.pieces < asked and number <= count:
                return _Start(after, pieces=asked + NEW_PIECES_MAX)
            if number > count:  # the first one may be the end of a line
                first, pieces = stamps[-count], asked + NEW_PIECES_MAX
                skipped = list(stamps)[:-count].count(first)
                start = _Start(_seconds(min(list(stamps)[-count:])), pieces=pieces)
                return start._replace(skipped=skipped + await self._before(first, start))
            asked *= MORE_PIECES

    async def _before(self, stamp: str, start: _Start) -> int:
        """The number of lines before the first one of that time: 0, unless the clock was set back.
        Then earlier lines have later timestamps, and the engine sends them too."""
        number = 0
        async with contextlib.aclosing(self.lines(_Joined(), start, follow=False)) as lines:
            async for each in lines:
                if each.stamp == stamp:
                    return number
                number += 1
        return 0

    async def lines(self, joined: _Joined, start: _Start, *, follow: bool) -> AsyncGenerator[_Line]:
        """The lines from that position on."""
        query = {"stdout": "1", "stderr": "1", "timestamps": "1", "follow": str(int(follow))}
        query["tail"] = "all" if start.pieces is None else str(start.pieces)
        if start.after:
            query["since"] = start.after
        reader, writer = await self._engine.open("GET", self._path, query, None)
        async with closing(writer):
            chunks = frames(reader, multiplexed=not self._tty)
            async for stream, piece in _cut(chunks) if self._tty else chunks:
                if (line := joined.add(stream, piece)) is not None:
                    yield line
        for line in joined.rest():
            yield line


async def _cut(chunks: AsyncIterator[tuple[str, bytes]]) -> AsyncIterator[tuple[str, bytes]]:
    """Split the output of a terminal into pieces, which have no separators there."""
    held, name = b"", "stdout"
    async for name, chunk in chunks:
        held += chunk
        at = 0
        while (end := _end_of_piece(held, at)) <= len(held):
            yield name, held[at:end]
            at = end
        held = held[at:]
    if held:
        yield name, held


def _end_of_piece(held: bytes, start: int) -> int:
    """Where the piece at *start* ends; beyond *held* if that is not known yet. One that has grown
    ends before the timestamp of the next, which is the same within a line."""
    text = start + STAMP_BYTES
    usual, limit = text + PIECE_BYTES, text + GROWN_BYTES_MAX + STAMP_BYTES
    end = held.find(b"\n", start, limit) + 1 or limit
    if _STAMP.match(held, usual, end):
        return usual
    following = held.find(held[start:text], usual, end)
    return end if following < 0 else following


def _line(stream: str, line: bytes) -> _Line:
    """Parse `2026-01-02T03:04:05.123456789Z text`, the engine's format."""
    stamp, said = line[: STAMP_BYTES - 1].decode(errors="replace"), line[STAMP_BYTES:]
    try:
        at = dt.datetime.fromisoformat(stamp[:19] + "+00:00").timestamp() * 1_000
        at += int(stamp[20:23] or 0)
    except ValueError:
        return _Line("", OutputLine(Millis(0), stream, text_of(line)))
    return _Line(stamp, OutputLine(Millis(int(at)), stream, text_of(said)))


def _seconds(stamp: str) -> str:
    """The same time in the format of the engine's parameter `since`."""
    whole = dt.datetime.fromisoformat(stamp[:19] + "+00:00").timestamp()
    return f"{int(whole)}.{stamp[20:29]}"
