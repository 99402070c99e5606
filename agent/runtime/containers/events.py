"""Follows the events of the engine, so that the agent looks at its containers when they change."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import LABEL_OWNER, Owner
from agent.runtime.containers.engine import Engine, closing
from agent.runtime.containers.event_lines import SIGNAL, actions_in, number_of
from orb.ids import Millis
from orb.logs import Logger

LOOK_AGAIN_SECONDS: Final = 10
"""Events may be lost: users of `changes` are woken at this interval in any case."""
EVENTS_RETRY_SECONDS: Final = 1.0
HEARD: Final = ("create", "start", "die", "destroy", "pause", "unpause", "rename", "update", "oom")
"""The subscribed events; a health test would cause three others."""
SIGNALLED: Final = "kill"
"""One more, for any signal. It changes nothing yet."""

log = Logger("docker")


@dataclass(frozen=True, slots=True)
class Events:
    """The events of the containers of *owner*."""

    engine: Engine
    owner: Owner
    has_changed: Callable[[], bool]
    """Whether something has changed that causes no event, such as a port."""
    on_update: Callable[[], None]
    """Called when the settings of a container have changed, also of one that has ended."""
    on_signal: Callable[[str, int, Millis], None] = lambda *_: None
    """Called with a container, the signal that it has got, and the time."""
    _unread: bytearray = field(default_factory=bytearray)
    """The beginning of the next event, which has all labels of its container."""

    async def changes(self) -> AsyncIterator[None]:
        """Yield at each event, at each reconnect, and every LOOK_AGAIN_SECONDS."""
        label = f"{LABEL_OWNER}={self.owner.label}"
        filters = {"label": [label], "type": ["container"], "event": [*HEARD, SIGNALLED]}
        query = {"filters": json.dumps(filters)}
        while True:
            yield
            try:
                reader, writer = await self.engine.open("GET", "/events", query, None)
            except RuntimeFailure as failure:
                log.debug("the events of the engine cannot be heard", why=failure)
                await asyncio.sleep(EVENTS_RETRY_SECONDS)
                continue
            self._unread.clear()
            async with closing(writer):
                yield
                while await self._hears(reader):
                    yield
            await asyncio.sleep(EVENTS_RETRY_SECONDS)

    async def _hears(self, reader: asyncio.StreamReader) -> bool:
        """Wait for an event, another change, or the time limit; False: no more come."""
        for _ in range(LOOK_AGAIN_SECONDS):
            with contextlib.suppress(OSError):  # a second has passed, or the connection is broken
                async with asyncio.timeout(1):
                    while told := await reader.read(65_536):
                        if self._take(told):
                            return True
                    return False
            if self.has_changed():
                break
        return reader.exception() is None

    def _take(self, told: bytes) -> bool:
        """Handle the events that are complete now; return whether a container has changed."""
        *lines, self._unread[:] = (bytes(self._unread) + told).split(b"\n")
        others = [line for line in lines if not self._take_signal(line)]
        if any("update" in actions_in(line.decode(errors="replace")) for line in others):
            self.on_update()
        return bool(others)

    def _take_signal(self, line: bytes) -> bool:
        with contextlib.suppress(ValueError, KeyError):
            if (event := json.loads(line))["Action"] == SIGNALLED:
                actor, at = event["Actor"], Millis(event["timeNano"] // 1_000_000)
                self.on_signal(actor["ID"], number_of(actor["Attributes"][SIGNAL]), at)
                return True
        return False
