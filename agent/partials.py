"""Stores partially received images on disk, so that a transfer can resume."""

import asyncio
import hashlib
import shutil
from collections.abc import AsyncGenerator, Iterable
from contextlib import suppress
from pathlib import Path
from threading import Lock
from typing import Final

from orb.ids import Millis
from orb.images import is_identity

PARTIALS_MAX: Final = 8
"""Partial images; the oldest are deleted first."""
UNUSED_SECONDS_MAX: Final = 24 * 3600.0
"""A file that was not written for this long is deleted."""
READ_BYTES: Final = 512 * 1024
ENDING: Final = ".part"


class Partial:
    """A partial image, which can be read while it is written."""

    def __init__(self, path: Path) -> None:
        """Open the file and continue after its existing content. Raises OSError."""
        self._path = path
        self._file = path.open("ab", buffering=0)
        self.written = path.stat().st_size
        """Bytes received so far."""
        self.complete = False
        self._digest = hashlib.sha256()
        self._hashed = 0
        self._news = asyncio.Event()
        self._working = Lock()
        """Held by the thread that writes or hashes; it finishes its work after a cancellation."""

    @property
    def path(self) -> Path:
        """The path of the file."""
        return self._path

    async def digest(self) -> bytes:
        """The SHA-256 of everything received so far."""
        return await asyncio.to_thread(self._whole_digest)

    async def write(self, data: bytes) -> None:
        """Append data. Raises OSError."""
        await asyncio.to_thread(self._write, data)
        self._news.set()

    def end(self) -> None:
        """Mark the image as complete."""
        self.complete = True
        self._news.set()

    def clear(self) -> None:
        """Delete the received data to start again. Raises OSError."""
        self._file.truncate(0)
        self.written, self.complete = 0, False
        self._digest, self._hashed = hashlib.sha256(), 0

    async def read(self) -> AsyncGenerator[bytes]:
        """Read from the beginning, and wait for data that is still to come."""
        at = 0
        with self._path.open("rb") as reading:
            while True:
                self._news.clear()
                while at < self.written:
                    size = min(READ_BYTES, self.written - at)
                    block = await asyncio.to_thread(reading.read, size)
                    at += len(block)
                    yield block
                if self.complete:
                    return
                await self._news.wait()

    def close(self) -> None:
        """Close the file and keep it for the next transfer."""
        self._file.close()

    def remove(self) -> None:
        """Delete the file."""
        self.close()
        self._path.unlink(missing_ok=True)

    def _write(self, data: bytes) -> None:
        left = memoryview(data)
        with self._working:
            try:
                while left:
                    left = left[self._file.write(left) :]
            except OSError:
                self._file.truncate(self.written)  # a full disk may have written a part of the data
                raise
            if self._hashed == self.written:
                self._digest.update(data)
                self._hashed += len(data)
            self.written += len(data)

    def _whole_digest(self) -> bytes:
        with self._working:
            if self._hashed < self.written:
                self._catch_up()
            return self._digest.digest()

    def _catch_up(self) -> None:
        with self._path.open("rb") as reading:
            reading.seek(self._hashed)
            while self._hashed < self.written:
                block = reading.read(min(READ_BYTES, self.written - self._hashed))
                if not block:
                    raise OSError(f"{self._path} has become shorter")
                self._digest.update(block)
                self._hashed += len(block)


class Partials:
    """All partial images, in one folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    @property
    def folder(self) -> Path:
        """The folder; it may not exist yet."""
        return self._folder

    def open(self, pin: str) -> Partial:
        """Open the partial image to continue its transfer. Raises OSError."""
        self.made_folder()
        path = self._path(pin)
        self._make_room(path)
        return Partial(path)

    def remove_abandoned(self, now: Millis, in_transfer: Iterable[str]) -> None:
        """Delete the files whose transfer stopped long ago, as far as the disk allows it."""
        used = {pin.partition(":")[2] for pin in in_transfer}
        for path in self._folder.glob(f"*{ENDING}"):
            with suppress(OSError):
                if path.stem not in used and path.stat().st_mtime < now / 1000 - UNUSED_SECONDS_MAX:
                    path.unlink()

    def made_folder(self) -> Path:
        """The folder, which is created if necessary. Raises OSError."""
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        return self._folder

    def size(self, pin: str) -> int:
        """The number of bytes received of an image."""
        try:
            return self._path(pin).stat().st_size
        except OSError:
            return 0

    def free_bytes(self, folder: str = "") -> int:
        """The free bytes on the disk of this folder, or of another; -1 if unknown."""
        place = Path(folder) if folder else self._folder
        while not place.exists() and place != place.parent:
            place = place.parent
        try:
            return shutil.disk_usage(place).free
        except OSError:
            return -1

    def are_on_the_disk_of(self, folder: str) -> bool:
        """Whether that folder is on the same disk."""
        try:
            return self.made_folder().stat().st_dev == Path(folder).stat().st_dev
        except OSError:
            return False

    def _path(self, pin: str) -> Path:
        if not is_identity(pin):
            raise ValueError(f"{pin!r} is not the identity of an image")
        return self._folder / f"{pin.partition(':')[2]}{ENDING}"

    def _make_room(self, wanted: Path) -> None:
        """Delete the oldest files."""
        others = [path for path in self._folder.glob(f"*{ENDING}") if path != wanted]
        others.sort(key=lambda path: path.stat().st_mtime)
        surplus = max(0, len(others) - PARTIALS_MAX + 1)
        for path in others[:surplus]:
            path.unlink(missing_ok=True)
