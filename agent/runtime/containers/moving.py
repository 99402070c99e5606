"""Moves a data folder, also to another disk: volumes may have a disk of their own."""

import asyncio
import errno
import shutil
from hashlib import sha256
from pathlib import Path

from agent.runtime.base import RuntimeFailure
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
        await _run("cp", "-a", "--", str(data), str(partial))
        await _run("sync", "-f", str(partial))
        partial.rename(folder)
        await _run("sync", "-f", str(folder))
    except OSError as error:
        await asyncio.to_thread(shutil.rmtree, partial, ignore_errors=True)
        raise RuntimeFailure(f"cannot copy {data} to {folder}: {error}", temporary=True) from error


async def _run(*command: str) -> None:
    """Raises OSError with the end of its message if the program fails."""
    process = await asyncio.create_subprocess_exec(
        *command,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        _, said = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    if process.returncode:
        raise OSError(said.decode(errors="replace").strip()[-200:])
