"""Runs the calls that an engine usually answers at once, a limited number at a time.

An engine may hang for some containers only, as when commands cannot start in them because their
file server is away. Calls about those must not keep the agent from all other containers.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

STUCK_SECONDS: Final = 2.0
"""If no call could begin for this long, the running ones hang and make room for others. An engine
that is only busy ends some call in that time, and so does not get more at once."""
THREADS_MAX: Final = 256
"""The limit for all calls, including those that hang; further ones wait."""


class ShortCalls:
    """Threads for *at_once* calls, and for those that hang."""

    def __init__(self, at_once: int, name: str) -> None:
        self.threads = ThreadPoolExecutor(THREADS_MAX, name)
        self._room = asyncio.Semaphore(at_once)
        self._counted: set[object] = set()
        self._timer: asyncio.TimerHandle | None = None

    async def run[T](self, work: Callable[[], T]) -> T:
        """Return or raise what *work* does."""
        loop, call = asyncio.get_running_loop(), object()
        await self._room.acquire()
        self._counted.add(call)
        if self._timer is not None:
            self._timer.cancel()
        self._timer = loop.call_later(STUCK_SECONDS, self._make_room, self._counted)
        try:
            return await loop.run_in_executor(self.threads, work)
        finally:
            self._make_room({call})

    def _make_room(self, calls: set[object]) -> None:
        for call in calls & self._counted:
            self._counted.remove(call)
            self._room.release()
