"""Turns a process into a command of a task, with its limits, user, folders and environment.

The folders of a task are inside the agent's private one, so a process of another user gets a mount
namespace. There an empty folder covers the one that the user cannot enter, and only the folders of
the task appear in it, at their usual paths. No permission on the disk changes.

The supervisor imports this file, so it needs only the standard library. As a program it exits with
0 if the machine permits such mounts.
"""

from __future__ import annotations

import ctypes
import os
import signal
import stat

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import NoReturn

    from agent.runtime.processes.plan import Task, User

EXIT_CANNOT_RUN = 126

_PR_SET_PDEATHSIG = 1
_CLONE_NEWNS = 0x20000
_MS_BIND, _MS_REC, _MS_SLAVE = 0x1000, 0x4000, 0x80000
_OPEN_MODE = 0o755


def become(task: Task, words: list[str], parent: int = 0) -> NoReturn:
    """Apply the limits, user, folder and environment of a task, and execute *words*.

    With a *parent*, the kernel kills the command when that one ends. Raises OSError.
    """
    os.get_exec_path()  # it imports a module, which the user may not be allowed to read
    for cgroup in task["cgroups"]:
        with open(f"{cgroup}/cgroup.procs", "w", encoding="ascii") as file:
            file.write("0")
    with open("/proc/self/oom_score_adj", "r+", encoding="ascii") as file:
        if int(file.read()) < 0:  # tasks do not share the agent's protection
            file.write("0")
    directory = task["directory"].removeprefix(f"{os.getcwd()}/")  # the folders above are private
    if task["user"] is not None:
        if (folders := task.get("folders")) and _reveal(folders, task["user"]):
            directory = task["directory"]
        user, group, groups = task["user"]
        _hand_over_streams(user)
        os.setgroups(groups)
        os.setgid(group)
        os.setuid(user)
    if parent:
        prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)  # only now: a change of user resets it
        if os.getppid() != parent:
            os._exit(EXIT_CANNOT_RUN)
    os.chdir(directory)
    _reset_signals()
    os.execvpe(words[0], words, task["environment"])  # noqa: S606 - no shell is wanted here


def prctl(option: int, value: int) -> None:
    """A system call that Python has no function for."""
    ctypes.CDLL(None, use_errno=True).prctl(option, value, 0, 0, 0)


def _reset_signals() -> None:
    """Programs inherit blocked signals, and those that Python or the agent's parent ignores."""
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    for number in signal.valid_signals():
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL)


def _hand_over_streams(user: int) -> None:
    """Let the user open the pipes or the terminal of the command by paths such as /dev/stdout."""
    for descriptor in (0, 1, 2):
        try:
            if os.isatty(descriptor) or stat.S_ISFIFO(os.fstat(descriptor).st_mode):
                os.fchown(descriptor, user, -1)
        except OSError:
            pass  # most commands do not need it


def _reveal(folders: list[str], user: User) -> bool:
    """Make *folders* reachable for the user that this process of root is about to become. Returns
    whether all of them are."""
    closed = _closed_above(folders, user)
    if not closed:
        return True
    mask = os.umask(0o777 - _OPEN_MODE)
    try:
        _separate()
        # They are opened before they are covered.
        sources = {folder: os.open(folder, os.O_PATH) for folder in closed}
        for above in set(closed.values()):
            _cover(above)
        for folder, source in sources.items():
            os.makedirs(folder, exist_ok=True)
            _mount(f"/proc/self/fd/{source}", folder, "", _MS_BIND | _MS_REC)
    except OSError:
        return False
    finally:
        os.umask(mask)
    return True


def _closed_above(folders: list[str], user: User) -> dict[str, str]:
    """Each existing folder that the user cannot reach, with the first one above it that the user
    cannot enter. The kernel decides, because groups and access lists count too."""
    existing = [folder for folder in folders if os.path.isdir(folder)]
    os.setgroups(user[2])
    os.setegid(user[1])
    os.seteuid(user[0])
    try:
        found = {folder: _first_closed(folder) for folder in existing}
    finally:
        os.seteuid(0)
    return {folder: above for folder, above in found.items() if above}


def _first_closed(folder: str) -> str:
    above = ""
    for name in folder.split("/")[1:-1]:
        above += f"/{name}"
        if not os.path.exists(f"{above}/."):
            return above
    return ""


def _separate() -> None:
    """Enter a new mount namespace. Mounts of the machine still reach it, but not the other way
    round. Raises OSError."""
    _check(ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNS))
    _mount("none", "/", "", _MS_REC | _MS_SLAVE)


def _cover(folder: str) -> None:
    """Mount an empty folder that only root can change. Raises OSError."""
    _mount("orb", folder, "tmpfs", 0, f"mode={_OPEN_MODE:o}")


def _mount(source: str, target: str, kind: str, flags: int, options: str = "") -> None:
    words = [os.fsencode(word) for word in (source, target, kind)]
    mount = ctypes.CDLL(None, use_errno=True).mount
    _check(mount(*words, ctypes.c_ulong(flags), options.encode()))


def _check(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


if __name__ == "__main__":
    _separate()
    _cover(os.path.dirname(__file__))
