"""Tells the leader whether tasks of a silent node still accept connections."""

import asyncio
import socket
import struct
from collections.abc import Awaitable, Callable, Sequence
from ipaddress import ip_address
from typing import Final

from orb.v1 import agent_pb2 as pb
from orb.work import TRIED_ENDPOINTS_MAX

CONNECT_SECONDS: Final = 1.8
"""The timeout of a connection: enough to repeat one lost packet, and over before the next
question."""
_RESET: Final = struct.pack("ii", 1, 0)


async def accepts(address: str, port: int) -> bool:
    """Whether a program listens there. The connection is reset instead of acknowledged, so the
    program does not see it: MariaDB refuses a host after 100 connections without a login."""
    try:
        family = socket.AF_INET6 if ip_address(address).version == 6 else socket.AF_INET
        with socket.socket(family) as connection:
            connection.setblocking(False)  # noqa: FBT003 - it takes no keyword
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            async with asyncio.timeout(CONNECT_SECONDS):
                await asyncio.get_running_loop().sock_connect(connection, (address, port))
    except OSError, ValueError, OverflowError:
        return False
    return True


class Witness:
    """Answers the questions of one session. A question that still waits is replaced by the next."""

    def __init__(self, probe: Callable[[str, int], Awaitable[bool]] = accepts) -> None:
        self._probe = probe
        self._waiting: Sequence[pb.TaskEndpoint] = ()
        self._is_asked = asyncio.Event()
        self._reached: set[tuple[int, str, int]] = set()

    def take(self, question: pb.TryTasks) -> None:
        """Accept a question."""
        self._waiting = question.endpoints[:TRIED_ENDPOINTS_MAX]
        self._is_asked.set()

    def news(self) -> pb.ReachedTasks | None:
        """The tasks that have accepted a connection since the last call, and where, if any."""
        reached, self._reached = sorted(self._reached), set()
        found = [pb.TaskEndpoint(task=task, address=at, port=port) for task, at, port in reached]
        tasks = sorted({one.task for one in found})
        return pb.ReachedTasks(tasks=tasks, endpoints=found) if found else None

    async def run(self) -> None:
        """Try the endpoints of each question, until cancelled."""
        while True:
            await self._is_asked.wait()
            self._is_asked.clear()
            await asyncio.gather(*map(self._try, self._waiting))

    async def _try(self, endpoint: pb.TaskEndpoint) -> None:
        if await self._probe(endpoint.address, endpoint.port):
            self._reached.add((endpoint.task, endpoint.address, endpoint.port))
