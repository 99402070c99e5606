"""Tracks services whose latest requests have all reached no task. Only the leader keeps this."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from controlplane.routing.moved_entry_points import is_served
from controlplane.routing.traffic import SERVICES_MAX, WINDOW_MS
from controlplane.state.sidecars import arrivals
from controlplane.state.tables import State, Task
from controlplane.state.view import Outage
from orb.ids import Millis, ServiceKey
from orb.routes import NO_REVISION, Traffic

REFUSED_MIN: Final = 5
"""Fewer refused requests in a row are no outage."""
LASTING_MS: Final = 10_000
"""Longer than a request waits at a proxy and is then reported."""


class Outages:
    """The refused requests of each service since its last answer."""

    def __init__(self) -> None:
        self._of: dict[ServiceKey, Outage] = {}
        self._answered_by: dict[ServiceKey, int] = {}

    def add(self, traffic: Sequence[Traffic], now: Millis) -> None:
        """Add what a proxy has counted since its last report."""
        for one in traffic:
            if one.revision == NO_REVISION and one.errors:
                self._refused(one, now)
        for one in traffic:
            if one.requests > one.errors:
                self._answered(one)

    def known(self, now: Millis) -> Mapping[ServiceKey, Outage]:
        """The services with a refused request in the last minute."""
        for service in [key for key, one in self._of.items() if _is_over(one, now)]:
            del self._of[service]
        return self._of

    def clear(self) -> None:
        """Drop all data when this server no longer leads."""
        self._of.clear()
        self._answered_by.clear()

    def _refused(self, one: Traffic, now: Millis) -> None:
        before = self._of.get(one.service)
        if before is None or _is_over(before, now):
            before = Outage(first=now, since=now, last=now, requests=0)
        self._of[one.service] = Outage(
            first=before.first,
            since=before.since if before.requests else now,
            last=now,
            requests=before.requests + one.errors,
            answered_by=self._answered_by.get(one.service),
        )

    def _answered(self, one: Traffic) -> None:
        self._answered_by.pop(one.service, None)
        self._answered_by[one.service] = one.revision
        if len(self._answered_by) > SERVICES_MAX:
            del self._answered_by[next(iter(self._answered_by))]
        if one.service in self._of:
            before = self._of[one.service]
            self._of[one.service] = replace(before, requests=0, answered_by=one.revision)


def _is_over(outage: Outage, now: Millis) -> bool:
    """A time in the future is from before the clock was set back."""
    return not 0 <= now - outage.last < WINDOW_MS


def ready_tasks(state: State, service: ServiceKey) -> list[Task]:
    """The tasks that are ready for requests, on nodes that answer."""
    tasks = (task for each in state.replicas_in(service) for task in state.tasks_in(each.key))
    return [task for task in tasks if is_served(state, task)]


def routed_since(state: State, task: Task) -> Millis:
    """Since when a ready task can get requests: it has its sidecars, and its node answers."""
    heard = Millis(0) if task.node is None else state.nodes[task.node].status_since
    return max(task.ready_since or Millis(0), heard, *arrivals(state, task))


def refused_ms(outage: Outage, ready_since: Millis) -> int:
    """For how long all requests were refused although a task was ready; 0 if that is too short to
    tell. Refusals before that are normal, as in an update that stops the old task first."""
    lasted = outage.last - max(outage.since, ready_since)
    return lasted if lasted >= LASTING_MS and outage.requests >= REFUSED_MIN else 0


def hint(tasks: Sequence[Task]) -> str:
    """What to do about tasks that accept no connections; their agents often know the cause."""
    remarks = (f"{task.replica.name}: {task.message}" for task in tasks if task.message)
    return next(remarks, "check that it listens on its ports")
