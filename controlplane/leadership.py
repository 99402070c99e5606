"""The times of a term of leadership."""

from dataclasses import dataclass
from typing import Final, Self

from orb.ids import Millis

GAP_MS_MAX: Final = 10_000
"""After a longer pause of the process or jump of its clock, a leader watches releases anew. Shorter
ones may come so often that no release would end."""


@dataclass(frozen=True, slots=True)
class Leadership:
    """An uninterrupted term of leadership."""

    term: int
    since: Millis
    """Silence of nodes before this time is ignored. It advances after a pause of this process or a
    jump of its clock."""
    watching_since: Millis
    """The same without short pauses and jumps."""

    def after_gap(self, gap_ms: float, now: Millis) -> Self:
        """The term after a pause or jump of that length."""
        return type(self)(self.term, now, now if gap_ms > GAP_MS_MAX else self.watching_since)

    def without(self, gap_ms: int, now: Millis) -> Self:
        """The term as if a pause of that length had taken no time."""
        return type(self)(self.term, Millis(min(self.since + gap_ms, now)), self.watching_since)
