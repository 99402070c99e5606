"""Lets tasks that share a volume create their containers one after another.

With the first container, the engine creates a volume that has options, and copies the files of the
image into an empty one. A second task would start on a part of the files, or take the name for free
and get a volume with the options of the first.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from agent.runtime.containers.body import Owner, own_volumes
from orb.spec import MountKind
from orb.work import Assignment

WAIT_SECONDS_MAX: Final = 10.0
"""An earlier task may hang on the file server of another volume. After this time, `Creations`
decides whether a task goes ahead, or says why it waits."""


class VolumeTurns:
    """The containers that a node is creating."""

    def __init__(self, owner: Owner) -> None:
        self._owner = owner
        self._creating: dict[asyncio.Future[None], set[str]] = {}
        """The usual names of the volumes, by the end of each turn."""

    @asynccontextmanager
    async def turn(self, assignment: Assignment) -> AsyncIterator[None]:
        """Surround the choice of a task's volumes and the creation of its container."""
        names = own_volumes(self._owner, assignment.replica.owner.owner)
        mounts = assignment.spec.container.mounts
        ours = {names.called(mount) for mount in mounts if mount.kind is MountKind.VOLUME}
        earlier = [end for end, theirs in self._creating.items() if ours & theirs]
        ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._creating[ended] = ours
        try:
            if earlier:
                await asyncio.wait(earlier, timeout=WAIT_SECONDS_MAX)
            yield
        finally:
            del self._creating[ended]
            ended.set_result(None)
