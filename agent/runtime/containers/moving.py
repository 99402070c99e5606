"""Moves a data folder, also to another disk: volumes may have a disk of their own."""

import asyncio
import errno
import shutil
from hashlib import sha256
from pathlib import Path

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.file_commands import flush, run
from agent.runtime.containers.volume_folders import look_at
from agent.runtime.strict_paths import exists, is_dir


async def moved(data: Path, folder: Path) -> bool:
    """Move *data*, unless it is gone or *folder* exists; return whether it was moved.

    On another disk it is copied atomically. Raises RuntimeFailure.
    """
    if not await look_at(folder, _is_due, data, folder):
        return False
    if not _renamed(data, folder):
        await _copy(data, folder)
    return True


def _is_due(data: Path, folder: Path) -> bool:
    return is_dir(data) and not exists(folder)


def _renamed(data: Path, folder: Path) -> bool:
    """Move by renaming; return whether both are on the same disk. Raises RuntimeFailure."""
    try:
        folder.parent.mkdir(mode=0o711, exist_ok=True)
        data.rename(folder)
    except OSError as error:
        if error.errno == errno.EXDEV:
            return False
        raise RuntimeFailure(f"cannot take over {data}: {error}", temporary=True) from error
    return True


async def _copy(data: Path, folder: Path) -> None:
    """The source is deleted soon after, so the copy must outlast a power failure."""
    partial = folder.with_name(f"{sha256(folder.name.encode()).hexdigest()}.partial")
    await asyncio.to_thread(shutil.rmtree, partial, ignore_errors=True)
    try:
        await run("cp", "-a", "--", str(data), str(partial))
        await flush(partial)
        partial.rename(folder)
        await flush(folder)
    except OSError as error:
        await asyncio.to_thread(shutil.rmtree, partial, ignore_errors=True)
        raise RuntimeFailure(f"cannot copy {data} to {folder}: {error}", temporary=True) from error
