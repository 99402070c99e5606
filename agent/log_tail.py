"""Reads the output of a task from a saved position on, across the rotation of its files."""

import os
import zlib
from pathlib import Path
from typing import IO, Final, NamedTuple

from agent.runtime.base import LogFile
from agent.runtime.log_rotation import open_after, open_at
from agent.runtime.log_search import File, parsed
from orb.ids import Millis
from orb.otlp import Written

MARK_BYTES: Final = 256
READ_BYTES: Final = 256 * 1024
"""Bytes per read; a longer line is cut there."""
CUT: Final = b" [cut: the line is longer than 256 KiB]"


class Place(NamedTuple):
    """The position up to which a task's output was read."""

    file: int
    """The inode of the file, which identifies it after a rename."""
    offset: int
    mark: int = 0
    """A checksum of the bytes before it, since a newer file may get the same inode; 0: unknown."""


START: Final = Place(0, 0)
"""The beginning of the oldest file that still exists."""


class Tail:
    """Reads the output of one task. The file stays open, so no line is lost when it is rotated or
    deleted. All methods may raise OSError."""

    def __init__(self, file: LogFile, place: Place | None) -> None:
        """Continue at *place*; None: start at the end."""
        self._path = Path(file.path)
        self._kind = File(task=file.task, path=file.path, is_json=file.is_json)
        self._open: IO[bytes] | None = None
        self.has_gap = False
        """Whether files may have been deleted before they were read."""
        self._inode, self._offset, self._mark = START if place is None else place
        if place is None and self._path.exists():
            now = self._path.stat()
            self._inode, self._offset = now.st_ino, now.st_size

    @property
    def place(self) -> Place:
        """The current position."""
        return Place(self._inode, self._offset, self._mark)

    def read(self) -> list[Written]:
        """The next lines; empty if there are none now."""
        if self._open is None:
            self._resume()
        lines = self._next()
        self._mark = self._mark_here()
        return lines

    def _resume(self) -> None:
        """Open the file of the saved position. If that is gone, or no line of it was read so that
        only its inode would tell, open the oldest."""
        saved = self._inode
        self._turn(open_at(self._path, saved if self._offset else START.file))
        self.has_gap |= saved not in {START.file, self._inode}
        if saved == self._inode and self._mark not in {START.mark, self._mark_here()}:
            self.has_gap, self._inode, self._mark = True, START.file, START.mark
            self._turn(open_at(self._path, START.file))

    def _mark_here(self) -> int:
        if self._open is None:
            return self._mark
        size = min(self._offset, MARK_BYTES)
        return zlib.crc32(os.pread(self._open.fileno(), size, self._offset - size))

    def _next(self) -> list[Written]:
        lines = self._some()
        if not lines and (newer := open_after(self._path, self._open)) is not None:
            if lines := self._some():  # written just before the file was renamed
                newer.close()
                return lines
            self.has_gap |= self._is_overtaken(newer)
            self._turn(newer)
            lines = self._some()
        return lines

    def close(self) -> None:
        """Close the file."""
        if self._open is not None:
            self._open.close()
            self._open = None

    def _is_overtaken(self, newer: IO[bytes]) -> bool:
        """Whether the open file is deleted, and the next one has been rotated too."""
        is_deleted = self._open is not None and os.fstat(self._open.fileno()).st_nlink == 0
        return is_deleted and newer.name != str(self._path)

    def _turn(self, file: IO[bytes] | None) -> None:
        """Switch to that file: at the saved position if it belongs to it, else at the beginning."""
        self.close()
        if file is None:
            return
        self._open = file
        inode = os.fstat(file.fileno()).st_ino
        if inode != self._inode:
            self._inode, self._offset = inode, 0

    def _some(self) -> list[Written]:
        if self._open is None:
            return []
        if os.fstat(self._open.fileno()).st_size < self._offset:
            self._offset = 0  # the file was truncated
        while (block := self._block(self._open)) is not None:
            found = (parsed(raw, self._kind, 0) for raw in block.split(b"\n"))
            if lines := [Written(Millis(one.at), one.stream, one.text) for one in found if one]:
                return lines
        return []

    def _block(self, file: IO[bytes]) -> bytes | None:
        """The next whole lines, or the start of a very long one; None at the end of the file. The
        rest of a line is left out."""
        file.seek(max(0, self._offset - 1))
        is_rest = self._offset > 0 and file.read(1) != b"\n"
        block = file.read(READ_BYTES)
        if whole := block[: block.rfind(b"\n") + 1]:
            self._offset += len(whole)
            return whole.partition(b"\n")[2] if is_rest else whole
        if len(block) < READ_BYTES:
            return None
        self._offset += len(block)
        return b"" if is_rest else block + CUT
