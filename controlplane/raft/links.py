"""The outgoing connection to another server: reconnects, and logs why it fails."""

import asyncio
import contextlib
import random
import socket
import ssl
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import structs

from controlplane.raft.messages import Hello
from controlplane.raft.peer_listener import HANDSHAKE_WITHIN_S, split_address
from controlplane.raft.settings import MESSAGE_BYTES_MAX
from controlplane.raft.wire import Outbound
from orb.clock import SystemClock
from orb.ids import Millis
from orb.logs import Logger
from orb.server_names import ServerNames
from orb.tls import out_of_date

UNSENT_BYTES_MAX: Final = 4 * MESSAGE_BYTES_MAX
"""Unsent bytes for one peer; more messages are dropped, which Raft allows."""

KERNEL_UNSENT_BYTES: Final = 256 * 1024
"""How many of them the kernel holds. It sends these also for a process that is dead or hangs, and
followers start no election while bytes of their leader arrive. Less would slow down a busy leader,
which adds more only once in each turn of its event loop."""

TCP_NOTSENT_LOWAT: Final = 25
"""The option of Linux for that limit. Some builds of Python, such as conda's, lack its name."""

CONNECT_WITHIN_S: Final = 3.0
NEXT_ADDRESS_S: Final = 0.25
"""After this time, the next IP address of a name is tried too: a firewall may drop only IPv6."""

RETRY_FIRST_S: Final = 0.05
RETRY_MAX_S: Final = 1.0
"""The longest pause before reconnecting; it doubles up to this, with jitter."""

UNACKNOWLEDGED_MS: Final = 3_000
"""If a peer acknowledges nothing for this long, its connection is replaced (a silent partition)."""

PROBE_IDLE_S: Final = 15
"""An idle connection is probed this often. Followers send each other nothing until an election,
and a firewall may have forgotten their connection by then."""

EXPLAIN_AFTER_S: Final = 3.0
"""A server that is unreachable for this long is logged; each new cause is logged too."""

log = Logger("peers")


