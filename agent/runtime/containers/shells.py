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
DETACHED: Final = 1 << signal.SIGHUP - 1 | 1 << signal.SIGINT - 1
"""The signals that `nohup` and `&` make a command ignore, as a mask."""
SPARE_PIDS_MIN: Final = 1000
"""A suspended shell and its dead commands count towards `pids_limit`."""


def should_suspend(pid: int, *, tty: bool) -> bool:
    """Whether the process is a shell whose children PostgreSQL would inherit, and that can stay
    for good: nothing would keep a lock, and no job that is meant to run on would be ended."""
    try:
        if not _is_beside_postgres(pid) or not _is_shell(pid):
            return False
        if _has_lock(pid):
            return False
    except OSError:
        return False
    children = _children(pid) if _has_spare_pids(pid) else []
    return bool(children) and all(_is_plain(child, tty=tty) for child in children)


def halt(shell: int) -> None:
    """Kill the commands of a shell. It stays suspended until its container ends, and so do inner
    shells: if one ran on, it would begin its next command."""
    for pid in _suspend_family(shell)[1:]:
        if not _children(pid):
            _send(pid, signal.SIGKILL)


def hang_up(shell: int) -> None:
    """Like `halt`, for a shell with a terminal: as at its end, the commands in the foreground get
    SIGHUP, and others run on."""
    _send(shell, signal.SIGSTOP)
    # Not to the whole group: that of `sh -c` includes the shell, which may not have stopped yet.
    family = _children(shell)
    for pid in family:
        family.extend(_children(pid))
        with contextlib.suppress(OSError):
            if _is_in_foreground(_stat(pid)):
                _send(pid, signal.SIGHUP)


def can_kill_family(pid: int) -> bool:
    """Whether no job that is meant to run on would be ended, and PostgreSQL would inherit none."""
    try:
        if _is_beside_postgres(pid):
            return not _is_shell(pid) and not _children(pid)
    except OSError:
        return False
    return has_no_job(pid)


def has_no_job(pid: int) -> bool:
    """Whether no descendant of a process is detached."""
    try:
        family = _children(pid)
        for member in family:
            family.extend(_children(member))
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if int(_stat(member)[30]) & DETACHED:
                    return False
    except OSError:
        return False
    return True


def has_job_in_group(leader: int) -> bool:
    """Whether a process group has a detached job. It stays there when its parent ends."""
    for pid in (int(entry.name) for entry in PROC.iterdir() if entry.name.isdigit()):
        with contextlib.suppress(OSError):
            if pid != leader and os.getpgid(pid) == leader and int(_stat(pid)[30]) & DETACHED:
                return True
    return False


def groups_below(pid: int) -> list[int]:
    """The process groups that descendants lead, as with `su -c` or `timeout`."""
    family, groups = _children(pid), []
    for member in family:
        family.extend(_children(member))
        with contextlib.suppress(OSError):
            if os.getpgid(member) == member:
                groups.append(member)
    return groups


def kill_family(pid: int) -> None:
    """Kill a process and its descendants."""
    for member in reversed(_suspend_family(pid)):
        _send(member, signal.SIGKILL)


def _suspend_family(pid: int) -> list[int]:
    """Suspend a process and its descendants, and list them. That comes before any is killed, or
    `psql -1` would commit at the end of its input from `gunzip`."""
    family = [pid]
    for member in family:
        _send(member, signal.SIGSTOP)
        family.extend(_children(member))
    return family


def _is_beside_postgres(pid: int) -> bool:
    """Whether PostgreSQL is the first process of its container. Raises OSError."""
    return (PROC / f"{pid}/root/proc/1/comm").read_bytes() == b"postgres\n"


def _has_lock(pid: int) -> bool:
    """Raises OSError."""
    return any(b"lock:" in file.read_bytes() for file in (PROC / f"{pid}/fdinfo").iterdir())


def _has_spare_pids(pid: int) -> bool:
    for folder in ("cgroup", "cgroup/pids"):  # version 2, version 1
        group = PROC / f"{pid}/root/sys/fs/{folder}"
        with contextlib.suppress(OSError, ValueError):  # without a limit, it is `max`
            limit, used = (int((group / f"pids.{name}").read_text()) for name in ("max", "current"))
            return limit - used >= SPARE_PIDS_MIN
    return True


def _is_plain(pid: int, *, tty: bool) -> bool:
    """Whether a command needs nothing else than `halt` or `hang_up`. It does if it is suspended
    (Ctrl-Z), detached, or has children and is no further shell; a terminal may have jobs."""
    try:
        stat = _stat(pid)
    except OSError:
        return True  # it has ended
    state, ignored = stat[0], int(stat[30])
    is_spared = tty and not _is_in_foreground(stat)
    if state == b"T" or (ignored & DETACHED and not is_spared):
        return False
    if (is_spared or not tty) and _is_shell(pid, SHELLS | {"su"}):
        with contextlib.suppress(OSError):
            if _has_lock(pid):  # an inner shell stays too
                return False
        return all(_is_plain(child, tty=tty) for child in _children(pid))
    return not _children(pid)


def _is_in_foreground(stat: list[bytes]) -> bool:
    _, _, group, _, _, foreground, *_ = stat
    return group == foreground


def _stat(pid: int) -> list[bytes]:
    """The fields that follow the name of the process."""
    return (PROC / f"{pid}/stat").read_bytes().rpartition(b")")[2].split()


def _is_shell(pid: int, names: frozenset[str] = SHELLS) -> bool:
    try:
        return (PROC / f"{pid}/exe").readlink().name in names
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
