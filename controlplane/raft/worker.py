"""A thread that runs slow disk work in order, so that the event loop never blocks."""

import asyncio
import queue
import threading
from collections.abc import Callable


class ThreadWorker:
    """`controlplane.raft.core.Worker` with a thread; syncs release the GIL."""

    def __init__(self, name: str, loop: asyncio.AbstractEventLoop) -> None:
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._loop = loop
        self._thread = threading.Thread(target=self._work, name=name, daemon=True)
        self._thread.start()

    def submit[T](self, work: Callable[[], T], done: Callable[[T | Exception], None]) -> None:
        """Run *work* in the thread; pass its result or exception to *done* on the loop."""

        def job() -> None:
            result: T | Exception
            try:
                result = work()
            except Exception as error:  # noqa: BLE001 - handed over, not swallowed
                result = error
            if not self._loop.is_closed():
                self._loop.call_soon_threadsafe(done, result)

        self._jobs.put(job)

    async def stop(self) -> None:
        """Finish what was submitted, then end the thread."""
        self._jobs.put(None)
        await asyncio.to_thread(self._thread.join)

    def _work(self) -> None:
        while (job := self._jobs.get()) is not None:
            job()
