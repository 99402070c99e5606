"""Removes the folder of a task, in which its command may have done anything."""

import contextlib
import os
import shutil
from pathlib import Path

from orb.logs import Logger
from orb.mount_table import mount_entries, mount_table

log = Logger("processes")


def remove_folder(folder: Path) -> None:
    """Remove the record and the output, and the subfolders unless something is mounted there: the
    mounts of a process outlive it, and may show a volume or a file server."""
    with contextlib.suppress(OSError):
        for path in sorted(folder.iterdir(), reverse=True):  # a plan without a record would start
            with contextlib.suppress(OSError):
                path.unlink()
    inside, table = f"{folder.resolve()}/", mount_table()
    if not table:
        log.warning("the folder of a removed task stays: its mounts are unknown", folder=folder)
        return
    if mounts := [one.point for one in mount_entries(table) if one.point.startswith(inside)]:
        log.warning(
            "the folder of a removed task stays, because something is mounted in it",
            mounts=mounts,
            remedy="unmount that before you delete the folder",
        )
        return
    with contextlib.suppress(OSError, RecursionError):
        shutil.rmtree(folder, ignore_errors=True)
        for *_, descriptor in os.fwalk(folder):  # read-only folders, as in the cache of Go
            os.fchmod(descriptor, 0o700)
        shutil.rmtree(folder, ignore_errors=True)
    if folder.exists():
        log.warning("the folder of a removed task cannot be deleted", folder=folder)
