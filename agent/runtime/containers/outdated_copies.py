"""Tells operators of containers that write to another folder than the one of their volume.

With `live-restore`, containers outlast an engine that is stopped to copy its data to another disk.
They keep the former folders, and their successors would get the copy, which lacks the newer data.
"""

import asyncio
import contextlib
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from agent.runtime.base import Running
from agent.runtime.containers.anonymous_volumes import Container
from agent.runtime.containers.volume_places import Volume, is_folder_of_ours, is_stored_by_engine
from orb.logs import Logger
from orb.lookups import Lookups
from orb.mount_table import mount_entries, mount_table
from orb.volumes import VOLUMES_FOLDER

WAIT_SECONDS_MAX: Final = 0.2
"""How long the facts wait for a look, which a file server may hold up. It then goes on alone."""
_OF_VOLUME: Final = re.compile(
    rf".*/(?:volumes/([^/]+)/_data|{VOLUMES_FOLDER}/([^/]+))(//deleted)?"
)
"""The mounted folder of a whole volume, with its name. A `subpath` has another end."""
_PARENT: Final = re.compile(rb"^PPid:\s*(\d+)", re.MULTILINE)

log = Logger("volumes")


class OutdatedCopies:
    """Compares inodes: a new disk may be mounted at the path of the former one."""

    def __init__(self, proc: Path = Path("/proc")) -> None:
        self._proc = proc
        self._looks: Lookups[None] = Lookups()
        self._written: Mapping[str, Collection[str]] = {}
        """The volumes that each container may write to."""
        self.trouble = ""

    def keep(self, containers: Iterable[Container]) -> None:
        """Note the listed containers of the tasks."""
        self._written = {
            one["Id"]: {
                mount.get("Name", "") for mount in one.get("Mounts") or () if mount.get("RW")
            }
            for one in containers
        }

    async def check(self, volumes: Iterable[Volume], shown: Mapping[str, Running]) -> None:
        """Update `trouble`. *shown* has the last inspection of each container."""
        folders = {volume["Name"]: _folders_of(volume) for volume in volumes}
        expected = {
            one.pid: {name: folders[name] for name in names if folders.get(name)}
            for identity, one in shown.items()
            if one.running and (names := self._written.get(identity))
        }
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT_SECONDS_MAX):
                await self._looks.result("folders", partial(self._look, expected))

    def _look(self, expected: Mapping[int, Mapping[str, Sequence[Path]]]) -> None:
        names = {
            name
            for process, folders in expected.items()
            for name, used in _mounted(self._proc, process)
            if name in folders and _is_elsewhere(self._proc, process, used, folders[name])
        }
        trouble = _message(sorted(names)) if names else ""
        if trouble and trouble != self.trouble:
            log.error("the data of volumes is in danger", why=trouble)
        self.trouble = trouble


def _folders_of(volume: Volume) -> Sequence[Path]:
    """Where the next container may get the data; nowhere: that is up to a plugin or to options."""
    if volume.get("Driver") != "local":
        return ()
    own = Path(volume["Mountpoint"])
    if is_folder_of_ours(volume):  # it leads to the former place as long as that has newer data
        present = own.parent.parent.with_name(VOLUMES_FOLDER) / volume["Name"]
        return Path(volume["Options"]["device"]), present
    return (own,) if is_stored_by_engine(volume) else ()


def _mounted(proc: Path, process: int) -> Iterator[tuple[str, Path]]:
    """The folders that a process has mounted, each with the name of the volume that it may be."""
    visible = {one.point: one for one in mount_entries(mount_table(proc, str(process)))}
    for point, mount in visible.items():
        if found := _OF_VOLUME.fullmatch(mount.folder):
            yield found[1] or found[2], proc / f"{process}/root{point}"


def _is_elsewhere(proc: Path, process: int, used: Path, folders: Sequence[Path]) -> bool:
    """Whether *used* is none of the existing folders, as the parent of the container sees them:
    an agent with private mounts may see the former disk at their paths."""
    with contextlib.suppress(OSError):  # also if the container has just ended
        parent = _PARENT.search((proc / f"{process}/status").read_bytes())
        seen = [proc / f"{int(parent[1])}/root{folder}" for folder in folders] if parent else []
        there = [folder for folder in seen if folder.is_dir()]
        return bool(there) and not any(map(used.samefile, there))
    return False


def _message(names: Sequence[str]) -> str:
    return (
        "containers still write to the former folders of volumes, and would start again with an "
        "older copy: do not delete the engine's former data. Scale their services to 0, and "
        "replace the copies by the former folders; if those are deleted, first make dumps while "
        f"the containers run. The volumes: {', '.join(names)}"
    )
