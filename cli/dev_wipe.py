"""Deletes the files of a local cluster."""

import contextlib
import shutil
from pathlib import Path

from cli import devplan
from orb.errors import Conflict
from orb.mount_table import mount_entries, mount_table


def check_nothing_mounted(directory: Path) -> None:
    """Raises Conflict if a deletion would reach into a mount, such as an external volume."""
    own = _own(directory.resolve())
    for mount in mount_entries(mount_table()):
        if any(map(Path(mount.point).is_relative_to, own)):
            raise Conflict(
                f"--wipe would delete the data that is mounted at {mount.point}",
                remedy="stop the cluster without --wipe, unmount that, and try again",
            )


def delete_files(directory: Path) -> None:
    """Delete the cluster's files, and its folder unless it has others, or is a link or a mount."""
    for each in _own(directory):
        if each.is_dir() and not each.is_symlink():
            shutil.rmtree(each)
        else:
            each.unlink()
    with contextlib.suppress(OSError):  # `is_mount` misses a bind within one file system
        directory.rmdir()


def _own(directory: Path) -> list[Path]:
    return [each for each in directory.iterdir() if devplan.is_own(each.name)]
