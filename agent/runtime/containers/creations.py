"""Creates containers, but none on a volume that the engine may still be filling for another one.

The engine copies the files of an image into an empty volume while it creates a container. It goes
on after the call has timed out or the agent has ended, so a file lists the calls without an answer.
"""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

import docker.errors
import msgspec

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images
from agent.runtime.containers.left_containers import is_unfinished
from agent.runtime.containers.mounts import (
    NO_IMAGE,
    OwnVolumes,
    explain_missing_path,
    may_need_server,
)
from agent.runtime.containers.partial_copies import NOTES, Folders, PartialCopies
from agent.runtime.containers.sent_folders import open_sent_folders
from agent.runtime.containers.volume_owners import keeping_access
from orb.ids import TaskId
from orb.logs import Logger
from orb.spec import MountKind
from orb.work import Assignment

FILE: Final = "creations.json"
_NO_CONTAINER: Final = "0" * 64

log = Logger("docker")


@dataclass(frozen=True, slots=True)
class _Creation:
    """The volumes of a new container, by the engine's names."""

    uses: frozenset[str]
    fills: frozenset[str]
    may_hang_on: frozenset[str]
    empty: Folders = field(default_factory=dict)
    """Those that were empty before, and that no other task has until this creation is over."""

    def delays(self, other: _Creation) -> bool:
        """Whether the other must wait. It never waits for a file server that it does not use."""
        return bool(self.fills & other.uses) and self.may_hang_on <= other.uses


