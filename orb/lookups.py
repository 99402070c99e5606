"""Looks up paths and names outside of the event loop: a file server or DNS may never respond."""

import asyncio
import contextlib
from collections.abc import Callable, Hashable
from functools import partial
from threading import Thread
from typing import Final

SECONDS_MAX: Final = 10.0
"""A lookup that takes longer counts as one without a response."""


class Lookups[T]:
    """Runs lookups in daemon threads, so that the program can end meanwhile. One that hangs blocks
    only one thread, however often it is repeated."""

    def __init__(self) -> None:
        self._looking: dict[Hashable, asyncio.Future[T]] = {}
        self._deadlines: dict[Hashable, float] = {}

    def is_overdue(self, key: Hashable) -> bool:
        """Whether a lookup with this *key* still runs after its time limit."""
        return key in self._deadlines and asyncio.get_running_loop().time() >= self._deadlines[key]

    def begin(self, key: Hashable, work: Callable[[], T]) -> None:
        """Start *work*, unless a lookup with the same *key* runs."""
        if key not in self._looking:
            self._looking[key] = _in_thread(work)
            self._deadlines[key] = asyncio.get_running_loop().time() + SECONDS_MAX
            self._looking[key].add_done_callback(lambda _: self._forget(key))

    async def result(self, key: Hashable, work: Callable[[], T]) -> T:
        """The result of *work*, or of a running lookup with the same *key*. Raises TimeoutError."""
        self.begin(key, work)
        async with asyncio.timeout(SECONDS_MAX):
            return await asyncio.shield(self._looking[key])

    def _forget(self, key: Hashable) -> None:
        del self._looking[key], self._deadlines[key]


def _in_thread[T](work: Callable[[], T]) -> asyncio.Future[T]:
    loop = asyncio.get_running_loop()
    result: asyncio.Future[T] = loop.create_future()

    def run() -> None:
        try:
            tell = partial(result.set_result, work())
        except Exception as error:  # noqa: BLE001 - it is raised where the result is awaited
            tell = partial(result.set_exception, error)
        with contextlib.suppress(RuntimeError):  # the program has ended meanwhile
            loop.call_soon_threadsafe(tell)

    Thread(target=run, name="lookup", daemon=True).start()
    return result
