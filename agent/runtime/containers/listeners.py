"""Reads the listening TCP sockets of containers with sock_diag(7).

`/proc/net/tcp` lacks their options, and takes 30 ms because it walks through all connections of the
machine.
"""

import contextlib
import socket
import struct
import sys
from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from agent.runtime.containers.network_namespaces import within
from agent.runtime.containers.own_sockets import OwnSockets

EPHEMERAL: Final = 32_768
"""The start of the ephemeral ports, which the kernel assigns at random: no client knows them."""
PORTS_MAX: Final = 32
"""If one container has more ports, the highest are ignored."""
ANSWER_SECONDS: Final = 1.0
_SOCK_DIAG: Final = 4
_HEADER: Final = struct.Struct("=IHHII")
_DONE, _ERROR, _BY_FAMILY, _DUMP = 3, 2, 20, 0x301
_LISTEN: Final = 1 << 10
_LOOPBACK_6: Final = b"\0" * 15 + b"\1"
_MAPPED: Final = b"\0" * 10 + b"\xff\xff"
_ATTRIBUTE: Final = struct.Struct("=HH")
_ATTRIBUTES_AT, _V6ONLY = 72, 11


class Listener(NamedTuple):
    """A listening socket."""

    inode: int
    port: int
    address: bytes
    """4 or 16 bytes; all zero for any address."""
    is_only_ipv6: bool


class Sockets:
    """Reads the sockets of each container's network; keeps a netlink socket there until
    `forget`."""

    def __init__(self) -> None:
        self._by: dict[str, socket.socket] = {}
        self._own = OwnSockets()

    def listening(self, pid: int, container: str) -> tuple[int, ...]:
        """The open ports that were not assigned at random."""
        return tuple(sorted({*ports_in(self._answer(pid, container))}))[:PORTS_MAX]

    def sees(self, container: str) -> bool:
        """Whether the sockets of the container could be read at the last check."""
        return container in self._by

    def all_listening(self, pid: int, container: str) -> frozenset[int]:
        """The TCP ports at which others can reach the network of a container."""
        return frozenset(one.port for one in self.listeners(pid, container))

    def own_listening(self, pid: int, container: str, ports: Collection[int]) -> frozenset[int]:
        """Those of the *ports* at which a process of the container listens."""
        found = (one for one in self.listeners(pid, container) if one.port in ports)
        return self._own.ports(container, {one.inode: one.port for one in found})

    def listeners(self, pid: int, container: str) -> Iterable[Listener]:
        """The sockets in the network of a container that are not on loopback."""
        return listeners_in(self._answer(pid, container))

    def _answer(self, pid: int, container: str) -> bytes:
        """The listening sockets in the network of the container whose first process is *pid*.
        Empty if *pid* is not a process of it, because the engine has its own PID namespace."""
        with contextlib.suppress(OSError):
            if container not in self._by:
                self._by[container] = within(pid, container, _socket)
            asked = self._by[container]
            return b"".join((*_ask(asked, socket.AF_INET), *_ask(asked, socket.AF_INET6)))
        self.forget(container)
        return b""

    def forget(self, container: str) -> None:
        """Close the netlink socket of an ended container."""
        self._own.forget(container)
        if (known := self._by.pop(container, None)) is not None:
            known.close()


def _socket() -> socket.socket:
    """Open a netlink socket in the namespace of this thread."""
    made = socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _SOCK_DIAG)
    made.settimeout(ANSWER_SECONDS)
    return made


def _ask(asked: socket.socket, family: int) -> Iterator[bytes]:
    body = struct.pack("=BBBBI", family, socket.IPPROTO_TCP, 0, 0, _LISTEN) + bytes(48)
    asked.send(_HEADER.pack(_HEADER.size + len(body), _BY_FAMILY, _DUMP, 1, 0) + body)
    is_over = False
    while not is_over:
        data = asked.recv(65_536)
        yield data
        is_over = _ends(data)


def _messages(data: bytes) -> Iterator[tuple[int, bytes]]:
    """The type and the body of each message."""
    at = 0
    while at + _HEADER.size <= len(data):
        size, kind, *_ = _HEADER.unpack_from(data, at)
        yield kind, data[at + _HEADER.size : at + size]
        at += max(_HEADER.size, (size + 3) & ~3)


def _ends(data: bytes) -> bool:
    return not data or any(kind in {_DONE, _ERROR} for kind, _ in _messages(data))


def ports_in(data: bytes) -> Iterator[int]:
    """The ports of an answer that others can reach and that were not assigned at random."""
    return (one.port for one in listeners_in(data) if one.port < EPHEMERAL)


def listeners_in(data: bytes) -> Iterator[Listener]:
    """The sockets of an answer that are not on loopback."""
    for kind, body in _messages(data):
        if kind != _BY_FAMILY:
            continue
        port = int.from_bytes(body[4:6], "big")
        address = body[8:12] if body[0] == socket.AF_INET else body[8:24]
        address = address.removeprefix(_MAPPED)
        is_own = address == _LOOPBACK_6 or (len(address) == 4 and address[0] == 127)
        if not is_own:
            is_ipv6 = len(address) == 16 and (any(address) or _is_only_ipv6(body))
            yield Listener(int.from_bytes(body[68:72], sys.byteorder), port, address, is_ipv6)


def _is_only_ipv6(body: bytes) -> bool:
    """Whether the socket has the option IPV6_V6ONLY, by the attributes at the end of a message."""
    at = _ATTRIBUTES_AT
    while at + _ATTRIBUTE.size < len(body):
        size, kind = _ATTRIBUTE.unpack_from(body, at)
        if kind == _V6ONLY:
            return bool(body[at + _ATTRIBUTE.size])
        at += max(_ATTRIBUTE.size, (size + 3) & ~3)
    return False
