"""The framing between servers: a greeting, then messages with a length prefix."""

import asyncio
import contextlib
import socket
import struct
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from msgspec import structs

from controlplane.raft.messages import Hello, Known, Sent, decode, decode_hello, encode
from controlplane.raft.settings import MESSAGE_BYTES_MAX
from orb.tls import common_name, end_of_peer

if TYPE_CHECKING:
    import ssl

    from orb.ids import Millis

GREETING: Final = b"ORB-PEER-1\n"
"""The first bytes of a connection; the number is the version of framing and messages. A Hello
follows, framed like all messages."""

HELLO_BYTES_MAX: Final = 512
"""A longer Hello closes the connection."""

MESSAGE_WITHIN_S: Final = 10.0
"""The timeout for the rest of a message or greeting, in seconds; then the connection is closed."""

PART_BYTES: Final = 128 * 1024
"""A long message gets that time for each part of this size."""

PROBES_MAX: Final = 5
"""Unanswered probes, one each second, after which a probed connection is closed."""

_LENGTH: Final = struct.Struct("<I")


def frame(payload: bytes) -> bytes:
    """*payload* with its length prefix."""
    return _LENGTH.pack(len(payload)) + payload


class Inbound(asyncio.Protocol):
    """A connection on which an authenticated server sends to us; we never answer on it."""

    def __init__(
        self,
        admit: Callable[[str, Inbound], bool],
        greeted: Callable[[str, Hello | Known], None],
        receive: Callable[[str, str, Sent], None],
        gone: Callable[[Inbound], None],
        within_s: float = MESSAGE_WITHIN_S,
    ) -> None:
        self._within_s = within_s
        self._admit = admit
        self._greeted = greeted
        self._receive = receive
        self._gone = gone
        self._peer = ""
        self._transport: asyncio.Transport | None = None
        self._buffer = bytearray()
        self._begun = False
        self.hello: Hello | None = None
        """The greeting of the other server; None before it."""
        self._limit: asyncio.TimerHandle | None = None
        self.arriving: Callable[[str], None] = lambda _peer: None
        """Called when bytes have arrived that complete no message."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """After the TLS handshake, check the certificate before reading any data."""
        if not isinstance(transport, asyncio.Transport):
            transport.close()
            return
        self._transport = transport
        connection: ssl.SSLObject | None = transport.get_extra_info("ssl_object")
        name = common_name(connection) if connection is not None else ""
        kind, _, self._peer = name.partition(":")
        if kind != "server" or not self._admit(self._peer, self):
            self.close()
            return
        self._wait_for_rest()

    def data_received(self, data: bytes) -> None:
        """Split the stream into messages; closes the connection after an invalid one."""
        if self._transport is None or self._transport.is_closing():
            return
        parts = len(self._buffer) // PART_BYTES
        self._buffer += data
        try:
            complete = self._read_messages()
        except ValueError:
            self.close()
            return
        if not complete and self.hello is not None:
            self.arriving(self._peer)
        if (complete or len(self._buffer) // PART_BYTES > parts) and self._limit is not None:
            self._limit.cancel()
            self._limit = None
        if self._buffer or self.hello is None:
            self._wait_for_rest()

    def _read_messages(self) -> bool:
        """Pass on every complete message; returns whether there was one."""
        buffer, at = self._buffer, 0
        if not self._begun:
            if not GREETING.startswith(bytes(buffer[: len(GREETING)])):
                raise ValueError("no greeting")
            if len(buffer) < len(GREETING):
                return False
            self._begun = True
            at = len(GREETING)
        while at + _LENGTH.size <= len(buffer):
            (length,) = _LENGTH.unpack_from(buffer, at)
            if length > (MESSAGE_BYTES_MAX if self.hello else HELLO_BYTES_MAX):
                raise ValueError("too long")
            end = at + _LENGTH.size + length
            if end > len(buffer):
                break
            self._take(bytes(buffer[at + _LENGTH.size : end]))
            at = end
        del buffer[:at]
        return at > 0

    def _take(self, payload: bytes) -> None:
        if self.hello is None:
            self.hello = decode_hello(payload)
            self._greeted(self._peer, self.hello)
            return
        message = decode(payload)
        if isinstance(message, Known):
            self._greeted(self._peer, message)
        else:
            self._receive(self._peer, self.hello.identity, message)

    def _wait_for_rest(self) -> None:
        if self._limit is None:
            loop = asyncio.get_running_loop()
            self._limit = loop.call_later(self._within_s, self.close)

    def probe(self) -> None:
        """Let the kernel close this connection if its machine is gone. Nothing else is sent on it,
        so it would outlast a power failure there."""
        raw = None if self._transport is None else self._transport.get_extra_info("socket")
        if raw is not None:
            with contextlib.suppress(OSError):  # it is closed already
                raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
                raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
                raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, PROBES_MAX)
                raw.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)

    def close(self) -> None:
        """End this connection now."""
        if self._transport is not None:
            self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's signature
        """The connection is gone, whoever ended it."""
        if self._limit is not None:
            self._limit.cancel()
        # The callbacks may refer to this object, which then stays until the garbage is collected.
        self._transport = None
        self._buffer.clear()
        self._gone(self)


def _fitting(hello: Hello) -> bytes:
    """The greeting; leaves out fields for newer servers if it would be too long for others."""
    payload = encode(hello)
    if len(payload) > HELLO_BYTES_MAX:
        payload = encode(structs.replace(hello, client="", dialled=""))
    return payload


class Outbound(asyncio.Protocol):
    """A connection on which we send to one server, whose certificate must have its name."""

    def __init__(self, peer: str, hello: Hello) -> None:
        self._peer = peer
        self._hello = hello
        self.transport: asyncio.Transport | None = None
        self.refusal = ""
        """Why this is not the intended server; empty if it is."""
        self.certificate_ends: Millis | None = None
        """When the certificate of the other server expires."""
        self.closed = asyncio.get_running_loop().create_future()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """After the TLS handshake, check that this is the intended server."""
        if not isinstance(transport, asyncio.Transport):
            transport.close()
            return
        connection: ssl.SSLObject | None = transport.get_extra_info("ssl_object")
        name = "" if connection is None else common_name(connection)
        self.certificate_ends = None if connection is None else end_of_peer(connection)
        if name != f"server:{self._peer}":
            self.refusal = f"the server there has the certificate of {name}"
            transport.abort()
            return
        transport.write(GREETING + frame(_fitting(self._hello)))
        self.transport = transport

    def data_received(self, data: bytes) -> None:  # noqa: ARG002 - asyncio's signature
        """Close the connection: no answers are allowed here."""
        if self.transport is not None:
            self.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's signature
        """The connection is gone."""
        self.transport = None
        if not self.closed.done():
            self.closed.set_result(None)
