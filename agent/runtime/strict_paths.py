"""Tests of paths that raise OSError if the answer is unknown, as on a broken disk or file server.

Since Python 3.14, those of pathlib say False then, and data would be taken for deleted.
"""

import errno
import stat
from pathlib import Path
from typing import Final

_MISSING: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    """Whether the path leads to something."""
    return _mode(path) is not None


def is_dir(path: Path) -> bool:
    """Whether the path leads to a folder."""
    return stat.S_ISDIR(_mode(path) or 0)


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except ValueError:  # a zero byte
        return None
    except OSError as error:
        if error.errno in _MISSING:
            return None
        raise
