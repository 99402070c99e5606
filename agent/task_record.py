"""What the agent knows of one task: it is stored on disk, and each change is reported."""

from dataclasses import replace

from agent.reporter import Reporter, log_change
from agent.store import Kept, Store
from agent.task_reports import fitting, recalled
from orb.clock import Clock
from orb.lifecycle import TERMINAL, TaskState
from orb.work import Assignment, Report


class TaskRecord:
    """The assignment of a task and its last report."""

    def __init__(self, kept: Kept, store: Store, reporter: Reporter, clock: Clock) -> None:
        self.assignment, self.report = kept.assignment, kept.report
        self.missing = kept.missing
        self._store, self._reporter, self._clock = store, reporter, clock
        self.ended_s: float | None = None
        """When this agent learned of its end, by the monotonic clock."""
        self._note_end_time()

    def begin(self, *, has_container: bool) -> None:
        """Announce the task. If the servers know of a start that its record lacks, as on a full
        disk or in an older copy, it may have done its work and must not start again."""
        known = TaskState.STARTING if self.assignment.starting else TaskState.RUNNING
        may_have_run = not has_container and self.report.state < known
        if may_have_run and (gone := recalled(self.assignment, None)):
            self.publish(gone)
        else:
            self.announce()

    def announce(self) -> None:
        """Store and report the task as it is."""
        self._save()
        self._reporter.put(self.report)

    def assign(self, assignment: Assignment) -> None:
        """Accept a changed assignment."""
        self.assignment = assignment
        self._save()

    def publish(self, report: Report) -> None:
        """Publish a report. The state never goes back, and a final state never changes."""
        if self.report.state in TERMINAL:
            return
        report = fitting(report, self.assignment.spec.ports)
        if report.ports_unused and self.assignment.spec.ports:
            report = replace(report, ports_unused=False)  # a server that starts: spare a log entry
        if report.state < self.report.state:
            report = replace(report, state=self.report.state)
        if report != self.report:
            log_change(self.assignment.replica, self.report, report)
            self.report = report
            self._note_end_time()
            self.announce()

    def note_start(self, *, is_empty: bool) -> None:
        """Report that its start begins, and whether it writes to empty folders only."""
        begun = replace(self.report, state=TaskState.STARTING, message="")
        self.publish(replace(begun, starts_empty=is_empty or begun.starts_empty))

    def note_missing(self, folders: tuple[str, ...]) -> None:
        """Store the folders that a start may create: the next agent cannot tell they are new."""
        if folders != self.missing:
            self.missing = folders
            self._save()

    def note_made(self, folders: tuple[str, ...]) -> None:
        """Report those of the missing folders that the start has created."""
        made = tuple(sorted({*self.report.made_paths, *folders}))
        self.publish(replace(self.report, made_paths=made))
        self.note_missing(())

    def say(self, message: str) -> None:
        """Publish what the task waits for."""
        self.publish(replace(self.report, message=message))

    def forget(self) -> None:
        """Drop the task from the disk and from the reports."""
        self._store.forget(self.assignment.task)
        self._reporter.forget(self.assignment.task)

    def _note_end_time(self) -> None:
        if self.report.state in TERMINAL:
            self.ended_s = self._clock.monotonic()

    def _save(self) -> None:
        self._store.keep(Kept(self.assignment, self.report, self.missing))
