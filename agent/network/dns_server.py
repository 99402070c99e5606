"""The DNS server of a node: answers for the names of services and forwards all other questions."""

import asyncio
import contextlib
import struct
from collections.abc import Awaitable, Callable, Sequence
from ipaddress import IPv4Address
from pathlib import Path
from random import Random
from typing import Final, cast

from agent.network.dns_packet import (
    QUESTION_BYTES_MAX,
    Code,
    has_failed,
    read_question,
    refusal,
    write_answer,
)
from agent.network.dns_slots import Owner, Slots
from agent.network.kept_port import KeptPort
from agent.network.names import ZONE, Names
from agent.runtime.names import Caller, Callers
from orb.clock import Clock
from orb.ids import ServiceKey
from orb.logs import Logger

PORT: Final = 53
UDP_BYTES_MAX: Final = 512
"""A longer answer is truncated: the client asks again over TCP."""
TCP_BYTES_MAX: Final = 65_535
FORWARDS_MAX: Final = 1_000
"""Questions of one service that are forwarded at the same time; a further one is dropped."""
FORWARD_SECONDS: Final = 2.0
"""The time limit of one resolver of the node; then the next one is asked."""
ROUNDS_MAX: Final = 2
CONNECTIONS_MAX: Final = 200
"""TCP connections of one service at the same time; a further one is closed."""
CONNECTION_SECONDS: Final = 10.0
"""An idle connection is closed after this time."""
RESOLVERS_MAX: Final = 3
RESOLVERS_READ_SECONDS: Final = 5.0
FALLBACKS_MAX: Final = 2
SYSTEMD_STUB: Final = "127.0.0.53"
"""The address of systemd-resolved, which lists its own resolvers in another file."""
DEFAULT_RESOLVERS: Final = ("127.0.0.1",)
"""What the C library asks if `resolv.conf` is missing or names no resolver."""
DROPPED: Final = "too many questions of a caller wait for resolvers: further ones are dropped"
CLOSED: Final = "a caller has too many connections: further ones are closed"
_LENGTH: Final = struct.Struct("!H")
log = Logger("dns")


