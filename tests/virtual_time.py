"""A loop whose time jumps to the next timer, so that hours of waiting take no time at all."""

import asyncio
import selectors
from collections.abc import Coroutine
from typing import Any

from orb.ids import Millis

EPOCH_MS = 1_700_000_000_000


class _Jump(selectors.SelectSelector):
    def __init__(self) -> None:
        super().__init__()
        self.seconds = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = super().select(0)
        if not ready:
            if timeout is None:
                raise RuntimeError("everybody waits and no timer is set: this test would hang")
            self.seconds += max(0.0, timeout)
        return ready


class VirtualLoop(asyncio.SelectorEventLoop):
    """Its clock stands still while anything can run, and jumps when all wait."""

    def __init__(self) -> None:
        self._jump = _Jump()
        super().__init__(self._jump)

    def time(self) -> float:
        return self._jump.seconds

    def stand_still(self, seconds: float) -> None:
        """Let time pass in which nothing runs, as in a paused process."""
        self._jump.seconds += seconds


class LoopClock:
    """The clock that follows the running loop's time."""

    def now(self) -> Millis:
        return Millis(EPOCH_MS + round(self.monotonic() * 1000))

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


def run[T](main: Coroutine[Any, Any, T]) -> T:
    """Run *main* in virtual time."""
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(main)
