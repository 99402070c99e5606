"""Ends a command in a container with the processes that it has started: children before parents.

The children of a killed process go to the first process of the container. That may leave them as
zombies, or, like PostgreSQL, take their end for a crash of its own workers and restart.
"""

import asyncio
import contextlib
import os
import re
import signal
from pathlib import Path
from typing import Final

ROUNDS_MAX: Final = 20
"""Each round ends the processes without children. Those that are left then are not ended."""
ROUND_SECONDS: Final = 0.05
_WAIT: Final = re.compile(rb"[&;\n]\s*wait(?![\w-])")


async def end_with_children(command: int) -> None:
    """End the session of a process: the engine starts each command in a new one."""
    for turn in range(ROUNDS_MAX):
        if not await asyncio.to_thread(_signal_round, command, is_first=turn == 0):
            return
        await asyncio.sleep(ROUND_SECONDS)


def _signal_round(session: int, *, is_first: bool) -> bool:
    """Signal the processes that may end now; return whether any process still ran.

    The first round is like Ctrl-C: `sh -c` then waits for its children and runs nothing more."""
    living, parents = _members(session)
    for pid in living:
        with contextlib.suppress(OSError):
            if pid not in parents or (is_first and _is_shell_line(pid)):
                os.kill(pid, signal.SIGINT if is_first else signal.SIGKILL)
    return bool(living)


def _members(session: int) -> tuple[list[int], set[int]]:
    """The running processes of a session, parents first, and the parents of all its processes."""
    living, parents = [], set()
    for pid in (int(path.name) for path in Path("/proc").iterdir() if path.name.isdigit()):
        with contextlib.suppress(OSError):
            if os.getsid(pid) == session:
                fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
                parents.add(int(fields[1]))
                if fields[0] != b"Z":
                    living.append(pid)
    return sorted(living, key=lambda pid: pid not in parents), parents


def _is_shell_line(pid: int) -> bool:
    """Whether it is `sh -c`. In a file or in `wait`, a shell may end at once on SIGINT. Raises
    OSError."""
    program, *words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    return program.endswith(b"sh") and words[:1] == [b"-c"] and not _WAIT.search(b" ".join(words))
