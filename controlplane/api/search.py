"""Searches the logs of many tasks: each node searches its own, and the newest matches are kept."""

import asyncio
import heapq
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from typing import Final

from controlplane.api.names import Asked, resolve
from controlplane.api.reading import Parts, Reading
from controlplane.state.tables import State, Task
from orb.cluster import LogLine
from orb.errors import InvalidInput, Unavailable
from orb.ids import Millis, NodeName
from orb.v1 import agent_pb2
from orb.v1 import control_pb2 as pb

LINES: Final = 1_000
LINES_MAX: Final = 10_000
"""Lines in one answer; more are refused."""
BYTES_MAX: Final = 32 * 1024 * 1024
"""Once an answer has this much text, older lines are dropped."""
PATTERN_CHARACTERS_MAX: Final = 1_000
NODES_AT_ONCE: Final = 100
"""Nodes that search at the same time."""
NODE_S: Final = 90.0
"""The timeout for one node, in seconds; its agent has a shorter one."""
TASKS_PER_NODE_MAX: Final = 5_000
"""Tasks that are searched on one node; of more, the newest."""
TROUBLES_MAX: Final = 10
"""Nodes whose errors are listed; the rest are counted."""
ORB: Final = "orb"
"""The stream name of Orb's own messages between the lines."""

Write = Callable[[LogLine], Awaitable[None]]


async def search(
    parts: Parts, reading: Reading, request: pb.SearchLogsRequest, write: Write
) -> None:
    """Write the newest matching lines. Raises NotFound, InvalidInput."""
    limit, state = _limit(request), (await reading.look(stale=False)).state
    asked = Asked(request.environment, request.name)
    key = resolve(state, asked, app_before_node=True).key if request.name else None
    looking = _Search(parts, request, limit, with_app=not isinstance(key, tuple))
    tasks = _by_node(state, _asked(state, request, key))
    async with asyncio.TaskGroup() as group:
        for node, some in tasks.items():
            group.create_task(looking.ask(node, some), name=f"search on {node}")
    for line in looking.newest.in_order():
        await write(line)
    where = f" of {request.name}" if isinstance(key, tuple) else f" on {key}" if key else ""
    where += f" in environment {only}" if (only := _environment(request, key)) else ""
    for text in looking.told() if tasks else [f"there are no tasks to search{where}"]:
        now = parts.clock.now()
        await write(LogLine(replica="", task="", node="", time=now, stream=ORB, text=text))


class _Search:
    """One search on several nodes."""

    def __init__(
        self, parts: Parts, request: pb.SearchLogsRequest, limit: int, *, with_app: bool
    ) -> None:
        self.newest, self._with_app = _Newest(limit), with_app
        self._relays, self._request, self._limit = parts.dispatcher.relays, request, limit
        self._turn = asyncio.Semaphore(NODES_AT_ONCE)
        self._troubles: dict[NodeName, str] = {}

    async def ask(self, node: NodeName, tasks: Mapping[int, Task]) -> None:
        """Search the output of these tasks on their node."""
        wish = agent_pb2.StartSearch(
            tasks=tasks,
            pattern=self._request.pattern,
            ignore_case=self._request.ignore_case,
            since=self._request.since,
            limit=self._limit,
        )
        try:
            async with (
                self._turn,
                asyncio.timeout(NODE_S),
                self._relays.search(node, wish) as relay,
            ):
                async for chunk in relay.incoming.read():
                    self._take(node, tasks, chunk)
        except Unavailable as error:
            self._troubles[node] = error.message
        except TimeoutError:
            self._troubles[node] = f"the search did not end within {NODE_S:.0f} s"

    def told(self) -> Iterator[str]:
        """Notes about the answer: whether lines are missing, and which nodes failed."""
        if self.newest.is_cut:
            yield "only the newest lines are shown; there may be more"
        for node in sorted(self._troubles)[:TROUBLES_MAX]:
            yield f"{node}: {self._troubles[node]}"
        if len(self._troubles) > TROUBLES_MAX:
            yield f"{len(self._troubles) - TROUBLES_MAX} more nodes could not be searched"

    def _take(self, node: NodeName, tasks: Mapping[int, Task], chunk: agent_pb2.LogChunk) -> None:
        for line in chunk.lines:
            if line.task in tasks:
                self.newest.add(_line(tasks[line.task], line, with_app=self._with_app))
        if chunk.error:
            self._troubles[node] = chunk.error


def _limit(request: pb.SearchLogsRequest) -> int:
    """The requested number of lines. Raises InvalidInput."""
    if not 0 < len(request.pattern) <= PATTERN_CHARACTERS_MAX:
        raise InvalidInput(f"a pattern has 1 to {PATTERN_CHARACTERS_MAX} characters")
    if not 0 <= request.limit <= LINES_MAX:
        raise InvalidInput(f"a search returns at most {LINES_MAX} lines", remedy="ask for fewer")
    return request.limit or LINES


def _by_node(state: State, asked: Iterable[Task]) -> dict[NodeName, dict[int, Task]]:
    """The tasks to search, by number, on each node."""
    found: dict[NodeName, dict[int, Task]] = {}
    for task in asked:
        if task.node in state.nodes:
            found.setdefault(task.node, {})[task.id] = task
    return {
        node: dict(sorted(tasks.items())[-TASKS_PER_NODE_MAX:]) for node, tasks in found.items()
    }


def _asked(
    state: State, request: pb.SearchLogsRequest, key: NodeName | tuple[object, ...] | None
) -> Iterable[Task]:
    """The tasks of the named *key*, or all, including those of removed replicas."""
    tasks = state.tasks.values()
    if isinstance(key, tuple):
        return [one for one in tasks if one.replica[: len(key)] == key]
    wanted = _environment(request, key)
    there = (one for one in tasks if key in {None, one.node})
    return [one for one in there if wanted in {"", one.replica.environment}]


def _environment(request: pb.SearchLogsRequest, key: object) -> str:
    """The environment that limits the search of everything or of a node; empty if none does."""
    return request.environment if key is None or request.only_environment else ""


def _line(task: Task, line: agent_pb2.OutputLine, *, with_app: bool) -> LogLine:
    name = task.replica.name
    return LogLine(
        replica=f"{task.replica.app}.{name}" if with_app else name,
        task=str(task.id),
        node=task.node or "",
        time=Millis(line.at),
        stream=line.stream,
        text=line.text,
        environment=task.replica.environment,
    )


class _Newest:
    """The newest lines, within the limits."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._lines: list[tuple[int, int, LogLine]] = []
        self._count = self._bytes = 0

    def add(self, line: LogLine) -> None:
        """Add a line; drop the oldest ones beyond the limits."""
        self._count += 1
        self._bytes += len(line.text)
        heapq.heappush(self._lines, (line.time, self._count, line))
        while len(self._lines) > self._limit or self._is_full_without_oldest():
            self._bytes -= len(heapq.heappop(self._lines)[2].text)

    def _is_full_without_oldest(self) -> bool:
        """The answer stays full: else shorter, older lines would fit in behind a gap."""
        return self._bytes - len(self._lines[0][2].text) >= BYTES_MAX

    @property
    def is_cut(self) -> bool:
        """Whether older matches may be missing."""
        return self._count >= self._limit or self._bytes >= BYTES_MAX

    def in_order(self) -> Iterator[LogLine]:
        """The lines, oldest first."""
        return (line for _, _, line in sorted(self._lines))
