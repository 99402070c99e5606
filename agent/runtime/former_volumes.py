"""Remembers which volumes the node had according to the servers, although they are not here."""

import asyncio
import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Final
from urllib.parse import quote

import msgspec

from orb.durable_files import sync, write_durably
from orb.logs import Logger
from orb.lookups import Lookups

FILE: Final = "former-volumes.json"
NOTES: Final = "former-folders"
"""Has an empty file for each bound folder that should have files, so that `rm` ends a wait."""
NAME_BYTES_MAX: Final = 255
NOT_HERE: Final = (
    "was on this node, but is not now: a disk is not mounted, or the machine was replaced or has "
    "returned to a snapshot"
)
BEFORE_A_COPY: Final = (
    "The replica starts as soon as the folder exists, so restore data into another folder and "
    "then rename that"
)
_NAMES: Final = msgspec.json.Decoder(list[str])

log = Logger("volumes")


class FormerVolumes:
    """The full names of these volumes (`environment.app.volume`), and the paths of bound folders
    that may be lost, in a file of *directory*. None: they are not stored."""

    def __init__(self, directory: Path | None = None) -> None:
        self._file = None if directory is None else directory / FILE
        self._lookups: Lookups[bool] = Lookups()

    def names(self) -> frozenset[str]:
        """All of them."""
        if self._file is None or not self._file.exists():
            return frozenset()
        try:
            return frozenset(_NAMES.decode(self._file.read_bytes()))
        except (OSError, msgspec.DecodeError) as error:
            log.warning("cannot read which volumes the node had", file=self._file, why=str(error))
            return frozenset()

    def at_or_above(self, path: str) -> list[str]:
        """The bound folders that creating *path* would create, the innermost first."""
        folders = (name for name in self.names() if name.startswith("/"))
        return sorted(filter(Path(path).is_relative_to, folders), key=len, reverse=True)

    def add(self, names: Sequence[str], *, is_reinstalled: bool = False) -> None:
        """Remember further ones. If the machine *is reinstalled*, bound folders may exist without
        their data: as mount points, or because a script has prepared them."""
        self._write(self.names().union(names))
        notes = self._notes(name for name in names if is_reinstalled and name.startswith("/"))
        for note in notes:
            with suppress(OSError):  # a full disk must not keep the agent away
                note.parent.mkdir(exist_ok=True)
                note.touch()
        if notes:
            sync(notes[0].parent)
            sync(notes[0].parent.parent)

    def notes_of(self, folders: Iterable[str]) -> list[Path]:
        """The notes of those folders in which files are expected."""
        return [*filter(os.path.exists, self._notes(folders))]

    def expect_nothing(self, folders: Iterable[str]) -> None:
        """Forget that files are expected: whoever empties the folders later wants that."""
        for note in self._notes(folders):
            with suppress(OSError):
                note.unlink()

    def _notes(self, folders: Iterable[str]) -> list[Path]:
        if self._file is None:
            return []
        return [self._file.with_name(NOTES) / _name_of(one) for one in sorted(folders)]

    def discard(self, path: str) -> None:
        """Forget a bound folder that has turned up: whoever deletes it later wants a new one."""
        self._write(self.names() - {path})

    async def run(self) -> None:
        """Forget the bound folders that are here: their tasks may not start again for months.
        Ends only if it is cancelled."""
        with suppress(TimeoutError):  # a file system hangs: the start of each task decides
            for path in sorted(name for name in self.names() if name.startswith("/")):
                if await self._lookups.result(path, partial(os.path.isdir, path)):
                    self.discard(path)
        await asyncio.Event().wait()

    def _write(self, wanted: frozenset[str]) -> None:
        if self._file is None or wanted == self.names():
            return
        try:  # the servers name them only once
            write_durably(self._file, msgspec.json.encode(sorted(wanted)))
        except OSError as error:
            log.warning("cannot store which volumes the node had", file=self._file, why=str(error))


def _name_of(folder: str) -> str:
    """The file name of its note; a digest if the path is too long for that."""
    name = quote(folder, safe="")
    return name if len(name) <= NAME_BYTES_MAX else sha256(name.encode()).hexdigest()
