"""Keeps the proxy off the ports of a server on this machine, also while that does not run.

A service may publish 7400, or a range that contains it. If the proxy took the port after a reboot
or during an upgrade, the server could not start, and without servers nobody can remove the service.

An address in `servers` may also be that of a balancer or tunnel, which a service of this node may
provide. So only the usual ports count, and only where a server is installed.
"""

import contextlib
import os
import socket
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Final

from agent.network.parts import Place
from orb.clock import Clock
from orb.config_kinds import CLIENT_PORT, PEER_PORT, Address
from orb.lookups import Lookups

WHY: Final = "a server of the cluster needs it: publish another one"
SERVER_CONFIG: Final = "/etc/orb/server.toml"
LOOK_UP_SECONDS: Final = 30.0
"""How often the names of servers are looked up."""


class ServerPorts:
    """The places of the *servers* in the agent's configuration, while *config* exists."""

    def __init__(self, servers: Sequence[Address] = (), config: str = SERVER_CONFIG) -> None:
        usual = [server for server in servers if server.port == CLIENT_PORT]
        self._places = {server: _places(server, socket.AI_NUMERICHOST) for server in usual}
        self._has_server = partial(os.path.exists, config)

    def refused(self, wanted: Iterable[Place]) -> Mapping[Place, str]:
        """The *wanted* places that belong to a server, with the reason."""
        theirs = frozenset[Place]().union(*self._places.values())
        return {place: WHY for place in wanted if place in theirs and self._has_server()}

    async def run(self, clock: Clock) -> None:
        """Look up the servers that have names, until cancelled."""
        named = [server for server in self._places if not _places(server, socket.AI_NUMERICHOST)]
        lookups = Lookups[frozenset[Place]]()  # a silent DNS server must not delay the agent's end
        while True:
            for server in named if self._has_server() else ():
                with contextlib.suppress(TimeoutError):
                    found = await lookups.result(server, partial(_places, server, 0))
                    self._places[server] = found or self._places[server]
            await clock.sleep(LOOK_UP_SECONDS)


def _places(server: Address, flags: int) -> frozenset[Place]:
    ports = (CLIENT_PORT, PEER_PORT)
    with contextlib.suppress(OSError, UnicodeError):
        found = socket.getaddrinfo(server.host, None, type=socket.SOCK_STREAM, flags=flags)
        return frozenset(Place(str(one[4][0]), port) for one in found for port in ports)
    return frozenset()
