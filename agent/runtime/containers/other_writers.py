"""Keeps a task away from data that the same program still writes to in a container of its own, such
as one that `docker compose up` has left running.

Databases do not notice that: their locks hold only inside of a container, and both would damage the
data. Only folders count that the image declares as its data: other files may well be shared. Other
programs of the same image do not count, such as a backup or a shell.
"""

import contextlib
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from os.path import isfile, realpath
from posixpath import basename
from typing import Any, Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.anonymous_volumes import Container, nameless_data, with_names
from agent.runtime.containers.body import LABEL_CLUSTER, LABEL_REPLICA, Owner, own_volumes
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images, OfImage
from agent.runtime.containers.listed_states import MAY_RUN
from agent.runtime.containers.mounts import OwnVolumes
from agent.runtime.containers.postgres_folders import subpath_of
from agent.runtime.containers.stopped_writers import StoppedWriters, will_start_again
from agent.runtime.containers.tasks import has_labels_of_image, read_replica
from orb.ids import AppKey
from orb.images import full_name
from orb.lookups import Lookups
from orb.spec import Mount, MountKind, VolumeSpec
from orb.trust import normal
from orb.volumes import is_nameless, is_on_one_node, keeps_data
from orb.work import Assignment

_COMPOSE_PROJECT: Final = "com.docker.compose.project"
_COMPOSE_SERVICE: Final = "com.docker.compose.service"
_COMPOSE_RUN: Final = "com.docker.compose.oneoff"
"""`False` on containers of `docker compose up`. The service's label may also come from an image."""
_SHELLS: Final = ("sh", "bash", "ash", "dash")
"""On a volume that Orb has named, another container with one is usually a backup."""
_SWARM_SERVICE: Final = "com.docker.swarm.service.name"

Names = Callable[[AppKey], OwnVolumes]


