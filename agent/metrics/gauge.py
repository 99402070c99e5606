"""Measures a machine and its tasks outside the event loop.

The newest report is kept until a server has it.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Final, Protocol

from agent.facts import ROOT_EVERY_READS
from agent.metrics.node import NodeReader
from agent.metrics.tasks import TaskReader
from agent.metrics.volume_disks import disk_trouble, volume_folders
from agent.runtime.base import ImageStore, Running, RuntimeFailure
from orb.clock import Clock
from orb.concurrency import run_until_set
from orb.logs import Logger
from orb.metrics import MetricsReport

TASKS_AT_ONCE: Final = 50
PAUSE_MS: Final = 20
"""The pause after each batch of tasks."""
ASK_SECONDS_MAX: Final = 2.0
"""How long a reading waits for an engine whose folders are known."""
BLIND_MAX: Final = 3
"""Readings in a row without any figure for running tasks, after which the log reports it."""

log = Logger("metrics")

MEASURE_EVERY_MS: Final = 10_000
MEASURE_GAP_MS: Final = 2_000
"""The minimum time between two readings, also when tasks become ready."""


class Gauge(Protocol):
    """Measures a machine and its tasks."""

    async def read(self, known: Sequence[Running], /) -> MetricsReport | None:
        """The current usage; None: unknown. Of tasks that have ended, only the disks count."""
        ...


class NoGauge:
    """Measures nothing, for simulated machines."""

    async def read(self, _: Sequence[Running]) -> MetricsReport | None:
        """Always None."""
        return None


class KernelGauge:
    """Reads the kernel's files in a thread."""

    def __init__(
        self,
        tasks: TaskReader,
        node: NodeReader,
        data: Path,
        images: ImageStore | None,
        clock: Clock,
    ) -> None:
        """*data* is the folder of the agent; *images* knows the folder of the engine."""
        self._tasks = tasks
        self._node = node
        self._data = str(data.resolve())
        self._images = images
        self._clock = clock
        self._folders: tuple[str, ...] = ()
        self._reads = 0
        self._blind = 0
        self.trouble = ""
        """What was wrong with a separate disk of volumes at the last reading."""

    async def read(self, known: Sequence[Running]) -> MetricsReport:
        """Measure the tasks in small groups, so that a machine with thousands of them stays
        responsive."""
        running, tasks = [each for each in known if each.running], []
        for first in range(0, len(running), TASKS_AT_ONCE):
            some = running[first : first + TASKS_AT_ONCE]
            tasks += await asyncio.to_thread(self._tasks.read, some)
            await self._clock.sleep(PAUSE_MS / 1000)
        self._tasks.keep(running)
        self._note(len(running), len(tasks))
        sources = [source for each in known for source in each.sources]
        engine = await self._engine_folders()
        volumes = volume_folders(engine[-1], sources) if engine else []
        self.trouble = await asyncio.to_thread(disk_trouble, volumes, [self._data, *engine])
        folders = [self._data, *engine, *volumes, *sources]
        return MetricsReport(
            node=await asyncio.to_thread(self._node.read, folders), tasks=tuple(tasks)
        )

    async def _engine_folders(self) -> tuple[str, ...]:
        """The data folders of the engine; the last known ones while it does not answer."""
        self._reads += 1
        is_due = not self._folders or self._reads % ROOT_EVERY_READS == 0
        if is_due and self._images is not None:
            with suppress(RuntimeFailure, TimeoutError):
                async with asyncio.timeout(ASK_SECONDS_MAX if self._folders else None):
                    self._folders = await self._images.folders()
        return self._folders

    def _note(self, running: int, measured: int) -> None:
        self._blind = self._blind + 1 if running and not measured else 0
        if self._blind == BLIND_MAX:
            log.warning(
                "the use of tasks cannot be measured: their control groups were not found",
                tasks=running,
                remedy="run the agent where it sees the processes and /sys/fs/cgroup of the engine",
            )


class Newest:
    """Holds the newest report; a newer one replaces it."""

    def __init__(self, wake: Callable[[], None] = lambda: None) -> None:
        """*wake* signals that there is something to send."""
        self._wake = wake
        self._report: MetricsReport | None = None
        self._is_sent = True
        self.soon = asyncio.Event()
        """Set when a task becomes ready: decisions based on its usage do not wait for the next
        interval."""

    def put(self, report: MetricsReport) -> None:
        """Store a new report."""
        self._report, self._is_sent = report, False
        self._wake()

    def restart(self) -> None:
        """Send the report again: a new session knows nothing of earlier ones."""
        self._is_sent = self._report is None

    def take(self) -> MetricsReport | None:
        """The report, unless it was sent; it then counts as sent."""
        if self._is_sent:
            return None
        self._is_sent = True
        return self._report


async def measure(
    gauge: Gauge,
    running: Callable[[], Sequence[Running]],
    newest: Newest,
    clock: Clock,
    chance: Random,
) -> None:
    """Measure the current tasks every 10 s, until cancelled.

    The first reading is only the baseline of the next. The second follows after a random wait, so
    that agents which start together do not keep measuring at the same time.
    """
    await gauge.read(running())
    wait = MEASURE_GAP_MS + chance.random() * (MEASURE_EVERY_MS - MEASURE_GAP_MS)
    while True:
        if not await run_until_set(newest.soon, clock.sleep(wait / 1000)):
            await clock.sleep(MEASURE_GAP_MS / 1000)
        newest.soon.clear()
        report = await gauge.read(running())
        if report is not None:
            newest.put(report)
        wait = MEASURE_EVERY_MS
