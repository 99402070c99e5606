"""Holds the newest report of each task until it is sent to the servers.

There is no queue: a newer report replaces the older one. After a reconnect everything is sent again
and the server compares.
"""

import asyncio
from collections.abc import Sequence
from itertools import islice
from typing import Final

from orb.ids import ReplicaKey, TaskId
from orb.lifecycle import TERMINAL, TaskState
from orb.logs import Logger
from orb.spec import DEFAULT_ENVIRONMENT
from orb.work import REPORTS_PER_MESSAGE_MAX, Report

_CHANGES: Final = {
    TaskState.RUNNING: "a task has started",
    TaskState.STOPPED: "a task has stopped",
    TaskState.FAILED: "a task has failed",
}
log = Logger("tasks")


class Reporter:
    """Holds the newest report of every task, and which of them must still be sent."""

    def __init__(self) -> None:
        self._latest: dict[TaskId, Report] = {}
        self._unsent: dict[TaskId, None] = {}
        self.wake = asyncio.Event()
        """Set while there is something to send."""
        self._has_begun = False
        self.needs_new_session = False
        """Whether the present session began without a task that it had to name."""

    def put(self, report: Report) -> None:
        """Replace the report of a task."""
        if self._latest.get(report.task) != report:
            self._latest[report.task] = report
            self._unsent[report.task] = None
            self.wake.set()

    def name(self, task: TaskId) -> None:
        """Name an ended task of which there is no record. Servers assign it, so that it is kept,
        only if the first message of a session has it."""
        self.put(Report(task=task, state=TaskState.ASSIGNED))
        self.needs_new_session = self._has_begun

    def task_of(self, container: str) -> TaskId | None:
        """The task that has the container with this ID."""
        reports = self._latest.values()
        return next((one.task for one in reports if one.container_id == container), None)

    def forget(self, task: TaskId) -> None:
        """Drop the report of a removed task."""
        self._latest.pop(task, None)
        self._unsent.pop(task, None)

    def restart(self) -> None:
        """Send everything again: a new session knows nothing of earlier reports."""
        self._has_begun, self.needs_new_session = True, False
        self._unsent = dict.fromkeys(self._latest)
        if self._unsent:
            self.wake.set()

    def take(self, most: int = REPORTS_PER_MESSAGE_MAX) -> Sequence[Report]:
        """The next reports to send, up to a limit; they count as sent."""
        tasks = list(islice(self._unsent, most))
        for task in tasks:
            del self._unsent[task]
        if not self._unsent:
            self.wake.clear()
        return [self._latest[task] for task in tasks]


def log_change(replica: ReplicaKey, before: Report, after: Report) -> None:
    """One line for operators when a task starts, stops or fails on this machine."""
    change = _CHANGES.get(after.state)
    if change is None or after.state is before.state:
        return
    place: dict[str, object] = {"app": replica.app, "replica": replica.name, "task": after.task}
    if replica.environment != DEFAULT_ENVIRONMENT:
        place = {"environment": replica.environment, **place}
    if after.state in TERMINAL:
        place |= {"exit_code": after.exit_code, "why": after.message}
    log.info(change, **place)
