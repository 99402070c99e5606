"""Following the output of tasks while agents come and go, in virtual time."""

import asyncio
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

from controlplane.api.logs import SOURCES_MAX, LogReader
from controlplane.dispatcher.relays import Pipe, lost
from controlplane.state.tables import State, Task
from orb.cluster import LogLine
from orb.container import Logging
from orb.errors import OrbError
from orb.ids import Millis, NodeName, ServiceKey, TaskId
from orb.lifecycle import TaskState
from orb.v1 import agent_pb2
from orb.v1 import control_pb2 as pb
from tests.factories import a_node, a_replica, a_service, a_state_with, a_task
from tests.virtual_time import LoopClock, run

STATE = a_state_with(a_service(replicas=1), a_node("n1"), a_replica(), a_task(1, node="n1"))


class Agents:
    """One whose task writes two equal lines a second, and that is away for five seconds."""

    def __init__(self, away_after: float) -> None:
        self._clock = LoopClock()
        self._began_s = self._clock.monotonic()
        self._away_s = self._began_s + away_after
        self.state = STATE

    @property
    def is_away(self) -> bool:
        return self._away_s <= self._clock.monotonic() < self._away_s + 5

    async def look(self, *, stale: bool) -> SimpleNamespace:
        del stale
        return SimpleNamespace(state=self.state)

    @asynccontextmanager
    async def logs(self, node: NodeName, wish: agent_pb2.StartLogs) -> AsyncIterator[Any]:
        if self.is_away:
            raise lost(node)
        pipe: Pipe[agent_pb2.LogChunk] = Pipe(32)
        speaking = asyncio.ensure_future(self._speak(pipe, node, wish))
        yield SimpleNamespace(incoming=pipe)
        speaking.cancel()

    async def _speak(
        self, pipe: Pipe[agent_pb2.LogChunk], node: NodeName, wish: agent_pb2.StartLogs
    ) -> None:
        second = 0
        while not self.is_away:
            task = self.state.tasks.get(TaskId(wish.task))
            if task is None or task.ended:
                pipe.end()
                return
            at = round((self._began_s + second) * 1000)
            if self._began_s + second > self._clock.monotonic():
                await asyncio.sleep(0.1)
                continue
            if at >= wish.since:
                line = agent_pb2.OutputLine(text="tick", at=at, stream="stdout")
                await pipe.put(agent_pb2.LogChunk(lines=[line, line]))
            second += 1
        pipe.end(lost(node))


async def followed(agents: Agents | Written, seconds: float) -> list[LogLine]:
    lines: list[LogLine] = []

    async def write(line: LogLine) -> None:
        lines.append(line)

    parts = SimpleNamespace(clock=LoopClock(), dispatcher=SimpleNamespace(relays=agents))
    request = pb.LogsRequest(name="web", follow=True)
    reader = LogReader(cast("Any", parts), cast("Any", agents), request)
    try:
        async with asyncio.timeout(seconds):
            await reader.write_to(write)
    except TimeoutError:
        return lines
    raise AssertionError("it has ended")


def test_an_agent_that_restarts_costs_no_line_and_doubles_none() -> None:
    async def story() -> list[LogLine]:
        return await followed(Agents(away_after=10), 30)

    lines = run(story())
    ticks = [line.time for line in lines if line.stream == "stdout"]
    assert ticks == sorted([*range(0, 30_000, 1_000)] * 2)[: len(ticks)]
    assert len(ticks) >= 56
    assert [line.text for line in lines if line.stream == "orb"] == [
        "the connection to the agent of n1 was lost"
    ]


def test_it_follows_a_replica_over_more_tasks_than_are_read_at_once() -> None:
    async def story() -> set[str]:
        agents = Agents(away_after=10_000)
        following = asyncio.ensure_future(followed(agents, 3 * SOURCES_MAX))
        for number in range(2, SOURCES_MAX + 20):
            await asyncio.sleep(2)
            last = replace(agents.state.tasks[TaskId(number - 1)], state=TaskState.FAILED)
            agents.state = a_state_with(
                a_service(replicas=1), a_node("n1"), a_replica(), last, a_task(number, node="n1")
            )
        return {line.task for line in await following}

    assert len(run(story())) > SOURCES_MAX


