"""Stops containers that other programs have created as copies of a task. They may have its data,
so they get its signal, once, and its grace period."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

import docker.errors

from agent.runtime.base import STOP_GRACE_MS, RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.hooks import KILL, own_signal, send
from agent.runtime.containers.images import Images
from agent.runtime.containers.observed import grace_ms_of
from orb.ids import Millis
from orb.logs import Logger

log = Logger("docker")


class SecondCopies:
    """The copies on one engine."""

    def __init__(self, engine: Engine, images: Images) -> None:
        self._engine, self._images = engine, images
        self._kill_at: dict[str, float] = {}
        """For those that have got their signal: the end of the grace period."""
        self._busy: set[str] = set()
        """Those that another listing is just dealing with."""

    async def end(self, copies: Sequence[Mapping[str, Any]]) -> None:
        """Take the next step for these listed copies, which are all that run."""
        running = {copy["Id"]: copy for copy in copies}
        self._kill_at = {key: at for key, at in self._kill_at.items() if key in running}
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
        if identity not in self._kill_at:
            names = copy.get("Names")
            log.warning("a second container of a task runs: it is stopped", container=names)
            signal = await own_signal(self._engine, self._images, copy)
            grace_ms = await self._grace_ms(identity)
            try:
                await send(self._engine, identity, signal)
            except RuntimeFailure as failure:
                if failure.temporary:  # else only the kill is left
                    raise
            self._kill_at[identity] = loop.time() + grace_ms / 1_000
        elif loop.time() >= self._kill_at[identity]:
            await send(self._engine, identity, KILL)

    async def _grace_ms(self, identity: str) -> Millis:
        api = await self._engine.connect()
        try:
            inspected = await self._engine.read(api.inspect_container, identity)
        except (RuntimeFailure, docker.errors.NotFound):
            return STOP_GRACE_MS
        return max(STOP_GRACE_MS, grace_ms_of(inspected["Config"]))
