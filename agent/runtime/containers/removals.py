"""Removes the containers of tasks, also those whose start has failed."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from typing import Any

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.hooks import CONFLICT
from agent.runtime.containers.left_containers import is_unfinished
from agent.runtime.containers.missing_devices import MissingDevices
from agent.runtime.containers.observed import end_orphans
from agent.runtime.containers.tasks import TaskContainers
from orb.ids import TaskId
from orb.work import Assignment


class Removals:
    """Removes *containers* from an engine."""

    def __init__(self, engine: Engine, containers: TaskContainers) -> None:
        self._engine = engine
        self._containers = containers
        self._devices = MissingDevices(engine, containers)

    async def remove(self, identity: str, state: str) -> None:
        """Remove a container in this *state* with its anonymous volumes. Raises RuntimeFailure."""
        api = await self._engine.connect()
        with contextlib.suppress(docker.errors.NotFound):
            try:
                await self._engine.remove(api.remove_container, identity, v=True, force=True)
            except RuntimeFailure as failure:
                if failure.status != CONFLICT:  # on a conflict its removal is already in progress
                    raise
        if state == "created":
            await asyncio.to_thread(end_orphans, identity)

    async def discard(self, identity: str, task: TaskId) -> None:
        """Remove a container that has not started, so that its task can get another one."""
        await self.remove(identity, "created")
        self._containers.forget(task)

    async def refuse_unfinished(self, found: Mapping[str, Any] | None, task: TaskId) -> None:
        """Discard a listed container whose creation was broken off, and raise RuntimeFailure: it
        lacks its networks, and its volumes may have only a part of the image's files."""
        if found and is_unfinished(found):
            await self.discard(found["Id"], task)
            raise RuntimeFailure("the Docker Engine has not finished its container", temporary=True)

    @contextlib.asynccontextmanager
    async def on_failure(
        self, identity: str, assignment: Assignment, *, was_left: bool
    ) -> AsyncIterator[None]:
        """If the start fails, stop the container, which may be writing data, and remove it. If it
        *was_left* by an earlier attempt, it may be the cause, and is created anew."""
        try:
            yield
        except docker.errors.NotFound as error:  # a network was deleted while the container waited
            await self.discard(identity, assignment.task)
            raise RuntimeFailure(str(error.explanation), temporary=True) from error
        except RuntimeFailure as failure:
            if failure.temporary:
                raise
            grace_ms = assignment.spec.container.stop_grace_period_ms
            await self._containers.stop(assignment.task, "", grace_ms, note=False)
            await self.discard(identity, assignment.task)
            if was_left:
                raise RuntimeFailure(str(failure), temporary=True) from failure
            raise await self._devices.explained(failure, assignment) from failure.__cause__
