"""Checks by ICMP echo which other machines answer through the container network.

The requests are as large as packets of containers can be. So an answer also shows that large
packets pass, and that the firewalls between the machines let the tunnel through.
"""

import asyncio
import contextlib
import os
import socket
import struct
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Final

from agent.mesh.commands import MeshFailure
from orb.clock import Clock
from orb.concurrency import run_until_set

ASK_SECONDS: Final = 2.0
"""The interval between two requests to a peer."""
NEW_SECONDS: Final = 0.5
"""The interval while the state of a peer is unknown."""
ASKED_A_SECOND_MAX: Final = 200
"""Requests per second to all peers; with more peers, each gets fewer."""
BURST_MAX: Final = 32
"""Requests without a pause. Queues on the way would drop the same end of each longer burst."""
BURST_PAUSE_SECONDS: Final = 0.02
BUFFER_BYTES: Final = 16 << 20
"""The limit of each buffer of the socket. The usual one holds about 90 packets, and a request to a
machine that is off may stay there for 3 s."""
MISSED_MAX: Final = 4
"""A peer that misses more answers in a row is silent."""
PACKET_BYTES_MAX: Final = 65_535

_IP_BYTES: Final = 20
_HEADER: Final = struct.Struct("!BBHHH")
"""The ICMP header: type, code, checksum, identifier, sequence number."""
_ECHO, _REPLY = 8, 0
_RAW, _ICMP_FILTER = 255, 1
"""Constants of Linux' `socket.h` and `icmp.h`."""
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE = 32, 33
"""Constants of Linux' `socket.h`: buffer sizes beyond the limits of the machine."""
_IP_MTU_DISCOVER, _DO = 10, 2
"""Constants of Linux' `in.h`: packets are not fragmented on the way."""


@dataclass(slots=True)
class _Peer:
    answers: bool | None = None
    """Whether it answers; None: not known yet."""
    missed: int = 0
    """Requests since its last answer."""


class Reach:
    """Sends requests to peers while it runs."""

    def __init__(self, clock: Clock, changed: Callable[[], None]) -> None:
        """*changed* is called when peers have started or stopped answering."""
        self._clock = clock
        self._changed = changed
        self._has_news = self._is_asking = False
        self._source = ""
        self._question = b""
        self._peers: dict[IPv4Address, _Peer] = {}
        self._is_new = asyncio.Event()
        self._asker = int.from_bytes(os.urandom(2), "big")

    def ask(self, source: IPv4Address, peers: Iterable[IPv4Address], mtu: int) -> None:
        """Set the peers, the packet size *mtu* in bytes, and the *source* address."""
        known, before = self._peers, self._source
        self._source, self._question = str(source), question(self._asker, mtu)
        self._peers = {each: known.get(each) or _Peer() for each in peers}
        if self._source != before or self._peers.keys() - known.keys():
            self._is_new.set()

    def answers(self, peer: IPv4Address) -> bool | None:
        """Whether the peer answers; None: not known yet."""
        known = self._peers.get(peer)
        return None if known is None else known.answers

    async def run(self) -> None:
        """Send requests until cancelled. Raises MeshFailure if this machine does not permit it."""
        loop = asyncio.get_running_loop()
        while True:
            if not self._source:
                await self._is_new.wait()
            source = self._source
            try:
                link = _socket(source)
            except OSError as error:
                raise MeshFailure(f"this machine cannot ping other nodes: {error}") from error
            loop.add_reader(link, self._read, link)
            try:
                while source == self._source:
                    await self._ask_all(link)
            finally:
                loop.remove_reader(link)
                link.close()

    async def _ask_all(self, link: socket.socket) -> None:
        """Send one request to each peer, and more to new ones until their state is known."""
        self._is_new.clear()
        asked, rest = list(self._peers.items()), ASK_SECONDS
        if not asked:
            await self._is_new.wait()
        while asked:
            self._is_new.clear()
            await self._ask_in_bursts(link, asked)
            pause = max(NEW_SECONDS, len(asked) / ASKED_A_SECOND_MAX)
            await run_until_set(self._is_new, self._clock.sleep(pause))
            rest -= pause
            asked = [one for one in self._peers.items() if one[1].answers is None]
        if self._peers and rest > 0:
            await run_until_set(self._is_new, self._clock.sleep(rest))

    async def _ask_in_bursts(
        self, link: socket.socket, asked: Sequence[tuple[IPv4Address, _Peer]]
    ) -> None:
        self._is_asking = True
        for count, (address, peer) in enumerate(asked):
            if count and count % BURST_MAX == 0:
                await self._clock.sleep(BURST_PAUSE_SECONDS)
            self._ask(link, address, peer)
        self._is_asking = False
        self._report()

    def _report(self) -> None:
        """Report all changes at once: each report leads to work for every peer."""
        if self._has_news and not self._is_asking:
            self._has_news = False
            self._changed()

    def _ask(self, link: socket.socket, address: IPv4Address, peer: _Peer) -> None:
        peer.missed += 1
        if peer.missed > MISSED_MAX and peer.answers is not False:
            peer.answers, self._has_news = False, True
        with contextlib.suppress(OSError):  # without a route the request counts as missed
            link.sendto(self._question, (str(address), 0))

    def _read(self, link: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                packet, (sender, _) = link.recvfrom(PACKET_BYTES_MAX)
                peer = self._peers.get(IPv4Address(sender))
                if peer is not None and is_answer(packet, self._asker):
                    peer.missed = 0
                    if not peer.answers:
                        peer.answers = self._has_news = True
        self._report()


def question(asker: int, mtu: int) -> bytes:
    """An ICMP echo request that fills a packet of *mtu* bytes."""
    data = bytes(max(0, mtu - _IP_BYTES - _HEADER.size))
    total = (_ECHO << 8) + asker  # all other words are 0
    folded = (total & 0xFFFF) + (total >> 16)
    return _HEADER.pack(_ECHO, 0, ~folded & 0xFFFF, asker, 0) + data


def is_answer(packet: bytes, asker: int) -> bool:
    """Whether an IP packet is an answer to a request of *asker*."""
    start = (packet[0] & 0xF) * 4
    if len(packet) < start + _HEADER.size:
        return False
    kind, _, _, identity, _ = _HEADER.unpack_from(packet, start)
    return bool(kind == _REPLY and identity == asker)


def _socket(source: str) -> socket.socket:
    link = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
    try:
        link.setblocking(False)  # noqa: FBT003 - as the standard library has it
        link.setsockopt(_RAW, _ICMP_FILTER, struct.pack("I", ~(1 << _REPLY) & 0xFFFFFFFF))
        link.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _DO)
        for option in (socket.SO_SNDBUF, socket.SO_RCVBUF, _SO_SNDBUFFORCE, _SO_RCVBUFFORCE):
            with contextlib.suppress(PermissionError):  # as in a user namespace
                link.setsockopt(socket.SOL_SOCKET, option, BUFFER_BYTES)
        link.bind((source, 0))
    except OSError:
        link.close()
        raise
    return link
