"""Manages the volumes of tasks on a node, so that `docker volume prune` cannot delete their data
and an empty volume never replaces them silently.

The engine's own volumes are pruned once no container uses them, as when a service has 0 replicas.
So a volume of Orb is a separate folder that the engine only binds: if the volume is removed, it is
created again on the same folder.
"""

import asyncio
import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from shlex import quote
from typing import Any, Final, cast

import docker.errors
import msgspec

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.anonymous_volumes import (
    Container,
    data_at,
    kept_by_engine,
    nameless_data,
    replica_of,
    with_names,
)
from agent.runtime.containers.body import (
    LABEL_ONE_APP,
    LABEL_OWNER,
    LABEL_VOLUME,
    Owner,
    own_volumes,
)
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.former_names import FormerNames, former_names, is_promised, kept_name
from agent.runtime.containers.listed_states import still_runs
from agent.runtime.containers.mounts import OwnVolumes
from agent.runtime.containers.moving import moved
from agent.runtime.containers.outdated_folders import misplaced_data
from agent.runtime.containers.plugin_volumes import with_folders_only_here
from agent.runtime.containers.replica_containers import containers_of
from agent.runtime.containers.volume_book import found_in, read_book
from agent.runtime.containers.volume_folders import (
    NoAnswer,
    PrunedVolumes,
    has_folder,
    is_made,
    is_seen,
    look_at,
)
from agent.runtime.containers.volume_list import VolumeList
from agent.runtime.containers.volume_options import with_fitting_volumes
from agent.runtime.containers.volume_places import (
    SHARED,
    Volume,
    check_place,
    create_in_engine,
    create_on_folder,
    hides,
    is_folder_of_ours,
    past_users,
    remove_empty,
    remove_former,
)
from agent.runtime.data_disks import NOTES, DataDisks
from agent.runtime.former_volumes import BEFORE_A_COPY, NOT_HERE, FormerVolumes
from orb.ids import AppKey, ReplicaKey
from orb.logs import Logger
from orb.spec import MountKind, VolumeSpec
from orb.volumes import VOLUMES_FOLDER, nameless
from orb.work import Assignment

_NOT_PLAIN: Final = ("name=selinux", "name=userns", "name=rootless")
"""Engines that give the folders of volumes a special label or owner."""

log = Logger("volumes")


