"""Writes the log of a server in a thread, so that a reader that hangs does not stop the server.

gRPC answers pings without the event loop. So agents would stay with a blocked leader, and the next
leader would count their nodes as down.
"""

import os
import queue
import threading
from contextlib import suppress
from typing import Final

from orb.logs import Logger

WAITING_LINES_MAX: Final = 10_000
"""Further lines are dropped; their number is logged once the others are written."""
END_WITHIN_S: Final = 2.0
"""How long the end of the process waits for the last lines."""

log = Logger("server")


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
        told = 0
        while (line := self._lines.get()) is not None:
            rest = line.encode(errors="backslashreplace")
            with suppress(OSError):  # a full disk, or the reader has left
                while rest:  # `sys.stderr` would hold a lock that the end of the process needs
                    rest = rest[os.write(self._descriptor, rest) :]
            if (dropped := self._dropped - told) and self._lines.empty():
                told += dropped
                log.warning("this log was read too slowly: lines are missing", lines=dropped)
