"""Keeps the permissions that a setup step has given an empty volume.

The engine gives such a volume the owner and mode of the image's folder whenever it creates a
container. Compose creates all containers before the step runs, while Orb creates them afterwards.
"""

import os
import stat
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from agent.runtime.containers.volume_folders import NoAnswer, look_at
from orb.logs import Logger

log = Logger("docker")


@asynccontextmanager
async def keeping_access(empty: Iterable[str], user: str) -> AsyncIterator[None]:
    """Surround the creation of a container for *user*, which may fill these *empty* folders."""
    before: dict[Path, os.stat_result] = {}
    for folder in map(Path, empty):
        with suppress(NoAnswer, OSError):
            before[folder] = await look_at(folder, os.stat, folder)
    yield
    for folder, former in before.items():
        try:
            await look_at(folder, _restore, folder, former, _number(user))
        except (NoAnswer, OSError) as error:
            log.warning("an empty volume may have lost its owner", folder=folder, why=str(error))


def _number(user: str) -> int | None:
    """None for a name, and for root, which may change to the user of the image."""
    name = user.partition(":")[0]
    return (int(name) or None) if name.isascii() and name.isdigit() else None


def _restore(folder: Path, former: os.stat_result, user: int | None) -> None:
    if _has_lost_access(former, folder.stat(), user):
        os.chown(folder, former.st_uid, former.st_gid)
        folder.chmod(stat.S_IMODE(former.st_mode))


def _has_lost_access(former: os.stat_result, now: os.stat_result, user: int | None) -> bool:
    """Whether *user* can no longer write there, or only root can. Otherwise the image's owner
    stays: it is usually the user of the program."""
    if now.st_uid == user or now.st_mode & stat.S_IWOTH:
        return False
    was_open = bool(former.st_mode & stat.S_IWOTH)
    if now.st_uid == 0:
        was_of_others = former.st_uid != 0 and not now.st_mode & stat.S_IWGRP
        if was_open or was_of_others:
            return True
    return user is not None and (was_open or former.st_uid == user)
