"""Reads the output of failing replicas while their release continues: a rollback may remove them,
and their output with them."""

import asyncio
import contextlib
from collections import deque
from typing import TYPE_CHECKING, Final

from cli.queries import LogQuery
from cli.release_state import ReleaseState
from orb.cluster import ReplicaView
from orb.errors import OrbError

if TYPE_CHECKING:
    from cli.client import Client

LINES_MAX: Final = 20
"""The last lines of a failed replica that are shown."""
READS_MAX: Final = 20
"""Reads during one release; later failures are not read early."""
FINISH_S: Final = 1.0
ORB: Final = "orb"
"""The stream name of Orb's own messages between log lines."""
END: Final = "end"
"""The stream name of the line that says how a task has ended."""


class EarlyLines:
    """The last lines of each service whose replicas have failed."""

    def __init__(self, client: Client, group: asyncio.TaskGroup) -> None:
        self._client, self._group = client, group
        self._seen: set[tuple[str, int]] = set()
        """The failures that were read, by replica and its number of restarts."""
        self._reading: list[asyncio.Task[None]] = []
        self._following: dict[str, asyncio.Task[None]] = {}
        """Running jobs by service: one that fails may be removed at once."""
        self.by_service: dict[str, tuple[str, ...]] = {}

    def note(self, known: ReleaseState) -> None:
        """Start to read the output of new failures; one replica of each service is enough."""
        failing = {view.service: view for view in reversed(known.replicas or ()) if _failed(view)}
        for view in failing.values():
            failure = (view.name, view.restarts)
            if failure not in self._seen and len(self._seen) < READS_MAX:
                self._seen.add(failure)
                self._reading.append(self._group.create_task(self._read(known, view)))
        jobs = {view.name for view in known.services or () if view.mode.endswith("-job")}
        running = {view.service: view for view in known.replicas or () if view.state == "running"}
        more = READS_MAX - len(self._following)  # a node serves a limited number of streams
        for service in sorted((jobs & running.keys()) - self._following.keys())[:more]:
            reading = self._read(known, running[service], follow=True)
            self._following[service] = self._group.create_task(reading)

    async def finish(self) -> None:
        """Let current reads end, within a short time limit."""
        if tasks := (*self._reading, *self._following.values()):
            await asyncio.wait(tasks, timeout=FINISH_S)

    def cancel(self) -> None:
        """Stop reading."""
        for task in (*self._reading, *self._following.values()):
            task.cancel()

    async def _read(self, known: ReleaseState, view: ReplicaView, *, follow: bool = False) -> None:
        query = LogQuery(
            environment=known.environment,
            name=f"{known.app}.{view.name}",
            tail=LINES_MAX,
            previous=not follow,
            follow=follow,
        )
        lines: deque[str] = deque(maxlen=LINES_MAX)
        with contextlib.suppress(OrbError):  # it is read again at the end
            async for line in self._client.logs(query):
                if line.stream not in {ORB, END}:
                    lines.append(line.text)
                    self.by_service[view.service] = tuple(lines)


def _failed(view: ReplicaView) -> bool:
    return not view.ready and (view.state == "failed" or view.restarts > 0)
