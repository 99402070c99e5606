"""Searches output files for lines. Runs as a separate program, so that no pattern can block the
agent.

It needs only the standard library. The request comes on standard input as JSON, see `Request`. The
newest matching lines go to standard output, oldest first, each as a list of task, milliseconds
since the epoch, stream and text. Files are read backwards in blocks, until older lines cannot be
among the newest matches: memory is bounded, whatever the size of the files.
"""

from __future__ import annotations

import datetime as dt
import gzip
import heapq
import itertools
import json
import os
import re
import resource
import shutil
import sys
import tempfile
import warnings
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, TypedDict

from agent.runtime import log_patterns

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from typing import IO

BLOCK_BYTES: Final = 256 * 1024
"""Small enough to stay in the processor's cache during the search."""
LINE_BYTES_MAX: Final = 1024 * 1024
"""A longer line is truncated."""
CUT: Final = " [cut: the line is longer than 1 MiB]"
"""The end of a truncated line."""
STORED_BYTES_MAX: Final = 8 * LINE_BYTES_MAX
"""The longest stored line, with escaped characters; a longer one is corrupt."""
PIECE_BYTES: Final = 16 * 1024
"""The engine stores longer lines in pieces; only the last one ends with a line break."""
KEPT_BYTES_MAX: Final = 16 * 1024 * 1024
"""Once the matching lines have this size, older ones are left out."""
MEMORY_BYTES_MAX: Final = 512 * 1024 * 1024
"""The memory limit of a process."""
CPU_SECONDS_MAX: Final = 60
"""The CPU limit of a process, which the kernel enforces even if the agent is gone."""
PROCESSES_MAX: Final = 4
NICENESS: Final = 5
"""The tasks of the machine have priority."""
EXIT_BAD_PATTERN: Final = 2

_BEFORE_TEXT: Final = b'{"log":"'
_AFTER_TEXT: Final = b'","stream":"'
_STREAMS: Final = {"o": "stdout", "e": "stderr"}

_START: Final = """
import sys
sys.path.append(sys.argv[1])
from agent.runtime import log_search
sys.exit(log_search.main())
"""
PROGRAM: Final = (
    *(sys.executable, "-P", "-S", "-E", "-s", "-c", _START),
    str(Path(__file__).parents[2]),
)
"""The command that runs this program."""


class File(TypedDict):
    """The newest output file of a task; older ones have the suffixes `.1`, `.2`, or `.1.gz`."""

    task: int
    path: str
    is_json: bool
    """Whether the format is that of Docker's driver json-file, else that of supervisor.py."""


class Request(TypedDict):
    """The request of the program."""

    pattern: str
    ignore_case: bool
    since: int
    """Milliseconds since the epoch."""
    limit: int
    """The number of newest matches to return."""
    files: list[File]


class Line(NamedTuple):
    """One line of a task's output; lines sort by time."""

    at: int
    order: int
    """The order of lines with the same time."""
    task: int
    stream: str
    text: str


def main() -> int:
    """Answer one request."""
    os.nice(NICENESS)
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    resource.setrlimit(resource.RLIMIT_CPU, (CPU_SECONDS_MAX, CPU_SECONDS_MAX))
    warnings.simplefilter("ignore")  # later versions of Python may read them differently
    request: Request = json.load(sys.stdin)
    try:
        found = search_together(request, len(os.sched_getaffinity(0)))
    except re.error as error:
        sys.stderr.write(f"the pattern is wrong: {error}")
        return EXIT_BAD_PATTERN
    _write(found, sys.stdout)
    return 0


def search_together(request: Request, processors: int) -> list[Line]:
    """Like `search`, with one process for each processor. Raises re.error."""
    re.compile(request["pattern"])
    files = sorted(request["files"], key=_changed_at, reverse=True)
    count = max(1, min(processors, PROCESSES_MAX, len(files)))
    others = [_started({**request, "files": files[place::count]}) for place in range(1, count)]
    newest = _Newest(request["limit"], request["since"])
    for line in search({**request, "files": files[::count]}):
        newest.add(line)
    for process, answer in others:
        with answer:
            for written in answer:
                newest.add(Line(*json.loads(written)))
        if os.waitstatus_to_exitcode(os.waitpid(process, 0)[1]):
            raise ChildProcessError("a part of the search was ended")
    return sorted(newest.lines)


def _started(request: Request) -> tuple[int, IO[str]]:
    """Start a search in a separate process; return its PID and the pipe with its results."""
    answer, mouth = os.pipe()
    if process := os.fork():
        os.close(mouth)
        return process, os.fdopen(answer)
    code = 1
    try:
        with os.fdopen(mouth, "w") as found:
            _write(search(request), found)
        code = 0
    finally:
        os._exit(code)


