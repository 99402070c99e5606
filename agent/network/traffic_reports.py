"""Prepares the reports of a node's traffic from the proxy's log and its statistics."""

import contextlib
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace

from agent.network.base import Proxy, ProxyFailure
from agent.network.layout import Layout, service_of
from agent.network.proxy.held_requests import may_stop
from agent.network.traffic_log import COUNTED_MAX, Revision, TrafficLog
from agent.network.unanswered import Found, Unanswered, backends_in_steps
from orb.ids import ServiceKey
from orb.routes import Traffic


class TrafficReports:
    """Each report has the counts since the one before."""

    def __init__(self, proxy: Proxy, log: TrafficLog, revision: Revision) -> None:
        self._proxy, self._log, self._revision = proxy, log, revision
        self._sessions: Mapping[tuple[str, str], int] = {}
        self._had_sessions = False
        self._unanswered = Unanswered(log.has_warmed_up)

    async def next(self, layout: Layout, now: float) -> Sequence[Traffic] | None:
        """The next report; None if nothing can have happened."""
        in_steps = backends_in_steps(layout)
        if not in_steps:
            self._unanswered = Unanswered(self._log.has_warmed_up)
        if self._log.is_empty and not (self._had_sessions or in_steps or may_stop(layout)):
            return None
        with contextlib.suppress(ProxyFailure):  # the last numbers are closer than none
            self._sessions = await self._proxy.sessions()
        found = await self._look(in_steps, now)
        sessions = self._by_revision(self._sessions)
        self._had_sessions = bool(sessions)
        attempts, dropped, hung = map(self._by_revision, found)
        rows = {(one.service, one.revision): one for one in self._log.take(sessions)}
        for key in sorted(dropped.keys() - rows.keys())[: COUNTED_MAX - len(rows)]:
            rows[key] = Traffic(service=key[0], revision=key[1])
        return tuple(
            replace(one, attempts=attempts[key], dropped=dropped[key], hung=hung[key])
            for key, one in rows.items()
        )

    async def _look(self, backends: Sequence[str], now: float) -> Found:
        progress = None
        with contextlib.suppress(ProxyFailure):
            progress = await self._proxy.progress(backends) if backends else None
        rescued = self._log.take_rescued()
        if progress is None:
            return Found(Counter(), Counter(), Counter())
        found = self._unanswered.look(progress, rescued, now)
        if self._unanswered.suspects:
            with contextlib.suppress(ProxyFailure):
                await self._proxy.avoid_reuse(self._unanswered.suspects)
        return found

    def _by_revision(
        self, counts: Mapping[tuple[str, str], int]
    ) -> Counter[tuple[ServiceKey, int]]:
        sums: Counter[tuple[ServiceKey, int]] = Counter()
        for (backend, server), count in counts.items():
            if count and (revision := self._revision(service_of(backend), server)) is not None:
                sums[service_of(backend), revision] += count
        return sums
