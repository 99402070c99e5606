"""Copies the data folder of a running server as a crash would have left it, and verifies the copy.

Only the newest log file changes, and only at its end. The others can be deleted at any time, so all
are opened first: then the copy may take any time.
"""

import os
import re
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from io import BytesIO
from pathlib import Path
from typing import BinaryIO, Final

from controlplane.raft.commit_mark import COMMITTED, decoded_mark
from controlplane.raft.disk import FolderDisk
from controlplane.raft.founding import RECOVERED, noted_break
from controlplane.raft.postponed_disk import PostponedDisk
from controlplane.raft.segments import REMEDY
from controlplane.raft.settings import RaftSettings
from controlplane.raft.storage import FIRST_INDEX, IDENTITY, Storage
from orb.errors import Conflict, InvalidInput, NotFound, StorageDamaged
from orb.file_permissions import reachable

ATTEMPTS_MAX: Final = 20
"""If the server creates or deletes a file during each attempt to open them, the backup fails."""
IF_DAMAGED: Final = (
    "keep the earlier copies, and try another disk for the copy. If that fails too, back up "
    "another server and replace this one. Do not stop the only server: it may not start again"
)
"""Other than at a start, the fault may be in the copy, and the server may have all in memory."""
_NEEDED: Final = re.compile(f"{IDENTITY}|{RECOVERED}|" r"log-[0-9]{16}|snapshot(-[0-9]{20}){2}")

Listing = Callable[[Path], list[str]]


def back_up(data: Path, target: Path, listing: Listing = os.listdir) -> int:
    """Copy *data* to the new folder *target*; returns the index of its newest entry. Raises
    NotFound, Conflict, InvalidInput, StorageDamaged or OSError."""
    if not reachable(data).is_dir():
        raise NotFound(f"there is no folder {data}", remedy="check the option `data`")
    if os.path.lexists(target):
        raise Conflict(f"{target} exists already", remedy="name a new folder for each copy")
    if Path(os.path.realpath(target)).is_relative_to(data.resolve()):
        raise InvalidInput(f"{target} is inside the data folder", remedy="name another folder")
    target.parent.mkdir(parents=True, exist_ok=True)
    copy = Path(tempfile.mkdtemp(prefix="incomplete-", dir=target.parent))
    try:
        mark = _mark_in(data)  # first, so that the copy must have that entry
        with closing(FolderDisk(copy)) as disk, _opened(data, listing) as files:
            for name, file in files.items():
                disk.create(name)
                with (copy / name).open("wb") as written:
                    shutil.copyfileobj(file, written)
                disk.sync(name)
            disk.sync_names()
            last = _verified(disk, data, mark)
        copy.rename(target)
    except BaseException:
        shutil.rmtree(copy, ignore_errors=True)
        raise
    with suppress(PermissionError):  # a folder for backups may take files without showing them
        parent = os.open(target.parent, os.O_RDONLY)
        try:
            os.fsync(parent)
        finally:
            os.close(parent)
    return last


def _mark_in(data: Path) -> bytes:
    try:
        return (data / COMMITTED).read_bytes()
    except OSError:
        return b""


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


def _verified(disk: FolderDisk, data: Path, mark: bytes) -> int:
    """The index of the newest entry, if `recover` will accept the copy."""
    storage = Storage(PostponedDisk(disk), RaftSettings().segment_bytes, bytes)
    try:
        found = storage.load()
    except StorageDamaged as error:
        if error.remedy is REMEDY:
            error.remedy = IF_DAMAGED
        raise
    if found.last[0] == FIRST_INDEX:
        raise NotFound(f"{data} has no data of a cluster", remedy="back up another server")
    is_behind = found.last[0] < decoded_mark(mark, found.identity).entry
    if is_behind or found.lacks_end(is_shortened=storage.is_shortened()):
        raise StorageDamaged(f"the log in {data} lacks its end", remedy=IF_DAMAGED)
    if broke_at := noted_break(disk, found)[0]:
        raise StorageDamaged(
            f"`recover` has found that the log in {data} breaks off after entry {broke_at:,}",
            remedy="recover from a complete copy; to keep this data, start the server first",
        )
    return found.last[0]
