"""Keeps a command from taking a part of its input for the whole.

The engine ends the input of a command when its first process or its connection is gone. A `psql -1`
that lives to see this commits half a dump.
"""

import contextlib
import fcntl
import os
import select
import signal
import socket
from typing import Final

from agent.runtime.containers import shells

GROUPS_MAX: Final = 4
"""The process groups of one command that die with the agent; further ones run on."""


def must_end(pid: int) -> bool:
    """Whether more input may come, and the command can be killed with all of its children."""
    return _awaits_input(pid) and shells.can_kill_family(pid)


def group_to_end(pid: int) -> int:
    """The process group of a command that must end if the agent dies, or 0."""
    return pid if must_end(pid) and not shells.has_job_in_group(pid) else 0


def _awaits_input(pid: int) -> bool:
    """Whether the engine still writes to its stdin, also long after the agent has sent the end."""
    stdin = shells.PROC / f"{pid}/fd/0"
    try:
        if not stdin.readlink().name.startswith("pipe:"):
            return False
        descriptor = os.open(stdin, os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY)
    except OSError:
        return False
    try:
        poll = select.poll()
        poll.register(descriptor, select.POLLHUP)
        return not poll.poll(0)
    finally:
        os.close(descriptor)


class DeadMansSwitch:
    """Has the kernel kill process groups if the agent dies: whichever of two connected sockets is
    closed first, the other one signals its owner. All are suspended before any is killed: one
    may read from another."""

    def __init__(self, connection: int) -> None:
        """The descriptor *connection* stays open until all signals are sent. Raises OSError."""
        killing = [_signalling(signal.SIGKILL, [connection]) for _ in range(GROUPS_MAX)]
        held = [end.fileno() for pair in killing for end in pair]
        self._ends = [(*pair, *_signalling(signal.SIGSTOP, held)) for pair in killing]

    def aim(self, group: int) -> None:
        """Choose the process group, and with it those below its leader; 0 for none."""
        below = shells.groups_below(group)[: GROUPS_MAX - 1] if group else []
        groups = iter([group, *(one for one in below if not shells.has_job_in_group(one))])
        for ends in self._ends:
            owner = -next(groups, 0)
            for end in ends:
                with contextlib.suppress(ProcessLookupError):
                    fcntl.fcntl(end, fcntl.F_SETOWN, owner)

    def close(self) -> None:
        """Remove it without a signal."""
        self.aim(0)
        for ends in self._ends:
            for end in ends:
                end.close()


def _signalling(number: signal.Signals, held: list[int]) -> tuple[socket.socket, socket.socket]:
    """Two sockets that keep the descriptors *held* open until they have sent the signal."""
    pair = socket.socketpair()
    with contextlib.suppress(OSError):
        socket.send_fds(pair[0], [b"."], held)
    for end in pair:
        fcntl.fcntl(end, fcntl.F_SETSIG, number)
        fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)
    return pair
