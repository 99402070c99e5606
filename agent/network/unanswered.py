"""Finds the requests that a task does not answer and that the proxy's log does not blame on it:
those that another task has answered instead, and those that still wait."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from agent.network.base import Attempts, Progress
from agent.network.layout import Layout
from orb.routes import LATENCY_BOUNDS_MS, WEIGHT_FULL

HUNG_S: Final = LATENCY_BOUNDS_MS[-1] / 1000
"""A request that waits this long is slower than any limit. The log counts those that end sooner."""
HUNG_COLD_S: Final = 45.0
"""The same for the first requests of a task, which may wait until it has filled its caches."""
HUNG_BEFORE_S: Final = 1.0
"""The same for a request that was there at the first look, and may have waited long already. After
a first step to 100 %, only these show that the old version also sends some headers late."""

Key = tuple[str, str]
"""A backend and a server."""


class Found(NamedTuple):
    """The counts of each server since the last look: see `orb.routes.Traffic`."""

    attempts: Counter[Key]
    dropped: Counter[Key]
    hung: Counter[Key]


def backends_in_steps(layout: Layout) -> Sequence[str]:
    """The HTTP backends of services in the steps of a rollout: only those have higher weights."""
    return [
        backend.name
        for backend in layout.backends.values()
        if backend.is_http and any(one.weight > WEIGHT_FULL for one in backend.servers.values())
    ]


class Unanswered:
    """Compares each look at the proxy with the one before."""

    def __init__(self, has_warmed_up: Callable[[str], bool]) -> None:
        self._has_warmed_up = has_warmed_up
        self._last = Progress(0, {}, ())
        self._unproven: Counter[Key] = Counter()
        """Dropped requests of servers that have accepted none since: they may be gone."""
        self._due: Mapping[tuple[str, str, str], float | None] = {}
        """When each waiting request counts as hung; None: it was counted."""
        self.suspects: frozenset[str] = frozenset()
        """The backends that had repeated requests at the last look. On a reused connection that is
        no fault, because the task may have closed it as idle: only new connections can tell."""

    def look(self, progress: Progress, rescued: Mapping[str, int], now: float) -> Found:
        """Count what has happened. *rescued* has the requests of each backend that were answered
        after a failed attempt; a request that fails everywhere is an error in the log."""
        found = Found(Counter(), Counter(), self._hung(progress, now))
        before = self._last.attempts
        if self._last.worker != progress.worker:
            before = dict.fromkeys(before, Attempts())
        changes = {
            key: _since(before[key], one) for key, one in progress.attempts.items() if key in before
        }
        unproven: Counter[Key] = Counter()
        left = Counter(rescued)
        for key, change in changes.items():
            if not change.is_reachable:
                continue
            found.attempts[key] = change.fresh + change.reused
            is_alive = change.answered or (change.fresh and _repeated(change))
            (found.dropped if is_alive else unproven)[key] += self._unproven[key]
            dropped = max(0, min(_repeated(change) - change.reused, left[key[0]]))
            left[key[0]] -= dropped
            unproven[key] += dropped
            # A dropped request counts as an attempt in the same report.
            found.attempts[key] += found.dropped[key] - min(dropped, found.attempts[key])
        self.suspects = frozenset(key[0] for key, change in changes.items() if _repeated(change))
        self._last, self._unproven = progress, unproven
        return found

    def _hung(self, progress: Progress, now: float) -> Counter[Key]:
        hung: Counter[Key] = Counter()
        known: dict[tuple[str, str, str], float | None] = {}
        watched = {backend for backend, _ in self._last.attempts}
        for request in progress.waiting:
            backend, server, _ = request
            patience = HUNG_S if backend in watched else HUNG_BEFORE_S
            if not self._has_warmed_up(server):
                patience = HUNG_COLD_S
            due = known[request] = self._due.get(request, now + patience)
            if due is not None and now >= due:
                hung[backend, server] += 1
                known[request] = None
        self._due = known
        return hung


def _repeated(change: Attempts) -> int:
    """The requests that a server has accepted and not answered, and that went to another."""
    return min(change.retried, change.moved)


def _since(before: Attempts, now: Attempts) -> Attempts:
    return Attempts(
        fresh=max(0, now.fresh - before.fresh),
        reused=max(0, now.reused - before.reused),
        retried=max(0, now.retried - before.retried),
        moved=max(0, now.moved - before.moved),
        answered=max(0, now.answered - before.answered),
        is_reachable=before.is_reachable and now.is_reachable,
    )
