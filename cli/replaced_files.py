"""Warns of what a renewal cannot keep of the files that it replaces."""

import os
import shlex
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cli.screen import note


@contextmanager
def warning_of_losses(*paths: Path) -> Iterator[None]:
    """Compare the files before and after the block."""
    before = {path: path.stat() for path in paths if os.path.isfile(path)}  # noqa: PTH113 - it never raises
    targets = {path: os.path.realpath(path) for path in paths if path.is_symlink()}
    yield
    for path, target in targets.items():
        if not path.is_symlink():
            note(
                f"warning: {path} is no longer a link, and {target} is not renewed\n"
                f"  → if that file is in use, copy {path} to it"
            )
    for path, former in before.items():
        if _has_lost_readers(former, path.stat()):
            owner, mode = f"{former.st_uid}:{former.st_gid}", stat.S_IMODE(former.st_mode)
            file = shlex.quote(str(path))
            note(
                f"warning: the readers of {path} could not be kept\n  → if another user needs "
                f"it, run `sudo chown {owner} {file} && sudo chmod {mode:o} {file}`"
            )


def _has_lost_readers(former: os.stat_result, new: os.stat_result) -> bool:
    if former.st_mode & stat.S_IROTH:
        return False
    is_same = former.st_gid == new.st_gid and new.st_mode & stat.S_IRGRP
    has_lost_group = bool(former.st_mode & stat.S_IRGRP) and not is_same
    return has_lost_group or former.st_uid not in {0, new.st_uid}
