"""Only a leader that knows everything serves agents."""

import asyncio
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from controlplane.dispatcher.dispatcher import Dispatcher
from controlplane.dispatcher.lost_changes import Obeyed
from controlplane.dispatcher.messages import Encoder
from controlplane.dispatcher.sessions import SILENT_S_MAX
from controlplane.pace import Pace
from controlplane.raft.log import Role
from controlplane.reconcilers.blocks import blocks
from controlplane.state.apply import apply
from controlplane.state.commands import Answer, Applied, Batch, Command, Entry, ReportTasks
from controlplane.state.own_commands import GiveBlocks
from controlplane.state.tables import RULES, State
from orb.errors import NotLeader, Unavailable
from orb.ids import Millis, NodeName, ServerName
from orb.routes import Traffic as Counts
from orb.v1 import agent_pb2 as pb
from orb.work import Usage
from tests.dispatcher.fake_log import FakeLog
from tests.factories import (
    NOW,
    a_node,
    a_replica,
    a_report,
    a_service,
    a_state_with,
    a_task,
    some_facts,
)
from tests.reconcilers.seeing import seen_by
from tests.virtual_time import LoopClock, run

N1 = NodeName("n1")


class Proposals:
    def __init__(self) -> None:
        self.commands: list[Command] = []

    async def propose(self, command: Command, *, author: str) -> Answer:
        self.commands.append(command)
        return Applied(number=len(author))


@dataclass
class Ears:
    """A leader that only listens."""

    signs: list[tuple[NodeName, Millis]]
    counted: list[Counts]
    pace: Pace = field(default_factory=Pace)
    receivers: list[NodeName] = field(default_factory=list)

    def receiving(self, node: NodeName, now: Millis) -> None:
        del now
        self.receivers.append(node)

    def heard(self, node: NodeName, now: Millis) -> None:
        self.signs.append((node, now))

    def measured(self, traffic: Sequence[Counts], now: Millis, node: NodeName) -> None:
        del now, node
        self.counted += traffic


class Scene:
    """A dispatcher that runs, and what it meets."""

    def __init__(self, state: State | None = None, log: FakeLog | None = None) -> None:
        self.log = log or FakeLog()
        self.heard: list[tuple[NodeName, Millis]] = []
        self.counted: list[Counts] = []
        self.proposals = Proposals()
        self.dispatcher = Dispatcher(
            self.log, state or State(), self.proposals, Ears(self.heard, self.counted), LoopClock()
        )

    async def play(self, story: Coroutine[Any, Any, None]) -> None:
        running = asyncio.ensure_future(self.dispatcher.run())
        await asyncio.sleep(0)
        try:
            await story
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)


def test_a_server_that_does_not_lead_names_the_leader_that_it_hears() -> None:
    async def story() -> None:
        scene = Scene(log=FakeLog(leads=False))
        with pytest.raises(NotLeader) as caught:
            await scene.dispatcher.enter(some_facts("n1"), [])
        assert caught.value.leader == "s2"
        scene.log.become(quorum=False)
        with pytest.raises(NotLeader) as caught:
            await scene.dispatcher.enter(some_facts("n1"), [])
        assert caught.value.leader is None

    run(story())


def test_once_a_term_a_leader_makes_sure_that_it_knows_everything() -> None:
    async def story() -> None:
        scene = Scene()
        for name in ("n1", "n2", "n3"):
            await scene.dispatcher.enter(some_facts(name), [])
        assert scene.log.barriers == 1
        scene.log.become(term=5)
        await scene.dispatcher.enter(some_facts("n1"), [])
        assert scene.log.barriers == 2

    run(story())


@pytest.mark.parametrize(
    "change", [{"role": Role.FOLLOWER, "leader": ServerName("s3")}, {"term": 2}]
)
def test_sessions_end_when_leadership_does(change: dict[str, object]) -> None:
    async def story() -> None:
        scene = Scene()

        async def part() -> None:
            session = await scene.dispatcher.enter(some_facts("n1"), [])
            assert session.ended is None
            scene.log.become(**change)
            await asyncio.sleep(1)
            assert isinstance(session.ended, NotLeader)

        await scene.play(part())

    run(story())


