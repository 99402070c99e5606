"""Tracks tasks that fail their health check, and decides which of them may end.

Only the leader keeps this data: agents repeat it to the next leader.
"""

from collections.abc import Callable, Iterable, Iterator

from controlplane.reconcilers.unhealthy import (
    fail_together,
    lacks_room,
    likely_causes,
    recovery_ms,
    serves,
    to_end,
)
from controlplane.state.own_commands import Happened
from controlplane.state.tables import Service, State
from orb.clock import JUMP_MS_MIN, Clock
from orb.ids import Millis, NodeName, ServiceKey, TaskId
from orb.work import Report


class Unhealthy:
    """Tasks that fail their health check and keep running until they may end."""

    def __init__(self, state: State, tell: Callable[[Happened], None]) -> None:
        self.to_end: dict[TaskId, None] = {}
        """Tasks that their agents may end."""
        self._state, self._tell = state, tell
        self._since: dict[TaskId, Millis] = {}
        self._full_at: dict[TaskId, Millis] = {}
        """When failing tasks with data last had a full disk."""
        self._recovered: dict[TaskId, None] = {}
        """Tasks that recovered before they were ended, so their agents must keep them."""
        self._told: dict[ServiceKey, None] = {}
        """Services whose failure of all replicas was reported."""
        self._clock_offset_ms = 0

    def read(self, clock: Clock) -> Millis:
        """The time for `heard` and `look`. If it has jumped, so do the times of failures."""
        now = clock.now()
        jump_ms = now - round(clock.monotonic() * 1000) - self._clock_offset_ms
        self._clock_offset_ms += jump_ms
        if abs(jump_ms) > JUMP_MS_MIN:
            self._since = {task: Millis(at + jump_ms) for task, at in self._since.items()}
            self._full_at = {task: Millis(at + jump_ms) for task, at in self._full_at.items()}
        return now

    def heard(self, reports: Iterable[Report], now: Millis) -> None:
        """Process the health in agents' reports."""
        for report in reports:
            if report.unhealthy:
                self._since.setdefault(report.task, now)
            elif report.task in self._since:
                del self._since[report.task]
                if report.task in self.to_end:
                    del self.to_end[report.task]
                    self._recovered[report.task] = None

    def clear(self) -> None:
        """Drop all data when this server no longer leads."""
        for table in (self.to_end, self._since, self._full_at, self._recovered, self._told):
            table.clear()

    def look(self, now: Millis) -> list[NodeName]:
        """Decide which tasks may end. Returns the nodes with changes."""
        if not self._since and not self._told and not self._recovered:
            return []
        tasks = self._state.tasks
        recovered, self._recovered = self._recovered, {}
        there = (tasks[task].node for task in recovered if task in tasks)
        nodes = {node: None for node in there if node is not None}
        # A time in the future is from before the clock was set back.
        self._since = {task: min(at, now) for task, at in self._since.items() if task in tasks}
        self.to_end = {task: None for task in self.to_end if task in self._since}
        failing = self._with_room(now)
        for service in list(self._services()):
            for task in to_end(self._state, service, failing, now):
                if task.id not in self.to_end and task.node is not None:
                    self.to_end[task.id] = None
                    nodes[task.node] = None
            self._say(service)
        self._told = {key: None for key in self._told if key in self._state.services}
        return list(nodes)

    def _with_room(self, now: Millis) -> dict[TaskId, Millis]:
        """The failing tasks, without those that a full disk may have kept from saving data."""
        state, before, self._full_at = self._state, self._full_at, {}
        for task in (state.tasks[one] for one in self._since):
            at = now if lacks_room(state, task) else before.get(task.id)
            if at is not None and now - at < recovery_ms(state.spec_of(task)):
                self._full_at[task.id] = at
        return {task: at for task, at in self._since.items() if task not in self._full_at}

    def _services(self) -> Iterator[Service]:
        owners = (self._state.tasks[task].replica.owner for task in self._since)
        for key in dict.fromkeys([*owners, *self._told]):
            service = self._state.services.get(key)
            if service is not None:
                yield service

    def _say(self, service: Service) -> None:
        key = service.key
        is_failing = fail_together(self._state, service)
        if is_failing is (key in self._told) or not (is_failing or serves(self._state, service)):
            return
        if is_failing:
            self._told[key] = None
            causes = ", ".join(likely_causes(self._state, service))
            why = f"; likely cause: {causes} not healthy" if causes else ""
            kind = "service.unhealthy"
            message = (
                f"all replicas of {key.service} fail their health check, so they keep running{why}"
            )
        else:
            del self._told[key]
            kind, message = (
                "service.well",
                f"some replicas of {key.service} pass their health check again",
            )
        self._tell(
            Happened(
                kind=kind,
                message=message,
                environment=key.environment,
                app=key.app,
                service=key.service,
            )
        )