class Creations:
    """The containers that an engine is creating. Their list lies beside the *book* of volumes."""

    def __init__(self, engine: Engine, owner: Owner, images: Images, book: Path | None) -> None:
        self._engine, self._owner, self._images = engine, owner, images
        self._file = book and book.with_name(FILE)
        self.copies = PartialCopies(engine, book and book.absolute().with_name(NOTES))
        self._awaited: dict[str, _Creation] = {}
        """By the name of the container."""
        self._unanswered = _read(self._file)
        self._asking: dict[str, asyncio.Lock] = {}
        """The question about a container takes its name for a moment."""
        self.discarded: dict[TaskId, str] = {}
        """A remark on a limit that the kernel lacks, as long as this agent and the task exist."""

    async def refuse_repetition(self, assignment: Assignment, name: str = "") -> None:
        """Raise RuntimeFailure while the engine works on an earlier attempt of this task, or on its
        container of that *name*."""
        name = name or self._owner.container(assignment.replica, assignment.task)
        await self._forget_if_over(name, assignment)
        if name in self._unanswered:
            raise _waiting(name)

    async def create(
        self,
        assignment: Assignment,
        body: Mapping[str, object],
        volumes: OwnVolumes,
        name: str = "",
    ) -> str:
        """Create the container of a task, or one of that *name* for it, and return its ID. Raises
        RuntimeFailure."""
        usual = self._owner.container(assignment.replica, assignment.task)
        former = self._owner.former_container(assignment.replica, assignment.task)
        if former != usual and await self._is_under_way(former, assignment):
            raise _waiting(former)  # only its name keeps a task from getting two containers
        name = name or usual
        ours = _creation_of(assignment, volumes)
        if ours.fills:
            await self._reach_paths(assignment, body)
        for other in [key for key, one in self._unanswered.items() if one.delays(ours)]:
            await self._forget_if_over(other, assignment)
        for other, theirs in (self._awaited | self._unanswered).items():
            if theirs.delays(ours):
                raise _waiting(other)
        self._awaited[name] = ours
        try:
            async with self.copies.guard(assignment.spec.container.mounts, volumes) as empty:
                held = {key: one for key, one in empty.items() if ours.may_hang_on <= {key}}
                self._awaited[name] = ours = replace(ours, empty=await self.copies.unused(held))
                self._save()
                # The owner of a folder that the manifest names is not the work of a step.
                own = (one for key, one in empty.items() if key not in ours.may_hang_on)
                async with keeping_access(own, assignment.spec.container.user):
                    with self._noting_silence(name, ours):
                        identity = await self._request(assignment, body, name)
        finally:
            del self._awaited[name]
            self._save()
        await open_sent_folders(self._engine, identity, assignment.spec.container)
        return identity

    def forget(self, task: TaskId, *, has_container: bool) -> None:
        """Forget the call of a task that is being removed, unless it may leave a part of a copy.
        Without its container, a complete creation would look like one that has failed."""
        self.discarded.pop(task, None)
        for name, creation in [*self._unanswered.items()]:
            if name.endswith(f"-{task:x}") and (has_container or not creation.fills):
                del self._unanswered[name]
                self._save()

    @contextmanager
    def _noting_silence(self, name: str, creation: _Creation) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            if not isinstance(error, RuntimeFailure) or error.temporary:
                self._unanswered[name] = creation
            raise

    async def _reach_paths(self, assignment: Assignment, body: Mapping[str, object]) -> None:
        """If a bound path hangs, hang before others wait for this task. The engine looks at the
        paths before the image, and creates nothing without one."""
        if any(mount.kind is MountKind.BIND for mount in assignment.spec.container.mounts):
            try:
                await self._request(assignment, {**body, "Image": NO_IMAGE}, None)
            except RuntimeFailure as failure:
                if failure.temporary and not failure.status:
                    raise

    async def _request(
        self, assignment: Assignment, body: Mapping[str, object], name: str | None
    ) -> str:
        create = (await self._engine.connect()).create_container_from_config
        run = self._engine.mount if may_need_server(assignment) else self._engine.change
        try:
            made: Any = await run(create, body, name, assignment.spec.placement.platform or None)
        except docker.errors.ImageNotFound as error:
            raise RuntimeFailure(str(error.explanation), image_missing=True) from error
        except docker.errors.NotFound as error:
            why = str(error.explanation)
            raise RuntimeFailure(why, temporary=True, status=HTTPStatus.NOT_FOUND) from error
        except RuntimeFailure as failure:
            raise explain_missing_path(failure) from failure
        for warning in made["Warnings"] or ():
            log.warning("the Docker Engine warns", task=assignment.task, warning=warning)
        if lost := [one for one in made["Warnings"] or () if "discarded" in one]:
            self.discarded[assignment.task] = f"the engine has ignored a setting: {lost[0]}"
        return str(made["Id"])

    async def _forget_if_over(self, name: str, asker: Assignment) -> None:
        if name not in self._unanswered:
            return
        async with self._asking.setdefault(name, asyncio.Lock()):
            if name not in self._unanswered:
                return
            found = await self._inspect(name)
            if found is None and await self._is_under_way(name, asker):
                return
            creation = self._unanswered.get(name)
            if creation and (found is None or is_unfinished(found)):
                await self.copies.note_filled(creation.empty)
            self._unanswered.pop(name, None)
            del self._asking[name]
            self._save()

    async def _inspect(self, name: str) -> Mapping[str, Any] | None:
        api = await self._engine.connect()
        try:
            found: Mapping[str, Any] = await self._engine.read(api.inspect_container, name)
        except docker.errors.NotFound:
            return None
        return found

    async def _is_under_way(self, name: str, asker: Assignment) -> bool:
        """Such a container cannot be inspected, but its name is taken. A request for that name
        tells; it creates nothing, because it wants the volumes of a missing container."""
        image = await self._images.name_of(asker.spec.container)
        body = {"Image": image, "Cmd": ["none"], "HostConfig": {"VolumesFrom": [_NO_CONTAINER]}}
        try:
            await self._request(asker, body, name)
        except RuntimeFailure as failure:
            if not failure.status:  # no answer about the name
                raise
            return failure.status == HTTPStatus.CONFLICT
        return False

    def _save(self) -> None:
        """It needs no sync: a power failure ends the work of the engine too."""
        if self._file is not None:
            with suppress(OSError):  # a full disk must not keep a task down
                fresh = self._file.with_suffix(".new")
                fresh.write_bytes(msgspec.json.encode(self._awaited | self._unanswered))
                fresh.replace(self._file)


def _creation_of(assignment: Assignment, names: OwnVolumes) -> _Creation:
    mounts = [one for one in assignment.spec.container.mounts if one.kind is MountKind.VOLUME]
    return _Creation(
        uses=frozenset(map(names.called, mounts)),
        fills=frozenset(names.called(one) for one in mounts if not one.no_copy),
        may_hang_on=frozenset(
            names.called(one)
            for one in mounts
            if (volume := one.volume)
            and (volume.external or volume.driver_opts or volume.driver not in {"", "local"})
        ),
    )


def _waiting(container: str) -> RuntimeFailure:
    return RuntimeFailure(
        "waiting for the Docker Engine to mount a volume or to fill it from the image, for the "
        f"container {container}",
        temporary=True,
    )


def _read(file: Path | None) -> dict[str, _Creation]:
    if file is not None:
        with suppress(OSError, ValueError, msgspec.DecodeError):
            return msgspec.json.decode(file.read_bytes(), type=dict[str, _Creation])
    return {}
