"""Logs clients that connect and disconnect without a call: they may lack a valid certificate.

gRPC does not report whom it has refused. So the system's connection table is read while a
connection starts. An address that is gone a little later without a call is logged once. This is
no warning, because orbctl connects to all servers and may call only one of them.
"""

import ipaddress
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from time import thread_time
from typing import Final

from orb.clock import Clock
from orb.logs import Logger

TABLES: Final = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
TABLE_BYTES_MAX: Final = 256 * 1024
"""How much of a table is read: some 1,700 connections. With more, some addresses may be missed."""
LOOK_AT_MOST_EVERY_S: Final = 0.2
"""The minimum time between two reads of the tables, in seconds."""
PAUSE_PER_CONNECTION_S: Final = 0.01
"""The same for each connection found. A read holds up handshakes, and all agents connect to a new
leader at once."""
PAUSE_PER_READ: Final = 50
"""The same as a multiple of the CPU time of a read. A follower has few connections, but those of
all agents that it has sent to the leader stay in the tables for a minute."""
WAIT_S: Final = 0.5
"""How long a client may take to make a call, in seconds; also the interval of the checks."""
CALLERS_MAX: Final = 20_000
"""Addresses that are remembered; at the limit, all are dropped."""
NAMED_MAX: Final = 5
"""Addresses in one log line; the rest are counted."""
_ESTABLISHED: Final = "01"

log = Logger("server")


class RejectedConnections:
    """Detects clients that connect to *port* without making a call."""

    def __init__(
        self, port: int, clock: Clock, look: Callable[[int], Iterator[str]] | None = None
    ) -> None:
        self._port = port
        self._clock = clock
        self._look = look or connected
        self._looked_s = -LOOK_AT_MOST_EVERY_S
        self._pause_s = LOOK_AT_MOST_EVERY_S
        self._since: dict[str, float] = {}
        """When each address without a call was first seen."""
        self._known: dict[str, None] = {}
        """Addresses that made a call or were logged."""

    def connection_started(self) -> None:
        """Note new connections. gRPC calls this at each handshake, on a thread of its own."""
        now = self._clock.monotonic()
        if now - self._looked_s >= self._pause_s:
            self._looked_s = now
            for address in self._connected():
                if address not in self._known and len(self._since) < CALLERS_MAX:
                    self._since.setdefault(address, now)

    def called(self, address: str) -> None:
        """The address made a call, so it was accepted."""
        self._remember(address)
        self._since.pop(address, None)

    async def run(self) -> None:
        """Log refused clients until cancelled."""
        while True:
            await self._clock.sleep(max(WAIT_S, self._pause_s))
            before = self._clock.monotonic() - WAIT_S
            found = [address for address, since in list(self._since.items()) if since <= before]
            if not found:
                continue
            there = set(self._connected())
            gone = [address for address in found if address not in there]
            for address in gone:
                self._since.pop(address, None)
                self._remember(address)
            if gone:
                more = f" and {len(gone) - NAMED_MAX} more" if len(gone) > NAMED_MAX else ""
                log.info(
                    "clients connected without a call: normal for orbctl, but agents and servers "
                    "may lack a valid certificate of this cluster",
                    addresses=", ".join(sorted(gone)[:NAMED_MAX]) + more,
                )

    def _connected(self) -> list[str]:
        began = thread_time()
        found = list(self._look(self._port))
        for_read = PAUSE_PER_READ * (thread_time() - began)
        self._pause_s = max(LOOK_AT_MOST_EVERY_S, PAUSE_PER_CONNECTION_S * len(found), for_read)
        return found

    def _remember(self, address: str) -> None:
        if len(self._known) >= CALLERS_MAX:
            self._known.clear()
        self._known[address] = None


def connected(port: int, tables: tuple[Path, ...] = TABLES) -> Iterator[str]:
    """The addresses with a connection to *port* of this machine."""
    for table in tables:
        try:
            with table.open("rb") as file:
                text = file.read(TABLE_BYTES_MAX).decode("ascii", "replace")
        except OSError:
            continue
        # The kernel can list a connection twice if others change while the table is read.
        rows = (line.split() for line in text.splitlines()[1:])
        ends = dict.fromkeys((one[1], one[2]) for one in rows if one[3:4] == [_ESTABLISHED])
        for local, remote in ends:
            if local.endswith(f":{port:04X}"):
                yield _address(remote.partition(":")[0])


def _address(digits: str) -> str:
    """Decode an address: the kernel writes 32-bit numbers in the byte order of the machine."""
    words = [bytes.fromhex(digits[at : at + 8]) for at in range(0, len(digits), 8)]
    if sys.byteorder == "little":
        words = [word[::-1] for word in words]
    address = ipaddress.ip_address(b"".join(words))
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped:
        address = address.ipv4_mapped
    return str(address)
