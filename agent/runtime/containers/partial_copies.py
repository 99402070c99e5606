"""Keeps tasks off a volume that got only a part of an image's files, because its disk was full
or the engine has crashed.

The engine leaves that part in the volume, and never fills one that has files. They are not deleted
here: another container or a person may have written there during the copy.
"""

import os
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from shlex import quote
from typing import Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.mounts import OwnVolumes
from agent.runtime.containers.volume_folders import NoAnswer, look_at
from agent.runtime.containers.volume_places import Volume, is_stored_by_engine
from orb.spec import Mount, MountKind

NOTES: Final = "partial-copies"
"""The folder of the notes, in the data folder of the agent."""

Folders = Mapping[str, str]
"""The folders of volumes, by the engine's names."""


class PartialCopies:
    """An empty file in the folder *notes* stands for each such volume. None: nothing is noted."""

    def __init__(self, engine: Engine, notes: Path | None) -> None:
        self._engine, self._notes = engine, notes
        self._unsaved: set[Path] = set()
        """Notes for which the disk had no room."""

    @asynccontextmanager
    async def guard(self, mounts: Iterable[Mount], names: OwnVolumes) -> AsyncIterator[Folders]:
        """Surround the creation of a container; yields the empty volumes that it may fill. Raises
        RuntimeFailure if it must wait."""
        empty = await self._to_fill(mounts, names)
        try:
            yield empty
        except RuntimeFailure as failure:
            if failure.no_room:
                await self.note_filled(empty)
            raise

    async def note_filled(self, empty: Folders) -> None:
        """Note those of the formerly *empty* volumes that a failed creation has left with files."""
        if self._notes is not None:
            for name, folder in empty.items():
                if await _has_files(Path(folder)) and not await self._is_used(name):
                    self._save(self._notes / name)

    async def unused(self, empty: Folders) -> Folders:
        """Those of the volumes that no existing container may write to, now or after its start."""
        return {
            name: folder
            for name, folder in empty.items()
            if await self._is_used(name, status=["created", "running", "paused"]) is False
        }

    async def has_files(self, mount: Mount, name: str) -> bool | None:
        """Whether the volume of that *name* has files; None: unknown. Raises RuntimeFailure."""
        folder = await self._folder(mount, name)
        return None if folder is None else await _has_files(folder)

    async def _is_used(self, name: str, **filters: list[str]) -> bool | None:
        """Whether a container runs on the volume: the new files may be its data. None: unknown."""
        with suppress(RuntimeFailure):
            api = await self._engine.connect()
            found = await self._engine.read(api.containers, filters={"volume": name, **filters})
            return bool(found)
        return None

    async def _to_fill(self, mounts: Iterable[Mount], names: OwnVolumes) -> Folders:
        """The empty volumes that the engine may fill. Raises RuntimeFailure."""
        if self._notes is None:
            return {}
        empty: dict[str, str] = {}
        for mount in (one for one in mounts if one.kind is MountKind.VOLUME):
            note = self._notes / names.called(mount)
            if folder := await self._check(mount, note):
                empty[note.name] = str(folder)
        if empty:
            with suppress(OSError):  # now: a folder needs a block of the disk, and a note does not
                self._notes.mkdir(exist_ok=True)
        return empty

    async def _check(self, mount: Mount, note: Path) -> Path | None:
        """The folder of a volume if the engine may fill it. Raises RuntimeFailure."""
        is_noted = self._is_noted(note)
        folder = await self._folder(mount, note.name) if is_noted or not mount.no_copy else None
        if folder is None:
            return None
        if await _has_files(folder) is False:
            self._forget(note)
            return None if mount.no_copy else folder
        if note in self._unsaved:
            self._save(note)
        if is_noted:
            raise _waiting(note, folder, is_saved=note not in self._unsaved)
        return None

    async def _folder(self, mount: Mount, name: str) -> Path | None:
        """The folder of a volume; None: it has none while no container uses it."""
        if (volume := mount.volume) and (volume.driver or volume.driver_opts):
            return _bound(volume.driver_opts) if volume.driver in {"", "local"} else None
        api = await self._engine.connect()
        try:
            found: Volume = await self._engine.read(api.inspect_volume, name)
        except docker.errors.NotFound:
            return None
        if found["Driver"] != "local":
            return None
        return Path(found["Mountpoint"]) if is_stored_by_engine(found) else _bound(found["Options"])

    def _is_noted(self, note: Path) -> bool:
        return note in self._unsaved or os.path.lexists(note)

    def _save(self, note: Path) -> None:
        self._unsaved.add(note)
        with suppress(OSError):
            note.parent.mkdir(exist_ok=True)
            note.touch()
            self._unsaved.remove(note)

    def _forget(self, note: Path) -> None:
        self._unsaved.discard(note)
        with suppress(OSError):
            note.unlink()


def _bound(options: Mapping[str, str]) -> Path | None:
    is_bind = {"bind", "rbind"} & {*options.get("o", "").split(",")}
    return Path(options["device"]) if is_bind and "device" in options else None


async def _has_files(folder: Path) -> bool | None:
    """None: unknown, as for an agent that does not see the folders of the engine."""
    try:
        return await look_at(folder, _has_entry, folder)
    except NoAnswer, OSError, ValueError:
        return None


def _has_entry(folder: Path) -> bool:
    """It reads one entry only: a volume may have millions."""
    with os.scandir(folder) as entries:
        return any(entries)


def _waiting(note: Path, folder: Path, *, is_saved: bool) -> RuntimeFailure:
    """The safe way comes first: a note outlasts the removal of its volume, and a restore."""
    way_on = f"run `rm {quote(str(note))}`" if is_saved else "restart the agent"
    return RuntimeFailure(
        f"the volume {note.name} may have only a part of the image's files, because a full disk "
        "or the Docker Engine broke off their copy. If it has data that you need, such as a "
        "restored backup, "
        f"{way_on} on this node: tasks then start on it as it is. Otherwise make room and move all "
        f"files out of {folder}, to have it filled again",
        temporary=True,
    )