class Dns:
    """A DNS server at *address*."""

    def __init__(
        self,
        address: str,
        clock: Clock,
        callers: Callers,
        chance: Random,
        port: int = PORT,
        cluster: str = "",
    ) -> None:
        """The port stays open while another agent of the *cluster* replaces this one."""
        self._address, self._port = address, port
        self._cluster = cluster
        self._kept: KeptPort | None = None
        self._early: list[tuple[bytes, tuple[str, int]]] = []
        """Questions that arrived before `run`."""
        self._clock = clock
        self.callers = callers
        self._chance = chance
        self._resolvers = Resolvers(Path("/etc/resolv.conf"), address, clock)
        self._group = asyncio.TaskGroup()
        self._server: asyncio.AbstractServer | None = None
        self._ended = asyncio.Event()
        self._runs = False
        self._forwards = Slots(FORWARDS_MAX, clock, DROPPED)
        self._connections = Slots(CONNECTIONS_MAX, clock, CLOSED)
        self.names: Names | None = None
        """The names of services; None: not known yet."""

    async def start(self) -> None:
        """Start listening. Raises OSError if the port is taken."""
        loop = asyncio.get_running_loop()
        self._kept = KeptPort(self._cluster, self._address, self._port)
        datagrams, connections = self._kept.sockets
        self._transport, _ = await loop.create_datagram_endpoint(
            lambda: _Datagrams(self), sock=datagrams
        )
        self._server = await asyncio.start_server(self._connected, sock=connections)

    async def run(self) -> None:
        """Answer until cancelled or ended."""
        try:
            async with self._group:
                self._runs = True
                early, self._early = self._early, []
                for data, sender in early:
                    self.received(data, sender)
                try:
                    await self._ended.wait()
                finally:
                    self._runs = False  # a task group that ends accepts no more tasks
        finally:
            self._close()

    def end(self) -> None:
        """Close the port for good: no other agent takes it over."""
        self._ended.set()
        self._close()
        if self._kept is not None:
            self._kept.end()
            self._kept = None

    def _close(self) -> None:
        self._runs = False
        self._transport.close()
        if self._server is not None:
            self._server.close()

    def received(self, data: bytes, sender: tuple[str, int]) -> None:
        """Handle a question."""
        if answer := self._known(data, sender[0]):
            self._transport.sendto(answer, sender)
            return
        if not self._runs and len(self._early) < FORWARDS_MAX:
            self._early.append((data, sender))
        owner = self._owner(sender[0])
        if self._runs and self._forwards.take(owner):
            self._group.create_task(self._reply(data, sender, owner))

    def _owner(self, sender: str) -> Owner:
        return _service(self.callers.known.get(sender)) or sender

    def _known(self, data: bytes, sender: str) -> bytes:
        """The answer, if no resolver must be asked."""
        question = read_question(data)
        if question is None or self.names is None or sender not in self.callers.known:
            return b""
        answer = self.names.answer(question, _service(self.callers.known[sender]))
        return b"" if answer is None else write_answer(question, answer, ZONE, UDP_BYTES_MAX)

    async def _reply(self, data: bytes, sender: tuple[str, int], owner: Owner) -> None:
        try:
            answer = await self._answered(data, sender[0], UDP_BYTES_MAX, self._ask_udp)
            if answer and not self._transport.is_closing():
                self._transport.sendto(answer, sender)
        except Exception as error:  # noqa: BLE001 - other queries must be answered
            log.failure("a question was not answered", error)
        finally:
            self._forwards.release(owner)

    async def _answered(
        self,
        data: bytes,
        sender: str,
        bytes_max: int,
        ask: Callable[[str, bytes], Awaitable[bytes | None]],
    ) -> bytes:
        question = read_question(data)
        known = self.callers.known
        caller = known[sender] if sender in known else await self.callers.look(sender)
        if question is not None and self.names is not None:
            answer = self.names.answer(question, _service(caller))
            if answer is not None:
                return write_answer(question, answer, ZONE, bytes_max)
        if len(data) < 12:
            return b""
        if question is not None and question.name.endswith(f".{ZONE}"):
            return refusal(data, Code.FAILED)  # a service name, but the services are not known yet
        own = caller.resolvers if caller else None
        return await self._forwarded(data, self._resolvers.addresses() if own is None else own, ask)

    async def _forwarded(
        self,
        data: bytes,
        resolvers: Sequence[str],
        ask: Callable[[str, bytes], Awaitable[bytes | None]],
    ) -> bytes:
        """The answer of the first resolver that knows the name. A resolver that fails or refuses
        may serve other names only: then the next one is asked, as the C library does."""
        number = self._chance.randrange(65_536)
        theirs = _LENGTH.pack(number) + data[2:]
        failed = b""
        for _ in range(ROUNDS_MAX):
            for resolver in resolvers:
                with contextlib.suppress(OSError, TimeoutError):
                    async with asyncio.timeout(FORWARD_SECONDS):
                        answer = await ask(resolver, theirs)
                    if answer and not has_failed(answer):
                        return data[:2] + answer[2:]
                    failed = answer or failed
            if failed:
                return data[:2] + failed[2:]
        return refusal(data, Code.FAILED)

    async def _ask_udp(self, resolver: str, data: bytes) -> bytes | None:
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[bytes] = loop.create_future()
        transport, _ = await loop.create_datagram_endpoint(
            lambda: _Reply(answer, data[:2]), remote_addr=(resolver, PORT)
        )
        try:
            transport.sendto(data)
            return await answer
        finally:
            transport.close()

    async def _ask_tcp(self, resolver: str, data: bytes) -> bytes | None:
        reader, writer = await asyncio.open_connection(resolver, PORT)
        try:
            writer.write(_LENGTH.pack(len(data)) + data)
            return await _read_message(reader)
        finally:
            writer.close()

    async def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer the questions of a TCP connection one by one."""
        peer = cast("tuple[str, int]", writer.get_extra_info("peername"))
        owner = self._owner(peer[0])
        if not self._connections.take(owner):
            writer.close()
            return
        try:
            while True:
                async with asyncio.timeout(CONNECTION_SECONDS):
                    data = await _read_message(reader)
                if not data or len(data) > QUESTION_BYTES_MAX:
                    return
                answer = await self._answered(data, peer[0], TCP_BYTES_MAX, self._ask_tcp)
                writer.write(_LENGTH.pack(len(answer)) + answer)
        except (OSError, TimeoutError) as error:
            log.debug("a connection ended", why=error)
        finally:
            self._connections.release(owner)
            writer.close()


class Resolvers:
    """The current resolvers of this machine, read from its file, without this server itself."""

    def __init__(self, path: Path, own: str, clock: Clock) -> None:
        self._path = path
        self._own = own
        self._clock = clock
        self._read_at = -RESOLVERS_READ_SECONDS
        self._found: tuple[str, ...] = DEFAULT_RESOLVERS

    def addresses(self) -> Sequence[str]:
        """The resolvers in the order in which to ask them."""
        now = self._clock.monotonic()
        if now - self._read_at >= RESOLVERS_READ_SECONDS:
            self._read_at = now
            with contextlib.suppress(OSError):
                self._found = resolvers_in(self._path.read_text(errors="replace"), self._own)
        return self._found


def resolvers_in(text: str, own: str) -> tuple[str, ...]:
    """The resolvers in a `resolv.conf`, without *own*."""
    lines = [line.split() for line in text.splitlines()]
    found = [words[1] for words in lines if len(words) > 1 and words[0] == "nameserver"]
    return tuple(one for one in found or DEFAULT_RESOLVERS if one != own)[:RESOLVERS_MAX]


def fallbacks(own: str, root: Path = Path("/")) -> tuple[str, ...]:
    """The resolvers of this machine that containers use while the one at *own* does not answer.

    Only IPv4: the engine writes other addresses into the container's file. Programs then ask them
    beside the node, and hear that services do not exist.
    """
    found: tuple[str, ...] = ()
    with contextlib.suppress(OSError):
        found = resolvers_in((root / "etc/resolv.conf").read_text(errors="replace"), own)
        if found == (SYSTEMD_STUB,):
            behind = root / "run/systemd/resolve/resolv.conf"
            found = resolvers_in(behind.read_text(errors="replace"), own)
    return tuple(filter(_is_for_containers, found))[:FALLBACKS_MAX]


def _is_for_containers(resolver: str) -> bool:
    with contextlib.suppress(ValueError):
        return not IPv4Address(resolver).is_loopback
    return False


class _Datagrams(asyncio.DatagramProtocol):
    """Passes received datagrams to the server."""

    def __init__(self, dns: Dns) -> None:
        self._dns = dns

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self._dns.received(data, addr)


class _Reply(asyncio.DatagramProtocol):
    """Waits for one response."""

    def __init__(self, answer: asyncio.Future[bytes], number: bytes) -> None:
        self._answer = answer
        self._number = number

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:  # noqa: ARG002 - the socket is connected: it is the resolver
        if data[:2] == self._number and not self._answer.done():
            self._answer.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self._answer.done():
            self._answer.set_exception(exc)


async def _read_message(reader: asyncio.StreamReader) -> bytes:
    """The next message of a connection; empty at its end."""
    try:
        (length,) = _LENGTH.unpack(await reader.readexactly(2))
        return await reader.readexactly(length)
    except asyncio.IncompleteReadError:
        return b""


def _service(caller: Caller | None) -> ServiceKey | None:
    return caller.service if caller else None
