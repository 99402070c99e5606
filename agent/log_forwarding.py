"""Sends the output of all tasks of this machine to an OpenTelemetry collector.

Unsent lines stay in the log files of the runtime: the agent holds one message in memory, however
long the collector is away. Lines that the runtime has rotated away by then are lost.
"""

import asyncio
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from threading import Lock
from typing import Final

from agent.log_tail import START, Place, Tail
from agent.runtime.base import LogFile, Runtime, RuntimeFailure
from orb.clock import Clock
from orb.errors import InvalidInput, Unavailable
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.logs import Logger
from orb.otlp import Attributes, Collector, Exhausted, Failed, TooSlow, Written, connect

LOOK_EVERY_S: Final = 1.0
"""The interval between checks for new lines when there were none."""
RETRY_S: Final = 5.0
"""The wait after a failed request."""
REFUSALS_MAX: Final = 60
"""A message is skipped after this many answers that may be about its content: five minutes."""
REFUSALS_AFTER_SKIP_MAX: Final = 720
"""The same directly after a skipped message: an hour. The fault is then probably the collector's,
and skipping as fast would lose the output of its whole outage."""
MESSAGE_BYTES: Final = 1024 * 1024
"""A message is sent once it has this much text: collectors accept 4 MB."""
LINES_MAX: Final = 10_000
"""A message is also sent once it has this many lines."""
FIND_AGAIN_S: Final = (2.0, 60.0)
"""The first wait before the file of a task is looked up again; it grows after errors."""
TOLD_MAX: Final = 100
"""Distinct errors that are logged within TOLD_FOR_S; further ones are not."""
TOLD_FOR_S: Final = 86_400.0
FILE: Final = "forwarded.json"
SKIPPED: Final = "the collector keeps refusing some output of tasks: it is skipped"
ROTATED: Final = "some output of a task may be lost: its log files were rotated before it was sent"
REMOVED: Final = "the output of a task may be lost: it was removed while the collector was away"

Tasks = Callable[[], Mapping[TaskId, ReplicaKey]]
"""Returns the tasks of this machine, including ended ones."""
_Message = Sequence[tuple[Attributes, Sequence[Written]]]

log = Logger("forwarding")


@dataclass(slots=True)
class _Source:
    """A task whose output is forwarded."""

    tail: Tail
    who: Attributes
    is_gap_told: bool = False


