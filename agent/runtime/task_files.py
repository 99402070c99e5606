"""Locates the files that tasks use on this machine: configs, secrets, and bound paths.

An engine creates a folder for each missing bound file, which can break the machine's own programs.
"""

import contextlib
import os
import stat
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from posixpath import normpath
from shlex import quote
from typing import Final

from agent.runtime.personal_groups import group_is_only_owner
from orb.contents import FileKind, Grant, memory_folders
from orb.errors import InvalidInput
from orb.ids import TaskId
from orb.mount_table import mount_entries
from orb.spec import Mount, MountKind
from orb.trust import CLOCK_FILES

IN_MEMORY: Final = frozenset({"tmpfs", "ramfs"})
"""File systems in memory, which reach a disk only through swap."""
TASK_FOLDER_MODE: Final = 0o700
ROOT_MODE: Final = 0o711
"""Other users cannot list the folders; the user of a process can enter its own."""


@dataclass(frozen=True, slots=True)
class Places:
    """The folders of a node for each kind of file; each contains one folder for every task."""

    configs: Path
    secrets: Path | None
    """None: this machine has no folder in memory, and tasks with secrets cannot run here."""
    volumes: Path | None = None
    """The file that lists the volumes this node has had."""
    former_networks: Path | None = None
    """The file that exists once containers here have had another network of services. It lists
    those whose rules lead to another one."""

    def root(self, kind: FileKind) -> Path | None:
        """The folder of one kind."""
        return self.secrets if kind is FileKind.SECRET else self.configs

    def folder(self, kind: FileKind, task: TaskId) -> Path | None:
        """The folder of one task."""
        root = self.root(kind)
        return None if root is None else root.absolute() / str(task)

    def trouble(self) -> str:
        """Why tasks that have configs here could not be replaced, as after a restore with other
        owners; empty: they could. A release would stop a database before its successor fails."""
        try:
            root = Path(os.path.realpath(self.configs))
            for above in reversed((root, *root.parents)):
                _check_private(above)
        except _OpenFolderError as error:
            with contextlib.suppress(OSError):
                if any(self.configs.iterdir()):
                    return f"tasks with configs cannot start again: {error}"
        except OSError:
            pass
        return ""

    def files(self, task: TaskId, grants: Sequence[Grant]) -> list[tuple[Grant, Path]]:
        """The files of the task, with their paths on this machine. The files of a task never
        change.

        Files without a folder are left out; writing them was already refused.
        """
        placed = []
        for number, grant in enumerate(grants):
            folder = self.folder(grant.kind, task)
            if folder is not None:
                placed.append((grant, folder / f"{number}-{grant.name}"))
        return placed


def memory_folder(wanted: str, mounts: str) -> Path | None:
    """A folder in memory, according to the kernel's mount table.

    None if the machine has none. Raises InvalidInput if the *wanted* one is not in memory.
    """
    if wanted:
        if not is_in_memory(Path(wanted), mounts):
            raise InvalidInput(
                f"`memory` is {wanted}, which is not in memory",
                remedy="name a folder on a tmpfs, such as /run/orb or /dev/shm/orb",
            )
        return Path(wanted)
    # /run/user/UID exists only during a session of the user, who cannot create it.
    candidates = (one for one in map(Path, memory_folders(os.geteuid())) if one.parent.is_dir())
    usable = [path for path in candidates if is_in_memory(path, mounts)]
    return next(filter(_is_ours, usable), next(iter(usable), None))


def _is_ours(folder: Path) -> bool:
    """Whether an earlier agent of this user has chosen it."""
    try:
        return folder.lstat().st_uid == os.geteuid()
    except OSError:
        return False


def is_in_memory(path: Path, mounts: str) -> bool:
    """Whether files in this folder stay in memory."""
    real = Path(os.path.realpath(path))
    on = {Path(each.point): each.kind for each in mount_entries(mounts)}
    nearest = next((on[parent] for parent in (real, *real.parents) if parent in on), "")
    return nearest in IN_MEMORY


def is_needless(mount: Mount) -> bool:
    """Whether it binds a time zone file that this machine lacks: the image has its own."""
    if mount.kind is not MountKind.BIND or normpath(mount.source) not in CLOCK_FILES:
        return False
    return not Path(mount.source).exists()


def own_folder(path: Path) -> None:
    """Create a private folder; no other user can change a part of its path. Raises OSError."""
    root = Path(os.path.realpath(path.parent))
    for above in reversed((root, *root.parents)):
        if not above.is_dir():
            above.mkdir(mode=ROOT_MODE, exist_ok=True)  # another task may create it right now
            above.chmod(ROOT_MODE)
        _check_private(above)
    if not path.is_dir():
        path.mkdir(mode=TASK_FOLDER_MODE)


def _check_private(folder: Path) -> None:
    """Raise PermissionError if other users can change a folder."""
    there = folder.stat()
    if there.st_uid not in {0, os.geteuid()}:
        command = f"chown {os.geteuid()}"
    elif not there.st_mode & stat.S_ISVTX and _others_can_write(folder, there.st_mode):
        command = "chmod go-w"
    else:
        return
    # It may be somebody's home, or hold the data of a server: the command would lock them out.
    raise _OpenFolderError(
        f"other users can change {folder}; if only the agent uses it, run "
        f"`{command} {quote(str(folder))}`, else give the agent a folder outside of it"
    )


def _others_can_write(folder: Path, mode: int) -> bool:
    return bool(mode & stat.S_IWOTH or (mode & stat.S_IWGRP and not group_is_only_owner(folder)))


class _OpenFolderError(PermissionError):
    """Other users can change a folder."""
