"""Frees containers that were paused while a command, such as a health test, was starting in them.

`runc exec` then waits for its frozen child, and the engine waits for `runc exec`. `docker unpause`,
`inspect`, `stop` and `kill` hang forever for this container. Killing `runc exec` fails only that
command: the container stays paused, and the child ends when the pause does.
"""

import asyncio
import contextlib
import os
import signal
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

from orb.logs import Logger

START_SECONDS: Final = 1.0
"""A start that is not frozen is over by then; the pause may have ended since it was seen."""

log = Logger("docker")


async def end_frozen_starts(paused: Collection[str]) -> None:
    """Kill the programs on this machine that wait for the start of a command in these
    containers."""
    if not paused or not (before := await asyncio.to_thread(_starts_in, paused)):
        return
    await asyncio.sleep(START_SECONDS)
    for pid, words in before:
        with contextlib.suppress(OSError):
            if _words_of(pid) == words:  # they name a file of this start only
                os.kill(pid, signal.SIGKILL)
                log.warning(
                    "a container was paused while a command started in it: the command is ended",
                    container=words[-1],
                )


def _starts_in(containers: Collection[str]) -> list[tuple[int, list[str]]]:
    return [
        (pid, words)
        for pid, words in _processes()
        if words[-1] in containers and {"exec", "--detach", "--pid-file"} <= {*words}
    ]


def _processes() -> Iterator[tuple[int, list[str]]]:
    """Only those of runc and its like: reading the command line of a program that waits for a file
    server may hang."""
    for path in Path("/proc").iterdir():
        with contextlib.suppress(OSError):
            if path.name.isdigit() and b"run" in (path / "comm").read_bytes():
                yield int(path.name), _words_of(int(path.name))


def _words_of(pid: int) -> list[str]:
    """The command line of a process. Raises OSError."""
    return os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).rstrip("\0").split("\0")
