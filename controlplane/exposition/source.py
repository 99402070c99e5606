"""All metrics of a server, for HTTP endpoints and an OpenTelemetry collector."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

from controlplane.api.look import Look
from controlplane.api.reading import Parts, Reading
from controlplane.config import ServerConfig
from controlplane.exposition.cluster_tables import cluster_tables
from controlplane.exposition.server_tables import DataDisk, read_disk, server_tables
from orb import telemetry
from orb.clock import Clock
from orb.errors import InvalidInput, Unavailable
from orb.ids import Millis
from orb.logs import Logger
from orb.metric_tables import Table
from orb.otlp import Collector, PartlyRejected, connect

SEND_EVERY_S: Final = 30.0
PAUSE_PER_SENDING: Final = 20
"""The pause between two transmissions is at least this multiple of the work for the last one.
Waiting for the collector is no work."""

log = Logger("monitoring")


class Source:
    """Builds the metric tables of a server."""

    def __init__(self, config: ServerConfig, parts: Parts, reading: Reading) -> None:
        self._config, self._parts, self._reading = config, parts, reading
        self._began = parts.clock.now()

    @property
    def since(self) -> Millis:
        """When the counters of this server started at 0."""
        return max(self._began, self._parts.leader.view.leading_since)

    async def tables(self, *, with_instruments: bool) -> Iterator[Table]:
        """The metric tables; those that alerts need come first, and only the leader has those of
        the cluster. *with_instruments* includes the process's own counters (`orb.telemetry`)."""
        disk = None
        if not self._config.in_memory:
            with suppress(OSError):  # the metrics are missing then, which alerts can detect
                disk = await asyncio.to_thread(read_disk, self._config.data)
        look = await self._reading.look(stale=True)
        return self._tables(look, disk, with_instruments=with_instruments)

    def _tables(
        self, look: Look, disk: DataDisk | None, *, with_instruments: bool
    ) -> Iterator[Table]:
        yield from server_tables(look, disk)
        if with_instruments:
            yield from telemetry.instruments()
        if self._parts.leader.leads:
            self._parts.leader.totals.count_open(look.now)
            yield from cluster_tables(look, self._parts.leader.totals.known())


async def send_metrics(
    endpoint: str,
    name: str,
    source: Source,
    clock: Clock,
    dial: Callable[[str], Collector] = connect,
) -> None:
    """Send the metrics periodically until cancelled; returns at once without an *endpoint*.
    `orb.telemetry` already sends the process's own counters."""
    if not endpoint:
        return
    collector, told = dial(endpoint), ""
    who = {"service.name": "orb-server", "service.instance.id": name}
    try:
        while True:
            started = clock.monotonic() - collector.waited_s
            try:
                tables = await source.tables(with_instruments=False)
                await collector.metrics(who, tables, source.since, clock.now())
            except (Unavailable, InvalidInput) as error:
                is_part = isinstance(error, PartlyRejected)
                trouble = "the collector rejects some metrics" if is_part else "no metrics are sent"
                if trouble != told:
                    log.warning(trouble, why=error)
                told = trouble
            except Exception as error:  # noqa: BLE001 - metrics are not worth a server
                log.failure("the metrics of this moment are not sent", error)
            else:
                told = ""
            took = clock.monotonic() - collector.waited_s - started
            await clock.sleep(max(SEND_EVERY_S, took * PAUSE_PER_SENDING))
    finally:
        await collector.close()
