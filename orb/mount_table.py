"""Reads the kernel's mount table, see proc_pid_mountinfo(5)."""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

LOCAL: Final = frozenset({"btrfs", "overlay", "zfs"})
"""File systems on local disks whose source is not a device."""
FUSE: Final = "/dev/fuse"
"""No disk, but the source of file systems that a program serves without naming one."""
LINKS_MAX: Final = 40
"""Symbolic links in one path, as in the kernel; a path with more has no disk."""
_OCTAL: Final = re.compile(r"\\([0-7]{3})")
"""How the table writes spaces, line breaks and backslashes in a path."""


class MountEntry(NamedTuple):
    """A line of the table."""

    point: str
    device: str
    """`MAJOR:MINOR`, which is equal for all mounts of one disk."""
    kind: str
    """The file system: `ext4`."""
    source: str
    """What is mounted: `/dev/sda1`."""
    options: str = ""
    """Those of the file system, not of this mount of it: `rw,errors=remount-ro`."""
    flags: str = ""
    """Those of this mount: `ro,relatime`."""
    folder: str = "/"
    """What a bind has mounted, as a path within its file system."""


def mount_table(proc: Path = Path("/proc"), process: str = "self") -> str:
    """The table of a process; empty without `/proc`. Paths may have any bytes, not only
    UTF-8, and also a carriage return, which is no end of a line here."""
    try:
        return (proc / process / "mountinfo").read_bytes().decode(errors="surrogateescape")
    except OSError:
        return ""


def mount_entries(table: str) -> Iterator[MountEntry]:
    """The entries of a table; of several at one path, the last one is visible."""
    for line in table.split("\n"):
        mount, _, system = line.partition(" - ")
        if system:
            words, (kind, source, *options) = mount.split(" "), system.split(" ")
            folder, point = (_OCTAL.sub(lambda code: chr(int(code[1], 8)), x) for x in words[3:5])
            yield MountEntry(point, words[2], kind, source, " ".join(options), words[5], folder)


def mount_of(folder: str, mounts: dict[str, MountEntry]) -> MountEntry | None:
    """The mount that holds a folder. Symbolic links are followed only on local disks."""
    walked = [("", mounts.get("/"))]
    names, links = folder.split("/")[::-1], 0
    while names and links <= LINKS_MAX:
        name, (above, mount) = names.pop(), walked[-1]
        path = f"{above}/{name}"
        if name in {"", "."}:
            continue
        if name == "..":
            walked = walked[:-1] or walked
        elif path in mounts:
            walked.append((path, mounts[path]))
        elif mount is not None and is_local(mount) and (target := _target_of(path)):
            names += target.split("/")[::-1]
            walked, links = walked[:1] if target.startswith("/") else walked, links + 1
        else:
            walked.append((path, mount))
    return walked[-1][1] if links <= LINKS_MAX else None


def _target_of(path: str) -> str:
    """Where a symbolic link leads; empty: the path is none."""
    try:
        return os.readlink(path)  # noqa: PTH115 - faster: only the text is needed
    except OSError, ValueError:
        return ""


def is_local(mount: MountEntry) -> bool:
    """A remote file system may be unavailable, and a call would then block forever."""
    return (mount.source.startswith("/dev/") and mount.source != FUSE) or mount.kind in LOCAL