class Volumes:
    """The named volumes of one engine. *book* is a file that lists all volumes this node has
    had."""

    def __init__(self, engine: Engine, owner: Owner, book: Path | None) -> None:
        self._engine, self._owner, self._file = engine, owner, book
        self.listing = VolumeList(engine)
        self._disks = DataDisks(book and book.absolute().with_name(NOTES))
        self._book: dict[str, str] = read_book(book)
        """The full name by the engine's name of a volume; and with the prefix SHARED, by a volume's
        full name the other app's volume that contains its data."""
        self._is_unsaved = False
        """Whether the last change of the book could not be written."""
        self._names: dict[str, str] = {}
        """The engine's name by the full name of a volume, for volumes in use."""
        self._choosing: dict[str, asyncio.Lock] = {}
        self._preparing: dict[str, asyncio.Lock] = {}
        self._moving: dict[str, asyncio.Lock] = {}
        """By volume: a start and a removal may take over the same data at the same time."""
        self._pruned = PrunedVolumes()
        self._is_apart = False
        """Whether the engine cannot access our folders."""
        self.trouble = ""
        """A danger for the data of volumes; empty: none."""

    async def here(self) -> Sequence[str]:
        """The full names of all volumes whose data is on this machine."""
        listed = await self.listing.read()
        there = {each["Name"]: self._full_name(each) for each in listed}
        mine = {name: full for name, full in there.items() if full}
        self._remember(mine)
        shared = [
            key for key, name in self._book.items() if key.startswith(SHARED) and name in mine
        ]
        root = await self._folders()
        self._remember(await found_in(root, self._owner.label, self._book))
        ours = [each for each in listed if each["Name"] in mine]
        with suppress(NoAnswer, OSError):  # the last warning stays
            self.trouble = await misplaced_data(self._engine, ours, root, self._owner.label)
        pruned = [name for name in self._book if name not in there]
        kept = (self._book[name] for name in await self._pruned.kept(root, pruned))
        return sorted({*mine.values(), *kept, *(key.removeprefix(SHARED) for key in shared)})

    async def have(self, assignment: Assignment) -> Assignment:
        """Create the missing named volumes of a task; returns the task with the names of those that
        it uses instead of the usual ones. Raises RuntimeFailure."""
        names = self.of(assignment.replica.owner.owner)
        for mount in assignment.spec.container.mounts:
            volume = mount.volume or VolumeSpec(name=mount.source)
            if mount.kind is MountKind.VOLUME and not (volume.external or volume.outside_name):
                await self._choose_name(assignment.replica, volume.name)
        assignment = await with_fitting_volumes(self._engine, self._owner, assignment, names)
        for mount in assignment.spec.container.mounts:
            if mount.kind is not MountKind.VOLUME:
                continue
            volume = mount.volume or VolumeSpec(name=mount.source)
            if volume.external:
                await self._must_be_there(names.called(mount))
            elif not (volume.driver or volume.driver_opts):
                labels = {**volume.labels, **names.labels(volume.name)}
                await self._have(names.called(mount), labels)
        return await with_folders_only_here(self._engine, assignment, names)

    def of(self, app: AppKey) -> OwnVolumes:
        """The names and labels of an app's volumes on this node."""
        usual = own_volumes(self._owner, app)
        full = f"{app.environment}.{app.app}"
        return replace(
            usual, name=lambda volume: self._names.get(f"{full}.{volume}") or usual.name(volume)
        )

    async def _choose_name(self, replica: ReplicaKey, volume: str) -> str:
        """Choose the engine's name for a volume of an app. Raises RuntimeFailure."""
        full = f"{replica.environment}.{replica.app}.{volume}"
        usual = self._owner.volume(replica.environment, replica.app, volume)
        async with self._choosing.setdefault(usual, asyncio.Lock()):  # two apps may have one name
            if full not in self._names:
                self._names[full] = await self._new_name(replica, volume, usual, full)
        return self._names[full]

    async def _new_name(self, replica: ReplicaKey, volume: str, usual: str, full: str) -> str:
        """A name for a new volume. The usual name may belong to another app: `a-b` of `shop`, and
        `b` of `shop-a`.

        Agents before 0.2 let both apps use that volume. Neither may lose its data.
        """
        apart = self._owner.volume_apart(replica.environment, replica.app, volume)
        found = await self._inspect(usual)
        user = self._user(usual, found)
        if apart in self._book or (user not in {"", full} and await self._is_there(apart)):
            return apart
        if kept := await kept_name(self._book, self._owner, full, self._inspect):
            return kept
        if not user:
            former = former_names(self._book, self._owner, full, await self._folders(), usual)
            is_taken = is_promised(self._book, self._owner, full)
            return apart if is_taken else await former.to_use(self._inspect)
        if user == full:
            return usual
        if await self._shares(usual, full):
            log.warning("two apps share a volume", volume=usual, apps=f"{user} and {full}")
            return usual
        labels = (found or {}).get("Labels") or {}
        if LABEL_VOLUME in labels and LABEL_ONE_APP not in labels:
            raise RuntimeFailure(
                f"the volume {usual} of {user} may have data of {full} too: older agents let them "
                f"share it. `docker volume create {apart}` on this node lets {full} start empty, "
                "or with what you copy there",
                temporary=True,
            )
        return apart

    def _user(self, name: str, found: Mapping[str, Any] | None) -> str:
        """The full name of the volume with that engine name; empty: none."""
        labels = (found or {}).get("Labels") or {}
        if LABEL_VOLUME in labels:
            full, owner = str(labels[LABEL_VOLUME]), str(labels.get(LABEL_OWNER))
            return full if owner == self._owner.label else f"{full} of {owner}"
        used = (full for full, called in self._names.items() if called == name)
        return self._book.get(name) or next(used, "")

    async def _shares(self, name: str, full: str) -> bool:
        """Whether an app has its data in a volume that is labelled as another app's."""
        await self.here()  # also records the owner
        api = await self._engine.connect()
        filters = {"label": f"{LABEL_OWNER}={self._owner.label}", "volume": name}
        for container in await self._engine.read(api.containers, all=True, filters=filters):
            self._note_shared(container)
        return self._book.get(f"{SHARED}{full}") == name

    def _note_shared(self, container: Container) -> None:
        """Record which volumes of other apps a container has used as its own."""
        if (replica := replica_of(container)) is None:
            return
        mine = self._owner.volume(replica.environment, replica.app, "")
        for name in (str(mount.get("Name", "")) for mount in container.get("Mounts") or ()):
            full = f"{replica.environment}.{replica.app}.{name.removeprefix(mine)}"
            if name.startswith(mine) and self._book.get(name, full) != full:
                self._remember({f"{SHARED}{full}": name})

    async def _must_be_there(self, name: str) -> None:
        if not await self._is_there(name):
            why = f"the external volume {name} is not on this node"
            raise RuntimeFailure(why, path_missing=True)

    async def _have(self, name: str, labels: Mapping[str, str]) -> None:
        """One task at a time: a second could remove the volume that the first has just created."""
        async with self._preparing.setdefault(name, asyncio.Lock()):
            await self._prepare(name, labels)

    async def _prepare(self, name: str, labels: Mapping[str, str]) -> None:
        found, root = await self._inspect(name), await self._folders()
        if root is not None and (not found or is_folder_of_ours(found)):
            await look_at(root / name, self._disks.check_volume, root / name, root.parent)
        if found and root is not None and await hides(found, root / name):
            await remove_empty(self._engine, name, root / name)
            found = None
        elif found and root is not None and await self._has_moved(found, root / name):
            found = None
        former = former_names(self._book, self._owner, labels[LABEL_VOLUME], root, name)
        await former.check_moved(found)
        if found:
            if root is not None:  # else only the engine knows the volumes
                await check_place(found)
        else:
            if not await has_folder(root, name):
                await self._check_new(name, labels[LABEL_VOLUME], root, former)
            if root is None or not await self._bound(name, root, labels):
                await create_in_engine(self._engine, name, labels)
        self._remember({name: self._book.get(name, labels[LABEL_VOLUME])})

    async def _check_new(
        self, name: str, full: str, root: Path | None, former: FormerNames
    ) -> None:
        """Raise RuntimeFailure if the node had this volume, whose data is not here."""
        if name in self._book or name in read_book(self._file):  # a late disk brings its own book
            why = (
                "and its data were deleted on this node, by `docker volume prune` perhaps, or the "
                "Docker Engine has another data folder now, or its disk is not mounted"
            )
        elif self._file is not None and full in FormerVolumes(self._file.parent).names():
            why = NOT_HERE
        elif not (why := await former.why_lost()):
            return
        command = f"mkdir -p {quote(str(root / name))}" if root else f"docker volume create {name}"
        remedy = f"`{command}` there lets it start empty. {BEFORE_A_COPY}"
        raise RuntimeFailure(f"the volume {name} {why}; {remedy}", temporary=True)

    async def _has_moved(self, volume: Volume, folder: Path) -> bool:
        """Whether the engine's data was moved to another disk, and this volume, which led to the
        former place, is removed. Its data is in *folder*. Raises RuntimeFailure."""
        users = await past_users(self._engine, volume, folder, self._owner.label)
        if users is None:
            return False
        log.warning("a volume follows the engine's data", volume=volume["Name"], data=folder)
        api = await self._engine.connect()
        for container in users:  # the engine keeps a volume as long as an ended container has it
            await self.rescue(container)
            await remove_former(self._engine, api.remove_container, container["Id"])
        await remove_former(self._engine, api.remove_volume, volume["Name"])
        return True

    async def _bound(self, name: str, root: Path, labels: Mapping[str, str]) -> bool:
        """Create a volume on a folder of ours; False: the engine cannot access our folders."""
        api = await self._engine.connect()
        folder = root / name
        is_new = await look_at(folder, is_made, folder)
        point = await create_on_folder(self._engine, name, folder, labels)
        if await look_at(folder, is_seen, point):
            return True
        await self._engine.change(api.remove_volume, name)
        if is_new:
            folder.rmdir()
        self._is_apart = True
        return False

    async def _is_there(self, name: str) -> bool:
        return await self._inspect(name) is not None

    async def _inspect(self, name: str) -> Mapping[str, Any] | None:
        api = await self._engine.connect()
        try:
            return cast("Mapping[str, Any]", await self._engine.read(api.inspect_volume, name))
        except docker.errors.NotFound:
            return None

    async def _folders(self) -> Path | None:
        """The folder of our volumes; None: this engine must store volumes itself."""
        if self._is_apart:
            return None
        api = await self._engine.connect()
        info = await self._engine.read(api.info)  # each time: an engine may get another folder
        options = " ".join(info.get("SecurityOptions") or ())
        root = Path(info["DockerRootDir"])
        is_ours = self._engine.host.startswith("unix://") and os.access(root, os.W_OK)
        is_plain = not any(word in options for word in _NOT_PLAIN)
        return root / VOLUMES_FOLDER if is_ours and is_plain else None

    def _full_name(self, listed: Mapping[str, Any]) -> str:
        labels = listed["Labels"] or {}
        is_mine = labels.get(LABEL_OWNER) == self._owner.label
        return str(labels.get(LABEL_VOLUME, "")) if is_mine else self._book.get(listed["Name"], "")

    def _remember(self, names: Mapping[str, str]) -> None:
        """Save the book. On a full disk this is retried later: running tasks must not fail for
        it."""
        if names.items() <= self._book.items() and not self._is_unsaved:
            return
        self._book = {**read_book(self._file), **self._book, **names}
        if self._file is None:
            return
        fresh = self._file.with_suffix(".new")
        try:
            fresh.write_bytes(msgspec.json.encode(self._book))
            fresh.replace(self._file)
        except OSError as error:
            if not self._is_unsaved:
                log.warning("cannot note which volumes are here", file=self._file, why=error)
            self._is_unsaved = True
        else:
            self._is_unsaved = False

    async def with_nameless(
        self, assignment: Assignment, declared: Iterable[str], joined: Iterable[str]
    ) -> Assignment:
        """The task with a volume of its replica for each data folder without a named one.
        *declared* are the volumes of its image; *joined* are mounts from other containers."""
        mounts = nameless_data(assignment, declared, joined)
        if not mounts:
            return assignment
        older = await containers_of(self._engine, self._owner, assignment.replica)
        running = [each for each in older if await still_runs(self._engine, each)]
        free = [m for m in mounts if not any(data_at(each, m.target) for each in running)]
        if len(free) < len(mounts):
            # A server of an older release starts new tasks beside old ones: they must not share
            # these volumes.
            log.warning("starts beside an older task, without its data", task=assignment.task)
        for folder in (mount.target for mount in free):
            data = next(filter(None, (data_at(each, folder) for each in older)), "")
            await self._take_over(assignment.replica, folder, data)
        return with_names(assignment, free)

    async def rescue(self, container: Container) -> None:
        """Keep the data of a listed container that is about to be removed if the engine would
        delete them. Data of a folder that a newer container has too are outdated and not kept."""
        self._note_shared(container)
        replica = replica_of(container)
        if replica is None or not kept_by_engine(container):
            return
        found = await containers_of(self._engine, self._owner, replica)
        names = self.of(replica.owner.owner)
        for folder in kept_by_engine(container):
            newest = next((each for each in found if data_at(each, folder)), None)
            if newest is None or newest["Id"] != container["Id"]:
                continue
            if await self._take_over(replica, folder, data_at(newest, folder)):
                source = nameless(replica, folder)
                await self._have(names.name(source), names.labels(source))

    async def _take_over(self, replica: ReplicaKey, folder: str, data: str) -> bool:
        """Fill a new volume with data that an older agent stored in the engine; return whether
        its folder has any, perhaps from an attempt that was broken off. Raises RuntimeFailure."""
        root, source = await self._folders(), nameless(replica, folder)
        name = await self._choose_name(replica, source)
        if not data or root is None or name in self._book or await self._is_there(name):
            return False
        log.info("takes over data without a name", replica=replica.name, folder=folder)
        async with self._moving.setdefault(name, asyncio.Lock()):
            return await moved(Path(data), root / name) or await has_folder(root, name)
