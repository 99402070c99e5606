"""Shares the capacity of the DNS server among its callers, so that none can use up all of it."""

import math
from collections import Counter
from typing import Final

from agent.runtime.names import some_of
from orb.clock import Clock
from orb.ids import ServiceKey
from orb.logs import Logger
from orb.open_files import limit

WARN_EVERY_SECONDS: Final = 60.0
FILES_FOR_ALL_SLOTS: Final = 4_096
"""An agent with a lower limit of open files has fewer slots in proportion: each takes a socket or
two, and without free ones the agent could reach neither its servers nor the engine."""

Owner = ServiceKey | str
"""The service of a caller, or its address if that is all that is known."""
log = Logger("dns")


class Slots:
    """An owner gets a slot while it holds fewer than are free. So one owner gets *owner_max*, and
    all together at most twice as many. A refusal logs the *warning*."""

    def __init__(self, owner_max: int, clock: Clock, warning: str) -> None:
        self._free = 2 * owner_max * min(limit(), FILES_FOR_ALL_SLOTS) // FILES_FOR_ALL_SLOTS
        self._held: Counter[Owner] = Counter()
        self._clock, self._warning = clock, warning
        self._warned_at = -math.inf

    def take(self, owner: Owner) -> bool:
        """Whether the owner has got a slot, which it must `release`."""
        if self._held[owner] >= self._free:
            self._warn(owner)
            return False
        self._held[owner] += 1
        self._free -= 1
        return True

    def release(self, owner: Owner) -> None:
        """Give a slot back."""
        self._free += 1
        self._held[owner] -= 1
        if not self._held[owner]:
            del self._held[owner]

    def _warn(self, owner: Owner) -> None:
        now = self._clock.monotonic()
        if now - self._warned_at >= WARN_EVERY_SECONDS:
            self._warned_at = now
            caller = owner if isinstance(owner, str) else some_of([owner])
            log.warning(self._warning, caller=caller, count=self._held[owner])