def test_tasks_above_the_limit_wait_until_others_have_ended() -> None:
    def with_tasks(numbers: range) -> State:
        replicas = (a_replica(f"web/{number}") for number in numbers)
        tasks = (a_task(number, f"web/{number}", node="n1") for number in numbers)
        return a_state_with(a_service(replicas=numbers[-1]), a_node("n1"), *replicas, *tasks)

    async def story() -> list[LogLine]:
        agents = Agents(away_after=10_000)
        following = asyncio.ensure_future(followed(agents, 7))
        await asyncio.sleep(0.5)
        agents.state = with_tasks(range(1, SOURCES_MAX + 2))
        await asyncio.sleep(3)
        agents.state = with_tasks(range(2, SOURCES_MAX + 2))
        return await following

    lines = run(story())
    assert [line.text for line in lines if line.stream == "orb"] == [
        "only 200 tasks are read at once; the others follow when some have ended"
    ]
    assert len({line.task for line in lines if (line.stream, line.time) == ("stdout", 0)}) == 201


def test_another_app_with_a_service_of_the_same_name_does_not_end_it() -> None:
    async def story() -> list[LogLine]:
        agents = Agents(away_after=10_000)
        other = ServiceKey("default", "blog", "web")
        following = asyncio.ensure_future(followed(agents, 20))
        await asyncio.sleep(5)
        agents.state = a_state_with(
            a_service(replicas=1),
            replace(a_service(replicas=1), key=other),
            a_node("n1"),
            a_replica(),
            a_task(1, node="n1"),
        )
        return await following

    assert len(run(story())) >= 36


class Written:
    """Agents whose tasks wrote their own number, twice; some of them refuse."""

    def __init__(self, *tasks: Task, refused: Collection[int] = (), busy: bool = False) -> None:
        self.state = a_state_with(a_service(replicas=2), a_node("n1"), a_replica(), *tasks)
        self._refused, self._busy = refused, busy

    async def look(self, *, stale: bool) -> SimpleNamespace:
        del stale
        return SimpleNamespace(state=self.state)

    @asynccontextmanager
    async def logs(self, node: NodeName, wish: agent_pb2.StartLogs) -> AsyncIterator[Any]:
        del node
        pipe: Pipe[agent_pb2.LogChunk] = Pipe(32)
        if wish.task in self._refused:
            await pipe.put(agent_pb2.LogChunk(error="too many streams", busy=self._busy))
        else:
            line = agent_pb2.OutputLine(text=str(wish.task), at=wish.task, stream="stdout")
            await pipe.put(agent_pb2.LogChunk(lines=[line, line]))
        pipe.end()
        yield SimpleNamespace(incoming=pipe)


def read(agents: Written, **asked: Any) -> tuple[list[str], str]:
    """The lines, and the error at the end."""
    lines: list[str] = []

    async def write(line: LogLine) -> None:
        lines.append(line.text)

    async def story() -> str:
        parts = SimpleNamespace(clock=LoopClock(), dispatcher=SimpleNamespace(relays=agents))
        request = pb.LogsRequest(**{"name": "web", **asked})
        try:
            await LogReader(cast("Any", parts), cast("Any", agents), request).write_to(write)
        except OrbError as error:
            return error.message
        return ""

    return lines, run(story())


def ended(number: int, replica: str = "web/1") -> Task:
    task = a_task(number, replica, node="n1", state=TaskState.FAILED)
    return replace(task, started_at=Millis(1), message="exited with 1")


CRASHED = (ended(1), ended(2), a_task(3, node="n1"))
END = "--- the task on n1 has ended: exited with 1 ---"


