"""Saves each task's assignment and last report for the next start of the agent, one file for each
task.

Files are replaced atomically, without fsync: a killed agent loses nothing, and a machine that loses
power has lost its tasks too; the servers then send the assignments again.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

import msgspec

from agent.runtime.data_disks import NOTES, DataDisks
from orb.ids import AppKey, TaskId
from orb.logs import Logger
from orb.work import Assignment, Report

STORE_VERSION: Final = 1
DAMAGED_FILES_MAX: Final = 100
"""Damaged files that are kept for analysis; further ones are deleted."""

log = Logger("store")


@dataclass(frozen=True, slots=True)
class Kept:
    """The saved data of one task."""

    assignment: Assignment
    report: Report
    missing: tuple[str, ...] = ()
    """During a start: the bound folders that were missing before it."""


class Store(Protocol):
    """Saves tasks over a restart of the agent."""

    disks: DataDisks
    """The disks on which tasks had bound paths."""

    def load(self) -> Iterator[Kept]:
        """All readable entries."""
        ...

    def keep(self, kept: Kept) -> None:
        """Replace the entry of a task."""
        ...

    def forget(self, task: TaskId) -> None:
        """Delete the entry of a task."""
        ...


class MemoryStore:
    """Keeps tasks in memory, for tests and simulated nodes."""

    def __init__(self) -> None:
        self._kept: dict[TaskId, Kept] = {}
        self.disks = DataDisks()

    def load(self) -> Iterator[Kept]:
        """All entries."""
        yield from list(self._kept.values())

    def keep(self, kept: Kept) -> None:
        """Replace the entry of a task."""
        self._kept[kept.assignment.task] = kept

    def forget(self, task: TaskId) -> None:
        """Delete the entry of a task."""
        self._kept.pop(task, None)


class _File(msgspec.Struct):
    version: int
    kept: Kept


def _app_of(kept: Kept) -> AppKey:
    return kept.assignment.replica.owner.owner


class DiskStore:
    """Saves tasks in *directory*, which it creates."""

    def __init__(self, directory: Path, node: str = "") -> None:
        self._tasks = directory / "tasks"
        self._damaged = directory / "damaged"
        self.disks = DataDisks(directory.absolute() / NOTES, node=node)
        self._tasks.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._decoder = msgspec.json.Decoder(_File)
        self._failing = False
        self._apps: dict[TaskId, AppKey] = {}
        self._has_read_apps = False

    def apps(self) -> set[AppKey]:
        """The apps of the tasks, also of those that the disk has not taken. Only the first call
        reads files."""
        if not self._has_read_apps:
            self._has_read_apps = True
            self._apps |= {one.assignment.task: _app_of(one) for one in self.load()}
        return set(self._apps.values())

    def load(self) -> Iterator[Kept]:
        """All readable entries; a damaged file is renamed and logged."""
        for path in sorted(self._tasks.glob("*.json")):
            try:
                file = self._decoder.decode(path.read_bytes())
                if file.version != STORE_VERSION:
                    raise msgspec.ValidationError(f"version {file.version} is not known")
            except (msgspec.DecodeError, OSError) as error:
                self._set_aside(path, error)
            else:
                yield file.kept

    def keep(self, kept: Kept) -> None:
        """Replace the entry; if the disk fails, log it once and let the task continue."""
        self._apps[kept.assignment.task] = _app_of(kept)
        path = self._path(kept.assignment.task)
        partial = path.with_suffix(".partial")
        try:
            self._tasks.mkdir(mode=0o700, exist_ok=True)  # a cleaner may have deleted it
            partial.write_bytes(msgspec.json.encode(_File(STORE_VERSION, kept)))
            partial.replace(path)
        except OSError as error:
            if not self._failing:
                log.warning("cannot store tasks on disk", path=path, why=error)
            self._failing = True
        else:
            self._failing = False

    def forget(self, task: TaskId) -> None:
        """Delete the entry. If the disk has become read-only, the entry stays: after its next start
        the agent learns from the servers that the task is gone."""
        self._apps.pop(task, None)
        path = self._path(task)
        try:
            path.unlink(missing_ok=True)
            path.with_suffix(".partial").unlink(missing_ok=True)  # of a write to a full disk
        except OSError as error:
            if not self._failing:
                log.warning("cannot remove a task from the disk", path=path, why=error)
            self._failing = True

    def _path(self, task: TaskId) -> Path:
        return self._tasks / f"{task}.json"

    def _set_aside(self, path: Path, error: Exception) -> None:
        aside = self._damaged / path.name
        log.warning(
            "a file is damaged: it is moved aside, and the servers will send its content again",
            path=path,
            aside=aside,
            why=error,
        )
        try:
            self._damaged.mkdir(mode=0o700, exist_ok=True)
            if len(list(self._damaged.iterdir())) < DAMAGED_FILES_MAX:
                path.replace(aside)
            else:
                path.unlink(missing_ok=True)
        except OSError as failure:  # a full disk: skip the file and load the others
            log.warning("a damaged file stays where it is", path=path, why=failure)
