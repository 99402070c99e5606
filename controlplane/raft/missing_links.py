"""Tells the leader which servers do not reach each other.

Followers only talk to the leader, so a firewall between two of them has no effect until the next
election. Then it can cost the majority.
"""

import math
from collections.abc import Callable, Collection
from typing import Final

from controlplane.raft.messages import Unreached

TELL_EVERY_S: Final = 1.0
REPORT_LASTS_S: Final = 3 * TELL_EVERY_S
"""A follower that reaches all others says nothing, so its last report must end."""
MISSING_AFTER_S: Final = 12.0
"""A shorter gap is normal after a server has returned: a connection attempt can take 8 s."""


class MissingLinks:
    """The reports of one server and those that it receives. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._told_at = -math.inf
        self._gaps: dict[str, tuple[float, dict[str, float]]] = {}
        """By follower: the time of its last report, and since when it misses each server."""

    def report(self, now: float, unreached: Callable[[], list[str]]) -> Unreached | None:
        """What a follower sends to its leader now, if anything."""
        if now - self._told_at < TELL_EVERY_S:
            return None
        self._told_at = now
        return Unreached(names) if (names := unreached()) else None

    def note(self, peer: str, said: Unreached, answering: Collection[str], now: float) -> None:
        """Take a report. Only servers that are *answering* the leader count."""
        self._gaps = {
            name: gaps for name, gaps in self._gaps.items() if now - gaps[0] < REPORT_LASTS_S
        }
        _, since = self._gaps.get(peer, (now, {}))
        names = (name for name in said.names if name in answering)
        self._gaps[peer] = now, {name: since.get(name, now) for name in names}

    def unreached_by(self, peer: str, now: float) -> list[str]:
        """The running servers that *peer* has not reached for some time, sorted."""
        at, since = self._gaps.get(peer, (-math.inf, {}))
        if now - at >= REPORT_LASTS_S:
            return []
        return sorted(name for name, began in since.items() if at - began >= MISSING_AFTER_S)
