"""Writes the log in a thread, so that a reader that hangs does not stop a server or an agent."""

import os
import queue
import select
import sys
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import Final, TextIO, cast

from orb.logs import LogFormat, Logger, LogLevel, configure

WAITING_LINES_MAX: Final = 10_000
"""Further lines are dropped; their number is logged once the others are written."""
END_WITHIN_S: Final = 2.0
"""How long the end of the process waits for the last lines."""

log = Logger("log")


@contextmanager
def in_background(level: LogLevel, style: LogFormat) -> Iterator[None]:
    """Log to standard error without waiting for it. Lines after this block are dropped."""
    if not sys.stderr:  # it was closed, so another file may have its number
        yield
        return
    with closing(LogOutput(sys.stderr.fileno())) as output:
        configure(level, style, cast("TextIO", output))
        yield


class LogOutput:
    """A stream for `orb.logs.configure` that never blocks."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._lines: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        self._dropped = 0
        self._thread = threading.Thread(target=self._work, name="log output", daemon=True)
        self._thread.start()

    def write(self, line: str) -> None:
        """Write a line soon, or drop it."""
        if self._lines.qsize() < WAITING_LINES_MAX:
            self._lines.put(line)
        else:
            self._dropped += 1

    def close(self) -> None:
        """Write the waiting lines, unless that takes too long."""
        self._lines.put(None)
        self._thread.join(END_WITHIN_S)

    def _work(self) -> None:
        told, is_closed = 0, False
        while not (is_closed and self._lines.empty()):
            if (line := self._lines.get()) is None:
                is_closed = True
            else:
                with suppress(OSError):  # a full disk, or the reader has left
                    self._send(line.encode(errors="backslashreplace"))
            if (dropped := self._dropped - told) and self._lines.empty():
                told += dropped
                log.error("this log was read too slowly: lines are missing", lines=dropped)

    def _send(self, rest: bytes) -> None:
        while rest:
            try:  # `sys.stderr` would hold a lock that the end of the process needs
                rest = rest[os.write(self._descriptor, rest) :]
            except BlockingIOError:  # any process that shares the descriptor can set this mode
                room = select.poll()
                room.register(self._descriptor, select.POLLOUT)
                room.poll()
