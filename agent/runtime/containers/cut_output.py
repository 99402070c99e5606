"""Tells whether the Docker Engine may have dropped the end of a command's output.

The engine does so if its buffer stays full for 2 s after the end of the command, and does not say
it. The agent empties the buffer in time, unless it stands still. A stall is harmless if less than a
full buffer follows, more than the engine can hold, or if the command still runs afterwards.
"""

import asyncio
from collections import deque
from typing import Final

TICK_SECONDS: Final = 0.25
STALL_SECONDS: Final = 1.5
"""The agent needs the rest of the 2 s to notice the end."""
FULL_BYTES: Final = 1_000_000
"""The size of the engine's buffer, which it always delivers."""
REST_BYTES_MAX: Final = 8 * 1024 * 1024
"""The most output that follows the end of a command. The engine holds about 1.5 MB then."""
STALLS_MAX: Final = 1_000
CUT: Final = "the end of its output may be missing because the agent stood still or was overloaded"


class Stalls:
    """The times at which the agent stood still while a command may have ended."""

    def __init__(self, began: float | None) -> None:
        """*began* is when the command was started: nobody has read its output since."""
        self._now = asyncio.get_running_loop().time
        self._awake = self._now() if began is None else began
        self._bytes = 0
        self._stalls: deque[tuple[float, int]] = deque(maxlen=STALLS_MAX)
        """When each ended, and how many bytes were read before it."""

    async def watch(self) -> None:
        """Tell stalls from times without output, until cancelled."""
        while True:
            await asyncio.sleep(TICK_SECONDS)
            self.count(0)

    def count(self, size: int) -> float:
        """Note that the agent runs and has just read *size* bytes. Returns the time."""
        now = self._now()
        if now - self._awake >= STALL_SECONDS:
            self._stalls.append((now, self._bytes))
        self._awake, self._bytes = now, self._bytes + size
        return now

    def ran_at(self, moment: float) -> None:
        """Forget the stalls up to a *moment* at which the command still ran."""
        while self._stalls and self._stalls[0][0] <= moment:
            self._stalls.popleft()

    def any_left(self) -> bool:
        """Whether the command was not seen running since the last stall."""
        return bool(self._stalls)

    def may_have_cut(self) -> bool:
        """Whether output may be missing; call it after the output has ended."""
        return any(FULL_BYTES <= self._bytes - read <= REST_BYTES_MAX for _, read in self._stalls)
