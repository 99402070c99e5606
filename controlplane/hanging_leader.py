"""Disconnects agents and orbctl from a leader whose event loop hangs.

The other servers elect a new leader. But gRPC answers pings on threads of its own, so agents would
stay here, and the new leader would miss their nodes. Only the event loop can stop a gRPC server, so
a thread shuts down its sockets instead.
"""

import math
import socket
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from controlplane.raft.log import LogStatus, Role
from orb.clock import Clock
from orb.logs import Logger

LOOK_EVERY_S: Final = 0.25
HANGS_AFTER_S: Final = 3.0
"""Longer than an election, and shorter than the time until the next leader suspects the nodes."""
HANGS_WITHOUT_MAJORITY_AFTER_S: Final = 10.0
"""The same if the other servers were no majority. Clients have nowhere to go until one returns."""
FRAMES_LOGGED: Final = 4
DESCRIPTORS: Final = Path("/proc/self/fd")

log = Logger("server")


class HangWatch:
    """The event loop calls `note`, and a thread calls `look`."""

    def __init__(self, port: int) -> None:
        """*port* is that for clients; must be called on the thread of the event loop."""
        self._port = port
        self._loop_thread = threading.get_ident()
        self._looks_allowed = math.inf
        self._notes = self._notes_seen = self._looks = 0
        self._has_logged = False

    async def run(self, status: Callable[[], LogStatus], clock: Clock) -> None:
        """Watch the running event loop until cancelled."""
        stop = threading.Event()

        def keep_looking() -> None:
            while not stop.wait(LOOK_EVERY_S):
                self.look()

        threading.Thread(target=keep_looking, name="hang watch", daemon=True).start()
        try:
            while True:
                self.note(status())
                await clock.sleep(LOOK_EVERY_S)
        finally:
            stop.set()

    def note(self, status: LogStatus) -> None:
        """Record that the event loop runs."""
        self._looks_allowed = (_hangs_after_s(status) + status.grace_s) / LOOK_EVERY_S
        self._notes += 1

    def look(self) -> None:
        """End all connections of clients if the event loop hangs, also those made since the last
        look. Looks are counted instead of time, so a pause of the whole process is no hang."""
        if (notes := self._notes) != self._notes_seen:
            self._notes_seen, self._looks, self._has_logged = notes, 0, False
            return
        self._looks += 1
        if self._looks < self._looks_allowed:
            return
        for descriptor in _descriptors():
            if self._notes != notes:
                break
            _shut_down_if_accepted(descriptor, self._port)
        if not self._has_logged:  # last, because the event loop may hold the lock of the log
            self._has_logged = True
            log.error(
                "this server hangs: its clients are disconnected, so that they find a new leader",
                at=self._place(),
                remedy="check the disks of its data and certificates; restart it if this lasts",
            )

    def _place(self) -> str:
        """The innermost calls of the event loop, the newest first."""
        frame = sys._current_frames().get(self._loop_thread)  # noqa: SLF001 - it is documented
        calls = [  # without the source lines, which may be on the disk that hangs
            f"{Path(one.f_code.co_filename).name}:{line}"
            for one, line in traceback.walk_stack(frame)
        ]
        return " < ".join(calls[:FRAMES_LOGGED])


def _hangs_after_s(status: LogStatus) -> float:
    """Never on a follower, which has no sessions, nor if the others cannot elect a leader."""
    voters = [one for one in status.members if one.role is not Role.LEARNER]
    others = [one for one in voters if one.name != status.leader]
    if status.role is not Role.LEADER or 2 * len(others) <= len(voters):
        return math.inf
    has_majority = 2 * sum(one.healthy for one in others) > len(voters)
    return HANGS_AFTER_S if has_majority else HANGS_WITHOUT_MAJORITY_AFTER_S


def _descriptors() -> Iterator[int]:
    with suppress(OSError):  # no descriptor is free: the next look tries again
        yield from (int(path.name) for path in DESCRIPTORS.iterdir())


def _shut_down_if_accepted(descriptor: int, port: int) -> None:
    """Shut the descriptor down if it is a connection at *port*; its owner still closes it. It is
    not duplicated, because closing the duplicate of a file would release the locks on it."""
    with suppress(OSError):  # it is no socket, or was closed meanwhile
        borrowed = socket.socket(fileno=descriptor)
        try:
            is_internet = borrowed.family in {socket.AF_INET, socket.AF_INET6}
            is_ours = is_internet and borrowed.getsockname()[1] == port
            if is_ours and not borrowed.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                borrowed.shutdown(socket.SHUT_RDWR)
        finally:
            borrowed.detach()
