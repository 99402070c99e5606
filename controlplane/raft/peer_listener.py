"""The listener for other servers; connections without a verified certificate are limited."""

import asyncio
import socket
import ssl
from collections.abc import Callable, Sequence
from ipaddress import ip_address
from typing import Final

HANDSHAKES_MAX: Final = 64
"""Connections without a verified certificate. A further one closes the oldest: servers need only
milliseconds, so idle connections cannot lock them out. Each costs about 300 KB, because asyncio
allocates a buffer before the first byte."""

HANDSHAKE_WITHIN_S: Final = 5.0
ACCEPT_AGAIN_S: Final = 0.1
"""The pause after a failed accept, such as without free file descriptors."""


async def listen(address: str, backlog: int) -> list[socket.socket]:
    """Sockets that listen at *address* (host:port). Raises OSError if it cannot be bound."""
    host, port = split_address(address)
    if host == "::" and socket.has_dualstack_ipv6():  # with IPv4, like the port for clients
        both = socket.create_server(
            (host, port), family=socket.AF_INET6, backlog=backlog, dualstack_ipv6=True
        )
        both.setblocking(False)  # noqa: FBT003 - it takes no keyword
        return [both]
    # asyncio resolves all addresses of *host*; its own accept loop would have no limit.
    loop = asyncio.get_running_loop()
    bound = await loop.create_server(asyncio.Protocol, host, port, start_serving=False)
    listeners = [one.dup() for one in bound.sockets]
    bound.close()
    for listener in listeners:
        listener.listen(backlog)
    return listeners


def is_loopback(host: str) -> bool:
    """Whether *host* is a loopback address, such as `127.0.1.1` in Debian's /etc/hosts.

    May resolve the name. False for an unknown name.
    """
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:  # UnicodeError: a name with two dots in a row
        return False
    return all(ip_address(str(place[0]).partition("%")[0]).is_loopback for *_, place in found)


def split_address(address: str) -> tuple[str, int]:
    """`host:port` as a pair. Raises ValueError."""
    host, colon, port = address.rpartition(":")
    if not colon or not host or not port.isdigit() or int(port) > 65535:
        raise ValueError(f"{address!r} is not host:port")
    return host.strip("[]"), int(port)


class PeerListener:
    """Accepts connections, and creates a protocol for each with a certificate of this cluster."""

    def __init__(self, context: ssl.SSLContext, make: Callable[[], asyncio.Protocol]) -> None:
        self._context = context
        self._make = make
        self._handshakes: dict[asyncio.Task[None], None] = {}

    async def run(self, listeners: Sequence[socket.socket]) -> None:
        """Accept until cancelled."""
        async with asyncio.TaskGroup() as group:
            for listener in listeners:
                group.create_task(self._accept(listener, group), name="peer port")

    async def _accept(self, listener: socket.socket, group: asyncio.TaskGroup) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                connection, _ = await loop.sock_accept(listener)
            except OSError:
                await asyncio.sleep(ACCEPT_AGAIN_S)
                continue
            if len(self._handshakes) >= HANDSHAKES_MAX:
                oldest = next(iter(self._handshakes))
                del self._handshakes[oldest]
                oldest.cancel()
            task = group.create_task(self._admit(connection), name="handshake")
            self._handshakes[task] = None
            task.add_done_callback(lambda done: self._handshakes.pop(done, None))
            await asyncio.sleep(0)  # lets other work run between two connections

    async def _admit(self, connection: socket.socket) -> None:
        """Complete the TLS handshake before the protocol receives the connection."""
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                self._make,
                connection,
                ssl=self._context,
                ssl_handshake_timeout=HANDSHAKE_WITHIN_S,
            )
        except OSError as error:
            error.__traceback__ = None  # breaks a reference cycle that would keep the buffer alive
