"""The jumps of its own clock that a leader has measured.

A stored time from before a jump seems older or newer than it is.
"""

from dataclasses import dataclass
from typing import Final, Self

from orb.ids import Millis

SKIPPED_MAX: Final = 8
"""More forward jumps are not remembered: the shortest one then counts as time that has passed."""
UNCORRECTED_MS: Final = 10_000
"""A time that was only so far ahead of a clock that was set back may never be corrected."""


@dataclass(frozen=True, slots=True)
class ClockJumps:
    """The jumps in one term of leadership."""

    skipped: tuple[tuple[int, int], ...] = ()
    """The start and end of each period that the clock has left out, the earliest first."""
    set_back_to: int = 0
    """What the clock showed after it was last set back."""
    set_back_from: int = 0
    """The latest time that it had shown until then."""

    def with_jump(self, jump_ms: int, now: Millis) -> Self:
        """These jumps, and one that has led to *now*; *jump_ms* is negative if it went back."""
        before = now - jump_ms
        if jump_ms <= 0:
            left = tuple((start, min(end, now)) for start, end in self.skipped if start < now)
            return type(self)(left, now, max(before, self.set_back_from))
        longest = sorted((*self.skipped, (before, now)), key=lambda period: period[0] - period[1])
        kept = tuple(sorted(longest[:SKIPPED_MAX]))
        return type(self)(kept, self.set_back_to, self.set_back_from)

    def shifted(self, at: Millis) -> Millis:
        """A past time, later by as much as the clock has skipped since; 0 stays 0. A wait that
        counts from it has its full length."""
        if not at or not self.skipped:
            return at
        return Millis(at + sum(end - max(start, at) for start, end in self.skipped if at < end))

    def greatest_age_ms(self, at: Millis, now: Millis) -> int:
        """How long ago a time may have been, although the clock was set back."""
        is_from_before = at <= self.set_back_to + UNCORRECTED_MS or at > now
        return now - at + (self.set_back_from - self.set_back_to if is_from_before else 0)
