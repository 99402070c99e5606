"""Runs the programs of the node that work on many files, such as `cp` and `sync`."""

import asyncio
from pathlib import Path


async def flush(path: Path | str) -> None:
    """Write all changes of the file system with this path to its disk. Raises OSError."""
    await run("sync", "-f", str(path))


async def run(*command: str) -> None:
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