def test_earlier_tasks_of_a_replica_come_first_and_their_end_is_said() -> None:
    newest = replace(CRASHED[2], started_at=Millis(3))

    assert read(Written(*CRASHED[:2], newest)) == (["1", "1", END, "2", "2", END, "3", "3"], "")
    assert read(Written(*CRASHED[:2], newest), tail=5) == (["3", "3"], "")
    assert read(Written(*CRASHED[:2], newest), previous=True) == (["2", "2"], "")
    assert read(Written(*CRASHED[:2], newest), task="1") == (["1", "1"], "")


def test_earlier_tasks_beyond_the_limit_are_counted() -> None:
    tasks = (
        ended(3 * number + run, f"web/{number}") for number in range(1, 71) for run in range(3)
    )
    lines, error = read(Written(*tasks))
    assert (lines[-1], error) == (
        (
            "only 200 tasks were read; earlier tasks left out, from this replica on: 10. "
            "Name one replica to read them"
        ),
        "",
    )


def test_the_last_task_is_read_after_its_end() -> None:
    assert read(Written(ended(1), ended(2))) == (["1", "1", END, "2", "2"], "")
    assert read(Written(ended(1), ended(2)), previous=True) == (["2", "2"], "")


def test_a_refusal_is_an_error_and_no_line() -> None:
    refusal = "the output of web/1: too many streams"

    assert read(Written(a_task(3, node="n1"), refused={3})) == ([], refusal)
    assert read(Written(a_task(3, node="n1"), refused={3}), follow=True) == ([], refusal)


def test_what_others_wrote_is_shown_before_the_error() -> None:
    tasks = a_task(3, node="n1"), a_task(4, "web/2", node="n1")

    assert read(Written(*tasks, refused={3})) == (
        ["4", "4"],
        "the output of web/1: too many streams",
    )


def test_a_task_whose_output_cannot_be_read_does_not_end_the_following_of_others() -> None:
    tasks = a_task(3, node="n1"), a_task(4, "web/2", node="n1")

    lines = run(followed(Written(*tasks, refused={3}), 30))

    assert sorted((line.stream, line.text) for line in lines) == [
        ("orb", "the output of web/1: too many streams"),
        ("stdout", "4"),
        ("stdout", "4"),
    ]
    assert read(Written(*tasks, refused={3, 4}), follow=True)[1].endswith("too many streams")


def test_a_service_with_the_log_driver_none_is_no_error_beside_others() -> None:
    def agents(*tasks: Task) -> Written:
        made = Written(*tasks, refused={3})
        key = tasks[0].replica.owner, tasks[0].revision
        spec = made.state.specs[key]
        container = replace(spec.container, logging=Logging(driver="none"))
        made.state.specs[key] = replace(spec, container=container)
        return made

    quiet, refusal = a_task(3, node="n1"), "the output of web/1: too many streams"

    lines, error = read(agents(quiet, a_task(4, "web/2", node="n1", revision=2)))

    assert (sorted(lines), error) == (["4", "4", refusal], "")
    assert read(agents(quiet)) == ([], refusal)


def test_nobody_misses_the_output_of_earlier_tasks_that_is_gone() -> None:
    assert read(Written(*CRASHED, refused={1, 2})) == (["3", "3"], "")


def test_earlier_tasks_that_a_busy_node_refuses_are_not_omitted_silently() -> None:
    agents = Written(*CRASHED, refused={1}, busy=True)
    refusal = "the output of web/1: too many streams"

    assert read(agents) == (["2", "2", "3", "3"], refusal)
    lines = run(followed(agents, 30))
    assert [(line.task, line.text) for line in lines if line.stream == "orb"] == [("1", refusal)]


def test_the_end_of_a_task_stands_before_what_its_successor_wrote_meanwhile() -> None:
    old = replace(ended(1), finished_at=Millis(9))
    newest = replace(CRASHED[2], started_at=Millis(3))

    assert read(Written(old, newest)) == (["1", "1", END, "3", "3"], "")


