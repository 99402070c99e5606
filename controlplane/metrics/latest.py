"""The newest metrics of every node and task; only in the leader's memory, never in the log.

Monitoring needs counters: the sums of what all proxies counted since this server leads.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from controlplane.routing.traffic import counted_revisions
from controlplane.state.tables import SpecKey, State
from orb.ids import Millis, NodeName, TaskId
from orb.metrics import MetricsReport, NodeMetrics, TaskMetrics
from orb.routes import LATENCY_BOUNDS_MS, Traffic

FRESH_MS: Final = 30_000
"""An older report is dropped; agents send one every 10 s."""

ROWS_MAX: Final = 50_000
"""Services and revisions that are counted; more are ignored until `known` drops old ones."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reported:
    """The metrics of a node."""

    at: Millis
    """When the report arrived, by the leader's clock."""
    metrics: NodeMetrics


class Latest:
    """The last report of each node, if it arrived in the last 30 s.

    After a change of leader, agents repeat it at once, maybe before the new leader starts its first
    pass. So reports are dropped only because of their age.
    """

    def __init__(self) -> None:
        self._nodes: dict[NodeName, Reported] = {}
        """The reports in the order of arrival."""
        self._tasks: dict[TaskId, TaskMetrics] = {}
        self._tasks_of: dict[NodeName, tuple[TaskId, ...]] = {}

    @property
    def nodes(self) -> Mapping[NodeName, Reported]:
        """The fresh reports, by node."""
        return self._nodes

    @property
    def tasks(self) -> Mapping[TaskId, TaskMetrics]:
        """The metrics of tasks in fresh reports, by task."""
        return self._tasks

    def put(self, node: NodeName, report: MetricsReport, now: Millis) -> None:
        """Store the report of *node*; replaces its last one."""
        self.forget(node)
        self._nodes[node] = Reported(at=now, metrics=report.node)
        self._tasks_of[node] = tuple(one.task for one in report.tasks)
        self._tasks.update((one.task, replace(one, at=now)) for one in report.tasks)

    def forget(self, node: NodeName) -> None:
        """Drop the report of *node*."""
        self._nodes.pop(node, None)
        for task in self._tasks_of.pop(node, ()):
            self._tasks.pop(task, None)

    def forget_old(self, now: Millis) -> None:
        """Drop old reports, and those from before the clock was set back."""
        while self._nodes:
            node, oldest = next(iter(self._nodes.items()))
            if 0 <= now - oldest.at <= FRESH_MS:
                return
            self.forget(node)


@dataclass(slots=True)
class Total:
    """The counters of one revision of a service."""

    requests: int = 0
    errors: int = 0
    latency: list[int] = field(default_factory=lambda: [0] * (len(LATENCY_BOUNDS_MS) + 1))
    """Counts by LATENCY_BOUNDS_MS; the last one is for everything slower."""
    open: int = 0
    """Requests and connections that have not ended, as of the last `count_open`."""


class Totals:
    """Counters that start at 0 when this server starts to lead."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._of: dict[SpecKey, Total] = {}
        self._open: dict[NodeName, tuple[Millis, Mapping[SpecKey, int]]] = {}
        """What was open at the last report of each proxy, with the time."""

    def note_open(self, node: NodeName, traffic: Iterable[Traffic], now: Millis) -> None:
        """Record what is open at the proxy of *node*."""
        self._open.pop(node, None)
        if found := {(one.service, one.revision): one.sessions for one in traffic if one.sessions}:
            self._open[node] = now, found

    def count_open(self, now: Millis) -> None:
        """Update `Total.open`, without proxies that no longer report."""
        self._open = {n: one for n, one in self._open.items() if 0 <= now - one[0] <= FRESH_MS}
        sums: Counter[SpecKey] = Counter()
        for _, found in self._open.values():
            sums.update(found)
        for key, total in self._of.items():
            total.open = sums[key]

    def add(self, traffic: Iterable[Traffic]) -> None:
        """Add what a proxy has counted since its last report."""
        for one in traffic:
            key = (one.service, one.revision)
            total = self._of.get(key)
            if total is None:
                if len(self._of) >= ROWS_MAX:
                    continue
                total = self._of[key] = Total()
            total.requests += one.requests
            total.errors += one.errors
            for bucket, count in enumerate(one.waited_ms):
                total.latency[bucket] += count

    def known(self) -> Mapping[SpecKey, Total]:
        """The counters by service and revision; drops those of removed services."""
        gone = [key for key in self._of if key[1] not in counted_revisions(self._state, key[0])]
        for key in gone:
            del self._of[key]
        return self._of

    def clear(self) -> None:
        """Drop all counters when this server no longer leads."""
        self._of.clear()
        self._open.clear()
