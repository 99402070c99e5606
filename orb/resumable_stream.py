"""Resumes an interrupted stream of lines: each line is received once, also if others are equal to
it and have the same time."""

from collections import Counter
from collections.abc import Hashable
from typing import Final

ORIGIN: Final = "origin"
START: Final = "start"
"""The stream names of the lines that say where to resume; see `LogsRequest.with_positions`."""


class ReceivedLines[L: Hashable]:
    """Remembers the last lines. After an interruption, the new stream starts at the time of the
    last line and repeats the lines of that time. If the clock was set back, it also repeats earlier
    lines with later times, which come before these."""

    def __init__(self, since: int | None = None) -> None:
        self.since = since
        """The time of the last line."""
        self._latest = since or 0
        """The latest time of any line."""
        self._last: Counter[L] = Counter()
        """The last lines, which have one time."""
        self._repeated: Counter[L] = Counter()
        """The lines that the new stream will repeat,"""
        self._repeated_at: int | None = None
        """and their time."""
        self._skipped = range(0)
        """The times of the lines that it may repeat before them."""
        self._repeats_last = False
        """Whether it starts early enough to repeat the last lines."""

    @property
    def is_in_order(self) -> bool:
        """Whether no line has a later time than the last one."""
        return self.since == self._latest

    def resume(self, start: int | None = None) -> None:
        """Expect a new stream that starts at the time *start*, or else at `since`."""
        self._repeated, self._repeated_at = self._last.copy(), self.since
        if self.since is not None:
            self._skipped = range(self.since if start is None else start, self._latest + 1)
            self._repeats_last = self._skipped.start <= self.since

    def is_new(self, line: L, at: int) -> bool:
        """Whether the next line is new; it then counts as received."""
        if self._is_repeated(line, at):
            return False
        self._skipped = range(0)
        if at != self.since:
            self.since, self._latest = at, max(at, self._latest)
            self._last.clear()
        self._last[line] += 1
        return True

    def _is_repeated(self, line: L, at: int) -> bool:
        if at == self._repeated_at and self._repeated[line]:
            self._repeated[line] -= 1
            is_over = not self._repeated.total()
        elif at in self._skipped:
            is_over = at == self._latest and not self._repeats_last
        else:
            return False
        if is_over:
            self._skipped = range(0)
        elif self._skipped and self._repeats_last:
            # After their first line, newer Docker Engines also send those before the start.
            self._skipped = range(self._skipped.stop)
        return True


Resumed = ReceivedLines
"""The former name, for other programs."""
