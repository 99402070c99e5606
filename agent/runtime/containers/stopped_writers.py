"""Tells operators of stopped containers that the engine will start again on the data of a task.

`docker compose stop` leaves them. With a restart policy, the next start of the engine can run a
second database on the same files. The task is not held back: it may have served for long.
"""

import asyncio
import contextlib
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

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


class _Writer(NamedTuple):
    replica: str
    """As in the label of its containers."""
    place: str
    why: str
    is_running: bool


def will_start_again(other: Container) -> bool:
    """Whether the engine's next start runs an inspected container that was stopped."""
    policy = _policy(other)
    return policy == "always" or (policy == "on-failure" and bool(other["State"]["ExitCode"]))


class StoppedWriters:
    """Those that were found when a task started, until they are removed or harmless."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._found: dict[str, _Writer] = {}
        self._next_look = 0.0
        self.trouble = ""

    def forget(self, replica: ReplicaKey) -> None:
        """Forget those with the data of a replica: its next task may have other mounts."""
        label = _label(replica)
        self._found = {key: one for key, one in self._found.items() if one.replica != label}

    def note(self, other: Container, replica: ReplicaKey, place: str) -> None:
        """Remember an inspected container that has the data of a *replica* at this *place*."""
        found = self._found[other["Id"]] = _writer(other, _label(replica), place)
        log.error("the data of a database is in danger", why=found.why)

    async def check(self, containers: Iterable[Mapping[str, Any]]) -> None:
        """Update `trouble` for the listed containers of the tasks."""
        if not self._found:
            self.trouble = ""
            return
        now = asyncio.get_running_loop().time()
        if now >= self._next_look:
            self._next_look = now + LOOK_SECONDS_MIN
            with contextlib.suppress(RuntimeFailure, TimeoutError):
                async with asyncio.timeout(WAIT_SECONDS_MAX):
                    for identity in list(self._found):
                        await self._look_at(identity)
        tasks = [(one["Labels"].get(LABEL_REPLICA), one["State"]) for one in containers]
        here = {replica for replica, _ in tasks}
        running = {replica for replica, state in tasks if state in {"running", "paused"}}
        # One that runs alone does no harm, and the next task is refused.
        found = self._found.values()
        ours = (one.why for one in found if one.replica in (running if one.is_running else here))
        self.trouble = "; also, ".join(ours)

    async def _look_at(self, identity: str) -> None:
        api, other = await self._engine.connect(), None
        with contextlib.suppress(docker.errors.NotFound):
            other = await self._engine.read(api.inspect_container, identity)
        known = self._found.pop(identity, None)
        if known and other and (other["State"]["Running"] or will_start_again(other)):
            self._found[identity] = _writer(other, known.replica, known.place)


def _policy(other: Container) -> str:
    return str((other["HostConfig"].get("RestartPolicy") or {}).get("Name"))


def _label(replica: ReplicaKey) -> str:
    return f"{replica.environment}/{replica.app}/{replica.name}"


def _writer(other: Container, replica: str, place: str) -> _Writer:
    name = other["Name"].removeprefix("/")
    if other["State"]["Running"]:
        why = (
            f"the container {name} runs again on the data of {replica} in {place}, which damages "
            "it: stop their clients, make a dump in each before you stop any of them, then "
            "restore into an empty folder"
        )
    else:
        why = (
            f"the stopped container {name} has `restart: {_policy(other)}` and the data of "
            f"{replica} in {place}: at the engine's next start both write there, which damages "
            f"the data; `docker update --restart=no {name}` on this node prevents that"
        )
    return _Writer(replica, place, why, other["State"]["Running"])
