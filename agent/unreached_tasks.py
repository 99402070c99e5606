"""Tells the servers of ready tasks that listen where no connection arrives."""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from agent.task_record import TaskRecord
from orb.ids import ServiceKey
from orb.lifecycle import TaskState
from orb.routes import Route, Seen, Trouble

UNREACHED: Final = "it counts as ready, but a port does not answer"
SERVICES_MAX: Final = 200
"""Reported services; users would not read a longer list."""


class UnreachedTasks:
    """Those of one node, with the reasons."""

    def __init__(self) -> None:
        self.route_of: Callable[[ServiceKey], Route | None] = lambda _: None
        self._why: dict[TaskRecord, str] = {}

    def ruled_ports(self, record: TaskRecord) -> list[int] | None:
        """The ports of a task to which ingress rules lead; None while its route is unknown."""
        route = self.route_of(record.assignment.replica.owner)
        return [rule.target for rule in route.rules] if route else None

    def note(self, record: TaskRecord, why: str) -> None:
        """Remember why a task is not reached; empty: it is, as far as known."""
        self._drop_ended()
        if why:
            self._why[record] = why
        else:
            self._why.pop(record, None)

    def added_to(self, seen: Seen) -> Seen:
        """The report of the node's network with a problem for each such service."""
        self._drop_ended()
        ready = ((one, why) for one, why in self._why.items() if one.report.ready)
        services = {one.assignment.replica.owner: why for one, why in ready}
        first = sorted(services.items())[:SERVICES_MAX]
        found = (Trouble(service=key, message=f"{UNREACHED}: {why}") for key, why in first)
        return replace(seen, troubles=(*seen.troubles, *found)) if first else seen

    def _drop_ended(self) -> None:
        for record in [one for one in self._why if one.report.state > TaskState.RUNNING]:
            del self._why[record]
