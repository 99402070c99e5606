"""The HTTP endpoints for monitoring systems: `/metrics`, `/sd`, `/healthz` …"""

import asyncio
import zlib
from collections.abc import Awaitable, Callable, Iterator, Mapping
from http import HTTPStatus
from typing import Final

from controlplane.api.agreement import why_not_here
from controlplane.api.reading import Parts
from controlplane.config import METRICS_AT, ServerConfig
from controlplane.exposition import discovery
from controlplane.exposition.server_tables import is_led
from controlplane.exposition.source import Source
from controlplane.exposition.text import CONTENT_TYPE, OPEN_METRICS, exposition
from controlplane.exposition.web import Answer, Request, WebServer, refusal
from orb.config_kinds import Address
from orb.logs import Logger

JSON: Final = "application/json"
TRY_AGAIN_S: Final = 30.0
"""The pause after a failed attempt to listen, in seconds."""
KEPT_PER_MAKING: Final = 10
"""A large answer is cached for this multiple of the time that it took to create. This limits the
share of the server's time that frequent requests can use."""
_GZIP: Final = 16 + zlib.MAX_WBITS
_LEVEL: Final = 1

log = Logger("monitoring")


class Endpoint:
    """Serves monitoring systems over HTTP. Errors here never end the server."""

    def __init__(
        self, config: ServerConfig, parts: Parts, source: Source, find: discovery.Find
    ) -> None:
        self.address: Address | None = None
        """The listening address; None until it listens."""
        self._config, self._parts, self._source, self._find = config, parts, source, find
        self._web = WebServer(self._answer)
        self._kept: dict[str, tuple[float, Answer | None]] = {}
        """Cached large answers, with the time until which they are valid."""
        self._making = asyncio.Lock()
        self._found_at_start = parts.agreement.status().last[1]
        """The last entry of the log at the start."""
        self._paths: Mapping[str, Callable[[Request], Awaitable[Answer]]] = {
            "/metrics": self._metrics,
            "/sd": self._servers,
            "/sd/tasks": self._tasks,
            "/healthz": self._health,
            "/readyz": self._readiness,
        }

    async def run(self) -> None:
        """Listen until cancelled. If the default port is taken, as by another server on this
        machine, uses another one; if a configured port is taken, waits for it."""
        wanted, told = self._config.metrics_listen, ""
        while wanted is not None:
            try:
                await self._web.run(wanted, self._listening)
            except (OSError, UnicodeError) as error:  # UnicodeError: two dots in a row
                if wanted == METRICS_AT:
                    wanted = Address(METRICS_AT.host, 0)
                    continue
                if told != str(error):
                    log.warning(
                        "no metrics are served: the address cannot be listened at",
                        address=wanted,
                        why=error,
                        remedy="free it, or choose another one with `metrics-listen`",
                    )
                    told = str(error)
                await self._parts.clock.sleep(TRY_AGAIN_S)

    def _listening(self, address: Address) -> None:
        self.address = address
        log.info("metrics are served", at=f"http://{address}/metrics")

    async def _answer(self, request: Request) -> Answer:
        make = self._paths.get(request.path)
        if make is None:
            return refusal(HTTPStatus.NOT_FOUND, f"there are {', '.join(self._paths)}")
        return await make(request)

    async def _health(self, _: Request) -> Answer:
        """Always successful: the server runs and answers."""
        return Answer(body=b"ok\n")

    async def _readiness(self, _: Request) -> Answer:
        """Successful if the server knows a leader."""
        status = self._parts.agreement.status()
        if is_led(status):
            return Answer(body=b"ok\n")
        return refusal(HTTPStatus.SERVICE_UNAVAILABLE, why_not_here(status).message)

    async def _servers(self, _: Request) -> Answer:
        parts, mine = self._parts, self.address
        addresses = parts.addresses(parts.agreement.status())
        assert mine is not None, "somebody has asked there"  # noqa: S101 - it listens
        found = await discovery.servers(addresses, self._config.name, mine, self._find)
        return Answer(body=found.encode(), type=JSON)

    async def _tasks(self, _: Request) -> Answer:
        """Prometheus keeps its targets after an error, but would accept those of a snapshot."""
        status = self._parts.agreement.status()
        if status.applied < min(self._found_at_start, status.last[1]):
            return refusal(
                HTTPStatus.SERVICE_UNAVAILABLE, "this server has not applied its log yet"
            )
        return await self._kept_for_a_while(
            "tasks", lambda: packed(discovery.tasks(self._parts.state), JSON)
        )

    async def _metrics(self, request: Request) -> Answer:
        is_open = request.prefers(OPEN_METRICS.partition(";")[0], CONTENT_TYPE.partition(";")[0])
        kind = OPEN_METRICS if is_open else CONTENT_TYPE

        async def make() -> Answer:
            tables = await self._source.tables(with_instruments=True)
            return await packed(exposition(tables, is_open=is_open), kind)

        return await self._kept_for_a_while(kind, make)

    async def _kept_for_a_while(self, name: str, make: Callable[[], Awaitable[Answer]]) -> Answer:
        """A cached large answer, created once for requests at about the same time."""
        clock = self._parts.clock
        async with self._making:
            until, answer = self._kept.get(name, (0.0, None))
            started = clock.monotonic()
            if answer is None or until < started:
                answer = await make()
                now = clock.monotonic()
                self._kept[name] = (now + (now - started) * KEPT_PER_MAKING, answer)
            return answer


async def packed(pieces: Iterator[str], kind: str) -> Answer:
    """An answer built from pieces, between which other work gets a turn. Only its compressed form
    stays in memory, however slowly it is read."""
    packer, body, length = zlib.compressobj(_LEVEL, wbits=_GZIP), bytearray(), 0
    for piece in pieces:
        text = piece.encode()
        length += len(text)
        body += packer.compress(text)
        await asyncio.sleep(0)
    return Answer(body=bytes(body + packer.flush()), unpacked_bytes=length, type=kind)
