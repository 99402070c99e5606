"""Reads the kernel's mount table, see proc_pid_mountinfo(5)."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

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
