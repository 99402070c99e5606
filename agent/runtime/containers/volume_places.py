"""Compares volumes with the folders of their data.

People move the engine's data to a larger disk: they copy its folder, start the engine with the
copy, and delete the former one. The engine's own volumes move with it. Ours name their folder, so
they would still lead to the former place.
"""

import asyncio
import contextlib
import datetime as dt
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.anonymous_volumes import Container
from agent.runtime.containers.body import LABEL_OWNER
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.volume_folders import NoAnswer, look_at, sync_options
from agent.runtime.former_volumes import BEFORE_A_COPY
from agent.runtime.strict_paths import exists, is_dir
from orb.logs import Logger
from orb.mount_table import mount_entries, mount_table
from orb.volumes import VOLUMES_FOLDER

Volume = Mapping[str, Any]
"""A volume as the engine lists or inspects it."""
NOT_PRUNED: Final = {"size": "0b"}
"""Options without an effect: 0 is no limit. The engine prunes only volumes without options."""
SHARED: Final = "shared by "
"""In the book of volumes, the prefix of one whose data is in that of another app."""
_REMOVAL_PAUSES_SECONDS: Final = (0, 0.01, 0.1, 0.5, 1, 2, 4, 8)
_ENDED: Final = frozenset({"exited", "dead", "removing"})

log = Logger("volumes")


async def create_on_folder(
    engine: Engine, name: str, folder: Path, labels: Mapping[str, str]
) -> str:
    """Create a volume with its data in *folder*; return its mount point. Raises RuntimeFailure."""
    return await _create(engine, name, {"type": "none", "o": "bind", "device": str(folder)}, labels)


async def _create(
    engine: Engine, name: str, options: Mapping[str, str], labels: Mapping[str, str]
) -> str:
    api = await engine.connect()
    made = await engine.change(api.create_volume, name, "local", dict(options), dict(labels))
    point = str(made["Mountpoint"])
    with contextlib.suppress(NoAnswer):  # a busy disk: the volume works all the same
        await look_at(point, sync_options, point)
    return point


async def create_in_engine(engine: Engine, name: str, labels: Mapping[str, str]) -> None:
    """Create a volume whose data the engine stores itself. Raises RuntimeFailure."""
    api = await engine.connect()
    try:
        await _create(engine, name, NOT_PRUNED, labels)
    except RuntimeFailure as failure:
        if failure.temporary or failure.no_room:
            raise
        log.warning("`docker volume prune` can delete this volume", volume=name, why=failure)
        await engine.change(api.create_volume, name, "local", None, dict(labels))


def is_stored_by_engine(volume: Volume) -> bool:
    """Whether no option says where or how the data of the volume is stored."""
    return (volume.get("Options") or NOT_PRUNED) == NOT_PRUNED


async def check_place(volume: Volume) -> None:
    """Raise RuntimeFailure if a new container would not get the data of a volume."""
    if is_folder_of_ours(volume):
        await look_at(_device(volume), _check_folder, volume)
        await look_at(_device(volume), check_not_replaced, volume)


def _check_folder(volume: Volume) -> None:
    """Check that the disk for volumes, if there is a separate one, is mounted. Raises
    RuntimeFailure."""
    folder = _device(volume)
    if not is_dir(folder):
        name = volume["Name"]
        raise RuntimeFailure(
            f"the data of the volume {name} is not at {folder}: is its disk mounted? If it was "
            f"deleted, `docker rm $(docker ps -aq -f volume={name}); docker volume rm {name}` is "
            f"the first step to let it start empty. {BEFORE_A_COPY}",
            temporary=True,
        )


def check_not_replaced(volume: Volume, table: Callable[[], str] = mount_table) -> None:
    """Raise RuntimeFailure if a new container would get the former folder of a volume, as after a
    restore with `mv`: the engine mounts a volume only for its first user. An agent with private
    mounts sees those from the time of its start."""
    if not is_folder_of_ours(volume):
        return
    folder, point, name = _device(volume), volume.get("Mountpoint", ""), volume["Name"]

    def is_mounted() -> bool:
        return any(one.point == point for one in mount_entries(table()))

    with contextlib.suppress(OSError):
        if is_mounted() and not folder.samefile(point) and is_mounted():  # its last user may end
            raise RuntimeFailure(
                f"{folder} was replaced, but the Docker Engine still uses the former folder: stop "
                f"all that `docker ps -f volume={name}` lists. If it lists nothing, restart the "
                "agent, and if that does not help, the engine",
                temporary=True,
            )


async def hides(volume: Volume, folder: Path) -> bool:
    """Whether the engine stores the volume itself, and it is empty, although *folder* has data.
    After a prune, `docker run -v NAME:/data` creates such a volume, as backups do. Raises
    RuntimeFailure."""
    if not is_stored_by_engine(volume):
        return False
    own = Path(volume["Mountpoint"])
    return (
        await look_at(own, _is_empty, own)  # first: local data must not wait for a file server
        and await look_at(folder, has_files, folder)
        and await look_at(own, _is_empty, own)  # it may have been filled meanwhile
    )


async def has_own_data(volume: Volume) -> bool:
    """Whether the engine stores the volume itself, and it is not empty. Raises RuntimeFailure."""
    if not is_stored_by_engine(volume):
        return False
    own = Path(volume["Mountpoint"])
    return not await look_at(own, _is_empty, own)


