"""Finds full file systems that a new task needs only a little of: that of the secrets, and `/tmp`
and `/run` of the engine. A false alarm holds releases up, so what cannot be seen has room."""

import os
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from agent.runtime.task_files import IN_MEMORY, Places
from orb.mount_table import is_local, mount_entries, mount_of, mount_table


class Room(NamedTuple):
    """What is needed of a file system."""

    size: int = 0
    inodes: int = 0


OF_CONTAINER: Final = Room(256 * 1024, 32)
"""What the engine may write to `/run` for a container; a plain one takes a quarter of the bytes."""
OF_COMMAND: Final = Room(64 * 1024, 4)
"""What it may write to `/tmp` for a health check or a hook: the command and its variables."""
FULL: Final = (
    "the file system of `{}`, which {}, is full, so the node's disk counts as full; "
    "free some space or inodes there (`df`, `df -i`)"
)
_NAMESPACES: Final = ("ns/pid", "ns/net")


class EngineDisks:
    """`/run` and `/tmp` as the engine sees them: it or the agent may have private ones."""

    def __init__(self, proc: Path = Path("/proc")) -> None:
        self._proc = proc
        self._shim: Path | None = None

    def full(self) -> str | None:
        """The folder that is full; empty if none is. None: no container runs here, or this agent
        cannot see its processes. It blocks."""
        shim = self._shim
        if shim is None or not _is_shim(shim):
            shim = self._shim = next(filter(_is_shim, self._proc.glob("[0-9]*")), None)
        if shim is None:
            return None
        mounts = {one.point: one for one in mount_entries(mount_table(self._proc, shim.name))}
        with suppress(OSError):  # it has ended
            for folder, room in (("/run", OF_CONTAINER), (_temporary(shim), OF_COMMAND)):
                mount = mount_of(folder, mounts)
                may_hang = mount is not None and not (is_local(mount) or mount.kind in IN_MEMORY)
                if not may_hang and _lacks(shim / "root" / folder.lstrip("/"), room):
                    return folder
            return ""
        return None


class SmallDisks:
    """Measures all of them; *engine* is None unless it runs the tasks on this machine."""

    def __init__(self, places: Places, engine: EngineDisks | None = None) -> None:
        self._places = places
        self._engine = engine
        self.trouble = ""
        """Names a file system that was full at the last measurement; else empty."""

    def is_any_full(self) -> bool:
        """Measure, and update `trouble`. It blocks."""
        folder = self._engine.full() if self._engine else ""
        self.trouble = FULL.format(folder, "the engine needs") if folder else self._of_secrets()
        return bool(self.trouble)

    def _of_secrets(self) -> str:
        """A successor needs as much as the task before it, and nothing if no task has secrets."""
        secrets, configs = self._places.secrets, self._places.configs
        if secrets is None:
            return ""
        roots = (secrets, configs) if configs.parent == secrets.parent else (secrets,)
        rooms = [_largest(root) for root in roots]
        room = Room(sum(one.size for one in rooms), sum(one.inodes for one in rooms))
        return FULL.format(secrets.parent, "holds secrets") if _lacks(secrets.parent, room) else ""


def _is_shim(process: Path) -> bool:
    """Whether it runs the commands in a container of Docker. An engine within a container has other
    namespaces, and anybody can give a process that name."""
    try:
        return (
            (process / "comm").read_bytes() == b"containerd-shim\n"
            and process.stat().st_uid == os.geteuid()
            and all((process / x).samefile(process.parent / "self" / x) for x in _NAMESPACES)
            and b"\0-namespace\0moby\0" in (process / "cmdline").read_bytes()
        )
    except OSError:
        return False


def _temporary(shim: Path) -> str:
    """The folder in which it describes a command to runc. Raises OSError."""
    entries = (shim / "environ").read_text(errors="replace").split("\0")
    variables = {name: value for name, _, value in (one.partition("=") for one in entries)}
    return variables.get("XDG_RUNTIME_DIR") or variables.get("TMPDIR") or "/tmp"  # noqa: S108 - only measured


def _largest(root: Path) -> Room:
    """The most that the folder of one task in *root* takes."""
    try:
        folders = list(root.iterdir())
    except OSError:  # no task has had such files
        return Room()
    size = inodes = 0
    for folder in folders:
        with suppress(OSError):  # its task was removed
            blocks = [file.lstat().st_blocks for file in folder.iterdir()]
            if blocks:
                size, inodes = max(size, 512 * sum(blocks)), max(inodes, len(blocks) + 1)
    return Room(size, inodes)


def _lacks(folder: Path, room: Room) -> bool:
    """File systems without a limit report no size or inodes."""
    try:
        disk = os.statvfs(folder)
    except OSError:
        return False
    if disk.f_flag & os.ST_RDONLY:  # an image has no free space, and never will
        return False
    if disk.f_files > 0 and 0 <= disk.f_favail < room.inodes:
        return True
    if not disk.f_blocks or disk.f_bavail * disk.f_frsize >= room.size:
        return False
    return disk.f_bfree * disk.f_frsize < room.size or not _takes(folder, room.size)


def _takes(folder: Path, size: int) -> bool:
    """Only a write tells whether the reserved blocks are for root, or for the file system."""
    try:
        with tempfile.TemporaryFile(dir=folder) as file:
            file.write(bytes(size))
    except OSError:
        return False
    return True
