"""Calculates how many replicas keep the response times of a service low enough.

Response times do not grow in proportion to the load: they jump at a certain load per replica. That
load is learned when responses are too slow, and then avoided for a while.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Sequence
from math import sqrt
from operator import add, sub
from typing import Final, NamedTuple

from controlplane.routing.traffic import percentile
from orb.ids import Millis
from orb.routes import BEYOND_MS, LATENCY_BOUNDS_MS

WINDOW_MS: Final = 10_000
"""The window of responses that are judged together, …"""
ANSWERS_MIN: Final = 50
"""… extended until it has this many responses, …"""
WINDOW_MS_MAX: Final = 300_000
"""… but not beyond this length."""
LATE_MIN: Final = 3
"""Fewer slow responses may be chance; so may the first one of each new replica."""
SURE: Final = 3.0
"""A deviation of more standard errors than this is not treated as chance."""
MORE_MAX: Final = 2.0
"""The largest factor by which the number of replicas grows at once."""
FEWER: Final = 0.7
"""The factor by which it may shrink if no measurement speaks against it."""
SAFE: Final = 0.8
"""The share of an excessive load that counts as safe."""
FORGET_MS: Final = 3_600_000
"""How long an excessive load is remembered; the cause may be fixed meanwhile."""
RETRIES_LAST_MS: Final = 8_000
"""Retried requests count after this time. By then a silent node gets no requests any more."""
RETRIES_PAUSE_MS: Final = 7_000
"""A longer time without any ends them."""


class _Slice(NamedTuple):
    """The counts between two calls of `needed`."""

    at: Millis
    counts: Sequence[int]
    """Responses by LATENCY_BOUNDS_MS."""
    rate: float
    """Requests per second."""


_NONE: Final = (0,) * (len(LATENCY_BOUNDS_MS) + 1)


class Latency:
    """The response times of one service. Only the leader keeps them."""

    def __init__(self) -> None:
        self.p99_ms: int | None = None
        """The recent 99th percentile; None if there were no responses."""
        self._slices: deque[_Slice] = deque()
        self._sums = list(_NONE)
        """The sum of the responses in all slices."""
        self._fresh = list(_NONE)
        """Responses that are not in a slice yet."""
        self._tasks = 0
        self._new = 0
        """The number of tasks that were added last."""
        self._since = Millis(0)
        """When the number of tasks last changed."""
        self._too_much: tuple[Millis, float] | None = None
        """The time and the requests per second of each replica when responses were too slow."""
        self._target_ms = 0
        """The target of the last call."""
        self._retries: tuple[Millis, Millis] | None = None
        """The first and the last report of slow retried requests that came without a pause."""

    def __len__(self) -> int:
        """The number of slices."""
        return len(self._slices)

    def add(self, counts: Sequence[int]) -> None:
        """Add responses, counted by `LATENCY_BOUNDS_MS`."""
        self._fresh = [*map(add, self._fresh, counts, strict=False)]

    def add_retried(self, counts: Sequence[int], now: Millis) -> None:
        """Add responses that needed several attempts, once that lasts, as at a full backlog. A node
        that fails causes some too, and more replicas would not help."""
        is_slow = any(counts[bisect_right(LATENCY_BOUNDS_MS, self._target_ms) :])
        if is_slow:
            since, last = self._retries or (now, now)
            self._retries = (since if 0 <= now - last <= RETRIES_PAUSE_MS else now), now
        if not is_slow or (self._retries and now - self._retries[0] >= RETRIES_LAST_MS):
            self.add(counts)

    def needed(
        self, now: Millis, target_ms: int, replicas: int, rate: float, surge: int = 0
    ) -> float | None:
        """How many replicas are needed; None if unknown. *surge* more tasks than *replicas* serve,
        as in a rollout. Measurements with another number of tasks do not count."""
        if target_ms > self._target_ms:
            self._too_much = None  # what was too slow may be fast enough now
        self._target_ms = target_ms
        if (tasks := replicas + surge) != self._tasks:
            self._new = max(0, tasks - self._tasks) if self._tasks else 0
            self._tasks, self._since = tasks, now
            self._slices.clear()
            self._sums, self._fresh = list(_NONE), list(_NONE)
            return None
        self._slices.append(_Slice(now, self._fresh, rate))
        self._sums, self._fresh = [*map(add, self._sums, self._fresh, strict=False)], list(_NONE)
        self._forget_old(now)
        self.p99_ms = percentile(self._sums, 0.99)
        if not replicas:
            return None
        usual, lately = self._rates(rate)
        if self._is_late(now, target_ms):
            self._too_much = (now, lately / replicas)
            if self.p99_ms == BEYOND_MS:  # stands for any longer time, also one above the target
                return replicas * MORE_MAX
            return replicas * min(MORE_MAX, (self.p99_ms or 0) / target_ms)
        if not self._is_sure(now, usual) or (self.p99_ms or 0) > target_ms:
            return float(replicas) if lately else 0.0
        if self._too_much is not None and now - self._too_much[0] > FORGET_MS:
            self._too_much = None
        most = None if self._too_much is None else SAFE * self._too_much[1]
        is_fast = 2 * (self.p99_ms or 0) <= target_ms
        fewer = min(replicas * FEWER, replicas - 1) if is_fast else replicas * FEWER
        return max(fewer, lately / most if most else 0.0) if lately else 0.0

    def _forget_old(self, now: Millis) -> None:
        while self._slices[0].at < now - WINDOW_MS:
            left = [*map(sub, self._sums, self._slices[0].counts, strict=False)]
            if sum(left) < ANSWERS_MIN and self._slices[0].at >= now - WINDOW_MS_MAX:
                return
            self._sums = left
            self._slices.popleft()

    def _is_late(self, now: Millis, target_ms: int) -> bool:
        """Whether certainly more than 1 % of the responses exceed the target."""
        late = sum(self._sums) - sum(self._sums[: bisect_right(LATENCY_BOUNDS_MS, target_ms)])
        excused = self._new if now - self._since < WINDOW_MS_MAX else 0
        return late >= LATE_MIN + excused and 100 * late > sum(self._sums)

    def _is_sure(self, now: Millis, rate: float) -> bool:
        """Whether there are enough responses to remove replicas, and most requests are answered."""
        answers, seconds = sum(self._sums), (now - self._slices[0].at) / 1000
        is_long = now - self._since >= WINDOW_MS_MAX
        return (answers >= ANSWERS_MIN or is_long) and 2 * answers >= rate * seconds

    def _rates(self, rate: float) -> tuple[float, float]:
        """Requests per second: the average of the slices, and at least how many there are now."""
        usual = sum(each.rate for each in self._slices) / len(self._slices)
        return usual, max(usual, rate - SURE * sqrt(rate))
