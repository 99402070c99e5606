"""Finds the container of a task.

A task's container is identified by its ID, because labels get copied. `docker commit` copies the
labels of a container into an image, and so into all containers of it: these do not belong to Orb.
Programs that recreate containers also copy the labels: they start a second copy of the task, which
must not run.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import docker.errors

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.body import (
    LABEL_OWNER,
    LABEL_REPLICA,
    LABEL_TASK,
    Owner,
)
from agent.runtime.containers.earlier_stops import outlives_them
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.event_lines import number_of
from agent.runtime.containers.frozen_starts import end_frozen_starts
from agent.runtime.containers.hooks import own_signal, stop
from agent.runtime.containers.images import Images
from agent.runtime.containers.left_containers import has_late_start
from agent.runtime.containers.listed_states import still_runs
from agent.runtime.containers.second_copies import SecondCopies
from agent.runtime.containers.sent_signals import SentSignal
from orb.ids import Millis, ReplicaKey, TaskId
from orb.images import is_identity
from orb.work import Assignment

ENDED: Final = frozenset({"exited", "dead"})
"""The engine's states of a container that ran and has ended."""


class TaskContainers:
    """The containers of one node's tasks, one for each task."""

    def __init__(
        self, engine: Engine, owner: Owner, images: Images, book: Path | None = None
    ) -> None:
        self._engine, self._owner, self._images, self._book = engine, owner, images, book
        self._ids: dict[TaskId, str] = {}
        self._copies = SecondCopies(engine, images)
        self._stops: dict[TaskId, asyncio.Task[None]] = {}
        """The stops that are under way."""
        self._signalled: set[TaskId] = set()
        """The tasks whose stop has begun. Further signals may come from this agent, and those of
        others must not put the stop off for ever."""

    def know(self, task: TaskId, identity: str) -> None:
        """Record the container of a task."""
        self._ids[task] = identity

    def forget(self, task: TaskId) -> None:
        """Forget the removed container of a task."""
        self._ids.pop(task, None)
        self._signalled.discard(task)
        SentSignal(self._book, task).forget()

    def note_signal(self, identity: str, signal: int, at: Millis) -> None:
        """Record that the engine has sent a signal to a container; it soon forgets its events."""
        for task, known in self._ids.items():
            if known == identity and task not in self._signalled:
                SentSignal(self._book, task).note_from_outside(signal, at)

    def with_notes(self, seen: Running) -> Running:
        """The state of a container; for an ended one with the failure of its `pre_stop`, and with a
        stop from outside whose event a busy engine has dropped."""
        if seen.running:
            return seen
        sent = SentSignal(self._book, seen.task)
        if seen.exit_code == 0 and not seen.stopped and seen.started_at is not None:
            at = sent.from_outside(number_of(seen.stop_signal or "SIGTERM"), Millis(0)).text
            if at.isdecimal() and int(at) >= seen.started_at:
                seen = replace(seen, stopped=True)
        why = sent.hook_failure()
        return replace(seen, hook_failure=why) if why else seen

    async def find(self, task: TaskId) -> Mapping[str, Any] | None:
        """The container of a task, as the engine lists it. Raises RuntimeFailure."""
        chosen, _ = await self._sorted(await self._listed(f"{LABEL_TASK}={task}"))
        return chosen.get(task)

    async def current(self, task: TaskId) -> Mapping[str, Any] | None:
        """Like `find`, with its real state: an engine that could not store the start of a
        container, as on a full disk, goes on listing it as created."""
        found = await self.find(task)
        if found is None or found["State"] != "created":
            return found
        api = await self._engine.connect()
        try:
            inspected = await self._engine.read(api.inspect_container, found["Id"])
        except docker.errors.NotFound:
            return None
        return {**found, "State": inspected["State"]["Status"]}

    async def running(self, task: TaskId) -> str:
        """The ID of its container. Raises RuntimeFailure, also if that does not run."""
        found = await self.current(task)
        if found and found["State"] == "paused":
            how = f"`docker unpause {found['Id'][:12]}` on its node continues it"
            raise RuntimeFailure(f"the container is paused: {how}")
        if found is None or found["State"] != "running":
            raise RuntimeFailure("the container does not run")
        return str(found["Id"])

    async def listed(self) -> Mapping[TaskId, Mapping[str, Any]]:
        """The container of each task. Raises RuntimeFailure."""
        return (await self._sorted(await self._listed()))[0]

    async def of_replica(self, replica: ReplicaKey) -> Sequence[Mapping[str, Any]]:
        """Its containers, also ended ones and copies. Raises RuntimeFailure."""
        name = f"{replica.environment}/{replica.app}/{replica.name}"
        return await self._listed(f"{LABEL_REPLICA}={name}")

    async def all(self) -> Mapping[TaskId, Mapping[str, Any]]:
        """The container of each task. Running second copies are ended, and so are commands whose
        start a pause has frozen. Raises RuntimeFailure."""
        chosen, copies = await self._sorted(await self._listed())
        await end_frozen_starts({one["Id"] for one in chosen.values() if one["State"] == "paused"})
        await self._copies.end([one for one in copies if one["State"] not in {*ENDED, "created"}])
        return chosen

    async def objection(self, identity: str, assignment: Assignment) -> str:
        """Why a new container must be created anew later; empty: it may start. The name of its
        image may have been moved meanwhile, or a copy of a former task may have its data."""
        container = assignment.spec.container
        if is_identity(container.image_digest):
            api = await self._engine.connect()
            found = await self._engine.read(api.inspect_container, identity)
            if found["Image"] != await self._images.identity(container.image_digest):
                return f"{container.image} became another image meanwhile"
        return await self.copy_with_data(assignment.replica)

    async def copy_with_data(self, replica: ReplicaKey) -> str:
        """Why the next task of a replica must wait: a second copy of one of its tasks still runs,
        and may write to its mounts. Empty: none does. Raises RuntimeFailure."""
        _, copies = await self._sorted(await self.of_replica(replica))
        for copy in copies:
            writes = any(mount.get("RW") for mount in copy.get("Mounts") or ())
            if writes and (copy["State"] == "restarting" or await still_runs(self._engine, copy)):
                return (
                    f"waiting for the container {copy['Id'][:12]} to stop, which has its data: "
                    "another program has created it as a copy of a task"
                )
        return ""

    async def refuse_beside_copy(self, replica: ReplicaKey) -> None:
        """Raise RuntimeFailure while such a copy runs: a container that is created meanwhile gets
        empty anonymous volumes, also if the copy ends before it starts."""
        if why := await self.copy_with_data(replica):
            raise RuntimeFailure(why, temporary=True)

    async def stop(self, task: TaskId, signal: str, grace_ms: Millis, *, note: bool = True) -> None:
        """Stop the container, or wait for the stop that is under way. That goes on without its
        caller, so `pre_stop` runs once and the program gets one signal. A failed start leaves no
        *note* of it: the next agent repeats the start, which may succeed. Raises RuntimeFailure."""
        if task not in self._stops:
            stopping = self._stop(task, signal, grace_ms, self._book if note else None)
            self._stops[task] = asyncio.create_task(stopping)  # noqa: TID251 - `close` waits for it
            self._stops[task].add_done_callback(lambda _: self._end_stop(task))
        stopped = self._stops[task]
        await asyncio.wait({stopped})  # `shield` would log its error
        stopped.result()

    async def close(self) -> None:
        """Give up the stops that are under way; the next agent goes on with them."""
        for stopping in self._stops.values():
            stopping.cancel()
        await asyncio.gather(*self._stops.values(), return_exceptions=True)

    async def _stop(self, task: TaskId, signal: str, grace_ms: Millis, book: Path | None) -> None:
        found = await self.find(task)
        if found is None or found["State"] in ENDED:
            return
        if found["State"] != "created" or await has_late_start(self._engine, found):
            signal = signal or await own_signal(self._engine, self._images, found)
            self._signalled.add(task)
            earlier = SentSignal(self._book, task)
            if await outlives_them(self._engine, found, signal, grace_ms, earlier):
                await stop(self._engine, found, signal, grace_ms, SentSignal(book, task))

    def _end_stop(self, task: TaskId) -> None:
        if not (stopping := self._stops.pop(task)).cancelled():
            stopping.exception()  # mark the error as handled: there may be no caller left

    async def _listed(self, *labels: str) -> Sequence[Mapping[str, Any]]:
        api = await self._engine.connect()
        wanted = [f"{LABEL_OWNER}={self._owner.label}", *labels]
        found = await self._engine.read(api.containers, all=True, filters={"label": wanted})
        return [each for each in found if each["Labels"].get(LABEL_TASK, "").isdigit()]

    async def _sorted(
        self, found: Iterable[Mapping[str, Any]]
    ) -> tuple[dict[TaskId, Mapping[str, Any]], list[Mapping[str, Any]]]:
        """Separate the tasks' containers from copies. If the ID is not known, the oldest one is the
        task's."""
        chosen: dict[TaskId, Mapping[str, Any]] = {}
        copies: list[Mapping[str, Any]] = []
        for container in sorted(found, key=lambda each: int(each.get("Created", 0))):
            if await has_labels_of_image(container, self._engine, self._images):
                continue
            task = TaskId(int(container["Labels"][LABEL_TASK]))
            if self._ids.setdefault(task, container["Id"]) == container["Id"]:
                chosen[task] = container
            else:
                copies.append(container)
        return chosen, copies


