"""Stops containers that other programs have created as copies of a task. They may have its data,
so they get its signal and its grace period."""

import asyncio
import math
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import docker.errors

from agent.runtime.base import STOP_GRACE_MS, RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.hooks import KILL, own_signal, send
from agent.runtime.containers.images import Images
from agent.runtime.containers.observed import grace_ms_of, millis_of
from orb.clock import SystemClock
from orb.ids import Millis
from orb.logs import Logger

STARTING_SECONDS: Final = 5
"""The first process of a container misses signals until it has a handler. So a copy that is younger
at its first signal gets more, with at least this pause. An older one may have much to save, and
gets only one."""

log = Logger("docker")


class _Due(NamedTuple):
    """When a copy gets its next signal, and when it is killed."""

    signal: float
    kill: float


class SecondCopies:
    """The copies on one engine."""

    def __init__(self, engine: Engine, images: Images) -> None:
        self._engine, self._images = engine, images
        self._due: dict[str, _Due] = {}
        """For those that have got their signal."""
        self._busy: set[str] = set()
        """Those that another listing is just dealing with."""

    async def end(self, copies: Sequence[Mapping[str, Any]]) -> None:
        """Take the next step for these listed copies, which are all that run."""
        running = {copy["Id"]: copy for copy in copies}
        self._due = {key: at for key, at in self._due.items() if key in running}
        for identity, copy in running.items():
            if identity in self._busy:
                continue
            self._busy.add(identity)
            try:
                await self._step(copy)
            except RuntimeFailure as failure:
                log.warning("a second container of a task cannot be stopped", why=failure)
            finally:
                self._busy.discard(identity)

    async def _step(self, copy: Mapping[str, Any]) -> None:
        identity, loop = copy["Id"], asyncio.get_running_loop()
        if (due := self._due.get(identity)) is None:
            names = copy.get("Names")
            log.warning("a second container of a task runs: it is stopped", container=names)
            grace_ms, again_s = await self._periods(identity)
            await self._signal(copy)
            self._due[identity] = _Due(loop.time() + again_s, loop.time() + grace_ms / 1_000)
        elif loop.time() >= due.kill:
            await send(self._engine, identity, KILL)
        elif loop.time() >= due.signal:
            await self._signal(copy)
            self._due[identity] = due._replace(signal=loop.time() + STARTING_SECONDS)

    async def _signal(self, copy: Mapping[str, Any]) -> None:
        signal = await own_signal(self._engine, self._images, copy)
        try:
            await send(self._engine, copy["Id"], signal)
        except RuntimeFailure as failure:
            if failure.temporary:  # else only the kill is left
                raise

    async def _periods(self, identity: str) -> tuple[Millis, float]:
        """Its grace period, and the seconds until its second signal."""
        api = await self._engine.connect()
        try:
            inspected = await self._engine.read(api.inspect_container, identity)
        except RuntimeFailure, docker.errors.NotFound:
            return STOP_GRACE_MS, math.inf
        age_ms = SystemClock().now() - (millis_of(inspected["State"]["StartedAt"]) or 0)
        again_s = STARTING_SECONDS if abs(age_ms) < STARTING_SECONDS * 1_000 else math.inf
        return max(STOP_GRACE_MS, grace_ms_of(inspected["Config"])), again_s
