"""A disk whose changes wait, so that a folder can be loaded and still be left as it was."""

from collections.abc import Callable
from functools import partial

from controlplane.raft.disk import Disk


class PostponedDisk:
    """Collects changes until `carry_out`, and passes them on afterwards. Until then, reads see
    which files were removed, and no other change."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._waiting: list[Callable[[], None]] | None = []
        self._removed: set[str] = set()

    def carry_out(self) -> None:
        """Make the collected changes, in their order. Raises OSError."""
        waiting, self._waiting = self._waiting or [], None
        self._removed.clear()
        for change in waiting:
            change()

    def _change(self, change: Callable[[], None]) -> None:
        if self._waiting is None:
            change()
        else:
            self._waiting.append(change)

    def names(self) -> list[str]:
        """The names of all files, sorted."""
        return [name for name in self._disk.names() if name not in self._removed]

    def read(self, name: str, offset: int = 0, size: int = -1) -> bytes:
        """The bytes of a file from *offset*; all of them without *size*."""
        return self._disk.read(name, offset, size)

    def size(self, name: str) -> int:
        """The length of a file in bytes."""
        return self._disk.size(name)

    def create(self, name: str, allocate: int = 0) -> None:
        """Create a file of *allocate* zero bytes."""
        self._change(partial(self._disk.create, name, allocate))

    def write(self, name: str, offset: int, data: bytes) -> None:
        """Write all of *data* at *offset*."""
        self._change(partial(self._disk.write, name, offset, data))

    def sync(self, name: str) -> None:
        """Make the file's content durable."""
        self._change(partial(self._disk.sync, name))

    def truncate(self, name: str, size: int) -> None:
        """Cut the file to *size* bytes."""
        self._change(partial(self._disk.truncate, name, size))

    def rename(self, old: str, new: str) -> None:
        """Rename a file atomically."""
        self._change(partial(self._disk.rename, old, new))

    def remove(self, name: str) -> None:
        """Delete a file."""
        if self._waiting is not None:
            self._removed.add(name)
        self._change(partial(self._disk.remove, name))

    def sync_names(self) -> None:
        """Make creations, renames and removals durable."""
        self._change(self._disk.sync_names)