async def remove_empty(engine: Engine, name: str, folder: Path) -> None:
    """Remove a volume that hides the data in *folder*. Raises RuntimeFailure."""
    api = await engine.connect()
    log.warning("an empty volume hides data: it is removed", volume=name, data=folder)
    try:
        await engine.change(api.remove_volume, name)
    except docker.errors.NotFound:
        pass
    except RuntimeFailure as failure:
        raise RuntimeFailure(
            f"an empty volume {name} hides the data in {folder}, and cannot be removed: {failure}",
            temporary=True,
        ) from failure


def is_folder_of_ours(volume: Volume) -> bool:
    """Whether the agent has created the volume on a folder of its own."""
    return _device(volume).parent.name == VOLUMES_FOLDER


async def past_users(
    engine: Engine, volume: Volume, folder: Path, owner: str
) -> Sequence[Container] | None:
    """The ended containers of a volume that leads to the former place of the engine's data although
    the copy in *folder* is the newest; else None. Raises RuntimeFailure."""
    former = await _former_place(volume, folder)
    if former is None:
        return None
    copied_at = await look_at(f"{folder} or {former}", _copied_at, folder, former)
    if copied_at is None:
        return None
    api, filters = await engine.connect(), {"volume": volume["Name"]}
    users: Sequence[Container] = await engine.read(api.containers, all=True, filters=filters)
    seen = [await engine.read(api.inspect_container, each["Id"]) for each in users]
    is_unused = all(
        (each["Config"].get("Labels") or {}).get(LABEL_OWNER) == owner
        and each["State"]["Status"] in _ENDED
        and _seconds(each["State"]["FinishedAt"]) < copied_at
        for each in seen
    )
    if is_unused and (users or await look_at(f"{folder} or {former}", _is_left, folder, former)):
        return users
    return None


async def remove_former(engine: Engine, remove: Callable[[str], object], name: str) -> None:
    """Remove a volume that leads to the former place, or an ended container of it, whose task may
    be removed at the same time. That is awaited here: without the container, a later start could
    not tell which copy is the newest. Raises RuntimeFailure."""
    for pause in _REMOVAL_PAUSES_SECONDS:
        await asyncio.sleep(pause)
        try:
            with contextlib.suppress(docker.errors.NotFound):
                await engine.change(remove, name)
        except RuntimeFailure as failure:
            if failure.status == HTTPStatus.INTERNAL_SERVER_ERROR:
                # After a live restore, Docker 20.10 counts the mounts of containers that ended.
                why = f"{failure}; if that lasts, restart the Docker Engine"
                raise RuntimeFailure(why, temporary=True) from failure
            if failure.status != HTTPStatus.CONFLICT:
                raise
        else:
            return
    raise RuntimeFailure(f"waiting for the Docker Engine to remove {name}", temporary=True)


async def left_behind(
    engine: Engine, volumes: Iterable[Volume], root: Path | None, owner: str
) -> str:
    """A warning if a volume may have its newest data in the former place of the engine's data; else
    empty. *root* is the present folder of all volumes. Raises RuntimeFailure."""
    if root is None:
        return ""
    for volume in volumes:
        folder = root / volume["Name"]
        former = await _former_place(volume, folder)
        if former is None or not await look_at(former, is_dir, former):
            continue
        with contextlib.suppress(docker.errors.NotFound):  # a container has just been removed
            if await past_users(engine, volume, folder, owner) is None:
                return (
                    f"do not delete {former}: a volume still leads there, although the engine's "
                    f"data is in {root.parent} now; scale its services to 0, and when their "
                    f"containers have ended, compare it with {folder}. If it has the newest "
                    "data, replace that folder by it; otherwise rename it, and the volume gets "
                    "that folder"
                )
    return ""


async def _former_place(volume: Volume, folder: Path) -> Path | None:
    """The folder to which a volume leads if the engine's data was there before; None: it leads to
    *folder*, where it belongs, or is none of ours."""
    former = _device(volume)
    if former.parent.name != VOLUMES_FOLDER or former == folder:
        return None
    return None if await look_at(f"{folder} or {former}", _is_same, folder, former) else former


def _is_same(folder: Path, former: Path) -> bool:
    return is_dir(former) and is_dir(folder) and former.samefile(folder)  # by a link


def _copied_at(folder: Path, former: Path) -> float | None:
    """When *folder* was copied from the *former* one, in seconds since the epoch; infinite if that
    was moved instead, and None if *folder* cannot stand for it."""
    if not is_dir(folder) or (has_files(former) and not has_files(folder)):
        return None
    is_moved = is_dir(former.parent) and not exists(former)
    return math.inf if is_moved else folder.stat().st_ctime


def _is_left(folder: Path, former: Path) -> bool:
    """Whether the *former* folder is gone, or only *folder* has files. A move may leave folders."""
    if not is_dir(former):
        return True
    with contextlib.suppress(OSError, RecursionError):
        return _has_only_folders(former) and not _has_only_folders(folder)
    return False


def _has_only_folders(folder: Path) -> bool:
    return all(
        one.is_dir() and not one.is_symlink() and _has_only_folders(one) for one in folder.iterdir()
    )


def _device(volume: Volume) -> Path:
    return Path((volume.get("Options") or {}).get("device") or "/")


def _seconds(stamp: str) -> float:
    """The engine's time, without its fraction."""
    return dt.datetime.fromisoformat(stamp[:19] + "+00:00").timestamp()


def _is_empty(folder: Path) -> bool:
    """Whether it certainly has no files: an agent in a container does not see the engine's own."""
    try:
        return not any(folder.iterdir())
    except OSError:
        return False


def has_files(folder: Path) -> bool:
    """Whether the folder exists and is not empty."""
    return is_dir(folder) and any(folder.iterdir())
