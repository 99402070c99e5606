"""Makes the engine notice the end of a program that it has missed while containerd was away.

It would show that container as running for good. But if a signal finds no process, the engine waits
for the grace period, and then asks containerd for the exit code. So the agent ends nothing itself.
"""

import asyncio
from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import Final

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.event_lines import HARMLESS
from agent.runtime.containers.hooks import send
from agent.runtime.containers.streams import NOTICE_SECONDS_MAX, belongs, is_gone, reach_containerd
from orb.clock import SystemClock
from orb.ids import Millis

MISSED: Final = "its program has ended, but the Docker Engine has not noticed that yet"


@dataclass(slots=True)
class _Run:
    """A run of a container whose main process was seen on this machine."""

    pid: int
    started_at: Millis | None
    gone_since: float | None = None
    reached_since: float | None = None
    """Since when containerd answers for it."""
    signalled_at: Millis | None = None


class MissedEnds:
    """Compares what the engine shows with the processes of this machine."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._runs: dict[str, _Run] = {}

    def keep(self, containers: Collection[str]) -> None:
        """Forget all other containers."""
        self._runs = {key: run for key, run in self._runs.items() if key in containers}

    async def checked(self, shown: Running) -> Running:
        """The state of a container that the engine has just *shown*."""
        run = self._runs.get(shown.container_id)
        if run is None or run.started_at != shown.started_at:
            if belongs(shown.pid, shown.container_id):
                self._runs[shown.container_id] = _Run(shown.pid, shown.started_at)
            return shown
        if not shown.running:
            # If containerd has lost the end, the engine makes one up: now, and perhaps with 0.
            is_made_up = run.signalled_at and (shown.finished_at or 0) >= run.signalled_at
            return replace(shown, exit_code=None) if is_made_up else shown
        now = asyncio.get_running_loop().time()
        if run.gone_since is None and is_gone(run.pid):
            run.gone_since = now
        if run.gone_since is None or now - run.gone_since < NOTICE_SECONDS_MAX:
            return replace(shown, is_gone=run.gone_since is not None)
        if run.signalled_at is None:  # only once: containerd tells an exit code only once
            try:
                await self._signal(shown.container_id, run)
            except RuntimeFailure:
                run.reached_since = None
        return replace(shown, is_gone=True, remark=MISSED)

    async def _signal(self, container: str, run: _Run) -> None:
        """Send the signal once containerd has had time to report the end. An engine that handles
        both the report and the signal loses the exit code."""
        loop = asyncio.get_running_loop()
        asked = loop.time()
        await reach_containerd(self._engine, container)
        if run.reached_since is None:
            run.reached_since = loop.time()
        elif asked - run.reached_since >= NOTICE_SECONDS_MAX:
            before = SystemClock().now()
            await send(self._engine, container, HARMLESS.name)
            run.signalled_at = before
