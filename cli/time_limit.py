"""The time that a request has left, and what its attempts have shown."""

import asyncio

from orb.clock import Clock
from orb.errors import NoQuorum, OrbError


class TimeLimit:
    """The remaining time of a request."""

    def __init__(self, clock: Clock, seconds: float) -> None:
        self._clock = clock
        self._end = clock.monotonic() + seconds
        self.answers: dict[str, OrbError] = {}
        """The last reason that each server gave for a failed attempt, by address."""
        self.has_lost_answer = False
        """Whether an attempt was sent, and its outcome is unknown."""
        self.has_heard_of_leader = False
        self.has_connected = False
        """The first connection gets its full time, also if orbctl itself has started slowly."""
        self.has_redialled = False
        """Whether a working connection was closed. The next one gets its full time to connect, or a
        server that has answered would be called unreachable."""
        self.was_used_up = False
        """Whether a long attempt broke off, timed out, or ended at a follower."""
        self.is_renewed = False

    def renew(self, seconds: float) -> None:
        """Start anew. An answer that was lost stays so."""
        self._end = self._clock.monotonic() + seconds
        self.answers.clear()
        self.is_renewed = True

    @property
    def no_majority(self) -> OrbError | None:
        """The answer that a majority is missing: it says more than that of an empty server."""
        found = (one for one in self.answers.values() if isinstance(one, NoQuorum))
        return None if self.has_heard_of_leader else next(found, None)

    @property
    def other_answer(self) -> OrbError | None:
        """An answer other than that a majority is missing: the leader may have given it."""
        return next((one for one in self.answers.values() if not isinstance(one, NoQuorum)), None)

    @property
    def left(self) -> float:
        """The remaining time in seconds."""
        return max(0.0, self._end - self._clock.monotonic())

    @property
    def is_over(self) -> bool:
        """Whether no time is left."""
        return not self.left


def raise_if_cancelled() -> None:
    """Raise CancelledError if this task is cancelled. gRPC also does so for a closed connection."""
    task = asyncio.current_task()
    if task is None or task.cancelling():
        raise asyncio.CancelledError
