"""Restricts access to folders and files: permissions that are too wide are removed, or reported as
an error if that is impossible."""

import os
import pwd
import shlex
import stat
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Final

from orb.errors import InvalidInput
from orb.logs import Logger

OWNER: Final = 0o700
OTHERS: Final = 0o007
PASSAGE: Final = 0o711
"""Others may follow a path through the folder, but neither list nor change it."""
SHARED_RIGHTS: Final = 0o755
"""Others may reach their folders in a shared one, but not replace the files of Orb."""
KEY_RIGHTS: Final = 0o740
"""The group may read a key: some machines keep the keys of all services this way."""
LOCK: Final = "lock"
"""An empty file in each data folder that was used; the process that has locked it owns the
folder."""
SHARED: Final = (
    "`data` contains other folders, so it stays open to other users: stop this program, move its "
    "files to a separate folder, and name that in `data`"
)
USED: Final = (
    "running tasks with a `user` need the way to their volumes, so other users can still read the "
    "volumes and output of tasks: the agent closes it when it starts while none of them runs, as "
    "after a reboot"
)

log = Logger("private")


def keep_folder_private(folder: Path, own: Collection[str] = (), used: str = "") -> None:
    """Deny other users access to a data folder, in which the program creates the folders *own*.
    If an earlier release has shared it with other programs, only those become private. Others
    keep their way into the one that is named *used*. Raises InvalidInput or OSError."""
    rights = stat.S_IMODE(folder.stat().st_mode)
    if not rights & ~OWNER & 0o777:
        return
    if rights & stat.S_ISVTX:
        raise InvalidInput(
            f"all users share the folder {folder}: they could read and replace its files",
            remedy="set `data` to a separate folder",
        )
    found = _folders_in(folder)
    others = found.difference(own)
    if not others and not used:
        _restrict(folder, rights, OWNER)
        return
    if not others:
        most = PASSAGE
    elif (folder / LOCK).is_file():
        log.warning(SHARED, folder=folder, other=min(others))
        most = SHARED_RIGHTS
    else:
        raise InvalidInput(
            f"`data` is {folder}, which contains other folders, such as {min(others)}: Orb "
            "keeps its folder private, and would lock their users out",
            remedy=(
                "set `data` to a separate folder, which may be inside of this one; if it has data "
                "of Orb already and nobody else needs it, give it the mode 700 instead"
            ),
        )
    if used:
        log.warning(USED, folder=folder / used)
    if rights & ~most & 0o777:
        _restrict(folder, rights, most)
    _keep_private([folder / name for name in sorted(found - others - {used})])


def _keep_private(folders: Iterable[Path]) -> None:
    """Restrict those that others can list. One that they can only enter is meant to be so."""
    for folder in folders:
        if (rights := stat.S_IMODE(folder.stat().st_mode)) & (stat.S_IRGRP | stat.S_IROTH):
            _restrict(folder, rights, OWNER)


def _folders_in(folder: Path) -> set[str]:
    """Their names, except those that an empty disk or home folder has."""
    names = {path.name for path in folder.iterdir() if os.path.isdir(path)}  # noqa: PTH112 - it never raises
    return {name for name in names if name != "lost+found" and not name.startswith(".")}


def keep_key_private(key: Path) -> None:
    """Deny other users access to a private key. Raises InvalidInput or OSError."""
    rights = stat.S_IMODE(key.stat().st_mode)
    if rights & ~KEY_RIGHTS & 0o777:
        _restrict(key, rights, KEY_RIGHTS)


def reachable(path: Path) -> Path:
    """The path, which need not exist. Raises PermissionError if it is in a closed folder: since
    Python 3.14, `exists`, `is_file` and `is_dir` say that it is missing then."""
    try:
        path.stat()
    except PermissionError:
        raise
    except OSError, ValueError:
        pass
    return path


def how_to_read(folder: Path) -> str:
    """The remedy for a folder that this user cannot read. It may be that of a server, which `chown`
    would lock out."""
    command = f"chown -R {_user()}: {shlex.quote(str(folder))}"
    return f"run this as its owner; or if only the user {_user()} needs the folder: `{command}`"


def _user() -> str:
    """The user of this process; its ID if it has no name."""
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return str(os.geteuid())


def _restrict(path: Path, rights: int, most: int) -> None:
    try:
        path.chmod(rights & most)
    except OSError as error:
        if not rights & ~most & OTHERS:
            # A volume that belongs to root and to a group that only this process has.
            log.warning("the group can read a private path", path=path, mode=f"{rights:03o}")
            return
        if path.stat().st_uid != os.geteuid():
            most |= stat.S_IRWXG  # this process may have its access through the group
        raise InvalidInput(
            f"other users can read or change {path} (mode {rights:03o}), and the mode "
            f"cannot be corrected: {os.strerror(error.errno or 0)}",
            remedy=f"run `chmod {rights & most:o} {shlex.quote(str(path))}` as its owner",
        ) from error
    log.warning(
        "others could read or change a private path: its mode is corrected",
        path=path,
        was=f"{rights:03o}",
        now=f"{rights & most:03o}",
    )
