"""`logs -f` through client, server and agents whose clocks differ, in virtual time."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.logs import send_logs
from agent.runtime.base import OutputLine, RuntimeFailure
from cli.client import Client
from cli.queries import LogQuery
from controlplane.api.logs import LogReader
from controlplane.dispatcher.relays import Pipe, lost
from controlplane.state.tables import Task
from orb.errors import Unavailable
from orb.ids import Millis, NodeName
from orb.wire import to_message
from tests.api.test_following import END, ended
from tests.cli.test_resumed_logs import CONTEXT
from tests.factories import a_node, a_replica, a_service, a_state_with, a_task
from tests.virtual_time import LoopClock, run

LAGS_S = (0, 30, 600, -600)


class Node(LoopClock):
    """The clock and the runtime of one task."""

    def __init__(self, lag_s: int = 0) -> None:
        super().__init__()
        self.lag_s = lag_s
        self.answers = True
        self.stored: list[OutputLine] = []

    def now(self) -> Millis:
        return Millis(super().now() + (10_000 - self.lag_s) * 1_000)

    def write(self, *texts: str) -> None:
        self.stored += [OutputLine(self.now(), "stdout", text) for text in texts]

    async def logs(
        self, _task: int, *, tail: int | None, since: int | None, follow: bool
    ) -> AsyncIterator[OutputLine]:
        position = 0 if tail is None else max(0, len(self.stored) - tail)
        while True:
            if not self.answers:
                raise RuntimeFailure("the engine does not answer", temporary=True)
            lines, position = self.stored[position:], len(self.stored)
            for line in lines:
                if line.at >= (since or 0):
                    yield line
            if not follow:
                return
            await self.sleep(0.05)


class Fleet:
    """The state, the relays and the channels of a cluster."""

    def __init__(self) -> None:
        self.has_old_agents = self.has_old_leader = False
        self._nodes: dict[int, Any] = {}
        self._tasks: list[Task] = []
        self._pipes: dict[str, list[Pipe[Any]]] = {"leader": [], "agents": []}
        self._away = ""

    def add(self, lag_s: int = 0, task: Task | None = None) -> Node:
        number = len(self._tasks) + 10
        task = task or a_task(number, f"web/{number}", node="n1")
        self._tasks.append(task)
        node = self._nodes[task.id] = Node(lag_s)
        return node

    @asynccontextmanager
    async def without(self, who: str) -> AsyncIterator[None]:
        await asyncio.sleep(3)
        self._away = who
        while self._pipes[who]:
            self._pipes[who].pop().end(Unavailable("it stops"))
        await asyncio.sleep(1)
        yield
        await asyncio.sleep(1)
        self._away = ""
        await asyncio.sleep(3)

    @asynccontextmanager
    async def following(self, **asked: Any) -> AsyncIterator[list[str]]:
        shown: list[str] = []

        async def follow() -> None:
            query = LogQuery(environment="default", name="web", follow=True, **asked)
            async for line in Client(CONTEXT, cast("Any", self)).logs(query):
                shown.extend([line.text] * (line.stream != "orb"))

        await asyncio.sleep(1)
        following = asyncio.ensure_future(follow())
        await asyncio.sleep(2)
        yield shown
        await asyncio.sleep(1)
        following.cancel()
        with suppress(asyncio.CancelledError):
            await following

    async def look(self, **_: bool) -> SimpleNamespace:
        replicas = (a_replica(task.replica.name) for task in self._tasks)
        state = a_state_with(a_service(replicas=20), a_node("n1"), *replicas, *self._tasks)
        return SimpleNamespace(state=state)

    @asynccontextmanager
    async def logs(self, name: NodeName, wish: Any) -> AsyncIterator[Any]:
        if self._away == "agents":
            raise lost(name)
        pipe: Pipe[Any] = Pipe(32)
        self._pipes["agents"].append(pipe)

        async def send(chunk: Any) -> None:
            if chunk.lines or not self.has_old_agents:
                await pipe.put(chunk)

        async def finish() -> None:
            pipe.end()

        exchange: Any = SimpleNamespace(send=send, finish=finish, receive=asyncio.Event().wait)
        node = self._nodes[wish.task]
        sending = asyncio.ensure_future(send_logs(node, exchange, wish, node))
        try:
            yield SimpleNamespace(incoming=pipe)
        finally:
            sending.cancel()

    async def stream(self, _: str, request: Any, answer: Any) -> AsyncIterator[Any]:
        while self._away == "leader":  # noqa: ASYNC110 - as channels try again
            await asyncio.sleep(0.1)
        for field, _value in request.ListFields():
            if self.has_old_leader and field.number > 5:
                request.ClearField(field.name)
        pipe: Pipe[Any] = Pipe(32)
        self._pipes["leader"].append(pipe)
        parts: Any = SimpleNamespace(clock=Node(), dispatcher=SimpleNamespace(relays=self))
        reader: Any = LogReader(parts, cast("Any", self), request)
        writing = asyncio.ensure_future(reader.write_to(pipe.put))
        try:
            async for line in pipe.read():
                yield to_message(line, answer)
        finally:
            writing.cancel()


@pytest.mark.parametrize("who", ["leader", "agents"])
@pytest.mark.parametrize("tail", [None, 0, 1])
@pytest.mark.parametrize("lag_s", LAGS_S)
def test_lines_of_an_interruption_come_once(lag_s: int, tail: int | None, who: str) -> None:
    async def story() -> list[str]:
        fleet = Fleet()
        busy, quiet, empty = fleet.add(), fleet.add(lag_s), fleet.add(lag_s)
        quiet.write("old 1", "old 2")
        async with fleet.following(tail=tail) as shown:
            busy.write("a")
            async with fleet.without(who):
                pass
            async with fleet.without(who):
                quiet.write("b", "c")
                empty.write("d", "e")
                fleet.add(lag_s).write("f", "g")
            async with fleet.without("leader"):
                quiet.write("h")
        return sorted(shown)

    assert run(story()) == [*"abcdefgh", *{None: ["old 1", "old 2"], 0: [], 1: ["old 2"]}[tail]]


def test_earlier_tasks_that_the_tail_has_left_out_stay_out() -> None:
    async def story() -> list[str]:
        fleet = Fleet()
        fleet.add(task=ended(1)).write("earlier")
        fleet.add(30, a_task(2, node="n1")).write("a")
        async with fleet.following(tail=5) as shown, fleet.without("leader"):
            pass
        return shown

    assert run(story()) == ["a"]


def test_a_node_whose_clock_was_set_back_goes_on_beside_others() -> None:
    async def story() -> list[str]:
        fleet = Fleet()
        right, wrong = fleet.add(), fleet.add()
        async with fleet.following() as shown:
            right.write("a")
            wrong.write("b")
            wrong.lag_s = 600
            wrong.write("c")
            async with fleet.without("leader"):
                wrong.write("d")
        return sorted(shown)

    assert run(story()) == [*"abcd"]


def test_a_busy_node_that_lags_does_not_hold_back_the_lines_of_others() -> None:
    async def story() -> bool:
        fleet = Fleet()
        right, lagging, _silent = fleet.add(), fleet.add(600), fleet.add()
        async with fleet.following() as shown:
            right.write("a")
            for _ in range(20):
                lagging.write("tick")
                await asyncio.sleep(0.1)
            return "a" in shown

    assert run(story())


@pytest.mark.parametrize(("from_now_s", "expected"), [(-60, ["a", "b"]), (60, [])])
def test_only_a_start_in_the_future_hides_new_lines(from_now_s: int, expected: list[str]) -> None:
    async def story() -> list[str]:
        fleet = Fleet()
        lagging = fleet.add(600)
        async with fleet.following(since=Node(-from_now_s).now(), tail=5) as shown:
            lagging.write("a")
            async with fleet.without("leader"):
                lagging.write("b")
        return shown

    assert run(story()) == expected


@pytest.mark.parametrize("old", ["agents", "first leader", "second leader"])
def test_older_versions_resume_at_the_time_of_other_tasks(old: str) -> None:
    async def story() -> list[str]:
        fleet = Fleet()
        fleet.has_old_agents, fleet.has_old_leader = old == "agents", old == "first leader"
        busy, quiet = fleet.add(), fleet.add()
        quiet.write("old")
        async with fleet.following(tail=0) as shown:
            busy.write("a")
            async with fleet.without("leader"):
                fleet.has_old_leader = old == "second leader"
                quiet.write("b")
            async with fleet.without("leader"):
                fleet.has_old_leader = False
                quiet.write("c")
        return shown

    assert run(story()) == [*"abc"]


def test_a_task_that_has_ended_is_read_once_its_agent_has_found_the_leader() -> None:
    async def story() -> list[str]:
        fleet = Fleet()
        fleet.add()
        async with fleet.following() as shown, fleet.without("agents"):
            fleet.add(task=ended(1)).write("why it crashed")
            await asyncio.sleep(2)
        return shown

    assert run(story()) == ["why it crashed", END]


def test_an_empty_tail_is_followed_across_a_restart_of_the_engine() -> None:
    async def story() -> list[str]:
        fleet = Fleet()
        quiet = fleet.add()
        async with fleet.following(tail=0) as shown:
            quiet.answers = False
            async with fleet.without("leader"):
                quiet.write("a")
            quiet.answers = True
            await asyncio.sleep(2)
        return shown

    assert run(story()) == ["a"]
