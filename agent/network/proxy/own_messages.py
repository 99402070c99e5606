"""The file for HAProxy's own messages, such as that a server is down.

It is in memory if possible: a worker waits for each write, so a disk that hangs would stop all
requests of the node.
"""

import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

from agent.runtime.task_files import own_folder

LOG_FILE: Final = "haproxy.log"
LOG_BYTES_MAX: Final = 1024 * 1024
"""The file is truncated beyond this size."""
END_BYTES: Final = 16_384
"""This much of its end is read, and must be free in memory for a new HAProxy."""


class OwnMessages:
    """A file in the folder *memory*; in *folder* if there is none, or it cannot be written."""

    def __init__(self, folder: Path, memory: str = "") -> None:
        self._on_disk = folder / LOG_FILE
        self._in_memory = Path(memory, LOG_FILE) if memory else None
        self._last = self._in_memory or self._on_disk

    def open(self) -> IO[bytes]:
        """Open it for a new HAProxy. A full disk must not keep that from starting."""
        if self._in_memory is not None:
            with suppress(OSError):
                own_folder(self._in_memory.parent)
                if shutil.disk_usage(self._in_memory.parent).free >= END_BYTES:
                    self._last = self._in_memory
                    return self._in_memory.open("ab")
        self._last = self._on_disk
        try:
            return self._on_disk.open("ab")
        except OSError:
            return Path(os.devnull).open("wb")

    def end(self, master: int) -> str:
        """The last messages. *master* is the running HAProxy; 0: none. Raises OSError."""
        with self._path(master).open("rb") as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - END_BYTES))
            return log.read().decode(errors="replace")

    def trim(self, master: int) -> None:
        """Truncate the file if it is too large; HAProxy appends to it."""
        with suppress(OSError):
            if (path := self._path(master)).stat().st_size > LOG_BYTES_MAX:
                os.truncate(path, 0)

    def _path(self, master: int) -> Path:
        """A running one may write to a file that was deleted, or that another agent has chosen."""
        written = f"/proc/{master}/fd/2"
        return Path(written) if master and os.path.isfile(written) else self._last  # noqa: PTH113 - never raises
