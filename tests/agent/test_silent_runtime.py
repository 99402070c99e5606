"""An agent that starts while its runtime does not answer."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from pathlib import Path
from random import Random

from agent.agent import Agent, AgentParts, _Machine
from agent.facts import MachineFacts, Offer
from agent.files import MemoryFiles
from agent.network.mesh_base import NoMeshing
from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.fake import FakeRuntime
from agent.store import Kept, MemoryStore
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Desired, TaskState
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message, to_record
from orb.work import Assignment, NodeFacts, Report, Usage
from tests.agent.builders import an_assignment
from tests.agent.fake_link import FakeServers
from tests.factories import some_facts
from tests.virtual_time import EPOCH_MS, LoopClock, run

SILENT = "the engine does not answer"


class Engine(FakeRuntime):
    """A runtime that can be silent, or hang."""

    def __init__(self) -> None:
        super().__init__(LoopClock())
        self.answers = asyncio.Event()
        self.hangs = False

    async def _answer(self) -> None:
        if self.hangs:
            await self.answers.wait()
        if not self.answers.is_set():
            raise RuntimeFailure(SILENT, temporary=True)

    async def facts(self) -> tuple[str, Sequence[str]]:
        await self._answer()
        return await super().facts()

    async def list(self) -> Sequence[Running]:
        await self._answer()
        return await super().list()


class Facts:
    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def read(self) -> NodeFacts:
        await self._engine.facts()
        return some_facts()

    async def last(self) -> NodeFacts | None:
        return some_facts()


class Meter:
    def read(self, tasks: int) -> Usage:
        return Usage(tasks=tasks)


class Meshing(NoMeshing):
    """Has networks to report, once a session."""

    def begin(self) -> bytes:
        self._news: pb.MeshPart | None = pb.MeshPart(endpoint="10.0.0.1")
        return b""

    def news(self) -> pb.MeshPart | None:
        news, self._news = self._news, None
        return news


class Bench:
    """An agent whose predecessor ran the tasks 1 and 2, and its server."""

    def __init__(self) -> None:
        self.engine, self.store, self.servers = Engine(), MemoryStore(), FakeServers()
        self.kept = [Kept(an_assignment(task), running(task)) for task in (1, 2)]
        for kept in self.kept:
            self.store.keep(kept)
        facts, self.remark = Facts(self.engine), ""
        self.agent = Agent(
            AgentParts(
                addresses=["a:1"],
                dial=self.servers.dial,
                clock=LoopClock(),
                chance=Random(1),
                runtime=self.engine,
                remark=lambda: self.remark,
                store=self.store,
                files=MemoryFiles(),
                facts=facts,
                last_facts=facts.last,
                meter=Meter(),
                meshing=Meshing(),
            )
        )

    @property
    def sent(self) -> list[pb.AgentMessage]:
        return self.servers.links[-1].call.sent

    def assign(self, *assignments: Assignment, version: int = 1) -> None:
        messages = [to_message(each, types_pb2.Assignment) for each in assignments]
        told = pb.Assignments(version=version, full=version == 1, set=messages)
        self.servers.links[-1].call.said.put_nowait(pb.ServerMessage(assignments=told))

    def reports(self) -> list[Report]:
        """All reports after the first message."""
        sent = [one for message in self.sent for one in message.reports.reports]
        return [to_record(one, Report, "report") for one in sent]


def running(task: int) -> Report:
    return Report(
        task=TaskId(task),
        state=TaskState.RUNNING,
        ready=True,
        container_id=f"fake-{task}",
        image_id="app:v1",
        started_at=Millis(EPOCH_MS),
    )


def told(story: Callable[[Bench], Awaitable[None]]) -> None:
    async def main() -> None:
        bench = Bench()
        for kept in bench.kept:
            await FakeRuntime.start(bench.engine, kept.assignment)
        async with asyncio.TaskGroup() as group:
            agent = group.create_task(bench.agent.run())
            await story(bench)
            agent.cancel()

    run(main())


def test_it_connects_at_once_and_reports_the_last_states_of_its_tasks() -> None:
    async def story(bench: Bench) -> None:
        await asyncio.sleep(0.1)
        hello = bench.sent[0].hello
        facts = to_record(hello.facts, NodeFacts, "facts")
        assert facts == replace(some_facts(), trouble=SILENT)
        reports = [to_record(one, Report, "report") for one in hello.reports]
        assert reports == [running(1), running(2)]

        bench.assign(an_assignment(1), an_assignment(2))
        await asyncio.sleep(30)
        beats = [each.heartbeat for each in bench.sent if each.HasField("heartbeat")]
        assert len(beats) >= 29
        assert to_record(beats[-1].usage, Usage, "usage") == Usage(tasks=2, trouble=SILENT)
        assert bench.reports() == []

    told(story)


def test_a_runtime_that_hangs_delays_the_first_session_only_for_seconds() -> None:
    async def story(bench: Bench) -> None:
        bench.engine.hangs = True
        await asyncio.sleep(4)
        facts = to_record(bench.sent[0].hello.facts, NodeFacts, "facts")
        assert facts == replace(some_facts(), trouble="the engine does not answer within 3 s")

    told(story)


def test_a_runtime_that_freezes_later_is_reported_before_its_call_fails() -> None:
    async def story() -> list[str]:
        engine = Engine()
        machine, seen = _Machine(Facts(engine), Meter(), LoopClock()), []
        engine.answers.set()
        await machine.begin(None)
        engine.hangs = True
        engine.answers.clear()
        async with asyncio.TaskGroup() as group:
            refreshing = group.create_task(machine.refresh())
            for seconds in (24, 2, 20):
                await asyncio.sleep(seconds)
                seen.append(machine.facts.trouble)
            engine.answers.set()
            await asyncio.sleep(1)
            refreshing.cancel()
        return [*seen, machine.facts.trouble]

    assert run(story()) == ["", *["the engine does not answer within 15 s"] * 2, ""]


def test_assignments_wait_until_the_runtime_has_listed_its_containers() -> None:
    async def story(bench: Bench) -> None:
        await asyncio.sleep(0.1)
        bench.assign(an_assignment(1), an_assignment(3))
        await asyncio.sleep(1)
        bench.assign(an_assignment(4), version=2)
        await asyncio.sleep(5)
        assert [kept.assignment.task for kept in bench.store.load()] == [1, 2]
        assert bench.reports() == []

        bench.engine.answers.set()
        await asyncio.sleep(30)
        here = [one.task for one in await bench.engine.list() if one.running]
        assert here == [1, 3, 4]
        assert {report.task for report in bench.reports() if report.ready} == {3, 4}
        facts = [each.facts for each in bench.sent if each.HasField("facts")]
        assert to_record(facts[-1], NodeFacts, "facts") == some_facts()

    told(story)


def test_the_servers_keep_the_known_networks_of_the_node_until_the_runtime_answers() -> None:
    async def story(bench: Bench) -> None:
        await asyncio.sleep(0.1)
        bench.assign(an_assignment(1), an_assignment(2))
        await asyncio.sleep(5)
        assert not any(message.HasField("mesh") for message in bench.sent)
        bench.engine.answers.set()
        await asyncio.sleep(20)
        parts = [message.mesh for message in bench.sent if message.HasField("mesh")]
        assert parts == [pb.MeshPart(endpoint="10.0.0.1")]

    told(story)


def test_a_task_that_ended_meanwhile_is_reported_once_the_runtime_answers() -> None:
    async def story(bench: Bench) -> None:
        await asyncio.sleep(0.1)
        bench.assign(an_assignment(1), an_assignment(2))
        bench.engine.end(TaskId(2), 1)
        await asyncio.sleep(20)
        assert bench.reports() == []

        bench.engine.answers.set()
        await asyncio.sleep(20)
        states = {report.task: report.state for report in bench.reports()}
        assert states == {2: TaskState.FAILED}

    told(story)


class Stored(Engine):
    """A runtime with a volume."""

    async def facts(self) -> tuple[str, Sequence[str]]:
        await self._answer()
        return "20.10", ("default.shop.data",)


def test_the_last_facts_are_known_until_the_machine_boots_again(tmp_path: Path) -> None:
    async def story() -> None:
        offer, engine = Offer(name=NodeName("n1"), address="a"), Stored()
        assert await MachineFacts(offer, engine, tmp_path).last() is None
        engine.answers.set()
        known = await MachineFacts(offer, engine, tmp_path).read()
        engine.answers.clear()
        assert await MachineFacts(offer, engine, tmp_path).last() == known
        assert known.volumes == ("default.shop.data",)

        (tmp_path / "machine").write_text("01234567\n")  # as after a boot: another identity
        assert await MachineFacts(offer, engine, tmp_path).last() is None
        (tmp_path / "runtime-facts.json").write_text("{")
        assert await MachineFacts(offer, engine, tmp_path).last() is None

    asyncio.run(story())


def test_a_problem_of_the_runtime_does_not_hide_one_of_the_machine() -> None:
    async def story(bench: Bench) -> None:
        bench.engine.answers.set()
        bench.engine.trouble, bench.remark = "a volume is gone", "`nft` is missing"
        await asyncio.sleep(0.1)
        bench.assign(an_assignment(1), an_assignment(2))
        await asyncio.sleep(5)
        beats = [each.heartbeat for each in bench.sent if each.HasField("heartbeat")]
        assert beats[-1].usage.trouble == "`nft` is missing; also, a volume is gone"

    told(story)


def test_ended_containers_without_a_record_are_named_in_a_new_session() -> None:
    """Servers assign an ended task only if the first message names it."""

    async def story(bench: Bench) -> None:
        async def here() -> list[int]:
            return [one.task for one in await FakeRuntime.list(bench.engine)]

        for task in (3, 4):
            await FakeRuntime.start(bench.engine, an_assignment(task))
            await bench.engine.stop(TaskId(task), "", Millis(1_000))
        await asyncio.sleep(1)
        bench.assign(an_assignment(1))
        await asyncio.sleep(1)
        bench.engine.answers.set()
        await asyncio.sleep(4)

        assert await here() == [1, 3, 4]
        assert {3, 4} <= {one.task for one in bench.sent[0].hello.reports}

        bench.assign(an_assignment(1), replace(an_assignment(3), desired=Desired.STOP))
        await asyncio.sleep(4)

        assert (await here(), len(bench.servers.links)) == ([1, 3], 2)

    told(story)
