"""The event loop of a server, which takes all waiting events of gRPC in each turn.

A thread of gRPC writes one byte to a socket for each event, and blocks while that socket is full.
gRPC reads only one byte in a turn of the loop. So a busy server would get one event in each turn,
and a new call would wait behind thousands of heartbeats.
"""

import asyncio
import socket
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from orb import telemetry
from orb.clock import Clock

if TYPE_CHECKING:
    from _typeshed import FileDescriptorLike

EVENTS_PER_TURN_MAX: Final = 256
"""Raft and timers get their turn after about so many events."""
LAG_EVERY_S: Final = 0.25

_LAG: Final = telemetry.Histogram(
    "orb.server.loop_lag", "s", "How late the event loop turns", telemetry.SECONDS
)


class ServerLoop(asyncio.SelectorEventLoop):
    """Calls the reader of gRPC once for each waiting byte. Other readers are unchanged."""

    def add_reader[*Arguments](
        self,
        fd: FileDescriptorLike,
        callback: Callable[[*Arguments], object],
        *args: *Arguments,
    ) -> None:
        """Call *callback* whenever *fd* has data."""
        if isinstance(fd, socket.socket) and _is_of_grpc(callback):
            super().add_reader(fd, _for_each_byte, fd, lambda: callback(*args))
        else:
            super().add_reader(fd, callback, *args)


async def measure_lag(clock: Clock) -> None:
    """Record how late timers fire, until cancelled."""
    while True:
        started = clock.monotonic()
        await clock.sleep(LAG_EVERY_S)
        _LAG.record(max(0.0, clock.monotonic() - started - LAG_EVERY_S))


def _is_of_grpc(callback: object) -> bool:
    owner = getattr(callback.func, "__self__", None) if isinstance(callback, partial) else None
    return type(owner).__module__.startswith("grpc.")


def _for_each_byte(signals: socket.socket, read_one: Callable[[], object]) -> None:
    try:
        waiting = signals.recv(EVENTS_PER_TURN_MAX, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except BlockingIOError:  # the loop of another thread has read them
        return
    for _ in waiting:
        read_one()
