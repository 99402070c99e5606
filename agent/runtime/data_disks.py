"""Remembers the disks on which tasks had bound paths or volumes.

After a boot, such a disk may be mounted late or not at all. A task would then start on an empty
folder below the mount point, and the disk would later hide what it has written there.
"""

import contextlib
import os
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from shlex import join
from shlex import quote as for_shell
from typing import Final
from urllib.parse import quote, unquote

from agent.runtime.base import RuntimeFailure
from agent.runtime.former_volumes import FormerVolumes
from agent.runtime.placeholders import with_placeholders
from agent.runtime.task_files import IN_MEMORY
from orb.data_folders import main_folders, written_folders
from orb.host_paths import is_a_file, is_everywhere
from orb.lookups import Lookups
from orb.mount_table import mount_entries, mount_table
from orb.spec import MountKind
from orb.work import Assignment

NOTES: Final = "disks"
"""The folder of the notes, in the data folder of the agent."""
TRIES_BEFORE_MOVE: Final = 5
"""A task without data of its own waits for this many retries, about 15 s. Then it fails as with a
missing path, and the servers try other nodes."""
_NO_DATA: Final = (".", "README")
"""How the names of files begin that a checkout or a script puts on all machines: `.gitkeep`."""


class DataDisks:
    """An empty file in *folder* stands for each mount point. None: nothing is remembered."""

    def __init__(
        self, folder: Path | None = None, table: Callable[[], str] = mount_table, node: str = ""
    ) -> None:
        self._folder, self._table, self._node = folder, table, node
        self._former = FormerVolumes(folder and folder.parent)
        self._lookups: Lookups[str] = Lookups()

    async def check(self, assignment: Assignment, tries: int) -> bool:
        """Remember the disks of a task, whose start has failed *tries* times. Raises RuntimeFailure
        if it would start without one. Returns whether it writes to empty folders only."""
        if why := await self.note(assignment):
            stays = assignment.has_few_attempts or _may_have_data(assignment)
            moves = tries >= TRIES_BEFORE_MOVE and not stays
            raise RuntimeFailure(why, temporary=not moves, path_missing=moves)
        made = with_placeholders(assignment, self._node)
        if made.database_on:
            await self._check_not_empty(made)
        await self._check_not_lost(assignment, made)
        folders = tuple(sorted(written_folders(made.spec))) if self._folder else ()
        try:
            look = partial(_if_all_empty, folders)
            return bool(folders and await self._lookups.result(folders, look))
        except TimeoutError:
            return False

    async def _check_not_empty(self, assignment: Assignment) -> None:
        """An empty folder counts as missing for a database that has its files on another node."""
        own = assignment.database_on
        if why := await self._if_database_is_empty(assignment):
            raise RuntimeFailure(
                f"{why}, and the database has its files on {own}: start that node, or copy them "
                f"here while it is scaled to 0. To start empty, exclude {own} with `constraints`",
                path_missing=True,
            )

    async def _check_not_lost(self, assignment: Assignment, made: Assignment) -> None:
        """A database waits on a reinstalled node while its folder is empty. *made* is the task with
        the values of its placeholders."""
        notes = self._former.notes_of(main_folders(assignment.spec))
        if notes and (why := await self._if_database_is_empty(made)):
            raise RuntimeFailure(
                f"{why}, which was reinstalled or replaced: mount its disk, or copy the files here "
                f"while the database is scaled to 0. `rm {join(map(str, notes))}` on this node "
                "lets it start empty",
                temporary=True,
            )
        self.accept(assignment)

    def accept(self, assignment: Assignment) -> None:
        """Take the folder of the task's database as it is from now on, also if it is empty."""
        self._former.expect_nothing(main_folders(assignment.spec))

    async def _if_database_is_empty(self, assignment: Assignment) -> str:
        folders = sorted(main_folders(assignment.spec))
        try:
            return await self._lookups.result(tuple(folders), partial(_if_all_empty, folders))
        except TimeoutError:
            raise RuntimeFailure(f"{folders[0]} does not answer", temporary=True) from None

    async def note(self, assignment: Assignment) -> str:
        """Remember the disks of a task; returns which one it lacks, else an empty text."""
        if self._folder is None:
            return ""
        must_not_fail = assignment.has_few_attempts and _may_have_data(assignment)
        for path, may_make in _paths(assignment):
            is_awaited = may_make or must_not_fail
            look = partial(self._look, self._folder, path, is_awaited=is_awaited)
            try:
                if why := await self._lookups.result((path, is_awaited), look):
                    return why
            except TimeoutError:  # its file system is mounted; more threads could hang
                break
        return ""

    def check_volume(self, path: Path, engine: Path) -> None:
        """Remember the disk of a volume's folder. Raises RuntimeFailure if it is not mounted. That
        of the folder *engine* does not count: an engine may mount its folder on itself."""
        if why := self._look_below(path, engine):
            raise RuntimeFailure(why, temporary=True)

    async def check_volumes(self, paths: Sequence[Path], data: Path) -> None:
        """`check_volume` for the folders of processes, which are below *data*."""
        for path in paths:
            look = partial(self._look_below, path, data)
            try:
                why = await self._lookups.result(path, look)
            except TimeoutError:
                why = f"{path} does not answer: check its file server or disk"
            if why:
                raise RuntimeFailure(why, temporary=True)

    def _look_below(self, path: Path, above: Path) -> str:
        if self._folder is None:
            return ""
        return self._look(self._folder, str(path), (above, *above.parents), is_awaited=True)

    def _look(
        self, folder: Path, path: str, ignored: Sequence[Path] = (), *, is_awaited: bool
    ) -> str:
        try:
            real = Path(os.path.realpath(path))
        except OSError, ValueError:
            return ""
        changed_s = _changed_at(real)  # first: a look mounts what is mounted on demand
        entries = mount_entries(self._table())
        mounted = {Path(one.point): one.kind for one in entries if one.kind != "autofs"}
        known = _known(folder) if mounted else {}
        for point in (real, *real.parents)[:-1]:
            if point in ignored:
                break
            note = folder / quote(os.fsencode(point), safe="")
            if point in mounted:
                if point not in known and mounted[point] not in IN_MEMORY:
                    with contextlib.suppress(OSError):  # a full disk must not keep a task down
                        folder.mkdir(exist_ok=True)
                        note.touch()
                break
            # A missing path that is not created lets the servers try other nodes.
            if point not in known or not (is_awaited or os.path.lexists(real)):
                continue
            # Older files lay hidden below the disk; newer ones were moved here.
            if changed_s <= known[point] or not _has_files(real):
                return (
                    f"{path} was on a disk at {point}, which is not mounted: mount it, unless you "
                    "have moved its data here. If it is gone for good, "
                    f"`rm {for_shell(str(note))}` on this node lets tasks start without its data"
                )
        return ""


