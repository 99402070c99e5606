"""The log lines of a service, replica or app, ordered by time."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Final

from controlplane.api.merge import Merge, Source
from controlplane.api.names import (
    Asked,
    earlier,
    exactly,
    lost_last,
    replicas_of,
    resolve,
    with_output,
)
from controlplane.api.reading import Parts, Reading
from controlplane.state.tables import State, Task
from orb.cluster import LogLine
from orb.concurrency import first_error
from orb.errors import Conflict, InvalidInput, NotFound, OrbError, Unavailable
from orb.ids import Millis, ReplicaKey, TaskId
from orb.lifecycle import NodeStatus
from orb.log_batches import packed
from orb.resumable_stream import ORIGIN, START, ReceivedLines
from orb.v1 import agent_pb2
from orb.v1 import control_pb2 as pb

SOURCES_MAX: Final = 200
"""Tasks that are read at the same time; more are refused, or wait if they start later."""
LOOK_FOR_TASKS_S: Final = 1.0
"""How often to look for new tasks while following, in seconds."""
ORB: Final = "orb"
"""The stream name of Orb's own messages between the lines."""
END: Final = "end"
"""The stream name of the marker between the output of a task and that of its successor."""
_AT_THE_LIMIT: Final = (
    f"only {SOURCES_MAX} tasks are read at once; the others follow when some have ended"
)
_LEFT_OUT: Final = (
    f"only {SOURCES_MAX} tasks were read; earlier tasks left out, from this replica on: {{}}. "
    "Name one replica to read them"
)


class _Refused(Conflict):
    """The agent cannot read the output, permanently or for now."""


class _Busy(_Refused):
    """The node is at its limit of streams."""


@dataclass(slots=True)
class _Reader:
    """The state of reading one task."""

    task: Task
    source: Source
    received: ReceivedLines[tuple[str, str]] = field(default_factory=ReceivedLines)
    """The lines read so far, by stream and text."""
    start: int | None = None
    """Where to resume until a line was read, on the node's clock; 0: at the first line."""
    is_earlier: bool = False
    """Whether its replica has a newer task."""
    has_log: bool = True
    """False with the log driver `none`."""
    last: Millis = Millis(0)
    """The time of the last line that was read."""
    was_read: bool = False
    """Whether a stream has ended without an error, perhaps without a line."""
    ended: bool = False
    error: OrbError | None = None
    """Why the output could not be read, or not to its end."""


