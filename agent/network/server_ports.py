"""Keeps the proxy off the ports of a server on this machine, also while that does not run.

A service may publish 7400, or a range that contains it. If the proxy took the port after a reboot
or during an upgrade, the server could not start, and without servers nobody can remove the service.
"""

import asyncio
import contextlib
import socket
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from agent.network.parts import Place
from orb.clock import Clock
from orb.config_kinds import CLIENT_PORT, PEER_PORT, Address

WHY: Final = "a server of the cluster needs it: publish another one"
LOOK_UP_SECONDS: Final = 30.0
"""How often the names of servers are looked up."""


class ServerPorts:
    """The places of the *servers* in the agent's configuration."""

    def __init__(self, servers: Sequence[Address] = ()) -> None:
        self._places = {server: _places(server, socket.AI_NUMERICHOST) for server in servers}

    def refused(self, wanted: Iterable[Place]) -> Mapping[Place, str]:
        """The *wanted* places that belong to a server, with the reason."""
        theirs = frozenset[Place]().union(*self._places.values())
        return {place: WHY for place in wanted if place in theirs}

    async def run(self, clock: Clock) -> None:
        """Look up the servers that have names, until cancelled."""
        named = [server for server in self._places if not _places(server, socket.AI_NUMERICHOST)]
        while True:
            for server in named:
                found = await asyncio.to_thread(_places, server, 0)
                self._places[server] = found or self._places[server]
            await clock.sleep(LOOK_UP_SECONDS)


def _places(server: Address, flags: int) -> frozenset[Place]:
    """Agents are not told the port for other servers: it is known only if the ports are usual."""
    ports = (server.port, PEER_PORT) if server.port == CLIENT_PORT else (server.port,)
    with contextlib.suppress(OSError, UnicodeError):
        found = socket.getaddrinfo(server.host, None, type=socket.SOCK_STREAM, flags=flags)
        return frozenset(Place(str(one[4][0]), port) for one in found for port in ports)
    return frozenset()
