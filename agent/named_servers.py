"""Finds out which of the addresses that servers name can be reached from this machine.

Behind a load balancer or NAT they lead nowhere. A session would wait 4 s for each of them, and the
node would be down before it has found a new leader at its configured address.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

PROBE_SECONDS: Final = 4.0
"""The timeout of a probe; a session waits as long for its connection."""
HEAD_START_SECONDS: Final = 1.0
"""How long the search waits for a probe, unless the last one failed. The probe then goes on."""
NEXT_ADDRESS_SECONDS: Final = 0.25
"""The delay between the addresses of one name, as in gRPC."""

Probe = Callable[[str], Awaitable[bool]]
"""Whether a `host:port` accepts connections."""


async def accepts_connections(address: str) -> bool:
    """Probe without TLS, which would be work for a leader that thousands of agents look for."""
    host, _, port = address.rpartition(":")
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            transport, _ = await asyncio.get_running_loop().create_connection(
                asyncio.Protocol,
                host.strip("[]"),
                int(port),
                happy_eyeballs_delay=NEXT_ADDRESS_SECONDS,
            )
    except (OSError, ValueError):
        return False
    transport.close()
    return True


class NamedServers:
    """The results of probes. The *configured* addresses need none."""

    def __init__(self, configured: Collection[str], probe: Probe) -> None:
        self._configured, self._probe = configured, probe
        self._results: dict[str, bool] = {}
        self._probing: set[str] = set()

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