class LogReader:
    """One request for log lines."""

    def __init__(self, parts: Parts, reading: Reading, request: pb.LogsRequest) -> None:
        self._parts = parts
        self._reading = reading
        self._request = request
        self._asked = Asked(request.environment, request.name, "app" if request.of_app else "")
        self._merge = Merge(parts.clock, follow=request.follow)
        self._readers: dict[TaskId, _Reader] = {}
        self._origin = request.origin
        self._said = 0
        self._waiting: list[Task] = []
        """New tasks that are not read yet because of the limit."""
        self._left_out: list[Task] = []
        """The same for earlier tasks."""

    async def write_to(self, write: Callable[[LogLine], Awaitable[None]]) -> None:
        """Write all lines. Raises NotFound, InvalidInput; Unavailable if nothing can be read."""
        look = await self._reading.look(stale=False)
        self._asked = exactly(resolve(look.state, self._asked, app_before_node=True))
        if not self._request.HasField("origin"):
            self._origin = self._new_origin(look.state)
        first = self._new_tasks(look.state)
        if self._waiting:
            raise InvalidInput(
                f"{self._asked.name} has more than {SOURCES_MAX} tasks to read from",
                remedy="name one replica: web/3",
            )
        for line in (*self._of_origin(), *self._of_lost_tasks(look.state)):
            await write(line)
        try:
            async with asyncio.TaskGroup() as group:
                self._start(group, look.state, first)
                if self._request.follow:
                    group.create_task(self._find_more(group), name="log-tasks")
                else:
                    self._merge.finish()
                async for line in self._merge.lines():
                    lines = self._merge.batch(line) if self._request.with_batches else [line]
                    self._said += sum(one.stream != START for one in lines)
                    await write(packed(lines))
        except BaseExceptionGroup as errors:
            raise first_error(errors.subgroup(OrbError) or errors) from None
        if self._left_out:
            await write(self._word(self._left_out[0], _LEFT_OUT.format(len(self._left_out))))
        self._raise_if_incomplete()

    def _of_origin(self) -> Iterator[LogLine]:
        knows_origin = self._request.HasField("origin") or not self._request.resumed
        if self._request.with_positions and knows_origin:
            text, at = self._origin.SerializeToString().hex(), Millis(0)
            yield LogLine(replica="", task="", node="", time=at, stream=ORIGIN, text=text)

    def _of_lost_tasks(self, state: State) -> list[LogLine]:
        """Why the newest output of replicas is missing; once, also if the request is resumed."""
        request = self._request
        if request.task or request.resumed or request.HasField("origin"):
            return []
        lost = [task for key in replicas_of(state, self._asked) for task in lost_last(state, key)]
        text = "its last task was lost on {}, so the output of that task cannot be read"
        return [self._word(task, text.format(task.node)) for task in lost[:SOURCES_MAX]]

    def _new_origin(self, state: State) -> pb.LogOrigin:
        since = self._request.since if self._request.HasField("since") else None
        if not self._request.HasField("tail"):
            return pb.LogOrigin(since=since)
        keys = replicas_of(state, self._asked)
        tailed = {task.id for key in keys for task in self._tasks_of(state, key)}
        skipped = {task.id for key in keys for task in earlier(state, key)} - tailed
        return pb.LogOrigin(since=since, tailed=sorted(tailed), skipped=sorted(skipped))

    def _new_tasks(self, state: State) -> dict[Task, bool]:
        """The tasks to read now, and whether their replica has a newer one."""
        self._readers = {
            task: reader
            for task, reader in self._readers.items()
            if task in state.tasks or not reader.ended
        }
        keys = replicas_of(state, self._asked)
        newest = [task for key in keys for task in self._tasks_of(state, key)]
        found = [task for task in newest if task.id not in self._readers]
        room = SOURCES_MAX - sum(not reader.ended for reader in self._readers.values())
        found, self._waiting = found[:room], found[room:]
        before, room = self._earlier(state, keys, newest), room - len(found)
        before, self._left_out = before[:room], before[room:]
        return dict.fromkeys(before, True) | dict.fromkeys(found, False)

    def _tasks_of(self, state: State, replica: ReplicaKey) -> list[Task]:
        """The tasks of the replica, or only the task that was asked for."""
        if self._request.previous:
            return earlier(state, replica)[-1:]
        if not self._request.task:
            return with_output(state, replica)
        tasks = state.tasks_in(replica)
        return [t for t in tasks if str(t.id) == self._request.task and t.node is not None]

    def _earlier(self, state: State, keys: list[ReplicaKey], newest: list[Task]) -> list[Task]:
        """Tasks before the newest ones that were not read yet."""
        if self._request.previous or self._request.task:
            return []
        known = {*self._readers, *self._origin.skipped, *(task.id for task in newest)}
        return [task for key in keys for task in earlier(state, key) if task.id not in known]

    def _start(self, group: asyncio.TaskGroup, state: State, tasks: dict[Task, bool]) -> None:
        for task, is_earlier in tasks.items():
            has_log = state.spec_of(task).container.logging.driver != "none"
            reader = _Reader(task, self._merge.source(), is_earlier=is_earlier, has_log=has_log)
            reader.start = self._request.task_since.get(str(task.id))
            self._readers[task.id] = reader
            group.create_task(self._read(reader), name=f"log of {task.id}")

    async def _find_more(self, group: asyncio.TaskGroup) -> None:
        """Follow replicas from task to task until nothing with that name is left."""
        is_told = False
        while True:
            await self._parts.clock.sleep(LOOK_FOR_TASKS_S)
            look = await self._reading.look(stale=False)
            try:
                self._start(group, look.state, self._new_tasks(look.state))
            except NotFound:
                self._merge.finish()
                return
            if self._waiting and not is_told:
                is_told, source = True, self._merge.source()
                await source.put(self._word(self._waiting[0], _AT_THE_LIMIT))
                source.end()

    async def _read(self, reader: _Reader) -> None:
        """Read one task to its end; report errors between the lines."""
        try:
            while not await self._read_on(reader):
                await self._parts.clock.sleep(LOOK_FOR_TASKS_S)
                reader.received.resume()
            await self._say_end(reader)
        finally:
            reader.ended = True
            reader.source.end()

    async def _read_on(self, reader: _Reader) -> bool:
        """Continue after an interruption. False if more output follows once the agent is back."""
        is_partial = False
        try:
            async with aclosing(self._lines_of(reader)) as lines:
                async for line in lines:
                    reader.last, is_partial = line.time, True
                    await reader.source.put(line)
        except (Unavailable, _Refused) as error:
            is_first, reader.error = reader.error is None, error
            runs_on = self._request.follow and await self._runs(reader.task)
            # One task without output, as with the log driver `none`, does not end the others.
            all_refuse = all(isinstance(one.error, _Refused) for one in self._readers.values())
            has_begun = reader.was_read or reader.last or reader.start is not None
            if runs_on and all_refuse and not has_begun:
                raise
            is_missed = self._request.follow and (is_partial or isinstance(error, _Busy))
            if is_first and (runs_on or is_missed or self._is_excused(reader)):
                await reader.source.put(self._word(reader.task, error.message))
            is_away = self._request.follow and isinstance(error, Unavailable)
            return not (runs_on or (is_away and await self._is_agent_expected(reader.task)))
        reader.was_read = True
        return not (self._request.follow and await self._runs(reader.task))

    def _is_excused(self, reader: _Reader) -> bool:
        """Whether the manifest asks for no output of this task, but for that of others."""
        return not reader.has_log and any(other.has_log for other in self._readers.values())

    async def _say_end(self, reader: _Reader) -> None:
        """Mark the end of this task's output if its replica has a newer task."""
        state = (await self._reading.look(stale=True)).state
        task = state.tasks.get(reader.task.id, reader.task)
        newer = [other for other in state.tasks_in(task.replica) if other.id > task.id]
        if not reader.last or self._request.task or self._request.previous:
            return
        if task.ended and (self._request.follow or any(map(_has_run, newer))):
            why = f": {task.message}" if task.message else ""
            text = f"--- the task on {task.node} has ended{why} ---"
            at = max(reader.last, task.finished_at or reader.last)
            line = self._word(task, text, stream=END, at=at)
            # Its successor may have written something before this task ended.
            await reader.source.put(line, at=reader.last)

    async def _runs(self, task: Task) -> bool:
        now = (await self._reading.look(stale=True)).state.tasks.get(task.id)
        return now is not None and not now.ended

    async def _is_agent_expected(self, task: Task) -> bool:
        """Whether to wait for the output of an ended task: clients often find a new leader before
        agents do."""
        state = (await self._reading.look(stale=True)).state
        node = state.nodes.get(task.node) if task.node and task.id in state.tasks else None
        return node is not None and node.status is not NodeStatus.DOWN

    async def _lines_of(self, reader: _Reader) -> AsyncGenerator[LogLine]:
        task = reader.task
        assert task.node is not None, "only tasks with a node are read"  # noqa: S101 - `with_output` chose them
        if task.node not in (await self._reading.look(stale=True)).state.nodes:
            raise _Refused(
                f"the output of {task.replica.name} was on {task.node}, which is no longer a node "
                "of this cluster",
                remedy="look on that machine, if it still exists",
            )
        async with self._parts.dispatcher.relays.logs(task.node, self._wish(reader)) as relay:
            async for chunk in relay.incoming.read():
                if not chunk.error:
                    reader.error = None
                if chunk.HasField("start"):
                    await self._note_start(reader, Millis(chunk.start))
                for line in _lines(task, chunk):
                    if reader.received.is_new((line.stream, line.text), line.time):
                        yield line
                if chunk.error:
                    refusal = _Busy if chunk.busy else _Refused
                    raise refusal(f"the output of {task.replica.name}: {chunk.error}")

    async def _note_start(self, reader: _Reader, start: Millis) -> None:
        reader.start = start
        if self._request.with_positions:
            await reader.source.put(self._word(reader.task, "", stream=START, at=start))

    def _wish(self, reader: _Reader) -> agent_pb2.StartLogs:
        task = reader.task
        wish = agent_pb2.StartLogs(task=task.id, follow=self._request.follow and not task.ended)
        last = reader.start if reader.received.since is None else reader.received.since
        if last:
            wish.since, wish.resumed = last, True
            return wish
        is_tailed = last is None and task.id in self._origin.tailed
        if is_tailed and self._request.HasField("tail"):
            wish.tail = max(0, self._request.tail)
        asked = self._request if is_tailed else self._origin
        if asked.HasField("since"):
            wish.since = asked.since
            wish.resumed = self._request.resumed or asked.since <= self._parts.clock.now()
        return wish

    def _word(
        self, task: Task, text: str, *, stream: str = ORB, at: Millis | None = None
    ) -> LogLine:
        return LogLine(
            replica=task.replica.name,
            task=str(task.id),
            node=task.node or "",
            time=self._parts.clock.now() if at is None else at,
            stream=stream,
            text=text,
        )

    def _raise_if_incomplete(self) -> None:
        """Raises if output is missing. Once any line was written, earlier tasks only count if their
        node was busy or a part was read: the output of others is often gone."""
        readers = [one for one in self._readers.values() if one.error and not self._is_excused(one)]
        errors = [
            reader.error
            for reader in readers
            if isinstance(reader.error, _Busy)
            or reader.last
            or not (reader.is_earlier and self._said)
        ]
        if first := next(filter(None, errors), None):
            others = f" (and {len(errors) - 1} more tasks)" if len(errors) > 1 else ""
            first.message += others
            raise first


def _has_run(task: Task) -> bool:
    return task.started_at is not None


def _lines(task: Task, chunk: agent_pb2.LogChunk) -> Iterator[LogLine]:
    for line in chunk.lines:
        yield LogLine(
            replica=task.replica.name,
            task=str(task.id),
            node=task.node or "",
            time=Millis(line.at),
            stream=line.stream,
            text=line.text,
        )
