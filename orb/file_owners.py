"""Keeps the owners of files that another user replaces."""

import os
from contextlib import suppress
from pathlib import Path


def keep_owner(new: int, replaced: Path) -> None:
    """Give the open file *new* the owner of the one that it will replace, if this process may.
    Otherwise a command under `sudo` would lock that user out."""
    with suppress(OSError):
        former = replaced.lstat()
        os.fchown(new, former.st_uid, former.st_gid)
