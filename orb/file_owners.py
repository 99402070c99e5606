"""Keeps the owners and readers of files that are replaced. For a symbolic link they are those of
its target."""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

_ACCESS_LIST: Final = "system.posix_acl_access"
_UNCHANGED: Final = -1


def keep_owner(new: int, replaced: Path) -> None:
    """Give the open file *new* the owner of the one that it will replace, if this process may.
    Otherwise a command under `sudo` would lock that user out."""
    with suppress(OSError):
        former = replaced.stat()
        os.fchown(new, _UNCHANGED, former.st_gid)  # a member of the group may do this much
        os.fchown(new, former.st_uid, _UNCHANGED)


def keep_readers(new: int, replaced: Path, *, is_secret: bool) -> None:
    """After `keep_owner`: let those read *new* who can read *replaced*, whatever the umask. A
    secret that was open to all passes nothing on, because nobody has chosen its readers."""
    with suppress(OSError):
        former, own = replaced.stat(), os.fstat(new)
        if is_secret and former.st_mode & stat.S_IRWXO:
            return
        readers = former.st_mode & stat.S_IROTH
        has_group = former.st_mode & stat.S_IRGRP and former.st_gid == own.st_gid
        if has_group and _is_reached_by(former.st_gid, replaced):
            _copy_access_list(new, replaced)
            readers |= stat.S_IRGRP
        os.fchmod(new, stat.S_IMODE(own.st_mode) | readers)


def _is_reached_by(group: int, file: Path) -> bool:
    """False for a link that leads through a folder that may be closed to the group. It must have
    a target. Raises OSError."""
    own = Path(os.path.realpath(file.parent))
    further = (one for one in _passed(own / file.name) if not own.is_relative_to(one))
    return all(
        folder.st_mode & (stat.S_IXGRP if folder.st_gid == group else stat.S_IXOTH)
        for folder in map(Path.stat, further)
    )


def _passed(path: Path) -> Iterator[Path]:
    """The folders that are searched on the way to *path*, which exists; some may repeat."""
    for part in (path, *path.parents):
        folder = part.parent.resolve()
        yield folder
        if part.is_symlink():
            yield from _passed(folder / part.readlink())


def _copy_access_list(new: int, replaced: Path) -> None:
    """With a list, the mode of the group applies to those in the list instead. Raises OSError."""
    if not hasattr(os, "getxattr"):
        return
    if wanted := _access_list(replaced):
        os.setxattr(new, _ACCESS_LIST, wanted)
    elif _access_list(new):  # from the folder
        os.removexattr(new, _ACCESS_LIST)


def _access_list(file: Path | int) -> bytes:
    """Empty if the file has none. Raises OSError."""
    try:
        return os.getxattr(file, _ACCESS_LIST)
    except OSError as error:
        if error.errno in {errno.ENODATA, errno.ENOTSUP}:
            return b""
        raise
