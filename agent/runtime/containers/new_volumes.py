"""Fills new volumes from the images of all their services, before the first task can write there.

The engine does that when it creates a container, so each image gets one that never starts.
"""

from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import OWN_LABELS, Owner
from agent.runtime.containers.creations import Creations
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images
from agent.runtime.containers.mounts import OwnVolumes, mount_bodies
from orb.fillers import Filler
from orb.ids import TaskId
from orb.logs import Logger
from orb.spec import Mount
from orb.work import Assignment

log = Logger("volumes")
FILLED_MAX: Final = 1_000
"""Filled volumes that are remembered for further steps and attempts of their release."""


class NewVolumes:
    """The volumes of one engine on which no container has started."""

    def __init__(self, engine: Engine, owner: Owner, images: Images, creations: Creations) -> None:
        self._engine, self._owner = engine, owner
        self._images, self._creations = images, creations
        self._filled: deque[tuple[str, int]] = deque(maxlen=FILLED_MAX)
        """The volumes that were filled, each with its release."""

    async def needed(self, assignment: Assignment, names: OwnVolumes) -> Sequence[Filler]:
        """The fillers of a task, for its new volumes only. Raises RuntimeFailure."""
        shared = {volume for one in assignment.fillers for volume in one.folders}
        mounts = [one for volume, one in _mounts_of(assignment).items() if volume in shared]
        new = {one.source for one in mounts if await self._is_new(one, names)}
        return [one for one in (each.only(new) for each in assignment.fillers) if one.folders]

    async def fill(self, assignment: Assignment, names: OwnVolumes) -> Assignment:
        """Fill them from the task's own image, and then from the others. The first image with files
        in its folder counts. Returns the assignment for its own container. Raises
        RuntimeFailure."""
        if not assignment.fillers:
            return assignment
        await self._creations.refuse_repetition(assignment, self._name(assignment.task))
        await self.remove_left(assignment.task)
        others = await self.needed(assignment, names)
        new = {volume for one in others for volume in one.folders}
        own = (one.only(new) for one in Filler.of(assignment.replica.service, assignment.spec))
        for filler in (*own, *others):
            if filler.folders:
                await self._fill_from(filler, assignment, names)
        mounts = _mounts_of(assignment)
        keys = {name: (names.called(one), assignment.release) for name, one in mounts.items()}
        self._filled += (keys[name] for name in new)
        filled = {name for name, key in keys.items() if key in self._filled}
        return _without_copying(assignment, filled) if assignment.fillers_own else assignment

    async def remove_left(self, task: TaskId) -> None:
        """Remove the container that has filled volumes for a task, if there is one. Raises
        RuntimeFailure."""
        api = await self._engine.connect()
        try:
            with suppress(docker.errors.NotFound):
                await self._engine.remove(api.remove_container, self._name(task), v=True)
        except RuntimeFailure as failure:  # as while it is being removed already
            raise RuntimeFailure(str(failure), temporary=True) from failure

    def _name(self, task: TaskId) -> str:
        return f"orb-{self._owner.cluster[:6]}-fill.for-{task:x}"

    async def _is_new(self, mount: Mount, names: OwnVolumes) -> bool:
        name = names.called(mount)
        if await self._creations.copies.has_files(mount, name):
            return False
        api = await self._engine.connect()
        users = await self._engine.read(api.containers, all=True, filters={"volume": name})
        return all(one["State"] == "created" for one in users)

    async def _fill_from(self, filler: Filler, assignment: Assignment, names: OwnVolumes) -> None:
        image = await self._images.name_of(filler.spec.container)
        if not await self._images.identity(image):  # the volume was not new when it was prepared
            await self._images.have(filler.spec, assignment.replica.environment)
        own = _mounts_of(assignment)
        mounts = tuple(
            replace(own[volume], target=folder, no_copy=False, subpath="")
            for volume, folder in filler.folders.items()
        )
        api = await self._engine.connect()
        host = {"NetworkMode": "none", "Mounts": mount_bodies(api.api_version, mounts, names)}
        labels = dict.fromkeys(OWN_LABELS, "")  # an image may have those of a task
        body = {"Image": image, "Cmd": ["none"], "Labels": labels, "HostConfig": host}
        user = assignment.spec.container.user  # it keeps its access to an empty volume
        container = replace(filler.spec.container, mounts=mounts, user=user)
        task = replace(assignment, spec=replace(filler.spec, container=container))
        await self._creations.create(task, body, names, self._name(assignment.task))
        await self.remove_left(assignment.task)


def _without_copying(assignment: Assignment, volumes: set[str]) -> Assignment:
    """The engine would give those that are still empty the owner of the task's image again."""
    container = assignment.spec.container
    mounts = tuple(
        replace(one, no_copy=True) if one.is_local and one.source in volumes else one
        for one in container.mounts
    )
    spec = replace(assignment.spec, container=replace(container, mounts=mounts))
    return replace(assignment, spec=spec)


def _mounts_of(assignment: Assignment) -> Mapping[str, Mount]:
    return {one.source: one for one in assignment.spec.container.mounts if one.is_local}
