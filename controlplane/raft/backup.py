"""Copies the data folder of a running server as a crash would have left it, and verifies the copy.

Only the newest log file changes, and only at its end. The others can be deleted at any time, so all
are opened first: then the copy may take any time.
"""

import os
import re
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from io import BytesIO
from pathlib import Path
from typing import BinaryIO, Final

from controlplane.raft.disk import FolderDisk
from controlplane.raft.founding import RECOVERED
from controlplane.raft.postponed_disk import PostponedDisk
from controlplane.raft.segments import REMEDY
from controlplane.raft.settings import RaftSettings
from controlplane.raft.storage import FIRST_INDEX, IDENTITY, Storage
from orb.errors import Conflict, InvalidInput, NotFound, StorageDamaged

ATTEMPTS_MAX: Final = 20
"""If the server creates or deletes a file during each attempt to open them, the backup fails."""
_NEEDED: Final = re.compile(f"{IDENTITY}|{RECOVERED}|" r"log-[0-9]{16}|snapshot(-[0-9]{20}){2}")

Listing = Callable[[Path], list[str]]


def back_up(data: Path, target: Path, listing: Listing = os.listdir) -> int:
    """Copy *data* to the new folder *target*; returns the index of its newest entry. Raises
    NotFound, Conflict, InvalidInput, StorageDamaged or OSError."""
    if not data.is_dir():
        raise NotFound(f"there is no folder {data}", remedy="check the option `data`")
    if os.path.lexists(target):
        raise Conflict(f"{target} exists already", remedy="name a new folder for each copy")
    if Path(os.path.realpath(target)).is_relative_to(data.resolve()):
        raise InvalidInput(f"{target} is inside the data folder", remedy="name another folder")
    target.parent.mkdir(parents=True, exist_ok=True)
    copy = Path(tempfile.mkdtemp(prefix="incomplete-", dir=target.parent))
    try:
        with closing(FolderDisk(copy)) as disk, _opened(data, listing) as files:
            for name, file in files.items():
                disk.create(name)
                with (copy / name).open("wb") as written:
                    shutil.copyfileobj(file, written)
                disk.sync(name)
            disk.sync_names()
            last = _verified(disk, data)
        copy.rename(target)
    except BaseException:
        shutil.rmtree(copy, ignore_errors=True)
        raise
    parent = os.open(target.parent, os.O_RDONLY)
    try:
        os.fsync(parent)
    finally:
        os.close(parent)
    return last


@contextmanager
def _opened(data: Path, listing: Listing) -> Iterator[Mapping[str, BinaryIO]]:
    """The files of one moment, by name."""
    for _ in range(ATTEMPTS_MAX):
        names = sorted(filter(_NEEDED.fullmatch, listing(data)))
        with ExitStack() as stack:
            try:
                files: dict[str, BinaryIO] = {
                    name: stack.enter_context((data / name).open("rb")) for name in names
                }
            except FileNotFoundError:
                continue
            if logs := [name for name in names if name.startswith("log-")]:
                files[logs[-1]] = BytesIO(settled(files[logs[-1]]))
            if names == sorted(filter(_NEEDED.fullmatch, listing(data))):
                yield files
                return
    raise Conflict(f"the files in {data} keep changing", remedy="try again")


def settled(file: BinaryIO) -> bytes:
    """The content of a log file that is being written. One read can have a gap of zeros where the
    server has overtaken it, but everything before its last data is there for a second one."""
    first = file.read()
    file.seek(0)
    return file.read(len(first.rstrip(b"\0"))).ljust(len(first), b"\0")


def _verified(disk: FolderDisk, data: Path) -> int:
    """The index of the newest entry, if `recover` will accept the copy."""
    storage = Storage(PostponedDisk(disk), RaftSettings().segment_bytes, bytes)
    found = storage.load()
    if found.last[0] == FIRST_INDEX:
        raise NotFound(f"{data} has no data of a cluster", remedy="back up another server")
    if found.lacks_end(is_shortened=storage.is_shortened()):
        raise StorageDamaged(f"the log in {data} lacks its end", remedy=REMEDY)
    return found.last[0]
