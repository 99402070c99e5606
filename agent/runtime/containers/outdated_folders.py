"""Finds folders of ours whose volume the engine has stored itself since.

People restore a volume with `docker volume rm` and `docker run -v NAME:/data`. The engine then
keeps the data, and our folder has an older copy. A backup or a rename must not use that one.
"""

from collections.abc import Sequence
from pathlib import Path
from shlex import quote

from agent.runtime.containers.engine import Engine
from agent.runtime.containers.volume_folders import look_at
from agent.runtime.containers.volume_places import (
    Volume,
    has_files,
    has_own_data,
    is_stored_by_engine,
    left_behind,
)


async def replaces(volume: Volume, folder: Path) -> bool:
    """Whether the engine has data of its own for the volume, and so has *folder*. Raises
    RuntimeFailure."""
    has_copy = is_stored_by_engine(volume) and await look_at(folder, has_files, folder)
    return has_copy and await has_own_data(volume)


def two_copies(volume: Volume, folder: Path) -> str:
    """What to say of a volume that `replaces` the *folder*."""
    aside = quote(str(folder.with_name(f"outdated-{folder.name}"[:255])))
    return (
        f"the volume {volume['Name']} has its data in {volume['Mountpoint']}, and {folder} has "
        "another copy that is not in use, as after a restore with `docker volume rm`: back up the "
        f"first one, and if it is the newest, run `mv -T {quote(str(folder))} {aside}` there"
    )


async def misplaced_data(
    engine: Engine, volumes: Sequence[Volume], root: Path | None, owner: str
) -> str:
    """A warning if the folder of a volume in *root* may not have its newest data; else empty.
    Raises RuntimeFailure."""
    if warning := await left_behind(engine, volumes, root, owner):
        return warning
    for volume in volumes:
        if root is not None and await replaces(volume, root / volume["Name"]):
            return two_copies(volume, root / volume["Name"])
    return ""
