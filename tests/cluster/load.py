"""Constant load on a published port: every request that fails is one too many."""

import asyncio
import math
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

REQUEST_SECONDS = 30.0


@dataclass
class Load:
    """Requests at a rate, over connections that are kept, fresh ones, slow ones, and tunnels."""

    places: Sequence[tuple[str, int]]
    kept: int = 10
    """Connections that are kept for the next request."""
    fresh: int = 10
    """Clients that open a connection for each request."""
    slow: int = 3
    """Clients whose requests take a second."""
    tunnels: int = 0
    """Connections that are upgraded once, as WebSockets are, and echo from then on."""
    tunnel_seconds: float = math.inf
    """How long each of them lasts; then comes another one."""
    per_second: float = 100
    """Each client pauses for 0.2 s: more requests cost processor time, and find no more."""
    held_seconds: float = math.inf
    """A 503 after this long is no failure: the request has waited for a replica as promised."""
    done: int = 0
    failures: Counter[str] = field(default_factory=Counter)
    times: list[float] = field(default_factory=list)
    answers: Counter[str] = field(default_factory=Counter)
    _writers: set[asyncio.StreamWriter] = field(default_factory=set)

    async def run(self) -> None:
        """Until cancelled."""
        try:
            await self._run()
        finally:
            for writer in list(self._writers):
                self._close(writer)
            await asyncio.sleep(0.1)

    async def _run(self) -> None:
        clients = self.kept + self.fresh
        pause = clients / self.per_second
        async with asyncio.TaskGroup() as group:
            for number in range(self.kept):
                group.create_task(self._kept(self._place(number), pause))
            for number in range(self.fresh):
                group.create_task(self._fresh(self._place(number), pause, "/"))
            for number in range(self.slow):
                group.create_task(self._fresh(self._place(number), 0.1, "/slow"))
            for number in range(self.tunnels):
                group.create_task(self._tunnels(self._place(number)))

    def _place(self, number: int) -> tuple[str, int]:
        return self.places[number % len(self.places)]

    async def _kept(self, place: tuple[str, int], pause: float) -> None:
        while True:
            try:
                reader, writer = await self._open(place)
            except OSError as error:
                self._failed("kept: connect", error)
                await asyncio.sleep(pause)
                continue
            try:
                is_open = True
                while is_open:
                    is_open = await self._request("kept", reader, writer, "/", keep=True)
                    await asyncio.sleep(pause)
            finally:
                self._close(writer)

    async def _fresh(self, place: tuple[str, int], pause: float, path: str) -> None:
        while True:
            try:
                reader, writer = await self._open(place)
            except OSError as error:
                self._failed("fresh: connect", error)
            else:
                await self._request(f"fresh {path}", reader, writer, path, keep=False)
                self._close(writer)
            await asyncio.sleep(pause)

    async def _request(
        self,
        what: str,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        path: str,
        *,
        keep: bool,
    ) -> bool:
        """One request. Returns whether the connection can be used for another."""
        began = time.monotonic()
        connection = "keep-alive" if keep else "close"
        try:
            writer.write(
                f"GET {path} HTTP/1.1\r\nHost: x\r\nConnection: {connection}\r\n\r\n".encode()
            )
            async with asyncio.timeout(REQUEST_SECONDS):
                head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
                length = int(head.partition("content-length:")[2].split()[0])
                body = await reader.readexactly(length)
        except (OSError, TimeoutError, asyncio.IncompleteReadError) as error:
            self._failed(what, error)
            return False
        if not head.startswith("http/1.1 200"):
            has_waited = time.monotonic() - began >= self.held_seconds
            if not (has_waited and head.startswith("http/1.1 503")):
                self._failed(what, head.splitlines()[0])
            return "connection: close" not in head
        self.done += 1
        self.answers[body.decode()] += 1
        if path == "/":
            self.times.append(time.monotonic() - began)
        return keep and "connection: close" not in head

    async def _tunnels(self, place: tuple[str, int]) -> None:
        while True:
            try:
                reader, writer = await self._open(place)
            except OSError as error:
                self._failed("tunnel: connect", error)
            else:
                await self._tunnel(reader, writer)
            await asyncio.sleep(0.1)

    async def _tunnel(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        end = time.monotonic() + self.tunnel_seconds
        upgrade = (
            "GET /tunnel HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        )
        try:
            writer.write(upgrade.encode())
            head = await reader.readuntil(b"\r\n\r\n")
            if b" 101 " not in head:
                self._failed("tunnel", head.decode().splitlines()[0])
                return
            while time.monotonic() < end:
                writer.write(b"x" * 100)
                async with asyncio.timeout(REQUEST_SECONDS):
                    await reader.readexactly(100)
                self.done += 1
                await asyncio.sleep(0.2)
        except (OSError, TimeoutError, asyncio.IncompleteReadError) as error:
            self._failed("tunnel", error)
        finally:
            self._close(writer)

    async def _open(
        self, place: tuple[str, int]
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_connection(*place)
        self._writers.add(writer)
        return reader, writer

    def _close(self, writer: asyncio.StreamWriter) -> None:
        self._writers.discard(writer)
        writer.transport.abort()

    def _failed(self, what: str, why: object) -> None:
        text = f"{type(why).__name__}: {why}" if isinstance(why, Exception) else str(why)
        self.failures[f"{what}: {text}"[:160]] += 1

    def quantile(self, part: float) -> float:
        """How long *part* of the requests took at most, in milliseconds."""
        ordered = sorted(self.times)
        return ordered[min(len(ordered) - 1, int(len(ordered) * part))] * 1000 if ordered else 0.0
