"""Stores the output of a command. Like the supervisor, it needs only the standard library."""

from __future__ import annotations

import os
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from io import FileIO

LINE_BYTES_MAX = 1024 * 1024
"""A longer line is truncated and ends with CUT."""
CUT = b" [cut: the line is longer than 1 MiB]"
OUTPUT_BYTES_MAX = 10 * 1024 * 1024
"""At this size output.log becomes output.log.1, which replaces the previous one."""


class Lines:
    """Splits a stream into lines."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.held = bytearray()

    def add(self, data: bytes, *, end: bool) -> list[bytes]:
        """The lines that are now complete; at the end also the incomplete one."""
        first, *others = data.split(b"\n")
        if len(self.held) <= LINE_BYTES_MAX:  # the rest would be cut off anyway
            self.held += first
        lines = [self.held, *others[:-1]] if others else []
        self.held = bytearray(others[-1]) if others else self.held
        if end and self.held:
            lines.append(self.held)
        return [bytes(x[:LINE_BYTES_MAX]) + CUT * (len(x) > LINE_BYTES_MAX) for x in lines]


class Log:
    """Writes output.log: `milliseconds o|e text` in each line. A full disk loses lines only."""

    file: FileIO | None = None
    size = 0

    def write(self, name: str, lines: Iterable[bytes]) -> None:
        """Append lines of one stream."""
        stamp = f"{now()} {name} ".encode()
        data = b"".join(stamp + line + b"\n" for line in lines)
        try:
            file = self.file
            if file is None or self.size + len(data) > OUTPUT_BYTES_MAX:
                file = self.turn()
            file.write(data)
            self.size += len(data)
        except OSError:
            self.file = None

    def turn(self) -> FileIO:
        """Start a new file, and keep the previous one."""
        if self.file is not None:
            self.file.close()
            os.replace("output.log", "output.log.1")
        self.file = open("output.log", "ab", buffering=0)
        self.size = os.fstat(self.file.fileno()).st_size
        return self.file


def now() -> int:
    """Milliseconds since the epoch."""
    return time.time_ns() // 1_000_000
