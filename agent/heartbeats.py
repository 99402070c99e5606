"""Decides in which seconds the agent sends a heartbeat."""

from random import Random

from orb.work import HEARTBEAT_EVERY_MS, HEARTBEAT_EVERY_MS_MAX


class Heartbeats:
    """One in every second, unless an overloaded leader asks for fewer."""

    def __init__(self, chance: Random) -> None:
        self._chance = chance
        self._every = 1
        self._skips = 0

    def ask(self, every_ms: int) -> None:
        """Take the time between heartbeats. All agents hear of a new one at once, so each chooses
        its own second."""
        every = max(1, min(every_ms, HEARTBEAT_EVERY_MS_MAX) // HEARTBEAT_EVERY_MS)
        if every != self._every:
            rounds = self._chance.randrange(max(1, every // self._every))
            self._skips = self._skips % every + rounds * self._every
            self._every = every

    def is_due(self) -> bool:
        """Whether this second has a heartbeat; call it once a second."""
        if self._skips:
            self._skips -= 1
            return False
        self._skips = self._every - 1
        return True
