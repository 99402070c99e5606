"""How many replicas keep up with waiting work, and the scheduled limits of their number.

An empty queue does not show how many replicas keep it empty: with too few it grows again, and the
service would scale up and down endlessly. So the last number that was too low is remembered, and
the service scales down towards it in smaller steps. A batch is too much for any number, so it does
not raise that one: repeated batches would push it to the maximum.
"""

from math import ceil
from typing import Final

from orb import cron
from orb.autoscale import Autoscale, Bounds
from orb.errors import InvalidInput
from orb.ids import Millis
from orb.logs import Logger

FORGET_MS: Final = 3_600_000
"""After this time, the number that was too low is halved."""
KEPT_UP_MS: Final = 300_000
"""If the same replicas have run for this long, a queue that doubles at once has got a batch."""

_log: Final = Logger("autoscaling")


class Backlog:
    """The backlog history of one service. Only the leader keeps it."""

    def __init__(self) -> None:
        self._replicas = 0
        self._changed_at = Millis(0)
        self._amount = 0.0
        self._is_behind = False
        self._is_batch = False
        self._too_few = 0
        self._found_at = Millis(0)

    def least(self, now: Millis, amount: float, target: int, replicas: int) -> int:
        """How many of the *replicas* to keep although less work waits; 0 if there is no history."""
        if replicas > self._replicas and self._is_behind and not self._is_batch:
            self._too_few, self._found_at = self._replicas, now
        if replicas != self._replicas:
            self._changed_at, self._is_batch = now, False
        elif self._too_few and not self._is_behind:
            self._is_batch = now - self._changed_at >= KEPT_UP_MS and amount > 2 * self._amount
        self._replicas, self._amount, self._is_behind = replicas, amount, amount > target * replicas
        if now - self._found_at > FORGET_MS:
            self._too_few, self._found_at = self._too_few // 2, now
        return ceil((self._too_few + replicas) / 2) if 0 < self._too_few < replicas else 0


def bounds_at(autoscale: Autoscale, now: Millis) -> tuple[int, int]:
    """The minimum and maximum of replicas, by the schedule's last start or else the defaults."""
    try:
        crons = [(cron.parse(one.cron, one.timezone), one) for one in autoscale.schedule]
    except InvalidInput as error:  # the server that checked it knew the time zone
        _log.warning(
            "a schedule cannot be evaluated here: its limits have no effect", why=error.message
        )
        return autoscale.least, autoscale.most
    times = [(when.last_match(now), one) for when, one in crons]
    begun = [(at, place, one) for place, (at, one) in enumerate(times) if at is not None]
    newest: Bounds | None = max(begun)[2] if begun else None
    if newest is None:
        return autoscale.least, autoscale.most
    least = autoscale.least if newest.least is None else newest.least
    return least, autoscale.most if newest.most is None else newest.most
