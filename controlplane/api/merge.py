"""Merges lines of several tasks by time, without waiting for silent tasks."""

import asyncio
import heapq
from collections import deque
from collections.abc import AsyncIterator
from typing import Final

from orb.clock import Clock
from orb.cluster import LogLine
from orb.ids import Millis

LINES_WAITING_MAX: Final = 2_000
"""Lines of one task that are buffered; at the limit, reading that task pauses."""
CHARACTERS_WAITING_MAX: Final = 2 * 1024 * 1024
"""Characters of one task that are buffered; at the limit, reading that task pauses."""
BATCH_LINES_MAX: Final = 200
BATCH_CHARACTERS_MAX: Final = 32 * 1024
"""A longer line is sent alone."""
LATENESS_S: Final = 0.3
"""How long a line waits for older lines of other tasks while following, in seconds."""


class Source:
    """The lines of one task, oldest first."""

    def __init__(self, merge: Merge, number: int) -> None:
        self._merge = merge
        self.number = number
        self.lines: deque[tuple[LogLine, float, Millis]] = deque()
        """Each line, its time of arrival on the monotonic clock, and the time that orders it."""
        self.characters = 0
        """The characters in those lines."""
        self.ended = False
        self.has_room = asyncio.Event()
        self.has_room.set()

    async def put(self, line: LogLine, at: Millis | None = None) -> None:
        """Add the next line, ordered by *at* instead of its own time if given. Waits while the
        buffer is full."""
        await self.has_room.wait()
        self._merge.arrived(self, line, line.time if at is None else at)

    def end(self) -> None:
        """Mark the end of this source."""
        self.ended = True
        self._merge.ended(self)


class Merge:
    """Takes lines from sources and yields them in order of time."""

    def __init__(self, clock: Clock, *, follow: bool) -> None:
        self._clock = clock
        self._follow = follow
        self._sources: dict[int, Source] = {}
        """The sources that have lines or may still get some, by number."""
        self._last = 0
        self._heads: list[tuple[int, int]] = []
        """Time of the first buffered line and number of each source that has one."""
        self.news = asyncio.Event()
        self.complete = False
        """Whether all sources have been added."""

    def source(self) -> Source:
        """Add a source for one more task."""
        self._last += 1
        made = self._sources[self._last] = Source(self, self._last)
        return made

    def finish(self) -> None:
        """Declare that no further source follows: the lines end with the last source."""
        self.complete = True
        self.news.set()

    def ended(self, source: Source) -> None:
        """*source* gets no more lines. It is dropped once all have been taken."""
        if not source.lines:
            self._sources.pop(source.number, None)
        self.news.set()

    def arrived(self, source: Source, line: LogLine, at: Millis) -> None:
        """*source* has received a line, which *at* orders."""
        source.lines.append((line, self._clock.monotonic(), at))
        if len(source.lines) == 1:
            heapq.heappush(self._heads, (at, source.number))
        source.characters += len(line.text)
        if len(source.lines) >= LINES_WAITING_MAX or source.characters >= CHARACTERS_WAITING_MAX:
            source.has_room.clear()
        self.news.set()

    async def lines(self) -> AsyncIterator[LogLine]:
        """All lines, until the last source has ended."""
        while True:
            self.news.clear()
            wait_s = self._wait_s()
            if wait_s == 0:
                yield self._take()
            elif self.complete and not self._sources:
                return
            else:
                await self._wait_for_news(wait_s)

    def batch(self, first: LogLine) -> list[LogLine]:
        """The line that was just yielded, and those that can follow it without waiting."""
        lines, characters = [first], len(first.text)
        while len(lines) < BATCH_LINES_MAX and self._wait_s() == 0:
            following, _, _ = self._sources[self._heads[0][1]].lines[0]
            characters += len(following.text)
            if characters > BATCH_CHARACTERS_MAX:
                break
            lines.append(self._take())
        return lines

    def _take(self) -> LogLine:
        _, number = heapq.heappop(self._heads)
        source = self._sources[number]
        line, _, _ = source.lines.popleft()
        source.characters -= len(line.text)
        if source.lines:
            heapq.heappush(self._heads, (source.lines[0][2], number))
        elif source.ended:
            del self._sources[number]
        source.has_room.set()
        return line

    def _wait_s(self) -> float | None:
        """How long the oldest line must still wait; None if no line is buffered."""
        if not self._heads:
            return None
        silent = any(not source.lines for source in self._sources.values())
        if not silent:
            return 0
        if not self._follow:
            return None
        # Any line that is due ends the wait: a node whose clock lags always has the oldest one.
        now, wait_s = self._clock.monotonic(), LATENESS_S
        for _, number in self._heads:
            wait_s = min(wait_s, self._sources[number].lines[0][1] + LATENESS_S - now)
            if wait_s <= 0:
                return 0
        return wait_s

    async def _wait_for_news(self, seconds: float | None) -> None:
        try:
            async with asyncio.timeout(seconds):
                await self.news.wait()
        except TimeoutError:
            return
