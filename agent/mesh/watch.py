"""Observes the machine's network through the kernel's netlink sockets."""

import asyncio
import contextlib
import socket
import struct
import sys
from collections.abc import Callable, Collection
from enum import Flag, auto
from typing import Final

from orb.clock import Clock

SETTLE_SECONDS: Final = 0.1
"""Changes come in bursts: an engine that starts a container makes a dozen."""
BYTES_MAX: Final = 65_536
"""The largest message."""

_ROUTE, _NETFILTER = 0, 12
"""Netlink families, from Linux' `netlink.h`."""
_LINKS, _ADDRESSES, _SETTINGS, _FIREWALL = 0x1, 0x10, 0x800000, 0x40
"""Netlink groups. Routes are left out: a router changes thousands an hour."""
_FAMILIES: Final = ((_ROUTE, _LINKS | _ADDRESSES | _SETTINGS), (_NETFILTER, _FIREWALL))
_WRITER: Final = slice(12, 16)
"""The part of a message that holds the process that made the change."""
_OTHERS: Final = (b"DOCKER-USER", b"DOCKER-ISOLATION", b"firewalld")
"""The chain with our rule for the engine, those that must follow it, and the table of firewalld."""
_HEAD: Final = struct.Struct("=IHH8xB3xHH")
"""A question: its length, kind and flags, the address family, and the length and kind of a name."""
_TABLE, _GET_TABLE, _REQUEST, _NAME = 0xA00, 0xA01, 1, 1
"""From Linux' `nf_tables.h` and `netlink.h`."""
_KIND: Final = slice(4, 6)
_NEW_SETTING: Final = (80).to_bytes(2, sys.byteorder)
"""`RTM_NEWNETCONF` of Linux' `rtnetlink.h`."""
_CARD, _ALL_CARDS = slice(24, 28), b"\xff" * 4
"""The part of such a message that holds the interface, and `NETCONFA_IFINDEX_ALL`."""


def has_table(table: str) -> bool:
    """Whether the kernel has this firewall table, as far as the agent may know. It does not use
    `nft`, which may be missing."""
    name = table.encode() + b"\0"
    head = _HEAD.pack(
        _HEAD.size + len(name), _GET_TABLE, _REQUEST, socket.AF_INET, 4 + len(name), _NAME
    )
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETFILTER) as kernel:
            kernel.send(head + name)  # the kernel answers during this call
            answer = kernel.recv(BYTES_MAX, socket.MSG_DONTWAIT)
    except OSError:
        return False
    return int.from_bytes(answer[_KIND], sys.byteorder) == _TABLE


class Changed(Flag):
    """What may have changed."""

    NOTHING = 0
    CARDS = auto()
    """A network interface, its IPv4 address or its settings were added, removed or changed."""
    SETTINGS = auto()
    """An IPv4 setting of the whole machine, such as `ip_forward`."""
    TABLE = auto()
    """The firewall table of the cluster."""
    ENGINE = auto()
    """The rules that precede those of the Docker Engine, or those of firewalld."""


Judge = Callable[[bytes], Changed]
"""Returns what a message of the kernel says has changed."""


class Watch:
    """Receives the kernel's messages about interfaces and the firewall table *table*. Changes of
    the table by *own* processes do not count."""

    def __init__(self, table: str, clock: Clock, own: Collection[int] = ()) -> None:
        self._table = table.encode()
        self._own = own
        self._writers: set[int] = set()
        """Processes that have changed the table."""
        self._clock = clock
        self._sockets: dict[socket.socket, Judge] = {}
        self._changed = Changed.NOTHING
        self._woken = asyncio.Event()

    def start(self) -> None:
        """Start listening. Without the permission, `wait` returns only after its time limit."""
        loop = asyncio.get_running_loop()
        judges = (self._cards_changed, self._firewall_changed)
        for (family, groups), judge in zip(_FAMILIES, judges, strict=True):
            with contextlib.suppress(OSError):
                heard = socket.socket(
                    socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, family
                )
                heard.bind((0, groups))
                self._sockets[heard] = judge
                loop.add_reader(heard, self._read, heard)

    @property
    def hears_all(self) -> bool:
        """Whether the kernel tells of all changes."""
        return len(self._sockets) == len(_FAMILIES)

    def stop(self) -> None:
        """Stop listening."""
        for heard in self._sockets:
            asyncio.get_running_loop().remove_reader(heard)
            heard.close()
        self._sockets.clear()

    async def wait(self, seconds: float) -> None:
        """Return soon after a change, or after *seconds* without one."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._woken.wait()
            await self._clock.sleep(SETTLE_SECONDS)

    def forget(self) -> Changed:
        """Ignore all changes until now."""
        changed = self._changed | self._by_others()
        self._changed = Changed.NOTHING
        self._writers.clear()
        self._woken.clear()
        return changed

    def forget_own(self) -> None:
        """Ignore all changes until now, but not what others did to the table: later checks compare
        interfaces and chains, and would never find that a rule is missing. Settings stay too: they
        may have changed after they were checked."""
        kept = self._by_others() | (self._changed & Changed.SETTINGS)
        self.forget()
        self._note(kept)

    def _by_others(self) -> Changed:
        for heard in self._sockets:
            self._read(heard)
        return Changed.TABLE if self._writers.difference(self._own) else Changed.NOTHING

    def _read(self, heard: socket.socket) -> None:
        judge = self._sockets[heard]
        with contextlib.suppress(BlockingIOError):
            while True:
                try:
                    self._note(judge(heard.recv(BYTES_MAX)))
                except BlockingIOError:
                    raise
                except OSError:  # the kernel's buffer has overflowed
                    self._note(Changed.CARDS | Changed.TABLE | Changed.ENGINE)

    def _note(self, changed: Changed) -> None:
        if changed:
            self._changed |= changed
            self._woken.set()

    def _cards_changed(self, message: bytes) -> Changed:
        is_for_all = message[_KIND] == _NEW_SETTING and message[_CARD] == _ALL_CARDS
        return Changed.SETTINGS if is_for_all else Changed.CARDS

    def _firewall_changed(self, message: bytes) -> Changed:
        if self._table in message:
            self._writers.add(int.from_bytes(message[_WRITER], sys.byteorder))
            self._woken.set()
        return Changed.ENGINE if any(name in message for name in _OTHERS) else Changed.NOTHING
