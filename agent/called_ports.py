"""Finds out whether a ready task listens where connections to its service arrive.

A health check that calls `localhost` also passes if the program listens only there, or at another
port than the manifest says. The result never affects readiness.
"""

import asyncio
from collections.abc import Sequence
from typing import Final

from agent.probing import REACH_MS
from agent.runtime.base import AtOtherPort, Runtime, RuntimeFailure, Unreached
from orb.clock import Clock
from orb.ids import TaskId

PORTS_MAX: Final = 8
"""Ports of one task that are tried."""
WAIT_SECONDS_MAX: Final = 60
"""The wait before a closed port is tried again doubles up to this; it may never open."""


class CalledPorts:
    """Tries the ports of one task until each has been open."""

    def __init__(self, runtime: Runtime, clock: Clock, task: TaskId) -> None:
        self._runtime, self._clock, self._task = runtime, clock, task
        self.why_unreached = ""
        """Empty unless the task is known to listen elsewhere."""
        self._open: set[int] = set()
        self._wait_s, self._next_at = 1, 0.0

    async def look(
        self, named: Sequence[int], others: Sequence[int], *, has_sidecars: bool = False
    ) -> None:
        """Try the *named* ports. Without any, try *others*, such as those of the image; one open
        port is enough then, and clients may know a further one. Sidecars may call those on
        loopback, or open a named port later."""
        every = list(dict.fromkeys(filter(None, named or (() if has_sidecars else others))))
        closed = [port for port in every[:PORTS_MAX] if port not in self._open]
        if not self.why_unreached and (not closed or self._clock.monotonic() < self._next_at):
            return
        self._next_at = self._clock.monotonic() + self._wait_s
        self._wait_s = min(self._wait_s * 2, WAIT_SECONDS_MAX)
        answers = await asyncio.gather(*map(self._answer, closed))
        if None in answers:  # the engine's trouble says nothing about the task
            return
        # Beside an open port, a closed one may be that of a debugger which is switched off.
        is_shut = len(every) <= PORTS_MAX and self._open.isdisjoint(every)
        counts: dict[type, object] = {
            Unreached: named or is_shut,
            AtOtherPort: named and is_shut and not has_sidecars,
        }
        self.why_unreached = next((one for one in answers if one and counts.get(type(one))), "")

    async def _answer(self, port: int) -> str | None:
        try:
            is_open, answer = await self._runtime.probe(self._task, ("TCP", str(port)), REACH_MS)
        except RuntimeFailure:
            return None
        if is_open:
            self._open.add(port)
        return "" if is_open else answer