def _may_have_data(assignment: Assignment) -> bool:
    """Whether a task has a volume or writes to a bound path. Another node may have an empty folder
    there."""
    return any(
        one.kind is MountKind.VOLUME
        or (one.kind is MountKind.BIND and not (one.read_only or is_everywhere(one.source)))
        for one in assignment.spec.container.mounts
    )


def _paths(assignment: Assignment) -> Iterator[tuple[str, bool]]:
    """The bound paths of a task, and whether its start may create each. With `propagation`, it
    expects later mounts, and may make them itself."""
    made = with_placeholders(assignment, "{{.Node.ID}}")
    for mount in made.spec.container.mounts:
        options = mount.volume.driver_opts if mount.volume else {}
        if mount.kind is MountKind.BIND:
            path = mount.source
            if not (is_everywhere(path) or mount.propagation.endswith(("shared", "slave"))):
                yield path, mount.create_host_path and made.may_make(path) and not is_a_file(path)
        elif {"bind", "rbind"} & {*options.get("o", "").split(",")} and "device" in options:
            yield options["device"], False


def _if_all_empty(folders: Sequence[str]) -> str:
    """A text that says so if all folders exist and have no data; else an empty one."""
    are_empty = folders and not any(_has_files(Path(one), _NO_DATA) for one in folders)
    return f"{folders[0]} is empty on this node" if are_empty else ""


def _changed_at(path: Path) -> float:
    """When a file or folder last changed, in seconds since the epoch; 0 if it is missing."""
    with contextlib.suppress(OSError):
        os.scandir(path).close()  # `stat` alone does not mount on demand
    try:
        return path.stat().st_ctime
    except OSError:
        return 0


def _has_files(path: Path, ignored: tuple[str, ...] = ()) -> bool:
    """Whether it is more than empty folders, which the binds of other containers create, and files
    whose names begin with one of *ignored*. One that cannot be read may be."""
    try:
        with os.scandir(path) as entries:
            return any(
                _has_files(Path(one), ignored)
                if one.is_dir(follow_symlinks=False)
                else not one.name.startswith(ignored)
                for one in entries
            )
    except OSError:
        return True


def _known(folder: Path) -> dict[Path, float]:
    """The remembered mount points, and since when, in seconds since the epoch."""
    try:
        return {
            Path(unquote(note.name, errors="surrogateescape")): note.stat().st_mtime
            for note in folder.iterdir()
        }
    except OSError:
        return {}