def _write(lines: Iterable[Line], to: IO[str]) -> None:
    for line in lines:
        to.write(json.dumps(line) + "\n")


def search(request: Request, library: str = log_patterns.LIBRARY) -> list[Line]:
    """The newest matching lines, oldest first. Raises re.error."""
    pattern = re.compile(request["pattern"], re.IGNORECASE if request["ignore_case"] else 0)
    sought = _sought(pattern, library)
    newest = _Newest(request["limit"], request["since"])
    for file in sorted(request["files"], key=_changed_at, reverse=True):
        _search_file(file, sought, newest)
    return sorted(newest.lines)


class _Sought(NamedTuple):
    """The pattern, and the ways to find candidate lines."""

    pattern: re.Pattern[str]
    fixed: tuple[bytes, ...]
    find: log_patterns.Find | None
    """Finds positions where a stored line may match."""


def _sought(pattern: re.Pattern[str], library: str) -> _Sought:
    """Choose the fastest search: without PCRE2 or an expression for it, fixed texts are faster."""
    expression = log_patterns.stored(pattern)
    if expression is None:
        return _Sought(pattern, log_patterns.fixed(pattern), None)
    if (find := log_patterns.by_library(expression, library)) is not None:
        return _Sought(pattern, (), find)
    return _Sought(pattern, log_patterns.fixed(pattern), log_patterns.by_python(expression))


class _Newest:
    """The newest matching lines so far, within the limits."""

    def __init__(self, limit: int, since: int) -> None:
        self.lines: list[Line] = []
        self._limit, self._since = limit, since
        self._bytes = 0

    def is_too_old(self, at: int) -> bool:
        """Whether lines of that time, or older ones, cannot be in the result any more."""
        is_full = len(self.lines) >= self._limit or self._bytes >= KEPT_BYTES_MAX
        return at < self._since or (is_full and at < self.lines[0].at)

    def add(self, line: Line) -> None:
        heapq.heappush(self.lines, line)
        self._bytes += len(line.text)
        while len(self.lines) > self._limit or self._is_full_without_oldest():
            self._bytes -= len(heapq.heappop(self.lines).text)

    def _is_full_without_oldest(self) -> bool:
        """The result stays full: else shorter, older lines would fit in behind a gap."""
        return bool(self.lines) and self._bytes - len(self.lines[0].text) >= KEPT_BYTES_MAX


def _search_file(file: File, sought: _Sought, newest: _Newest) -> None:
    """Search the newest file first, until lines are too old."""
    order = itertools.count(0, -1)
    for path in _with_older(file["path"]):
        for block, begin in _blocks(path, is_json=file["is_json"]):
            for start, end in reversed(list(_candidates(block, begin, sought))):
                line = parsed(block[start:end], file, next(order))
                if line is None:
                    continue
                if newest.is_too_old(line.at):
                    return
                if sought.pattern.search(line.text):
                    newest.add(line)
            first = parsed(block[begin : block.find(b"\n", begin) + 1], file, 0)
            if first is not None and newest.is_too_old(first.at):
                return


def _candidates(block: bytes, begin: int, sought: _Sought) -> Iterator[tuple[int, int]]:
    """The lines of a block that may match, from *begin* on.

    The fixed texts give the position of the next candidate. From there `find` searches that line,
    and then a range that doubles after each failure: so neither texts that occur in many lines nor
    an expression that is slow to search for cost much.
    """
    find, width = sought.find, 0
    texts = _Texts(block, sought)
    start = texts.next(begin)
    while start < len(block):
        end = block.find(b"\n", min(start + width, len(block) - 1)) + 1
        found = start if find is None else find(block, start, end)
        if found >= 0:
            start = block.rfind(b"\n", start, found) + 1 or start
            end = block.find(b"\n", found) + 1
            yield start, end
            width = 0
        else:
            width = 2 * (end - start)
        start = texts.next(end)


class _Texts:
    """Finds the lines of a block that contain one of the fixed texts."""

    def __init__(self, block: bytes, sought: _Sought) -> None:
        self._block = block.lower() if sought.pattern.flags & re.IGNORECASE else block
        self._places = dict.fromkeys(sought.fixed, -1)

    def next(self, start: int) -> int:
        """The start of the first such line after *start*; the end of the block: there is none."""
        if not self._places:
            return start
        for text, place in self._places.items():
            if place < start:
                found = self._block.find(text, start)
                self._places[text] = len(self._block) if found < 0 else found
        first = min(self._places.values())
        if first == len(self._block):
            return first
        return self._block.rfind(b"\n", start, first) + 1 or start


