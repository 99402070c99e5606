"""Writes new images to the disk, which the engine does not do.

After a power failure it would list an image with empty files, and neither a pull nor a load would
replace them. Nothing waits for this: a busy disk must not delay the image's name, or its tasks.
"""

import asyncio
import subprocess
import threading
from collections.abc import Awaitable, Callable
from typing import Final

from agent.runtime.base import RuntimeFailure
from orb.logs import Logger

log = Logger("images")

ASK_SECONDS_MAX: Final = 2.0
"""If the engine does not name its folder in this time, the kernel writes the image when it will."""
NOT_FLUSHED: Final = "a new image is not yet on the disk"


class ImageFlushes:
    """Flushes the first of the engine's *folders*. One flush runs, and at most one waits for it."""

    def __init__(self, folders: Callable[[], Awaitable[tuple[str, str]]]) -> None:
        self._folders = folders
        self._waiting, self._running = threading.Lock(), threading.Lock()

    async def begin(self) -> None:
        """Flush in a thread: now, or after the flush that is under way."""
        try:
            async with asyncio.timeout(ASK_SECONDS_MAX):
                folder, _ = await self._folders()
        except TimeoutError, RuntimeFailure:
            log.debug(NOT_FLUSHED, why="the engine does not name its folder")
            return
        if not self._waiting.acquire(blocking=False):
            return
        try:
            threading.Thread(target=self._run, args=(folder,), name="flush", daemon=True).start()
        except RuntimeError as error:  # the node has too many processes
            self._waiting.release()
            log.debug(NOT_FLUSHED, why=str(error))

    def _run(self, folder: str) -> None:
        with self._running:
            self._waiting.release()
            try:
                flush(folder)
            except (OSError, subprocess.CalledProcessError) as error:  # a remote engine, or no root
                log.debug(NOT_FLUSHED, why=str(error))


def flush(folder: str) -> None:
    """Write its whole file system, in a program: a disk that hangs must not keep the agent from
    ending. Raises OSError or CalledProcessError."""
    none = subprocess.DEVNULL
    subprocess.run(["sync", "-f", folder], stdin=none, stdout=none, stderr=none, check=True)  # noqa: S603, S607 - a program of every node