def test_agents_hear_where_the_servers_are_and_when_that_changes() -> None:
    async def story() -> None:
        scene = Scene()
        servers = [replace(one, client=f"{one.name}:7400") for one in scene.log.now.members]

        async def part() -> None:
            session = await scene.dispatcher.enter(some_facts("n1"), [], cluster="")
            scene.log.become(members=servers[:2])
            for told in (["s1:7400", "s2:7400"], ["s2:7400", "s3:7400"]):
                session.wake.clear()
                await asyncio.sleep(1)
                assert session.wake.is_set()
                first, *_ = session.messages(State(), Encoder())
                assert first.welcome.servers == told
                scene.log.become(members=servers[1:])

        await scene.play(part())

    run(story())


def test_after_a_recovery_with_older_data_nodes_keep_the_addresses_of_their_containers() -> None:
    """The first node that called got the block of another one: two containers had one address."""
    state = a_state_with(replace(a_node("n1"), blocks=("10.9.0.0/26",)))
    state.container_network = "10.9.0.0/16"
    held = {"n3": "10.9.0.128/26", "n2": "10.9.0.64/26", "n1": "10.9.0.0/26", "n4": "10.0.0.0/8"}

    async def story() -> None:
        scene = Scene(state)

        async def part() -> None:
            for name, block in held.items():
                facts = replace(some_facts(name), blocks=1)
                await scene.dispatcher.enter(facts, [], obeyed=Obeyed(blocks=[block]))
            await asyncio.sleep(1)
            for command in scene.proposals.commands:
                apply(state, Entry(command=command, now=NOW), state.index + 1)

        await scene.play(part())

    run(story())
    has = {str(node.name): node.blocks for node in state.nodes.values()}
    assert has == {**{name: (block,) for name, block in held.items()}, "n4": ()}
    assert seen_by(blocks, state) == [GiveBlocks(blocks={"10.9.0.192/26": NodeName("n4")})]


def test_servers_without_data_take_over_the_network_and_the_blocks_of_a_node() -> None:
    state, network, block = State(), "192.168.0.0/16", "192.168.77.0/26"
    told = []

    async def story() -> None:
        scene = Scene(state)

        def store(commands: list[Any]) -> None:
            for command in commands:
                apply(state, Entry(command=command, now=NOW), state.index + 1)

        async def part() -> None:
            facts = replace(some_facts("n1"), blocks=1, container_network=network)
            session = await scene.dispatcher.enter(facts, [], obeyed=Obeyed(blocks=[block]))
            await asyncio.sleep(1)
            store(scene.proposals.commands)
            for _ in range(3):
                sent = session.messages(state, Encoder())
                told.extend(one.blocks for one in sent if one.HasField("blocks"))
                store(seen_by(blocks, state))

        await scene.play(part())

    run(story())
    assert told == [pb.Blocks(blocks=[block]), pb.Blocks(blocks=[block], network=network)]


def test_only_facts_that_are_new_are_proposed() -> None:
    async def story() -> None:
        scene = Scene(a_state_with(a_node("n1")))

        async def part() -> None:
            await scene.dispatcher.enter(some_facts("n1"), [])
            await asyncio.sleep(1)
            assert scene.proposals.commands == []
            await scene.dispatcher.enter(some_facts("n2"), [])
            await asyncio.sleep(1)
            assert len(scene.proposals.commands) == 1

        await scene.play(part())

    run(story())


def test_a_sign_of_life_is_passed_on_and_usage_kept_while_connected() -> None:
    async def story() -> None:
        scene = Scene(a_state_with(a_node("n1")))
        session = await scene.dispatcher.enter(some_facts("n1"), [])
        usage = Usage(milli_cpus=5)
        await asyncio.sleep(1)
        scene.dispatcher.heard(session, usage)
        assert [node for node, _ in scene.heard] == [N1, N1]
        assert scene.heard[1][1] - scene.heard[0][1] == 1_000
        assert scene.dispatcher.usage == {N1: usage}
        scene.dispatcher.sessions.leave(session)
        assert scene.dispatcher.usage == {}

    run(story())