class Link:
    """The outgoing connection to a peer, renewed whenever it breaks."""

    def __init__(
        self,
        peer: str,
        addresses: Sequence[str],
        context: ssl.SSLContext,
        rng: random.Random,
        names: ServerNames | None = None,
    ) -> None:
        """*addresses* are tried in turn; the first is the agreed one. *names* answers for DNS while
        that is slow or fails."""
        self._names = names
        self._peer = peer
        self.addresses = tuple(addresses)
        self._context = context
        self._rng = rng
        self.hello = Hello("0" * 16, "")
        self.reached = ""
        """The address of the open connection; empty without one."""
        self._must_reconnect = asyncio.Event()
        self._turn = 0
        self._current: Outbound | None = None
        self._failing_since: float | None = None
        self._told: set[tuple[str, str]] = set()
        """Addresses and causes that were logged since the last connection."""
        self._wrong_dates: dict[str, str] = {}
        """By address, the cause of the last failure if that was the dates of a certificate."""

    @property
    def connected(self) -> bool:
        """Whether the connection is open."""
        return self._current is not None and self._current.transport is not None

    def set_addresses(self, addresses: Sequence[str]) -> None:
        """Use these addresses from now on; closes a connection to any other one."""
        moved = self.addresses[0] != addresses[0]
        new = [number for number, one in enumerate(addresses) if one not in self.addresses]
        self.addresses = tuple(addresses)
        if moved:
            self._turn = 0
            if self.reached != addresses[0]:
                self.drop()
        elif new and not self.connected:
            self._turn = new[0]
        elif self.connected and self.reached not in addresses:
            self.drop()
        if moved or new:
            self.reconnect_now()  # the failures were those of other addresses

    def drop(self) -> None:
        """Close the connection; it is opened again."""
        self.reached = ""  # now, or the member might be taken to have moved there
        if self._current is not None and self._current.transport is not None:
            self._current.transport.abort()

    @property
    def certificate_ends(self) -> Millis | None:
        """When the peer's certificate expires; None without a connection."""
        return None if self._current is None else self._current.certificate_ends

    @property
    def wrong_dates(self) -> str:
        """Why the dates of a certificate prevent a connection, and the remedy; else empty."""
        causes = (self._wrong_dates.get(address, "") for address in self.addresses)
        return next(filter(None, causes), "")

    def send(self, data: bytes) -> None:
        """Write *data* if that is possible without waiting."""
        transport = self._current.transport if self._current else None
        if transport is not None and transport.get_write_buffer_size() < UNSENT_BYTES_MAX:
            transport.write(data)

    async def keep(self, changed: Callable[[], None]) -> None:
        """Connect, and reconnect, until cancelled."""
        wait = RETRY_FIRST_S
        try:
            while True:
                started = asyncio.get_running_loop().time()
                known = self.addresses
                address = known[self._turn % len(known)]
                try:
                    await self._connect(address, changed)
                except (OSError, TimeoutError, ValueError) as error:
                    if address == self.addresses[self._turn % len(self.addresses)]:
                        self._turn += 1  # otherwise it has just got another address to try
                    self._note_failure(address, error)
                self._current, self.reached = None, ""
                changed()
                is_moved = self.addresses != known
                if is_moved or asyncio.get_running_loop().time() - started > RETRY_MAX_S:
                    wait = RETRY_FIRST_S
                await self._pause(wait * self._rng.uniform(0.5, 1.0))
                wait = min(2 * wait, RETRY_MAX_S)
        finally:
            self.drop()

    def reconnect_now(self) -> None:
        """Connect now: the peer runs, because it has just connected to us."""
        self._must_reconnect.set()

    async def _pause(self, seconds: float) -> None:
        self._must_reconnect.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._must_reconnect.wait()

    async def _connect(self, address: str, changed: Callable[[], None]) -> None:
        """Connect and stay connected. Raises OSError, TimeoutError or ValueError if it cannot."""
        host, port = split_address(address)
        if self._names is not None and (kept := await self._names.instead_of(host)):
            host = kept[self._turn // len(self.addresses) % len(kept)]
        loop = asyncio.get_running_loop()
        hello = structs.replace(self.hello, dialled=address)
        async with asyncio.timeout(CONNECT_WITHIN_S + HANDSHAKE_WITHIN_S):
            transport, protocol = await loop.create_connection(
                lambda: Outbound(self._peer, hello),
                host,
                port,
                ssl=self._context,
                ssl_handshake_timeout=HANDSHAKE_WITHIN_S,
                happy_eyeballs_delay=NEXT_ADDRESS_S,
            )
        if address not in self.addresses:  # they have changed meanwhile
            transport.abort()
            return
        if protocol.refusal:
            raise ConnectionError(protocol.refusal)
        self._current, self.reached = protocol, address
        self._wrong_dates.clear()
        raw = transport.get_extra_info("socket")
        if raw is not None:
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, UNACKNOWLEDGED_MS)
            raw.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, KERNEL_UNSENT_BYTES)
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, PROBE_IDLE_S)
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, PROBE_IDLE_S)
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        changed()
        ended, _ = await asyncio.wait([protocol.closed], timeout=RETRY_MAX_S)
        if ended:
            raise ConnectionError(
                "it closes the connection at once: check that it knows this server"
            )
        self._log_failure(address, "")
        await protocol.closed
        self._turn = 0

    def _note_failure(self, address: str, error: Exception) -> None:
        cause = cause_of(error, self._context)
        is_of_dates = isinstance(error, ssl.SSLCertVerificationError) and out_of_date(error)
        self._wrong_dates[address] = cause if is_of_dates else ""
        self._log_failure(address, cause)

    def _log_failure(self, address: str, cause: str) -> None:
        """Log the cause of a failed connection, once for each cause, and its recovery."""
        now = asyncio.get_running_loop().time()
        if not cause:
            if self._told:
                log.info(f"server {self._peer} is reached again at {address}")
            self._failing_since = None
            self._told.clear()
            return
        if self._failing_since is None:
            self._failing_since = now
        if (address, cause) not in self._told and now - self._failing_since >= EXPLAIN_AFTER_S:
            self._told.add((address, cause))
            log.warning(f"server {self._peer} is not reached at {address}: {cause}")


def _has_expired_ca(context: ssl.SSLContext) -> bool:
    """Whether all CA certificates in *context* have expired; a renewed one is added to the old."""
    ends = [ssl.cert_time_to_seconds(str(ca["notAfter"])) for ca in context.get_ca_certs()]
    return bool(ends) and max(ends) * 1000 <= SystemClock().now()


def _why_not_trusted(error: ssl.SSLCertVerificationError, context: ssl.SSLContext | None) -> str:
    if context is not None and _has_expired_ca(context):
        return (
            "`ca.pem` of this server has expired: copy the one of `orbctl init --renew` here, or "
            "check the clock"
        )
    if dates := out_of_date(error):
        return ": ".join(dates)
    return (
        f"its certificate belongs to another cluster ({error.verify_message}): "
        "create both certificates with the same `orbctl init`"
    )


def cause_of(error: Exception, context: ssl.SSLContext | None = None) -> str:
    """Explains to operators why a connection with this server's *context* has failed."""
    match error:
        case ssl.SSLCertVerificationError():
            return _why_not_trusted(error, context)
        case ssl.SSLError():
            return f"no TLS connection is possible: {error.reason or error}"
        case socket.gaierror():
            return f"the name cannot be resolved: {error.strerror}"
        case ConnectionRefusedError():
            return "nothing listens there"
        case TimeoutError():
            return "it does not answer: check that it runs, that firewalls allow the port, and DNS"
        case OSError():
            return error.strerror or str(error)
        case _:
            return str(error)
