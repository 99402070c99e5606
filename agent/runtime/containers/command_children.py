"""Ends a command in a container with the processes that it has started: children before parents.

The children of a killed process go to the first process of the container. That may leave them as
zombies, or, like PostgreSQL, take their end for a crash of its own workers and restart. So a
process is signalled only while its parent in the command is there to see its end.
"""

import asyncio
import contextlib
import os
import re
import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Final

ROUNDS_MAX: Final = 20
"""Each round ends processes without children. Those that are left then are not ended."""
ROUND_SECONDS: Final = 0.05
_IGNORED: Final = 30
"""The place of the ignored signals in `/proc/PID/stat`, after the name."""
_WAIT: Final = re.compile(rb"[&;\n]\s*wait(?![\w-])")
_SUBSTITUTION: Final = re.compile(rb"[$<]\(|`")


async def end_with_children(command: int) -> None:
    """End a process and its descendants in its session: the engine starts each command in a new
    one."""
    for turn in range(ROUNDS_MAX):
        if not await asyncio.to_thread(_signal_round, command, is_first=turn == 0):
            return
        await asyncio.sleep(ROUND_SECONDS)


def _signal_round(command: int, *, is_first: bool) -> bool:
    """Signal the processes that may end now; return whether the command still ran.

    The first round is like Ctrl-C: `sh -c` then waits for its children and runs nothing more. Later
    ones kill one child of each parent, which may end with it and leave the others."""
    living, parents = _members(command)
    family = [command] if command in living else []
    for pid in family:
        children = sorted(child for child, parent in living.items() if parent == pid)
        family.extend(children if is_first else children[:1])
        with contextlib.suppress(OSError):
            if pid not in parents or (is_first and _is_shell_line(pid)):
                os.kill(pid, signal.SIGINT if is_first else signal.SIGKILL)
    return bool(family)


def _members(session: int) -> tuple[dict[int, int], set[int]]:
    """The parent of each process of a session that may be ended, and the parents of all."""
    living, parents = {}, set()
    for pid in (int(path.name) for path in Path("/proc").iterdir() if path.name.isdigit()):
        with contextlib.suppress(OSError):
            if os.getsid(pid) == session:
                fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
                parents.add(int(fields[1]))
                if fields[0] != b"Z" and not _is_unawaited(fields):
                    living[pid] = int(fields[1])
    return living, parents


def _is_unawaited(fields: Sequence[bytes]) -> bool:
    """Whether a process was started in the background, where it ignores SIGINT, by a shell that has
    become another program since, as in `a & exec b`. Raises OSError."""
    parent = int(fields[1])
    if not int(fields[_IGNORED]) >> (signal.SIGINT - 1) & 1 or os.getsid(parent) != int(fields[3]):
        return False
    return not Path(f"/proc/{parent}/cmdline").read_bytes().split(b"\0")[0].endswith(b"sh")


def _is_shell_line(pid: int) -> bool:
    """Whether it is `sh -c` and outlives its children. A shell may end at once on SIGINT in a file
    or in `wait`, and Bash in `$(...)` too. Raises OSError."""
    program, *words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    line = b" ".join(words)
    if not program.endswith(b"sh") or words[:1] != [b"-c"] or _WAIT.search(line):
        return False
    return not (_SUBSTITUTION.search(line) and Path(f"/proc/{pid}/exe").readlink().name == "bash")
