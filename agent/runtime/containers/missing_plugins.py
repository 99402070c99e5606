"""Decides how long a task waits for a volume plugin that the engine does not find.

Plugins start late after a reboot, and are away while they are upgraded. But a misspelt one never
comes, and a node that lacks one must pass its replica on.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.refusals import Refusals
from agent.runtime.containers.tasks import TaskContainers
from orb.work import Assignment

WAITS_S: Final = 90.0
"""For a plugin that no task on this node has used. Afterwards the task fails."""


class MissingPlugins:
    """The plugins that tasks of one node wait for."""

    def __init__(self, containers: TaskContainers) -> None:
        self._containers, self._refusals = containers, Refusals()

    @asynccontextmanager
    async def awaited(self, assignment: Assignment) -> AsyncIterator[None]:
        """Make the failure final if the task has waited long enough for a plugin."""
        try:
            yield
        except RuntimeFailure as failure:
            plugin = _missing(assignment, failure) if failure.temporary else ""
            if not plugin or await self._was_used(plugin) or self._refusals.note(plugin) < WAITS_S:
                raise
            remedy = "install it there, or correct the `driver` of the volume"
            why = f"the volume plugin {plugin} is not on this node: {remedy}"
            raise RuntimeFailure(why) from failure

    async def _was_used(self, plugin: str) -> bool:
        """Whether a container of a task, also an ended one, has a volume of it."""
        containers = (await self._containers.listed()).values()
        drivers = (mount.get("Driver") for one in containers for mount in one.get("Mounts") or ())
        return not {plugin, f"{plugin}:latest"}.isdisjoint(drivers)


def _missing(assignment: Assignment, failure: RuntimeFailure) -> str:
    """The plugin of the task that the engine has not found; empty: it has another reason."""
    volumes = (one.volume for one in assignment.spec.container.mounts if one.is_of_plugin)
    drivers = (volume.driver for volume in volumes if volume)
    return next((one for one in drivers if f'plugin "{one}" not found' in str(failure)), "")