async def has_labels_of_image(container: Mapping[str, Any], engine: Engine, images: Images) -> bool:
    """Whether a listed container has a task's labels only because its image has them. Raises
    RuntimeFailure."""
    try:
        brought = (await images.brings(container["ImageID"])).labels
        if not brought and _has_other_name(container):
            is_gone = not await images.identity(container["ImageID"])
            return is_gone and not await _has_stop_timeout(engine, container["Id"])
    except (RuntimeFailure, docker.errors.NotFound) as failure:
        if isinstance(failure, RuntimeFailure) and failure.temporary:
            raise
        return False
    keys = (LABEL_OWNER, LABEL_TASK)
    return all(key in brought and brought[key] == container["Labels"].get(key) for key in keys)


def _has_other_name(container: Mapping[str, Any]) -> bool:
    """Whether a listed container lacks the name of its task, which ends with the task's number."""
    task, names = container["Labels"].get(LABEL_TASK, ""), container.get("Names")
    if not (task.isdecimal() and names):
        return False
    return not any(name.endswith(f"-{int(task):x}") for name in names)


async def _has_stop_timeout(engine: Engine, identity: str) -> bool:
    """Each container of a task has one, and no image passes it on. So it tells a renamed task from
    a container of others if the image is gone. Raises RuntimeFailure and NotFound."""
    api = await engine.connect()
    inspected = await engine.read(api.inspect_container, identity)
    return inspected["Config"].get("StopTimeout") is not None


def read_replica(text: str) -> ReplicaKey | None:
    """Parse the replica in a label: `prod/shop/web/3`."""
    words = text.split("/")
    if len(words) != 4 or not words[3].isdigit():
        return None
    environment, app, service, number = words
    return ReplicaKey(environment, app, service, int(number))
