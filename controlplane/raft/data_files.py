"""Tells the files of a server from copies in their place, and deletes only its own."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from controlplane.raft.disk import Disk, is_gone
from orb.logs import Logger

SEGMENT_MAGIC: Final = b"ORBLOG\r\n"
INDEX_MAX: Final = 2**62
KEPT: Final = "kept-"
"""Begins the new names of a copy's files: Orb 0.1 takes all that begin with `log-` for its own."""

log = Logger("storage")


@dataclass(slots=True)
class Segment:
    """What a server knows of one of its log files."""

    name: str
    last_index: int = 0
    """Its entries after this index, if any, were replaced."""
    lowest_index: int = INDEX_MAX
    """Of all its entries, also the replaced ones."""
    is_needed: bool = False
    """Whether it has a frame, and is not being deleted."""
    written: tuple[bytes, int] = (SEGMENT_MAGIC, 0)
    """The header and offset of its last frame. An older copy lacks it."""

    def is_lost(self, disk: Disk) -> bool:
        """Whether another program has removed, emptied or replaced it."""
        return is_gone(disk, self.name, SEGMENT_MAGIC) or is_gone(disk, self.name, *self.written)

    def is_replaced(self, disk: Disk) -> bool:
        """Whether another log file has taken its name."""
        return self.is_lost(disk) and not is_gone(disk, self.name, SEGMENT_MAGIC)


class Remover:
    """Deletes outdated files. Those of a copy get another name: it may be the only backup."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._new_names: dict[str, str] = {}

    def spare(self, names: Iterable[str], label: str) -> None:
        """Let `remove` keep these files; *label* tells them from those of other copies."""
        for name in names:
            self._new_names.setdefault(name, f"{KEPT}{label}.{name}")

    def make_way(self, name: str) -> None:
        """Call this before another file gets *name*. Raises OSError."""
        if name in self._new_names and name in self._disk.names():
            self.remove(name)

    def remove(self, name: str) -> None:
        """Take a file out of use. Raises OSError."""
        if name not in self._new_names:
            self._disk.remove(name)
            return
        self._disk.rename(name, self._new_names[name])
        log.warning(
            "a copy was put into the data folder of this running server: it is not used",
            file=self._new_names.pop(name),
            remedy="move it away, because it contains secrets; to restore it, see docs/install.md",
        )
