"""Finds the separate disks of volumes, and says which of them take no writes.

Such a disk does not make the whole node count as full: tasks without data there still start.
"""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from agent.facts import lacks_room, takes_no_writes
from agent.metrics.node import local_mounts
from orb.volumes import VOLUMES_FOLDER

ENOUGH_SHARE: Final = 0.1
"""A disk with this share free is not full: one for a few keys may have only some megabytes."""


def volume_folders(root: str, sources: Iterable[str]) -> list[str]:
    """The folder of all volumes in the engine's *root*, then those behind the mounted *sources*.
    The engine mounts them only while a container runs, and one crashes on a full disk."""
    ours, engines = f"{root}/{VOLUMES_FOLDER}", f"{root}/volumes/"
    names = {one.removeprefix(engines).split("/")[0] for one in sources if one.startswith(engines)}
    return [ours, *(f"{ours}/{name}" for name in sorted(names))]


def disk_trouble(folders: Sequence[str], others: Iterable[str], proc: Path = Path("/proc")) -> str:
    """What is wrong with a disk of these `volume_folders`; empty if nothing is. The facts of the
    node cover the disks of *others*."""
    covered = {mount.device for mount in local_mounts(others, proc)}
    common = {mount.device for mount in local_mounts(folders[:1], proc)}
    for mount in local_mounts(folders, proc):
        # The disk of one volume may be read-only on purpose; errors leave the flags as they were.
        is_archive = mount.device not in common and "ro" in mount.flags.split(",")
        if mount.device in covered or is_archive:
            continue
        disk = f"the disk of volumes at {mount.point.encode(errors='replace').decode()}"
        if takes_no_writes(mount):
            return f"{disk} is read-only; `dmesg` may say why: repair it, and mount it writable"
        if lacks_room(Path(mount.point), ENOUGH_SHARE):
            return f"{disk} is full; free some space, or inodes (`df -i`)"
    return ""
