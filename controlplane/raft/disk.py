"""The disk operations that storage uses; the simulation has a disk that loses and tears writes.

Files have a format version: the newest is written, and older ones are upgraded when read.
"""

import fcntl
import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

from msgspec import msgpack

from controlplane.raft.log import DISPLACED
from orb.errors import Conflict
from orb.file_permissions import LOCK, keep_folder_private
from orb.logs import Logger

_ITSELF: Final = "."
_CLOSED: Final = -1

log = Logger("storage")

Step = Callable[[object], object]
"""Converts the decoded content of a frame or header to the next format version."""


class Disk(Protocol):
    """A flat folder of files. All methods raise OSError as the system does."""

    def names(self) -> list[str]:
        """The names of all files, sorted."""
        ...

    def read(self, name: str, offset: int = 0, size: int = -1) -> bytes:
        """The bytes of a file from *offset*; all of them without *size*."""
        ...

    def size(self, name: str) -> int:
        """The length of a file in bytes."""
        ...

    def create(self, name: str, allocate: int = 0) -> None:
        """Create an empty file, replacing an old one, or allocate one of *allocate* zero bytes."""
        ...

    def write(self, name: str, offset: int, data: bytes) -> None:
        """Write all of *data* at *offset*."""
        ...

    def sync(self, name: str) -> None:
        """Make the file's content durable."""
        ...

    def truncate(self, name: str, size: int) -> None:
        """Cut the file to *size* bytes."""
        ...

    def rename(self, old: str, new: str) -> None:
        """Rename a file atomically."""
        ...

    def remove(self, name: str) -> None:
        """Delete a file."""
        ...

    def sync_names(self) -> None:
        """Make creations, renames and removals durable."""
        ...


def is_gone(disk: Disk, name: str, magic: bytes, offset: int = 0) -> bool:
    """Whether a file that had *magic* at *offset* was removed or has lost it."""
    try:
        return disk.read(name, offset, len(magic)) != magic
    except OSError as error:
        return isinstance(error, FileNotFoundError)


class FolderDisk:
    """A folder of the real file system; only one thread at a time may use a file.

    It stays the folder that was opened. A disk that is mounted late puts another one at its path,
    whose log and snapshot must not be taken for former files of this one, and deleted.
    """

    def __init__(self, directory: Path) -> None:
        """Lock the folder for this process, and restrict it to its user.

        Raises OSError, InvalidInput if others can change it, or Conflict if it is in use.
        """
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        keep_folder_private(directory)
        self._directory = directory
        self.is_displaced = False
        """Whether its path led to another folder, or to none, at the last sync."""
        self._folder = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        self._open = {_ITSELF: self._folder}
        try:
            self._open[LOCK] = self._opened(LOCK, os.O_RDWR | os.O_CREAT)
            fcntl.flock(self._open[LOCK], fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self.close()
            raise Conflict(
                f"another server uses {directory}",
                remedy="stop it, or set another `data` folder for this one",
            ) from None
        except OSError:
            self.close()
            raise

    def names(self) -> list[str]:
        """The names of all files, sorted."""
        listing = self._opened(_ITSELF, os.O_RDONLY)  # threads must not share its position
        try:
            with os.scandir(listing) as entries:
                return sorted(entry.name for entry in entries if entry.is_file())
        finally:
            os.close(listing)

    def read(self, name: str, offset: int = 0, size: int = -1) -> bytes:
        """The bytes of a file from *offset*; all of them without *size*."""
        with open(name, "rb", opener=self._opened) as file:
            file.seek(offset)
            return file.read(size)

    def size(self, name: str) -> int:
        """The length of a file in bytes."""
        return os.stat(name, dir_fd=self._folder).st_size

    def create(self, name: str, allocate: int = 0) -> None:
        """Create a file and allocate *allocate* bytes, so that later writes have room."""
        self._close(name)
        descriptor = self._opened(name, os.O_RDWR | os.O_CREAT | os.O_TRUNC)
        self._open[name] = descriptor
        if allocate:
            os.posix_fallocate(descriptor, 0, allocate)

    def write(self, name: str, offset: int, data: bytes) -> None:
        """Write all of *data* at *offset*."""
        descriptor, view = self._descriptor(name), memoryview(data)
        while view:
            written = os.pwrite(descriptor, view, offset)
            offset += written
            view = view[written:]

    def sync(self, name: str) -> None:
        """Make the file's content durable; releases the GIL meanwhile."""
        os.fdatasync(self._descriptor(name))
        was, self.is_displaced = self.is_displaced, not self._is_at_its_path()
        if self.is_displaced and not was:
            log.error(f"this server {DISPLACED}", data=str(self._directory))

    def _is_at_its_path(self) -> bool:
        try:
            return os.path.samestat(self._directory.stat(), os.fstat(self._folder))
        except OSError as error:
            return not isinstance(error, FileNotFoundError)

    def truncate(self, name: str, size: int) -> None:
        """Cut the file to *size* bytes."""
        os.ftruncate(self._descriptor(name), size)

    def rename(self, old: str, new: str) -> None:
        """Give a file its final name, in one step."""
        self._close(old)
        self._close(new)
        os.rename(old, new, src_dir_fd=self._folder, dst_dir_fd=self._folder)

    def remove(self, name: str) -> None:
        """Delete a file."""
        self._close(name)
        os.unlink(name, dir_fd=self._folder)

    def sync_names(self) -> None:
        """Make creations, renames and removals durable."""
        os.fsync(self._descriptor(_ITSELF))

    def close_files(self) -> None:
        """Close the data files until their next use, which frees the space of deleted ones."""
        for name in self._open.keys() - {_ITSELF, LOCK}:
            self._close(name)

    def close(self) -> None:
        """Close every file, and the folder."""
        self._folder = _CLOSED
        for name in list(self._open):
            self._close(name)

    def _opened(self, name: str, flags: int) -> int:
        try:
            return os.open(name, flags | os.O_CLOEXEC, 0o600, dir_fd=self._folder)
        except OSError as error:
            error.filename = str(self._directory / name)
            raise

    def _descriptor(self, name: str) -> int:
        if name not in self._open:
            self._open[name] = self._opened(name, os.O_RDWR)
        return self._open[name]

    def _close(self, name: str) -> None:
        descriptor = self._open.pop(name, None)
        if descriptor is not None:
            os.close(descriptor)


@dataclass(frozen=True, slots=True)
class Format:
    """The written format version, and the steps that upgrade older ones.

    Each released version has its step, and golden files that must stay readable.
    """

    version: int
    steps: Mapping[int, Step] = field(default_factory=dict)
    """The steps from each version to the next."""

    def reads(self, version: int, flags: int) -> bool:
        """Whether a file with this version and these flags can be read. No flag is defined yet."""
        known = range(min([self.version, *self.steps]), self.version + 1)
        return version in known and not flags

    def upgraded(self, version: int, data: bytes) -> bytes:
        """The content of a file of *version*, upgraded to the current version."""
        if version == self.version:
            return data
        plain: object = msgpack.decode(data)
        for older in range(version, self.version):
            plain = self.steps[older](plain)
        return msgpack.encode(plain)
