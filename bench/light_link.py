"""One gRPC call on a TLS socket, for a small part of the CPU time that a gRPC channel needs.

Two cores cannot run thousands of channels beside the servers. This has only as much of HTTP/2 as
the session of an agent uses, with the same pings.
"""

import asyncio
import socket
import ssl
import struct
from collections.abc import Callable
from enum import IntEnum
from typing import Final

from agent.link import KEEPALIVE_ANSWER_MS, KEEPALIVE_EVERY_MS, LEADER_KEY, LinkBroken
from orb.tls import SERVER_DNS_NAME


class Frame(IntEnum):
    DATA = 0
    HEADERS = 1
    RESET = 3
    SETTINGS = 4
    PING = 6
    GO_AWAY = 7
    WINDOW = 8


ACK = END_STREAM = 1
END_HEADERS: Final = 4
INITIAL_WINDOW: Final = 4
"""The number of that setting."""
WINDOW_BYTES: Final = 2**30
"""More than a node receives in a run, so the window is never renewed."""
FRAME_BYTES_MAX: Final = 16_384
_HEAD: Final = struct.Struct("!IBI")
"""The length with the type, the flags, and the stream."""
_PREFIX: Final = struct.Struct("!xI")
_REQUEST: Final = {
    b":method": b"POST",
    b":scheme": b"https",
    b":path": b"/orb.v1.Agents/Session",
    b":authority": SERVER_DNS_NAME.encode(),
    b"te": b"trailers",
    b"content-type": b"application/grpc",
}


def frame(kind: Frame, body: bytes = b"", flags: int = 0, stream: int = 0) -> bytes:
    return _HEAD.pack(len(body) << 8 | kind, flags, stream) + body


def opening() -> bytes:
    fields = (b"\0%c%b%c%b" % (len(key), key, len(text), text) for key, text in _REQUEST.items())
    return (
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        + frame(Frame.SETTINGS, struct.pack("!HI", INITIAL_WINDOW, WINDOW_BYTES))
        + frame(Frame.WINDOW, struct.pack("!I", WINDOW_BYTES))
        + frame(Frame.HEADERS, b"".join(fields), END_HEADERS, 1)
    )


class LightLink:
    """A session with a server on loopback. `over` gets the reason for its end."""

    def __init__(self, address: str, tls: ssl.SSLContext, take: Callable[[bytes], None]) -> None:
        self._loop, self._take = asyncio.get_running_loop(), take
        self.over: asyncio.Future[LinkBroken] = self._loop.create_future()
        self.has_tried = asyncio.Event()
        """Set when the handshake is over."""
        host, _, port = address.rpartition(":")
        try:
            plain = socket.create_connection((host, int(port)), timeout=1)
        except OSError as error:
            raise LinkBroken(str(error), refused=isinstance(error, ConnectionError)) from error
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        plain.settimeout(0)
        self._socket = tls.wrap_socket(
            plain, server_hostname=SERVER_DNS_NAME, do_handshake_on_connect=False
        )
        self._out, self._in, self._data = bytearray(opening()), bytearray(), bytearray()
        self._has_tls = self._has_settings = False
        self._heard_at, self._pinged_at = self._loop.time(), 0.0
        self._shake_hands()

    def is_connected(self) -> bool:
        return self._has_settings

    def fall_back(self) -> bool:
        return False

    def send(self, message: bytes) -> None:
        """Queue a message for the next `flush`."""
        data = _PREFIX.pack(len(message)) + message
        for at in range(0, len(data), FRAME_BYTES_MAX):
            self._out += frame(Frame.DATA, data[at : at + FRAME_BYTES_MAX], stream=1)

    def keep_alive(self, now: float) -> None:
        """Call it once a second."""
        if self._pinged_at and now - self._pinged_at > KEEPALIVE_ANSWER_MS / 1000:
            self._read()  # this process may be the one that is late
            if self._pinged_at:
                self._end("no answer to a ping")
        elif not self._pinged_at and round(now - self._heard_at) >= KEEPALIVE_EVERY_MS / 1000:
            self._out += frame(Frame.PING, bytes(8))
            self._pinged_at = now

    def flush(self) -> None:
        try:
            while self._out and self._has_tls:
                del self._out[: self._socket.send(self._out)]
        except ssl.SSLWantWriteError:
            pass
        except OSError as error:
            self._end(str(error))

    async def close(self) -> None:
        self._end("closed")
        self._socket.close()

    def _end(self, why: str, leader: str = "") -> None:
        if not self.over.done():
            self._loop.remove_reader(self._socket)
            self.has_tried.set()
            self.over.set_result(LinkBroken(why, leader=leader))

    def _shake_hands(self) -> None:
        try:
            self._socket.do_handshake()
        except ssl.SSLWantReadError:
            self._loop.add_reader(self._socket, self._shake_hands)
        except OSError as error:
            self._end(str(error))
        else:
            self._has_tls = True
            self.has_tried.set()
            self._loop.add_reader(self._socket, self._read)
            self.flush()

    def _read(self) -> None:
        try:
            while data := self._socket.recv(FRAME_BYTES_MAX):
                self._in += data
                self._take_frames()
            self._end("the server has closed the connection")
        except ssl.SSLWantReadError:
            self.flush()
        except OSError as error:
            self._end(str(error))

    def _take_frames(self) -> None:
        self._heard_at = self._loop.time()
        while len(self._in) >= _HEAD.size:
            first, flags, _ = _HEAD.unpack_from(self._in)
            if len(self._in) < (end := _HEAD.size + (first >> 8)):
                return
            body = bytes(self._in[_HEAD.size : end])
            del self._in[:end]
            self._take_frame(first & 0xFF, flags, body)

    def _take_frame(self, kind: int, flags: int, body: bytes) -> None:
        match kind:
            case Frame.DATA:
                self._take_data(body)
            case Frame.PING if flags & ACK:
                self._pinged_at = 0.0
            case Frame.PING:
                self._out += frame(Frame.PING, body, ACK)
            case Frame.SETTINGS if not flags & ACK:
                self._has_settings = True
                self._out += frame(Frame.SETTINGS, flags=ACK)
            case Frame.HEADERS if flags & END_STREAM:  # gRPC does not compress this field
                rest = body.partition(LEADER_KEY.encode())[2] or b"\0"
                self._end("the server has ended the call", rest[1 : 1 + rest[0]].decode())
            case Frame.RESET | Frame.GO_AWAY:
                self._end("the server has reset the call")
            case _:
                pass

    def _take_data(self, body: bytes) -> None:
        data = self._data
        data += body
        while len(data) >= _PREFIX.size:
            if len(data) < (end := _PREFIX.size + _PREFIX.unpack_from(data)[0]):
                return
            self._take(bytes(data[_PREFIX.size : end]))
            del data[:end]
