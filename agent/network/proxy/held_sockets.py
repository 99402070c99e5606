"""Keeps duplicates of HAProxy's listening sockets in the agent.

The kernel accepts connections while any process has the socket. So if HAProxy is killed, clients
wait for the next process. It receives the sockets as in a reload, by HAProxy's own mechanism
(`expose-fd listeners`, `-x`).
"""

import asyncio
import resource
import socket
import struct
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from agent.network.layout import Place
from agent.network.proxy.socket import short

EXPOSED: Final = "exposed.sock"
"""The socket at which HAProxy hands out its listening sockets."""
GIVEN: Final = "given.sock"
"""The socket at which the agent hands them out."""
ASK: Final = b"_getsocks\n"
PER_MESSAGE: Final = 252
"""HAProxy transfers this many sockets in one message."""
BYTES_EACH: Final = 1 + 4096 + 1 + 16 + 4
"""The largest description of a socket: namespace, interface, options."""
PART_OF_FILES: Final = 4
"""The sockets are kept only if they take at most this fraction (1/n) of the limit of open files."""
ANSWER_SECONDS: Final = 2.0
_NUMBER: Final = struct.Struct("i")
_PLAIN: Final = b"\0\0" + _NUMBER.pack(0)


class HeldSockets:
    """The listening sockets of the HAProxy in *folder*."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._sockets: list[socket.socket] = []

    def __bool__(self) -> bool:
        return bool(self._sockets)

    async def take(self) -> None:
        """Replace the kept sockets by HAProxy's current ones."""
        taking = asyncio.ensure_future(asyncio.to_thread(_taken, self._folder))
        try:
            found = await asyncio.shield(taking)
        except asyncio.CancelledError:
            _close(await taking)  # clients would connect to them, and wait
            raise
        self.drop()
        self._sockets = found

    def listening(self) -> frozenset[Place]:
        """The places at which the sockets listen."""
        taking = (one for one in self._sockets if _option(one, socket.SO_ACCEPTCONN))
        return frozenset(Place(*one.getsockname()[:2]) for one in taking)

    def drop(self) -> None:
        """Close all sockets, so that a port is free once HAProxy releases it."""
        _close(self._sockets)
        self._sockets = []

    @asynccontextmanager
    async def given(self) -> AsyncIterator[None]:
        """Hand the sockets to an HAProxy that is started meanwhile with `-x`."""
        path = self._folder / GIVEN
        path.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX) as server:
            server.settimeout(0)
            with short(path) as name:
                server.bind(name)
            server.listen(1)
            giving = asyncio.ensure_future(self._give(server))
            try:
                yield
            finally:
                giving.cancel()
                await asyncio.gather(giving, return_exceptions=True)
                path.unlink(missing_ok=True)

    async def _give(self, server: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        other, _ = await loop.sock_accept(server)
        with other:
            await loop.sock_recv(other, len(ASK))
            await loop.sock_sendall(other, _NUMBER.pack(len(self._sockets)))
            for first in range(0, len(self._sockets), PER_MESSAGE):
                part = self._sockets[first : first + PER_MESSAGE]
                socket.send_fds(other, [_PLAIN * len(part)], [one.fileno() for one in part])
                await loop.sock_recv(other, _NUMBER.size)


def _option(one: socket.socket, number: int) -> int:
    return one.getsockopt(socket.SOL_SOCKET, number)


def _close(sockets: Iterable[socket.socket]) -> None:
    for one in sockets:
        one.close()


def _taken(folder: Path) -> list[socket.socket]:
    """HAProxy's sockets without its own Unix sockets. None if it does not answer: the only
    consequence is that ports are closed during a restart."""
    found: list[socket.socket] = []
    try:
        _receive(folder, found)
    except OSError, struct.error:
        _close(found)
    _close(one for one in found if one.family == socket.AF_UNIX)
    return [one for one in found if one.fileno() >= 0]


def _receive(folder: Path, found: list[socket.socket]) -> None:
    """Add HAProxy's sockets to *found*. Raises OSError or struct.error."""
    with socket.socket(socket.AF_UNIX) as asker:
        asker.settimeout(ANSWER_SECONDS)
        with short(folder / EXPOSED) as name:
            asker.connect(name)
        asker.sendall(ASK)
        (count,) = _NUMBER.unpack(asker.recv(_NUMBER.size))
        if count * PART_OF_FILES > resource.getrlimit(resource.RLIMIT_NOFILE)[0]:
            return
        while True:
            said, numbers, *_ = socket.recv_fds(asker, PER_MESSAGE * BYTES_EACH, PER_MESSAGE)
            found += [socket.socket(fileno=number) for number in numbers]
            if not said or len(found) >= count:
                break
            asker.sendall(_NUMBER.pack(len(found)))
