"""Tells operators of stopped containers that the engine will start again on the data of a task.

`docker compose stop` leaves them. With `restart: always`, the next start of the engine runs a
second database on the same files. The task is not held back: it may have served for long.
"""

import asyncio
import contextlib
from collections.abc import Iterable, Mapping
from typing import Any, Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.anonymous_volumes import Container
from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.engine import Engine
from orb.ids import ReplicaKey
from orb.logs import Logger

LOOK_SECONDS_MIN: Final = 5.0
"""The minimum time between two inspections of these containers."""
WAIT_SECONDS_MAX: Final = 1.0
"""How long a listing waits for them."""

log = Logger("docker")


def will_start_again(other: Container) -> bool:
    """Whether the engine's next start runs an inspected container that was stopped."""
    return (other["HostConfig"].get("RestartPolicy") or {}).get("Name") == "always"


class StoppedWriters:
    """Those that were found when a task started, until they are removed or harmless."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._found: dict[str, tuple[str, str]] = {}
        """The replica and the message for each container's ID."""
        self._next_look = 0.0
        self.trouble = ""

    def note(self, other: Container, replica: ReplicaKey, place: str) -> None:
        """Remember an inspected container that has the data of a *replica* at this *place*."""
        name = other["Name"].removeprefix("/")
        label = f"{replica.environment}/{replica.app}/{replica.name}"
        why = (
            f"the stopped container {name} has `restart: always` and the data of {label} in "
            f"{place}: at the engine's next start both write there, which damages the data; "
            f"`docker update --restart=no {name}` on this node prevents that"
        )
        if other["Id"] not in self._found:
            log.error("the data of a database is in danger", why=why)
        self._found[other["Id"]] = (label, why)

    async def check(self, containers: Iterable[Mapping[str, Any]]) -> None:
        """Update `trouble` for the listed containers of the tasks."""
        now = asyncio.get_running_loop().time()
        if self._found and now >= self._next_look:
            self._next_look = now + LOOK_SECONDS_MIN
            with contextlib.suppress(RuntimeFailure, TimeoutError):
                async with asyncio.timeout(WAIT_SECONDS_MAX):
                    await self._forget_harmless()
        here = {one["Labels"].get(LABEL_REPLICA) for one in containers} if self._found else ()
        self.trouble = "; also, ".join(why for one, why in self._found.values() if one in here)

    async def _forget_harmless(self) -> None:
        api = await self._engine.connect()
        for identity in list(self._found):
            with contextlib.suppress(docker.errors.NotFound):
                if will_start_again(await self._engine.read(api.inspect_container, identity)):
                    continue
            self._found.pop(identity, None)
