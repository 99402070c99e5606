"""Runs the machine's network programs: `ip`, `nft`, `wg` and others."""

import asyncio
import json
import os
import shutil
from collections import deque
from typing import Any, Final, Protocol

from agent.runtime.programs import kill_program, with_system_folders

SECONDS: Final = 20.0
"""The time limit of a program. A table with 10,000 services takes less than one second."""
SAID_MAX: Final = 300
"""The length limit of an error message; `nft` repeats the line that it rejects."""
RECENT_MAX: Final = 1_000
"""How many of its last processes `SystemCommands` remembers."""


class MeshFailure(Exception):
    """A change of the machine's network failed. The message is one line for users."""


class Commands(Protocol):
    """Runs programs on this machine."""

    def has(self, program: str) -> bool:
        """Whether the program is installed."""
        ...

    async def run(self, *words: str, text: str = "") -> str:
        """Run the program with *text* as its input and return its output. Raises MeshFailure."""
        ...


class SystemCommands:
    """Runs the programs of this machine as root."""

    def __init__(self) -> None:
        self.processes: deque[int] = deque(maxlen=RECENT_MAX)
        """The identifiers of the last processes."""

    def has(self, program: str) -> bool:
        """Whether the program is installed."""
        return self._path(program) is not None

    async def run(self, *words: str, text: str = "") -> str:
        """Run the program with *text* as its input and return its output. Raises MeshFailure."""
        program = self._path(words[0])
        if program is None:
            raise MeshFailure(f"`{words[0]}` is not installed")
        try:
            process = await asyncio.create_subprocess_exec(
                *(program, *words[1:]),
                cwd="/",
                # With a level, the daemon of `wireguard-go` would keep these pipes open.
                env={**os.environ, "LC_ALL": "C", "LOG_LEVEL": ""},
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.PIPE,
                start_new_session=True,  # a daemon that it starts outlives the agent
            )
        except OSError as error:
            raise MeshFailure(f"`{words[0]}` does not start: {error}") from error
        self.processes.append(process.pid)
        try:
            async with asyncio.timeout(SECONDS):
                said, complaint = await process.communicate(text.encode())
        except TimeoutError:
            await kill_program(process)
            raise MeshFailure(f"`{words[0]}` did not end within {SECONDS:g} s") from None
        if process.returncode:
            why = " ".join(_reason(said, complaint).split())[:SAID_MAX]
            raise MeshFailure(f"`{' '.join(words[:3])}` failed: {why or process.returncode}")
        return said.decode(errors="replace")

    def _path(self, program: str) -> str | None:
        return shutil.which(program, path=with_system_folders(os.environ.get("PATH", "")))


def parsed(said: str) -> Any:
    """The JSON of `ip` or `bridge`, which do not escape control characters in names and aliases."""
    return json.loads(said, strict=False)


def _reason(said: bytes, complaint: bytes) -> str:
    """The error of a program. `wireguard-go` always draws a box with advice where errors belong,
    and writes those as its output."""
    lines = complaint.decode(errors="replace").splitlines()
    plain = [line for line in lines if not line.startswith(("┌", "│", "└"))]
    if lines and not plain:
        return said.decode(errors="replace")
    return "\n".join(plain)