def test_a_silent_agent_is_let_go() -> None:
    async def story() -> None:
        scene = Scene(a_state_with(a_node("n1")))

        async def part() -> None:
            session = await scene.dispatcher.enter(some_facts("n1"), [])
            await asyncio.sleep(SILENT_S_MAX + 2)
            assert isinstance(session.ended, Unavailable)

        await scene.play(part())

    run(story())


def test_an_agent_that_opens_no_stream_is_not_waited_for_for_ever() -> None:
    async def story() -> float:
        scene = Scene(a_state_with(a_node("n1")))
        session = await scene.dispatcher.enter(some_facts("n1"), [])

        async def ask() -> None:
            async with scene.dispatcher.relays.logs(N1, pb.StartLogs(task=1)):
                raise AssertionError("nobody has opened it")

        with pytest.raises(Unavailable, match="the agent of n1 has not answered within 10 s"):
            await ask()
        told = list(session.messages(scene.dispatcher.state, scene.dispatcher.encoder))
        assert [one.WhichOneof("message") for one in told][:2] == ["start_logs", "stop_stream"]
        return asyncio.get_running_loop().time()

    assert run(story()) == 10


def test_after_an_upgrade_the_state_learns_what_older_servers_could_not_hold() -> None:
    async def story() -> None:
        state = State(words=frozenset())
        scene = Scene(state)

        async def connect() -> None:
            await scene.dispatcher.enter(some_facts("n1"), [])
            await asyncio.sleep(5)
            assert len(scene.proposals.commands) == 1
            state.words = frozenset({"NodeFacts.room"})
            await asyncio.sleep(5)
            assert scene.proposals.commands[1:] == scene.proposals.commands[:1]

        await scene.play(connect())

    run(story())


def test_data_that_was_found_during_an_upgrade_is_known_after_it() -> None:
    state = a_state_with(a_service(), a_replica(), a_node("n1"), a_task(1, "web/1", node="n1"))
    state.rules, state.words = 1, frozenset()
    found = replace(a_report(1), container_id="", keeps=("/var/lib/db",))

    async def story() -> None:
        scene = Scene(state)

        async def connect() -> None:
            session = await scene.dispatcher.enter(state.nodes[N1].facts, [found])
            await scene.dispatcher.report(session, [found])
            await asyncio.sleep(5)
            assert scene.proposals.commands == []
            state.rules, state.words = RULES, frozenset({"Report.keeps"})
            await asyncio.sleep(5)
            assert scene.proposals.commands == [
                Batch(commands=(ReportTasks(node=N1, reports=(found,)),))
            ]

        await scene.play(connect())

    run(story())


def test_after_an_upgrade_no_report_is_repeated_that_a_newer_one_has_replaced() -> None:
    state = a_state_with(a_service(), a_replica(), a_node("n1"), a_task(1, "web/1", node="n1"))
    state.rules, state.words = 1, frozenset()
    found = replace(a_report(1), container_id="", keeps=("/var/lib/db",))
    newer = replace(found, ready=False)

    async def story() -> None:
        scene = Scene(state)

        async def connect() -> None:
            session = await scene.dispatcher.enter(state.nodes[N1].facts, [found])
            await scene.dispatcher.report(session, [found])
            await asyncio.sleep(5)
            state.rules, state.words = RULES, frozenset({"Report.keeps"})
            await scene.dispatcher.report(session, [newer])
            await asyncio.sleep(5)
            assert scene.proposals.commands == [
                Batch(commands=(ReportTasks(node=N1, reports=(newer,)),))
            ]

        await scene.play(connect())

    run(story())


def test_reports_of_tasks_that_are_gone_are_not_kept_for_the_end_of_an_upgrade() -> None:
    state = a_state_with(a_service(), a_replica(), a_node("n1"), a_task(1, "web/1", node="n1"))
    state.rules, state.words = 1, frozenset()

    async def story() -> None:
        scene = Scene(state)

        async def connect() -> None:
            session = await scene.dispatcher.enter(state.nodes[N1].facts, [])
            await scene.dispatcher.report(session, [a_report(1)])
            assert [*session.early] == [1]
            state.tasks_on_node.clear()
            await scene.dispatcher.report(session, [])
            assert session.early == {}

        await scene.play(connect())

    run(story())
