"""Runs programs of the machine, and ends those that the agent has started."""

import asyncio
import contextlib
from asyncio.subprocess import Process
from collections.abc import Sequence
from typing import Final

from agent.runtime.base import RuntimeFailure

PATHS: Final = "/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin"
"""The folders of the machine's programs."""
PIPES_SECONDS: Final = 0.5
"""How long the pipes of a killed program are read."""


def with_system_folders(path: str) -> str:
    """The search *path* with PATHS at its end. That of cron or `su` lacks the one of `iptables`."""
    return ":".join(dict.fromkeys(f"{path}:{PATHS}".removeprefix(":").split(":")))


async def run_program(words: Sequence[str], seconds: float, text: str = "") -> tuple[int, str]:
    """The exit code and the output of a program that gets *text* as its input. Raises
    RuntimeFailure if it cannot be run or does not end in time."""
    try:
        process = await asyncio.create_subprocess_exec(
            *words,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
    except OSError as error:
        raise RuntimeFailure(f"`{words[0]}` cannot be run: {error}", temporary=True) from error
    try:
        async with asyncio.timeout(seconds):
            said, _ = await process.communicate(text.encode())
    except TimeoutError:
        await kill_program(process)
        why = f"`{words[0]}` did not end within {seconds:g} s"
        raise RuntimeFailure(why, temporary=True) from None
    return process.returncode or 0, said.decode(errors="replace").strip()


async def kill_program(program: Process) -> None:
    """Kill a program, which may have just ended by itself, and wait for its end. Its pipes are
    closed then, unless a child holds them."""
    with contextlib.suppress(ProcessLookupError):
        program.kill()
    await program.wait()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(PIPES_SECONDS):
            await program.communicate(b"" if program.stdin else None)