class Forwarding:
    """Forwards the output of tasks at least once: some lines are repeated after a crash."""

    def __init__(
        self, collector: Collector, runtime: Runtime, node: NodeName, data: Path, clock: Clock
    ) -> None:
        """*data* is the folder of the agent, where the positions are saved."""
        self._collector, self._runtime, self._clock = collector, runtime, clock
        self._node, self._path = node, data / FILE
        self._sources: dict[TaskId, _Source] = {}
        self._reading = Lock()
        """The thread that reads; it finishes its read after a cancellation."""
        self._places: dict[TaskId, Place] = {}
        """Positions that an earlier agent has saved."""
        self._saved: Mapping[TaskId, Place] | None = None
        self._older: frozenset[TaskId] = frozenset()
        """Tasks that are older than the forwarding: only their new lines are sent."""
        self._find_at: dict[TaskId, tuple[float, float]] = {}
        """When the file of a task is looked up again, and the wait after that."""
        self._told: dict[str, float] = {}
        """When each error was logged."""
        self._is_waiting = False
        """Whether the log last said that the output waits."""
        self._has_skipped = False
        """Whether the last message was skipped."""
        self._tasks: Tasks = dict
        self._unread: Mapping[TaskId, ReplicaKey] = {}
        """While the output waits: the tasks whose files are not known yet."""

    async def run(self, tasks: Tasks) -> None:
        """Forward until cancelled."""
        self._tasks = tasks
        saved = await asyncio.to_thread(self._load)
        self._places = saved or {}
        self._older = frozenset(tasks()) if saved is None else frozenset()
        try:
            while True:
                here = tasks()
                await self._find(here)
                lines = await asyncio.to_thread(self._read_alone, frozenset(here))
                if lines:
                    await self._send(lines)
                    self._warn_of_removed()
                await asyncio.to_thread(self._save)
                if not lines:
                    await self._clock.sleep(LOOK_EVERY_S)
        finally:
            with self._reading:
                for source in self._sources.values():
                    source.tail.close()
                self._sources.clear()

    async def _find(self, tasks: Mapping[TaskId, ReplicaKey]) -> None:
        """Start with new tasks as soon as they have log files."""
        now = self._clock.monotonic()
        self._find_at = {task: at for task, at in self._find_at.items() if task in tasks}
        wanted = [
            task
            for task in tasks
            if task not in self._sources and self._find_at.get(task, (now, 0))[0] <= now
        ]
        try:
            files, others = await self._runtime.log_files(wanted) if wanted else ((), ())
        except RuntimeFailure as failure:
            files, others = (), [str(failure)]
        found = {file.task for file in files}
        for task in wanted:
            _, wait = self._find_at.get(task, (now, FIND_AGAIN_S[0]))
            is_starting = not others and task not in found  # it may run only briefly
            wait = FIND_AGAIN_S[0] if is_starting else wait
            self._find_at[task] = (now + wait, min(2 * wait, FIND_AGAIN_S[1]))
        for why in others:
            self._tell_once("the output of some tasks is not sent", why)
        for file in files:
            await self._begin(file, who(tasks[file.task], self._node))

    async def _begin(self, file: LogFile, who: Attributes) -> None:
        place = self._places.get(file.task, None if file.task in self._older else START)
        try:
            tail = await asyncio.to_thread(Tail, file, place)
        except OSError as error:
            self._tell_once("the output of some tasks cannot be read", str(error))
        else:
            self._sources[file.task] = _Source(tail, who)

    def _read_alone(self, here: frozenset[TaskId]) -> list[tuple[Attributes, Sequence[Written]]]:
        with self._reading:
            return self._read(here)

    def _read(self, here: frozenset[TaskId]) -> list[tuple[Attributes, Sequence[Written]]]:
        """The next lines of some tasks, in turn. Tasks that are not *here* any more are dropped
        once they have no lines left."""
        found: list[tuple[Attributes, Sequence[Written]]] = []
        size = count = 0
        for task, source in list(self._sources.items()):
            if size >= MESSAGE_BYTES or count >= LINES_MAX:
                break
            try:
                lines = source.tail.read()
            except OSError as error:
                self._tell_once("the output of some tasks cannot be read", str(error))
                lines = []
            if source.tail.has_gap and not source.is_gap_told:
                source.is_gap_told = True
                app, replica = source.who["service.namespace"], source.who["service.instance.id"]
                log.warning(ROTATED, app=app, replica=replica, task=task)
            if lines:
                found.append((source.who, lines))
                size += sum(len(line.text.encode(errors="replace")) for line in lines)
                count += len(lines)
                self._sources[task] = self._sources.pop(task)
            elif task not in here:
                self._sources.pop(task).tail.close()
        return found

    async def _send(self, lines: _Message) -> None:
        """Send a message; in halves if it may be too large for the collector or its time limit."""
        for half in await self._offer(lines):
            await self._send(half)

    async def _offer(self, lines: _Message) -> tuple[_Message, ...]:
        """Retry until the collector has accepted the message or has rejected it for good. Returns
        the parts to send instead, if any."""
        refusals = 0
        while True:
            try:
                await self._collector.logs(lines)
            except Unavailable as error:
                if isinstance(error, Exhausted) and (halves := _halves(lines)):
                    return halves
                refusals += isinstance(error, Exhausted | Failed)
                if refusals >= (REFUSALS_AFTER_SKIP_MAX if self._has_skipped else REFUSALS_MAX):
                    self._has_skipped = True
                    count = sum(len(written) for _, written in lines)
                    log.warning(SKIPPED, lines=count, why=error)
                    return ()
                await self._wait(error)
                if isinstance(error, TooSlow) and (halves := _halves(lines)):
                    return halves
            except InvalidInput as error:
                # A collector that only accepts traces rejects every message.
                self._tell_once(
                    "the collector rejects some output of tasks: it is skipped", str(error)
                )
                return ()
            else:
                self._end_wait()
                return ()

    async def _wait(self, why: Unavailable) -> None:
        if not self._is_waiting:
            log.warning("the output of tasks waits for the collector", why=why)
        self._is_waiting = True
        self._warn_of_removed()
        self._unread = {
            task: replica for task, replica in self._tasks().items() if task not in self._sources
        }
        await self._clock.sleep(RETRY_S)

    def _warn_of_removed(self) -> None:
        unread, self._unread = self._unread, {}
        for task in sorted(unread.keys() - self._tasks().keys()):
            log.warning(REMOVED, app=unread[task].app, replica=unread[task].name, task=task)

    def _end_wait(self) -> None:
        if self._is_waiting:
            log.info("the collector accepts the output of tasks again")
        self._is_waiting = self._has_skipped = False

    def _tell_once(self, message: str, why: str) -> None:
        now = self._clock.monotonic()
        self._told = {one: at for one, at in self._told.items() if now - at < TOLD_FOR_S}
        if why not in self._told and len(self._told) < TOLD_MAX:
            self._told[why] = now
            log.warning(message, why=why)

    def _load(self) -> dict[TaskId, Place] | None:
        """The positions that an earlier agent has saved; None: no agent has forwarded anything
        yet."""
        try:
            found = json.loads(self._path.read_bytes())
            return {TaskId(int(task)): Place(*map(int, place)) for task, place in found.items()}
        except FileNotFoundError:
            return None
        except (OSError, ValueError, TypeError, AttributeError) as error:
            log.warning("the position in the output of tasks is unknown", why=error)
            return None

    def _save(self) -> None:
        """Save the positions up to which everything is sent."""
        # Positions of tasks without a known file stay as an earlier agent saved them.
        places = {task: at for task, at in self._places.items() if task in self._find_at}
        places |= {task: source.tail.place for task, source in self._sources.items()}
        if places == self._saved:
            return
        partial = self._path.with_suffix(".partial")
        try:
            partial.write_text(json.dumps({str(task): place for task, place in places.items()}))
            partial.replace(self._path)
            self._saved = places
        except OSError as error:
            self._tell_once("the position in the output of tasks cannot be stored", str(error))


def _halves(message: _Message) -> tuple[_Message, ...]:
    """The message in two parts, in its order; nothing for a single line."""
    if middle := len(message) // 2:
        return message[:middle], message[middle:]
    [(source, lines)] = message
    middle = len(lines) // 2
    return ([(source, lines[:middle])], [(source, lines[middle:])]) if middle else ()


async def forward_to(
    endpoint: str, runtime: Runtime, node: NodeName, data: Path, clock: Clock, tasks: Tasks
) -> None:
    """Send the output of *tasks* to the collector at *endpoint*, until cancelled."""
    collector = connect(endpoint)
    try:
        await Forwarding(collector, runtime, node, data, clock).run(tasks)
    finally:
        await collector.close()


def who(replica: ReplicaKey, node: NodeName) -> Attributes:
    """The resource attributes of a task, in OpenTelemetry's names."""
    return {
        "service.name": replica.service,
        "service.namespace": replica.app,
        "service.instance.id": replica.name,
        "deployment.environment.name": replica.environment,
        "host.name": node,
    }