class SetBack(Written):
    """The clock was set back after the line of time 90. Each connection gets one more line."""

    def __init__(self) -> None:
        super().__init__(a_task(1, node="n1"))
        self._times, self._written = (10, 20, 90, 15, 21, 25), 3

    @asynccontextmanager
    async def logs(self, node: NodeName, wish: agent_pb2.StartLogs) -> AsyncIterator[Any]:
        self._written += 1
        times = (at for at in self._times[: self._written] if at >= wish.since)
        lines = (agent_pb2.OutputLine(text=f"{n}", at=n, stream="stdout") for n in times)
        pipe: Pipe[agent_pb2.LogChunk] = Pipe(32)
        await pipe.put(agent_pb2.LogChunk(lines=[*lines]))
        pipe.end(lost(node))
        yield SimpleNamespace(incoming=pipe)


def test_it_goes_on_after_the_clock_of_the_node_was_set_back() -> None:
    async def story() -> list[LogLine]:
        return await followed(SetBack(), 10)

    assert [one.time for one in run(story()) if one.stream == "stdout"] == [10, 20, 90, 15, 21, 25]


def test_an_app_that_is_named_like_a_node_has_logs() -> None:
    agents = Written(a_task(1, node="n1"))
    agents.state = a_state_with(a_service(), a_node("shop"), a_replica(), a_task(1, node="shop"))
    assert read(agents, name="shop") == (["1", "1"], "")


class Asked(SetBack):
    """It notes the start of each request, and whether that resumes another."""

    def __init__(self) -> None:
        super().__init__()
        self.wishes: list[tuple[int, bool]] = []

    def logs(self, node: NodeName, wish: agent_pb2.StartLogs) -> Any:
        self.wishes.append((wish.since, wish.resumed))
        return super().logs(node, wish)


def test_an_agent_learns_whether_a_person_has_chosen_the_start() -> None:
    agents = Asked()
    run(followed(agents, 10))
    assert agents.wishes[:2] == [(0, False), (15, True)]


def test_a_resumed_request_may_have_a_start_for_each_task() -> None:
    agents = Asked()
    read(agents, since=50, resumed=True, task_since={"2": 5})
    read(agents, since=50, resumed=True, task_since={"1": 20})
    assert agents.wishes == [(50, True), (20, True)]


class Scripted(Written):
    """The first streams of task 1 have these chunks."""

    def __init__(self, tasks: Collection[Task], *chunks: agent_pb2.LogChunk) -> None:
        super().__init__(*tasks)
        self._chunks = [*chunks]

    @asynccontextmanager
    async def logs(self, node: NodeName, wish: agent_pb2.StartLogs) -> AsyncIterator[Any]:
        async with super().logs(node, wish) as relay:
            if wish.task == 1 and self._chunks:
                relay.incoming = Pipe(1)
                await relay.incoming.put(self._chunks.pop(0))
                relay.incoming.end()
            yield relay


def test_a_quiet_task_is_followed_through_a_restart_of_the_engine() -> None:
    agents = Scripted([a_task(1, node="n1")], agent_pb2.LogChunk(), agent_pb2.LogChunk(error="off"))
    assert [one.text for one in run(followed(agents, 9))] == ["the output of web/1: off", "1", "1"]


def test_an_earlier_task_is_not_cut_silently() -> None:
    line = agent_pb2.OutputLine(text="1", at=1, stream="stdout")
    chunk, error = agent_pb2.LogChunk(lines=[line], error="off"), "the output of web/1: off"

    assert read(Scripted(CRASHED, chunk)) == (["1", END, "2", "2", "3", "3"], error)
    lines = run(followed(Scripted(CRASHED, chunk), 9))
    assert [line.text for line in lines if line.stream == "orb"] == [error]


def test_a_whole_app_can_be_read_although_a_service_has_its_name() -> None:
    agents = Written()
    services = (a_service(), a_service("shop"))
    replicas = (a_replica(), a_replica("shop/1"))
    tasks = (a_task(1, node="n1"), a_task(2, "shop/1", node="n1"))
    agents.state = a_state_with(*services, a_node("n1"), *replicas, *tasks)

    assert read(agents, name="shop") == (["2", "2"], "")
    assert read(agents, name="shop", of_app=True) == (["1", "1", "2", "2"], "")
