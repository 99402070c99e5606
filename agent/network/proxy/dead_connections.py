"""Aborts the connections of a proxy worker to machines that do not answer.

HAProxy repeats a request whose connection has failed. Newer versions do not repeat one that they
have ended themselves, by `shutdown sessions` or after failed health checks. Its option `tcp-ut` is
no alternative: it also ends uploads that a live service does not read for a while.
"""

import contextlib
import ipaddress
import os
import socket
import struct
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

from agent.network.layout import Place

_SOCK_DIAG: Final = 4
"""The netlink protocol for sockets: see sock_diag(7)."""
_LIST: Final = 20
_DESTROY: Final = 21
_ALL: Final = 0x301
_ACKNOWLEDGED: Final = 0x5
"""Flags of a request: for all matching sockets, or for one with a confirmation."""
_ESTABLISHED: Final = 1 << 1
_HEADER: Final = struct.Struct("=IHH8x")
"""Length, type and flags of a message."""
_REQUEST: Final = struct.Struct("=BB2xI48s")
"""Family, protocol, states and the identity of a socket."""
_SOCKET: Final = struct.Struct("=4x48s16xI")
"""The identity and the inode of a socket."""
_PEER: Final = struct.Struct("!2xH16x16s12x")
"""The port and the address of the other side, in an identity."""
_READ_BYTES: Final = 64 * 1024
ANSWER_SECONDS: Final = 1.0
"""The time limit for an answer of the kernel; then the remaining connections stay."""


def abort(worker: int, places: Collection[Place]) -> frozenset[Place]:
    """Abort the connections of that process to *places*, and return the places that had some. This
    needs root and a kernel with `INET_DIAG_DESTROY`; otherwise nothing happens."""
    done: set[Place] = set()
    with (
        contextlib.suppress(OSError),
        socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _SOCK_DIAG) as kernel,
    ):
        kernel.settimeout(ANSWER_SECONDS)
        files = frozenset(_files_of(worker))
        for family in (socket.AF_INET, socket.AF_INET6):
            for identity, inode in list(_established(kernel, family)):
                if f"socket:[{inode}]" in files and (place := _peer(family, identity)) in places:
                    _send(kernel, _DESTROY, _ACKNOWLEDGED, family, identity)
                    if kernel.recv(_READ_BYTES).startswith(bytes(4), _HEADER.size):  # no error
                        done.add(place)
    return frozenset(done)


def _files_of(pid: int) -> Iterator[str]:
    for path in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            yield os.fspath(path.readlink())


def _established(kernel: socket.socket, family: int) -> Iterator[tuple[bytes, int]]:
    """The identity and the inode of each open connection. No later one has the same identity."""
    _send(kernel, _LIST, _ALL, family, b"")
    while True:
        messages, at = kernel.recv(_READ_BYTES), 0
        while at < len(messages):
            length, kind, _ = _HEADER.unpack_from(messages, at)
            if kind != _LIST:  # the end, or an error
                return
            identity, inode = _SOCKET.unpack_from(messages, at + _HEADER.size)
            yield identity, inode
            at += length + -length % 4


def _send(kernel: socket.socket, kind: int, flags: int, family: int, identity: bytes) -> None:
    request = _REQUEST.pack(family, socket.IPPROTO_TCP, _ESTABLISHED, identity)
    kernel.send(_HEADER.pack(_HEADER.size + len(request), kind, flags) + request)


def _peer(family: int, identity: bytes) -> Place:
    port, address = _PEER.unpack(identity)
    packed = address[:4] if family == socket.AF_INET else address
    return Place(str(ipaddress.ip_address(packed)), port)