class OtherWriters:
    """The containers of an engine that are not of this cluster."""

    def __init__(
        self, engine: Engine, owner: Owner, images: Images, names: Names | None = None
    ) -> None:
        """*names* gives the engine's names of an app's volumes; None: the usual ones."""
        self._names = names or partial(own_volumes, owner)
        self._engine = engine
        self._owner = owner
        self._images = images
        self._links: Lookups[str] = Lookups()
        self._files: Lookups[bool] = Lookups()
        self.stopped = StoppedWriters(engine)

    async def refuse(self, assignment: Assignment, declared: Collection[str]) -> None:
        """Raise RuntimeFailure if one runs the task's program on its data. *declared* are the
        volumes of its image. If one stays anonymous, the data may be in a folder below it."""
        self.stopped.forget(assignment.replica)
        anonymous = nameless_data(assignment, declared, ())
        mounts = with_names(assignment, anonymous).spec.container.mounts
        chosen = {one.target for one in mounts if one.source and not is_nameless(one.source)}
        unnamed = tuple(f"{each}/" for each in declared if each not in chosen)
        wanted = {
            one.target: one
            for one in filter(_is_written, mounts)
            if one.target in declared
            or (one.target.startswith(unnamed) and not await self._is_file(one))
        }
        if not wanted:
            return
        writers = partial(self._writers, assignment, wanted, declared)
        async for other, place in writers(MAY_RUN, self._if_running):
            raise _refusal(other, place)
        with contextlib.suppress(RuntimeFailure):  # a damaged one must not keep a database down
            async for other, place in writers(("exited",), self._if_returning):
                self.stopped.note(other, assignment.replica, place)

    async def _writers(
        self,
        assignment: Assignment,
        wanted: Mapping[str, Mount],
        declared: Collection[str],
        states: Sequence[str],
        inspect: Callable[[Container], Awaitable[Container | None]],
    ) -> AsyncIterator[tuple[Container, str]]:
        """The inspected containers in these *states* that have the task's program and the data of
        a *wanted* mount, each with the place of that data."""
        api = await self._engine.connect()
        filters = {"status": list(states)}
        name_of = self._names(assignment.replica.owner.owner).name
        own = {one.target: name_of(one.source) for one in wanted.values() if _is_own(one)}
        if len(own) == len(wanted):  # as for most tasks: this list is short
            filters["volume"] = list(own.values())
        for listed in await self._engine.read(api.containers, all=True, filters=filters):
            for theirs in () if await self._is_task(listed) else listed.get("Mounts") or ():
                mount = wanted.get(theirs["Destination"])
                if not (mount and await self._writes_to(theirs, mount, own.get(mount.target))):
                    continue
                with contextlib.suppress(docker.errors.NotFound):  # it has just been removed
                    if not (other := await inspect(listed)):
                        continue
                    is_same = subpath_of(other, mount.target) == normal(mount.subpath)
                    is_data = mount.target in declared or _may_be_data(other, mount, assignment)
                    tools = _SHELLS if mount.target in own else ()
                    if is_same and is_data and await self._runs_the_same(other, assignment, tools):
                        yield other, theirs.get("Name") or normal(theirs["Source"])

    async def _if_returning(self, listed: Container) -> Container | None:
        """Its inspection if the engine will start it again."""
        api = await self._engine.connect()
        found: Container = await self._engine.read(api.inspect_container, listed["Id"])
        return found if will_start_again(found) else None

    async def _if_running(self, listed: Container) -> Container | None:
        """Its inspection if it runs: on a full disk, the list does not tell. A damaged one that has
        never started must not keep a database down."""
        api = await self._engine.connect()
        try:
            found: Container = await self._engine.read(api.inspect_container, listed["Id"])
        except RuntimeFailure as failure:
            if failure.temporary or listed["State"] != "created":
                raise
            return None
        return found if found["State"]["Running"] else None

    async def _is_file(self, mount: Mount) -> bool:
        """Whether it binds a single file, such as one with settings."""
        if mount.kind is MountKind.BIND:
            with contextlib.suppress(TimeoutError):
                return await self._files.result(mount.source, lambda: isfile(mount.source))  # noqa: PTH113 - never raises
        return False

    async def _is_task(self, listed: Container) -> bool:
        """Whether a listed container is a task of this cluster, and not a committed copy of one."""
        has_label = (listed.get("Labels") or {}).get(LABEL_CLUSTER) == self._owner.cluster
        return has_label and not await has_labels_of_image(listed, self._engine, self._images)

    async def _runs_the_same(
        self, other: Container, assignment: Assignment, tools: Collection[str]
    ) -> bool:
        """Whether an inspected container runs the program of a task, perhaps in another version.
        *tools* count only with the task's own command, or in the same service of Compose."""
        config, ours = other["Config"], assignment.spec.container
        labels = config.get("Labels") or {}
        is_namesake = labels.get(_COMPOSE_SERVICE) == assignment.replica.service
        if is_namesake and labels.get(_COMPOSE_RUN) == "False":
            return True
        if not is_namesake and not await self._has_its_image(other, assignment):
            return False
        image = await self._images.brings(other["Image"])
        theirs = _program(image, config.get("Entrypoint") or (), config.get("Cmd") or ())
        entrypoint = image.program[0] if ours.entrypoint is None else ours.entrypoint
        words = (*(ours.entrypoint or ()), *(ours.command or ()))
        started = (*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ()))
        is_copy = bool(words) and started[-len(words) :] == words
        is_tool = theirs in tools and not is_copy
        return not is_tool and theirs == _program(image, entrypoint, ours.command or ())

    async def _has_its_image(self, other: Container, assignment: Assignment) -> bool:
        """Whether an inspected container has the image of a task: by its name, by its ID, or as a
        committed copy of a task of that service."""
        config, ours = other["Config"], assignment.spec.container
        copied = read_replica((config.get("Labels") or {}).get(LABEL_REPLICA, ""))
        if copied is not None and copied.owner == assignment.replica.owner:
            return True
        if full_name(config["Image"]) == full_name(ours.image):
            return True
        return bool(other["Image"] == await self._images.identity(await self._images.name_of(ours)))

    async def _writes_to(self, theirs: Mapping[str, Any], mount: Mount, own: str | None) -> bool:
        """Whether a listed mount may change the data of *mount*. Compose has a volume with an
        *own* name of Orb if a person has gone back to it."""
        if not theirs.get("RW"):
            return False
        return theirs.get("Name") == own if own else await self._is_one_place(theirs, mount)

    async def _is_one_place(self, theirs: Mapping[str, Any], mount: Mount) -> bool:
        """Whether the mount of a listed container leads to the data of *mount*."""
        name, volume = theirs.get("Name"), mount.volume or VolumeSpec(name=mount.source)
        outside = volume.outside_name or (volume.name if volume.external else "")
        if name and theirs.get("Driver") not in {None, "", "local"}:  # a plugin may not answer
            return bool(name == outside)
        taken = await (self._of_volume(name) if name else self._of_path(theirs["Source"]))
        if mount.kind is MountKind.BIND:
            wanted = await self._of_path(mount.source)
        elif outside:
            wanted = await self._of_volume(outside, volume)
        else:
            wanted = await self._of_options(volume.driver, volume.driver_opts)
        return bool(wanted) and wanted == taken

    async def _of_volume(self, name: str, declared: VolumeSpec | None = None) -> str:
        """The place of a volume's data; of a new one, the *declared* place. Empty: none yet."""
        api = await self._engine.connect()
        try:
            found = await self._engine.read(api.inspect_volume, name)
        except docker.errors.NotFound:
            return await self._of_options(declared.driver, declared.driver_opts) if declared else ""
        place = await self._of_options(found["Driver"], found.get("Options") or {})
        return place or await self._of_path(found["Mountpoint"])

    async def _of_options(self, driver: str, options: Mapping[str, str]) -> str:
        """The folder, disk or share that the options of a volume name; empty: none. Volumes with
        different names have the same data there."""
        device = options.get("device", "")
        if driver not in {"", "local"} or "/" not in device:
            return ""
        if is_on_one_node(driver, options):
            return await self._of_path(device)
        server = (each for each in options.get("o", "").split(",") if each.startswith("addr="))
        return f"{next(server, '')} {device}"

    async def _of_path(self, path: str) -> str:
        """The path without links; as it is written if its file system does not respond."""
        with contextlib.suppress(TimeoutError, OSError):
            return await self._links.result(path, lambda: realpath(normal(path)))
        return normal(path)


