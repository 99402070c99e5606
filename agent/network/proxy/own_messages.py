"""The file for HAProxy's own messages, such as that a server is down.

It is in memory if possible: a worker waits for each write, so a disk that hangs would stop all
requests of the node.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

from agent.runtime.task_files import own_folder

LOG_FILE: Final = "haproxy.log"
LOG_BYTES_MAX: Final = 1024 * 1024
"""The file is truncated beyond this size."""
END_BYTES: Final = 16_384


class OwnMessages:
    """A file in the folder *memory*; in *folder* if that is empty or cannot be written."""

    def __init__(self, folder: Path, memory: str = "") -> None:
        self._on_disk = folder / LOG_FILE
        self._in_memory = Path(memory, LOG_FILE) if memory else None

    def open(self) -> IO[bytes]:
        """Open it for a new HAProxy. A full disk must not keep that from starting."""
        if self._in_memory is not None:
            with suppress(OSError):
                own_folder(self._in_memory.parent)
                return self._in_memory.open("ab")
        try:
            return self._on_disk.open("ab")
        except OSError:
            return Path(os.devnull).open("wb")

    def end(self) -> str:
        """The last messages. Raises OSError."""
        with self._path.open("rb") as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - END_BYTES))
            return log.read().decode(errors="replace")

    def trim(self) -> None:
        """Truncate the file if it is too large; HAProxy appends to it."""
        with suppress(OSError):
            if self._path.stat().st_size > LOG_BYTES_MAX:
                os.truncate(self._path, 0)

    @property
    def _path(self) -> Path:
        """An HAProxy that an older agent has started writes to the disk."""
        return self._in_memory if self._in_memory and self._in_memory.exists() else self._on_disk
