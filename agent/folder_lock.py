"""Keeps a second agent out of a data folder."""

import fcntl
import os
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from agent.runtime.processes.folder import is_used_by_others
from orb.errors import Conflict, NotFound
from orb.file_permissions import LOCK, keep_folder_private

LOCK_TRIES: Final = 20
LOCK_PAUSE_S: Final = 0.1
FOLDERS: Final = (
    "configs",
    "damaged",
    "disks",
    "former-folders",
    "images",
    "mesh",
    "partial-copies",
    "processes",
    "proxy",
    "sent-signals",
    "tasks",
)
"""Those in the data folder."""


def lock_folder(data: Path, sleep: Callable[[float], None] = time.sleep) -> ExitStack:
    """Lock the folder against other agents while this is open, and deny other users access.

    It waits a moment: a child that a killed agent was just starting still holds its lock.

    Raises Conflict, InvalidInput or NotFound.
    """
    with ExitStack() as held:
        try:
            data.mkdir(mode=0o700, parents=True, exist_ok=True)
            used = "processes" if is_used_by_others(data / "processes") else ""
            keep_folder_private(data, FOLDERS, used)
            file = held.enter_context((data / LOCK).open("wb"))  # older agents lock only this
            folder = os.open(data, os.O_RDONLY | os.O_DIRECTORY)  # somebody may delete the file
            held.callback(os.close, folder)
        except OSError as error:
            raise NotFound(f"the folder {data} cannot be used: {error}") from error
        for _ in range(LOCK_TRIES):
            with suppress(OSError):
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                _lock_if_supported(folder, fcntl.LOCK_EX)
                return held.pop_all()
            sleep(LOCK_PAUSE_S)
    raise Conflict(
        f"another agent uses {data}", remedy="stop it, or set another `data` folder for this one"
    )


def is_locked(data: Path) -> bool:
    """Whether an agent runs with this data folder."""
    for path in (data / LOCK, data):
        with suppress(FileNotFoundError):
            opened = os.open(path, os.O_RDONLY)
            try:
                _lock_if_supported(opened, fcntl.LOCK_SH)
            except BlockingIOError:
                return True
            finally:
                os.close(opened)
    return False


def _lock_if_supported(opened: int, kind: int) -> None:
    """Raises BlockingIOError. Some file systems lock only files that are open for writing."""
    try:
        fcntl.flock(opened, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        raise
    except OSError:
        pass