def _is_written(mount: Mount) -> bool:
    """Whether a task writes data there."""
    is_stored = mount.kind in {MountKind.BIND, MountKind.VOLUME}
    return is_stored and not mount.read_only and keeps_data(mount.target)


def _is_own(mount: Mount) -> bool:
    """Whether Orb names and places the volume."""
    volume = mount.volume or VolumeSpec(name=mount.source)
    is_outside = volume.external or volume.outside_name or volume.driver_opts
    return mount.kind is MountKind.VOLUME and not is_outside


def _may_be_data(other: Container, mount: Mount, assignment: Assignment) -> bool:
    """Whether a folder below the image's volume may be the data of an inspected container: that is
    the same service of the same app, or its settings name the folder, as PGDATA does. Unrelated
    containers share other folders there, such as one with plugins."""
    config, replica = other["Config"], assignment.replica
    labels = config.get("Labels") or {}
    by_compose = f"{labels.get(_COMPOSE_PROJECT)}_{labels.get(_COMPOSE_SERVICE)}"
    if f"{replica.app}_{replica.service}" in {by_compose, labels.get(_SWARM_SERVICE)}:
        return True
    folder = re.compile(rf"(?<![\w.-]){re.escape(mount.target)}(?![\w.-])")
    settings = (each for key in ("Env", "Entrypoint", "Cmd") for each in config.get(key) or ())
    return any(map(folder.search, settings))


def _program(image: OfImage, entrypoint: Sequence[str], command: Sequence[str]) -> str:
    """The name of the program that a container starts; empty: that of its image."""
    usual = [*image.program[0][:1], *image.program[1][:1]]
    words = (basename(word) for word in (*entrypoint[:1], *command[:1]) if word[:1] != "-")
    return next((word for word in words if word and word not in map(basename, usual)), "")


def _refusal(other: Container, place: str) -> RuntimeFailure:
    name = other["Name"].removeprefix("/")
    # Swarm replaces a container that has stopped.
    service = (other["Config"].get("Labels") or {}).get(_SWARM_SERVICE)
    stop = f"docker stop {name} && docker rm {name}"
    remedy = f"`docker service rm {service}` on a manager" if service else f"`{stop}` there"
    effect = ", the data stays"
    if service or other["HostConfig"].get("AutoRemove"):
        keep = f"docker create --volumes-from {name} {other['Config']['Image']} true"
        effect = f", but deletes its anonymous volumes unless you first run `{keep}` on this node"
    return RuntimeFailure(
        f"the container {name} on this node still writes to {place}, and two would damage the "
        f"data; {remedy} ends it{effect}",
        temporary=True,
    )
