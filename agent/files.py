"""Writes the configs and secrets of a task for its runtime, and removes them afterwards.

Configs are on disk, secrets in memory only. Files are written atomically. They stay when the agent
ends and are removed with their task.
"""

import asyncio
import os
import shutil
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from agent.contents import Contents
from agent.runtime.base import RuntimeFailure, without_room
from agent.runtime.task_files import Places, own_folder
from orb.contents import FileKind, Grant, digest_of
from orb.ids import TaskId
from orb.work import Assignment


class FileStore(Protocol):
    """The place where files are written."""

    def missing(self, assignment: Assignment) -> Sequence[str]:
        """The digests of the files that have not been written yet."""
        ...

    async def put(self, assignment: Assignment, contents: Mapping[str, bytes]) -> None:
        """Write the files that are missing. Raises RuntimeFailure."""
        ...

    async def remove(self, task: TaskId) -> None:
        """Remove the files of the task, if any."""
        ...

    def tasks(self) -> Collection[TaskId]:
        """The tasks that have files."""
        ...


class Files:
    """Requests, writes and removes files."""

    def __init__(self, store: FileStore, contents: Contents) -> None:
        self._store = store
        self._contents = contents

    def missing(self, assignment: Assignment) -> Sequence[str]:
        """The digests of the files that the task lacks."""
        return self._store.missing(assignment)

    async def fetch(self, assignment: Assignment) -> None:
        """Get and write the missing files; waits for a server if necessary. Raises
        RuntimeFailure."""
        found = await self._contents.fetch(self._store.missing(assignment))
        await self._store.put(assignment, found)

    async def remove(self, task: TaskId) -> None:
        """Remove the files of the task."""
        await self._store.remove(task)

    async def sweep(self, is_known: Callable[[TaskId], bool]) -> None:
        """Remove the files of unknown tasks."""
        for task in self._store.tasks():
            if not is_known(task):
                await self.remove(task)


class MemoryFiles:
    """Keeps files in memory, for tests and simulated nodes."""

    def __init__(self) -> None:
        self.kept: dict[TaskId, dict[str, bytes]] = {}

    def missing(self, assignment: Assignment) -> Sequence[str]:
        """The digests of the files that have not been stored yet."""
        here = self.kept.get(assignment.task, {})
        files = assignment.spec.container.files
        return [digest for digest in dict.fromkeys(g.digest for g in files) if digest not in here]

    async def put(self, assignment: Assignment, contents: Mapping[str, bytes]) -> None:
        """Store the files."""
        self.kept.setdefault(assignment.task, {}).update(contents)

    async def remove(self, task: TaskId) -> None:
        """Remove the files of the task."""
        self.kept.pop(task, None)

    def tasks(self) -> Collection[TaskId]:
        """The tasks that have files."""
        return list(self.kept)


class DiskFiles:
    """Writes files into the folders that *places* names."""

    def __init__(self, places: Places) -> None:
        self._places = places

    def missing(self, assignment: Assignment) -> Sequence[str]:
        """The digests of the files that have not been written yet or have no place."""
        grants = assignment.spec.container.files
        there = {
            grant
            for grant, path in self._places.files(assignment.task, grants)
            if _is_whole(path, grant)
        }
        return list(dict.fromkeys(grant.digest for grant in grants if grant not in there))

    async def put(self, assignment: Assignment, contents: Mapping[str, bytes]) -> None:
        """Write the files that are missing. Raises RuntimeFailure."""
        await asyncio.to_thread(self._put, assignment, contents)

    def _put(self, assignment: Assignment, contents: Mapping[str, bytes]) -> None:
        grants = assignment.spec.container.files
        _check(grants, self._places)
        for grant, path in self._places.files(assignment.task, grants):
            try:
                if grant.digest in contents and not _is_whole(path, grant):
                    own_folder(path.parent)
                    _write(path, contents[grant.digest], grant)
            except OSError as error:
                if error.errno and not error.filename:  # secrets are not on the agent's disk
                    error.filename = str(path.parent.parent)
                why = f"cannot write its configs and secrets: {error}"
                raise without_room(RuntimeFailure(why)) from error

    async def remove(self, task: TaskId) -> None:
        """Remove the files of the task."""
        for kind in FileKind:
            folder = self._places.folder(kind, task)
            if folder is not None:
                await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)

    def tasks(self) -> Collection[TaskId]:
        """Tasks that have a folder here."""
        roots = [root for kind in FileKind if (root := self._places.root(kind)) is not None]
        found = (path.name for root in roots if root.is_dir() for path in root.iterdir())
        return sorted({TaskId(int(name)) for name in found if name.isdigit()})


def _check(grants: Sequence[Grant], places: Places) -> None:
    """Raise RuntimeFailure if this machine can never provide these files."""
    if places.secrets is None and any(grant.kind is FileKind.SECRET for grant in grants):
        raise RuntimeFailure(
            "this machine has no folder in memory for secrets (a tmpfs on /run or /dev/shm): "
            "set `memory` of its agent"
        )
    foreign = next((one for one in grants if (one.uid, one.gid) != (0, 0)), None)
    if foreign is not None and os.geteuid() != 0:
        raise RuntimeFailure(
            f"the agent is not root: it cannot give {foreign.name} to {foreign.uid}:{foreign.gid}; "
            "run the agent as root, or remove `uid`, `gid` and `mode`"
        )


def _is_whole(path: Path, grant: Grant) -> bool:
    """Whether the file exists with its content: a power failure may have emptied it."""
    try:
        return digest_of(path.read_bytes()) == grant.digest
    except OSError:
        return path.is_file()  # its permissions may deny reading


def _write(path: Path, content: bytes, grant: Grant) -> None:
    """Write a file atomically, with its owner and permissions. Raises OSError."""
    partial = path.with_name(f".{path.name}.partial")
    partial.unlink(missing_ok=True)
    descriptor = os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    with os.fdopen(descriptor, "wb") as file:
        file.write(content)
        if os.geteuid() == 0:
            os.fchown(descriptor, grant.uid, grant.gid)
        os.fchmod(descriptor, grant.mode)
    partial.replace(path)
