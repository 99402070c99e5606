"""Ends the work of a shell in a container of PostgreSQL without leaving orphans.

As the first process, PostgreSQL inherits the children of a killed shell. It takes one that ends
with a signal or a code above 1 for a crashed server process, and ends all connections.
"""

import contextlib
import os
import signal
from pathlib import Path
from typing import Final

PROC: Final = Path("/proc")
SHELLS: Final = frozenset({"ash", "bash", "busybox", "dash", "sh"})


def would_harm_postgres(pid: int) -> bool:
    """Whether the process is a shell whose children PostgreSQL would inherit."""
    try:
        first = (PROC / f"{pid}/root/proc/1/comm").read_bytes()
    except OSError:
        return False
    return first == b"postgres\n" and _is_shell(pid) and bool(_children(pid))


def halt(shell: int) -> None:
    """Kill the commands of a shell. The shell stays suspended until its container ends: if it ran
    on, it would begin its next command."""
    # All are suspended first, or `psql -1` would commit at the end of its input from `gunzip`.
    family, parents = [shell], set()
    for pid in family:
        _send(pid, signal.SIGSTOP)
        if children := _children(pid):
            parents.add(pid)
            family.extend(children)
    for pid in reversed(family):
        if pid not in parents:
            _send(pid, signal.SIGKILL)
    for pid in parents:
        if not _is_shell(pid):  # such as `pg_restore --jobs`, which must release its locks
            _send(pid, signal.SIGCONT)


def hang_up(shell: int) -> None:
    """Like `halt`, for a shell with a terminal: as at its end, the commands in the foreground get
    SIGHUP, and others run on."""
    _send(shell, signal.SIGSTOP)
    with contextlib.suppress(OSError):
        foreground = int((PROC / f"{shell}/stat").read_bytes().rpartition(b")")[2].split()[5])
        if foreground > 1:
            _send(-foreground, signal.SIGHUP)


def _is_shell(pid: int) -> bool:
    try:
        return (PROC / f"{pid}/exe").readlink().name in SHELLS
    except OSError:
        return False


def _children(pid: int) -> list[int]:
    try:
        files = list((PROC / f"{pid}/task").glob("*/children"))
        return [int(word) for file in files for word in file.read_bytes().split()]
    except OSError:
        return []


def _send(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(OSError):
        os.kill(pid, number)
