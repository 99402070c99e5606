"""Leaves out the lines of a followed log that come again after an interruption."""

from typing import Final

from orb.cluster import LogLine
from orb.resumable_stream import ORIGIN, START, ReceivedLines
from orb.v1.control_pb2 import LogOrigin

OUTPUT: Final = frozenset({"stdout", "stderr"})
"""The streams of programs; other lines are the servers' own, and may have a later time."""
END: Final = "end"
"""The stream name of the marker after the output of a task."""
ENDS_MAX: Final = 1_000
"""The number of such markers that are remembered; the oldest are dropped first."""
TASKS_MAX: Final = 1_000
"""The number of tasks that are remembered; the one that was silent longest is dropped first."""
BEHIND_MAX_MS: Final = 120_000
"""How far before the newest line a new stream may start, for a node whose clock or output lags."""


class ReceivedLog:
    """Remembers which lines have arrived."""

    def __init__(self, since: int | None) -> None:
        self._asked_since = since
        self._tasks: dict[str, ReceivedLines[LogLine]] = {}
        self._ends: dict[LogLine, None] = {}
        self._starts: dict[str, int] = {}
        """Where tasks resume until their first line."""
        self.origin: LogOrigin | None = None
        """How the log began. With it, servers resume each task by the clock of its own node."""

    @property
    def has_output(self) -> bool:
        """Whether a line of a program has arrived."""
        return bool(self._tasks)

    @property
    def since(self) -> int | None:
        """The time at which the next stream starts if servers know no start of a task."""
        times = [one.since for one in self._tasks.values() if one.since is not None]
        return max(min(times), max(times) - BEHIND_MAX_MS) if times else self._asked_since

    @property
    def task_since(self) -> dict[str, int]:
        """The start of each task. Without `origin`, only of those before `since`, and not of one
        whose clock was set back, which would repeat lines that are not remembered."""
        if self.origin is not None:
            return self._starts | {task: one.since or 0 for task, one in self._tasks.items()}
        start = self.since or 0
        return {
            task: one.since
            for task, one in self._tasks.items()
            if one.since is not None and one.since < start and one.is_in_order
        }

    def resume(self) -> None:
        """Expect a new stream that starts at `since`."""
        start = self.since
        for received in self._tasks.values():
            received.resume(start)

    def is_new(self, line: LogLine) -> bool:
        """Whether the next line is new; it then counts as received."""
        if line.stream in OUTPUT:
            return self._is_new_output(line)
        if line.stream == ORIGIN:
            self.origin = LogOrigin.FromString(bytes.fromhex(line.text))
            for received in self._tasks.values():
                received.resume()  # this server starts each task at its last line
            return False
        if line.stream == START:
            self._starts[line.task] = line.time
            return False
        if line.stream != END:
            return True
        is_new = line not in self._ends
        self._ends[line] = None
        if len(self._ends) > ENDS_MAX:
            del self._ends[next(iter(self._ends))]
        return is_new

    def _is_new_output(self, line: LogLine) -> bool:
        received = self._tasks[line.task] = self._tasks.pop(line.task, ReceivedLines())
        if len(self._tasks) > TASKS_MAX:
            del self._tasks[next(iter(self._tasks))]
            self.origin = None  # or that task would count as new, and all its lines come again
        return received.is_new(line, line.time)
