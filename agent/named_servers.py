"""Finds out which of the addresses that servers name can be reached from this machine.

Behind a load balancer or NAT they lead nowhere. A session would wait 4 s for each of them, and the
node would be down before it has found a new leader at its configured address. The same holds for
servers whose machines are off.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

from orb.concurrency import run_until_first_ends
from orb.server_names import ServerNames, host_of

PROBE_SECONDS: Final = 4.0
"""The timeout of a probe; a session waits as long for its connection."""
HEAD_START_SECONDS: Final = 1.0
"""How long the search waits for a probe, unless the last one failed. The probe then goes on."""
UNREACHED_MAX: Final = 16
"""Servers that are reported as unreached; the oldest is dropped."""

Probe = Callable[[str], Awaitable[bool]]
"""Whether a `host:port` accepts connections."""


class Prober:
    """Probes without TLS, which would be work for a leader that thousands of agents look for."""

    def __init__(self, names: ServerNames | None = None) -> None:
        self._names = names or ServerNames()

    async def __call__(self, address: str) -> bool:
        """Whether a `host:port` accepts connections."""
        ips, port = await self._names.ips(host_of(address)), address.rpartition(":")[2]
        async with asyncio.TaskGroup() as group:
            attempts = [group.create_task(_accepts(ip, port)) for ip in ips]
            for attempt in asyncio.as_completed(attempts):
                if await attempt:
                    for other in attempts:
                        other.cancel()
                    return True
        return False


async def _accepts(ip: str, port: str) -> bool:
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    with suppress(OSError, ValueError, OverflowError), socket.socket(family) as connection:
        connection.setblocking(False)  # noqa: FBT003 - it takes no keyword
        async with asyncio.timeout(PROBE_SECONDS):
            await asyncio.get_running_loop().sock_connect(connection, (ip, int(port)))
        return True
    return False


class NamedServers:
    """The results of probes. The *configured* addresses need none before an attempt."""

    def __init__(self, configured: Collection[str], probe: Probe) -> None:
        self._configured, self._probe = configured, probe
        self._results: dict[str, bool] = {}
        self._probing: set[str] = set()
        self._unreached: list[str] = []
        self._leader = ""
        """The address that was last named as that of the leader."""
        self._met = ""
        """The same when a leader last refused this agent or kept it waiting, since its last
        session. That may have been at another address, as behind a load balancer or NAT."""

    @property
    def unreached(self) -> list[str]:
        """The addresses at which the last attempt made no connection, except that of a leader that
        was reached in another way."""
        return [one for one in self._unreached if one != self._met]

    def note_leader(self, address: str) -> None:
        """Record the address that a server has named as that of the leader, if any."""
        self._leader = address or self._leader

    def note_no_session(self, address: str, members: Collection[str]) -> None:
        """Record that a server has refused this agent or kept it waiting. That may be the leader,
        unless it is known as another of the *members*."""
        if address == self._leader or address not in members:
            self._met = self._leader

    def note_session(self) -> None:
        """Record that a session has begun."""
        self._leader = self._met = ""

    def note_attempt(self, address: str, *, has_connected: bool) -> None:
        """Record whether a session or a probe has connected to this address."""
        others = [one for one in self._unreached if one != address]
        self._unreached = others if has_connected else [*others, address][-UNREACHED_MAX:]

    async def reachable(self, addresses: Sequence[str], group: asyncio.TaskGroup) -> list[str]:
        """Those that are worth an attempt now. The others are probed in *group*."""
        new = []
        for address in addresses:
            if not self._is_reachable(address) and address not in self._probing:
                self._probing.add(address)
                probe = group.create_task(self._find_out(address))
                if address not in self._results:
                    new.append(probe)
        with suppress(TimeoutError):
            for result in asyncio.as_completed(new, timeout=HEAD_START_SECONDS):
                if await result:
                    break
        return [address for address in addresses if self._is_reachable(address)]

    async def first_to_accept(self, addresses: Sequence[str], seconds: float) -> str:
        """Probe them every HEAD_START_SECONDS until one accepts; empty if none does in time."""
        found: list[str] = []

        async def probe(address: str) -> None:
            if not await self._probe(address):
                await asyncio.Event().wait()
            found.append(address)

        while seconds > 0 and not found:
            pause = min(seconds, HEAD_START_SECONDS)
            await run_until_first_ends(asyncio.sleep(pause), *map(probe, addresses))
            seconds -= pause
        return found[0] if found else ""

    def doubt(self, address: str) -> None:
        """Probe an address again before its next use."""
        self._results.pop(address, None)

    def _is_reachable(self, address: str) -> bool:
        return address in self._configured or self._results.get(address, False)

    async def _find_out(self, address: str) -> bool:
        try:
            found = self._results[address] = await self._probe(address)
        finally:
            self._probing.remove(address)
        return found