def _blocks(path: Path, *, is_json: bool) -> Iterator[tuple[bytes, int]]:
    """The blocks of a file, last one first, each with the start of its first complete line."""
    with _opened(path) as file:
        end, size = file.seek(0, os.SEEK_END), BLOCK_BYTES
        while end:
            start = max(0, end - size)
            file.seek(start)
            block = file.read(end - start)
            if not block.endswith(b"\n"):
                block += b"\n"  # the last line is still being written
            first = _end_of_first(block, is_json=is_json) if start else 0
            if start and first in {0, len(block)}:  # the line begins in an earlier block
                if size < STORED_BYTES_MAX:
                    size *= 2
                    continue
                first = 0
            yield (_joined(block[first:]), 0) if is_json and _has_long(block) else (block, first)
            end, size = start + first, BLOCK_BYTES


def _has_long(block: bytes) -> bool:
    """Whether a line may be a piece of a longer one: it fills one of these windows."""
    half = PIECE_BYTES // 2
    return any(block.find(b"\n", at, at + half) < 0 for at in range(0, len(block) - half, half))


def _end_of_first(block: bytes, *, is_json: bool) -> int:
    """The end of the task's first line if that began in an earlier block; 0: none."""
    if not is_json:
        return block.find(b"\n") + 1
    at = 0
    while end := block.find(b"\n", at) + 1:
        if _is_last(block[at : max(at, block.rfind(_AFTER_TEXT, at, end))]):
            return end
        at = end
    return 0


def _is_last(piece: bytes) -> bool:
    """Whether the text of a stored line ends with a line break, not with a backslash and n."""
    before = piece.removesuffix(b"n")
    return before != piece and (len(before) - len(before.rstrip(b"\\"))) % 2 == 1


def _joined(block: bytes) -> bytes:
    """The block with the pieces of each long line joined."""
    lines: list[bytes] = []
    begun: dict[bytes, list[bytes]] = {}
    for stored in block.split(b"\n")[:-1]:
        end = stored.rfind(_AFTER_TEXT)
        if end < 0 or not stored.startswith(_BEFORE_TEXT):
            lines.append(stored)
            continue
        text, about = stored[len(_BEFORE_TEXT) : end], stored[end:]
        begun.setdefault(about, []).append(text)  # all pieces have the same timestamp
        if _is_last(text):
            lines.append(_BEFORE_TEXT + b"".join(begun.pop(about)) + about)
    lines += [_BEFORE_TEXT + b"".join(pieces) + about for about, pieces in begun.items()]
    return b"".join(line + b"\n" for line in lines)


def _opened(path: Path) -> IO[bytes]:
    """Open the file, decompressed if necessary."""
    if path.suffix != ".gz":
        return path.open("rb", buffering=0)
    unpacked = tempfile.TemporaryFile()  # noqa: SIM115 - the caller closes it
    with gzip.open(path) as packed:
        shutil.copyfileobj(packed, unpacked)
    return unpacked


def _with_older(path: str) -> Iterator[Path]:
    """The existing files of the task, newest first."""
    if Path(path).exists():
        yield Path(path)
    for number in itertools.count(1):
        names = (Path(f"{path}.{number}"), Path(f"{path}.{number}.gz"))
        found = next(filter(Path.exists, names), None)
        if found is None:
            return
        yield found


def _changed_at(file: File) -> float:
    try:
        return Path(file["path"]).stat().st_mtime
    except FileNotFoundError:
        return 0.0


def parsed(raw: bytes, file: File, order: int) -> Line | None:
    """Parse a stored line; None for a corrupt one."""
    try:
        if file["is_json"]:
            entry = json.loads(raw)
            at, stream, text = _milliseconds(entry["time"]), entry["stream"], entry["log"]
        else:
            stamp, letter, text = raw.decode(errors="replace").split(" ", 2)
            at, stream = int(stamp), _STREAMS[letter]
        return Line(at, order, file["task"], stream, cut(text.rstrip("\r\n")))
    except ValueError, KeyError, TypeError, AttributeError:
        return None


def text_of(line: bytes) -> str:
    """The text of an output line, without its line break."""
    if len(line) <= LINE_BYTES_MAX:
        return line.decode(errors="replace").rstrip("\r")
    return line[:LINE_BYTES_MAX].decode(errors="replace") + CUT


def cut(text: str) -> str:
    """Truncate a text that is too long."""
    if len(text) <= LINE_BYTES_MAX // 4 or text.endswith(CUT):
        return text
    return text_of(text.encode(errors="replace"))


def _milliseconds(time: str) -> int:
    """Parse `2026-01-02T03:04:05.123456789Z`, in UTC."""
    seconds = dt.datetime.fromisoformat(time[:19] + "+00:00").timestamp()
    fraction = time[20:].rstrip("Z")[:3] if time[19:20] == "." else ""
    return int(seconds) * 1_000 + int(fraction.ljust(3, "0"))
