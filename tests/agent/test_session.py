import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from random import Random

import pytest

from agent.cluster import MemoryCluster
from agent.contents import Contents
from agent.images import Images
from agent.link import LinkBroken, LinkDenied
from agent.metrics.gauge import Newest
from agent.network.base import NoNetwork
from agent.network.mesh_base import NoMeshing
from agent.partials import Partials
from agent.patience import FIRST_ANSWER_SECONDS
from agent.reporter import Reporter
from agent.runtime.fake import FakeRuntime
from agent.runtime.former_volumes import FormerVolumes
from agent.session import HINTS_FOLLOWED_MAX, Session
from agent.session_parts import SessionParts
from agent.store import Kept, MemoryStore
from agent.streams import REFUSAL, SPARE_FOR_COMMANDS, STREAMS_MAX
from agent.task_record import TaskRecord
from agent.unreached_tasks import UnreachedTasks
from orb.contents import digest_of
from orb.ids import ServiceKey, TaskId
from orb.metrics import MetricsReport, NodeMetrics, TaskMetrics
from orb.routes import Seen, Traffic
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message, to_record
from orb.work import Assignment, NodeFacts, Report, Usage
from tests.agent.builders import an_assignment
from tests.agent.fake_link import FakeLink, FakeServers
from tests.factories import a_report, some_facts
from tests.virtual_time import EPOCH_MS, LoopClock, run


class Machine:
    """Fixed facts and usage."""

    def __init__(self) -> None:
        self.facts: NodeFacts = some_facts()

    def usage(self, tasks: int) -> Usage:
        return Usage(milli_cpus=250, tasks=tasks)


class Duties:
    """Remembers what the servers want."""

    count = 3

    def __init__(self) -> None:
        self.heard: list[tuple[str, list[Assignment], list[TaskId]]] = []

    def take(self, assignments: Sequence[Assignment]) -> None:
        self.heard.append(("all", list(assignments), []))

    def change(self, assignments: Sequence[Assignment], removed: Sequence[TaskId]) -> None:
        self.heard.append(("change", list(assignments), list(removed)))


class Answered(Images):
    """Remembers the answers of servers."""

    def __init__(self) -> None:
        super().__init__(None, Partials(Path("nowhere")), lambda: None, LoopClock())
        self.heard: list[pb.ServerMessage] = []

    def take(self, message: pb.ServerMessage) -> None:
        self.heard.append(message)


class Bench:
    """A session and what is around it."""

    def __init__(self, *addresses: str) -> None:
        self.servers = FakeServers()
        self.reporter = Reporter()
        self.machine = Machine()
        self.duties = Duties()
        self.runtime = FakeRuntime(LoopClock())
        self.contents = Contents(self.reporter.wake.set)
        self.cluster = MemoryCluster()
        self.images = Answered()
        self.metrics = Newest(self.reporter.wake.set)
        self.network, self.unreached = NoNetwork(), UnreachedTasks()
        self.session = Session(
            SessionParts(
                addresses=addresses or ("a:1",),
                dial=self.servers.dial,
                probe=self.servers.probe,
                clock=LoopClock(),
                chance=Random(1),
                machine=self.machine,
                reporter=self.reporter,
                contents=self.contents,
                images=self.images,
                runtime=self.runtime,
                duties=self.duties,
                network=self.network,
                unreached=self.unreached,
                cluster=self.cluster,
                metrics=self.metrics,
            )
        )

    @property
    def link(self) -> FakeLink:
        return self.servers.links[-1]


def with_bench(story: Callable[[Bench], Awaitable[None]], *addresses: str) -> None:
    async def main() -> None:
        bench = Bench(*addresses)
        async with asyncio.TaskGroup() as group:
            running = group.create_task(bench.session.run())
            await asyncio.sleep(0)
            await story(bench)
            running.cancel()

    run(main())


def whole(*numbers: int, version: int = 1) -> pb.ServerMessage:
    assignments = [to_message(an_assignment(number), types_pb2.Assignment) for number in numbers]
    return pb.ServerMessage(assignments=pb.Assignments(version=version, full=True, set=assignments))


def difference(version: int, *removed: int) -> pb.ServerMessage:
    return pb.ServerMessage(assignments=pb.Assignments(version=version, remove=removed))


def reports(messages: Sequence[pb.AgentMessage]) -> list[Report]:
    return [to_record(report, Report) for message in messages for report in message.reports.reports]


def test_a_hello_has_the_checksums_of_routes_and_container_network(monkeypatch):
    monkeypatch.setattr(NoNetwork, "begin", lambda _: b"routes")
    monkeypatch.setattr(NoMeshing, "begin", lambda _: b"nodes")

    async def story(bench):
        await asyncio.sleep(0.001)
        hello = bench.link.call.sent[0].hello
        said = hello.takes_route_changes, hello.route_checksums, hello.mesh_checksums
        assert said == (True, b"routes", b"nodes")

    with_bench(story)


def test_a_session_begins_with_everything_the_node_is_and_has() -> None:
    async def main() -> None:
        bench = Bench()
        bench.reporter.put(a_report(1))
        bench.reporter.put(a_report(2))
        async with asyncio.TaskGroup() as group:
            running = group.create_task(bench.session.run())
            await asyncio.sleep(0.001)
            hello = bench.link.call.sent[0].hello
            assert to_record(hello.facts, NodeFacts) == some_facts()
            assert [to_record(report, Report) for report in hello.reports] == [
                a_report(1),
                a_report(2),
            ]
            bench.link.say(whole())
            await asyncio.sleep(0.5)
            assert bench.link.kinds() == ["hello", "heartbeat"]
            running.cancel()

    run(main())


def test_assignments_reach_those_who_do_them() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(whole(1, 2))
        bench.link.say(difference(2, 1))
        await asyncio.sleep(0.1)
        assert bench.duties.heard == [
            ("all", [an_assignment(1), an_assignment(2)], []),
            ("change", [], [TaskId(1)]),
        ]
        assert bench.session.server == "a:1"

    with_bench(story)


def test_a_heartbeat_comes_every_second_with_usage_and_version() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(whole(1, version=7))
        await asyncio.sleep(3.5)
        beats = [message.heartbeat for message in bench.link.call.sent[1:]]
        usage = types_pb2.Usage(milli_cpus=250, tasks=3)
        times = [EPOCH_MS + 1_000 * second for second in (1, 2, 3)]
        assert beats[1:] == [pb.Heartbeat(usage=usage, version=7, sent_at=at) for at in times]
        assert len(beats) == 4

    with_bench(story)


def test_reports_travel_together_and_at_once() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(whole())
        await asyncio.sleep(0.1)
        bench.reporter.put(a_report(1))
        await asyncio.sleep(0.001)
        bench.reporter.put(a_report(2))
        await asyncio.sleep(0.05)
        told = [message for message in bench.link.call.sent if message.HasField("reports")]
        assert len(told) == 1
        assert reports(told) == [a_report(1), a_report(2)]

    with_bench(story)


def test_metrics_are_told_once_in_each_session_and_measured_soon_after_a_task_is_ready() -> None:
    async def story(bench: Bench) -> None:
        report = MetricsReport(
            node=NodeMetrics(load=0.5), tasks=(TaskMetrics(task=TaskId(1), cpu_millis=7),)
        )
        bench.link.say(whole())
        await asyncio.sleep(0.1)
        bench.metrics.put(report)
        await asyncio.sleep(3)
        told = [message.metrics for message in bench.link.call.sent if message.HasField("metrics")]
        assert [to_record(metrics, MetricsReport) for metrics in told] == [report]
        assert not bench.metrics.soon.is_set()
        bench.reporter.put(replace(a_report(1), ready=True))
        await asyncio.sleep(0.1)
        assert bench.metrics.soon.is_set()

    with_bench(story)


def test_an_unreached_task_is_told_once_and_so_is_its_recovery() -> None:
    async def story(bench: Bench) -> None:
        news = iter([Seen(version=1, settled=1)])
        bench.network.news = lambda: next(news, None)
        kept = Kept(an_assignment(1), replace(a_report(1), ready=True))
        record = TaskRecord(kept, MemoryStore(), bench.reporter, LoopClock())
        bench.link.say(whole())
        for why in ("", "it listens on 127.0.0.1:80", ""):
            bench.unreached.note(record, why)
            await asyncio.sleep(5)
        told = [message.seen for message in bench.link.call.sent if message.HasField("seen")]
        assert [(one.version, len(one.troubles)) for one in told] == [(1, 0), (1, 1), (1, 0)]

    with_bench(story)


def test_facts_are_told_when_they_change() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(whole())
        await asyncio.sleep(3)
        assert "facts" not in bench.link.kinds()
        bench.machine.facts = replace(some_facts(), volumes=("default.shop.data",))
        await asyncio.sleep(3)
        told = [message.facts for message in bench.link.call.sent if message.HasField("facts")]
        assert [to_record(facts, NodeFacts) for facts in told] == [bench.machine.facts]

    with_bench(story)


@pytest.mark.parametrize(("kind", "expected"), [(LinkBroken, [False]), (LinkDenied, [True])])
def test_the_container_network_learns_that_the_servers_deny_this_machine(
    kind: type[LinkBroken], expected: list[bool], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(kind("no"))
        await asyncio.sleep(0.001)

    heard: list[bool] = []
    monkeypatch.setattr(NoMeshing, "end", lambda _, is_denied: heard.append(is_denied))
    with_bench(story)
    assert heard == expected


def test_older_servers_get_no_traffic_that_looks_empty_to_them(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(whole())
        await asyncio.sleep(2)
        sent = next(one.traffic for one in bench.link.call.sent if one.HasField("traffic"))
        revisions = [[one.revision for one in each] for each in (sent.traffic, sent.only_dropped)]
        assert revisions == [[1], [2, 3]]

    row = Traffic(service=ServiceKey("default", "shop", "web"), revision=1, requests=1, cancelled=1)
    rows = (
        row,
        replace(row, revision=2, requests=0),
        Traffic(service=row.service, revision=3, dropped=1),
    )
    monkeypatch.setattr(NoNetwork, "traffic", lambda _: rows)
    with_bench(story)


def test_a_server_that_does_not_lead_sends_the_agent_on_to_the_leader_at_once() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(LinkBroken("not me", leader="leader:9"))
        await asyncio.sleep(0.001)
        assert bench.servers.dialled[1:] == ["leader:9"]
        assert bench.servers.links[0].closed
        assert bench.servers.links[0].call.cancelled

    with_bench(story, "a:1", "b:1")


def test_servers_that_send_the_agent_in_circles_are_not_followed_for_ever() -> None:
    async def story(bench: Bench) -> None:
        bench.servers.answers = {
            "x:1": LinkBroken("not me", leader="y:1"),
            "y:1": LinkBroken("not me", leader="x:1"),
        }
        bench.link.say(LinkBroken("not me", leader="x:1"))
        await asyncio.sleep(0.001)
        assert len(bench.servers.links) == 1 + HINTS_FOLLOWED_MAX

    with_bench(story)


def test_servers_are_tried_in_turn_with_growing_pauses() -> None:
    async def story(bench: Bench) -> None:
        broken = LinkBroken("it does not lead")
        bench.servers.answers = dict.fromkeys(("a:1", "b:1", "c:1"), broken)
        bench.link.say(broken)
        await asyncio.sleep(60)
        assert set(bench.servers.dialled[:3]) == {"a:1", "b:1", "c:1"}
        assert 10 < len(bench.servers.links) < 25

    with_bench(story, "a:1", "b:1", "c:1")


@pytest.mark.parametrize("outage_s", range(60, 100, 10))
def test_the_wait_is_short_if_the_server_that_failed_last_has_become_the_leader(outage_s) -> None:
    async def story(bench: Bench) -> None:
        servers = bench.servers
        servers.answers = dict.fromkeys(("a:1", "b:1", "c:1"), LinkBroken("no leader"))
        await asyncio.sleep(outage_s)
        leader = servers.dialled[-1]
        servers.answers = dict.fromkeys(servers.answers, LinkBroken("not me", leader=leader))
        servers.answers[leader] = whole()
        for _ in range(100):
            await asyncio.sleep(0.1)
            if servers.dialled[-1] != leader:
                break
        await asyncio.sleep(0.5)
        assert bench.session.server == leader

    with_bench(story, "a:1", "b:1", "c:1")


@pytest.mark.parametrize("refused", [False, True])
def test_waits_grow_if_the_leader_that_is_named_keeps_failing(refused) -> None:
    async def story(bench: Bench) -> None:
        bench.servers.answers = {
            "a:1": LinkBroken("not you", refused=refused),
            "b:1": LinkBroken("not me", leader="a:1"),
        }
        await asyncio.sleep(60)
        before = len(bench.servers.links)
        await asyncio.sleep(60)
        assert len(bench.servers.links) - before < 35

    with_bench(story, "a:1", "b:1")


UNROUTED = "failed to connect to all addresses; last error: Network is unreachable"


def test_where_nobody_listens_it_is_asked_often() -> None:
    async def story(bench: Bench) -> None:
        refused = LinkBroken("Connection refused", refused=True)
        bench.servers.answers = {"a:1": refused}
        bench.link.say(refused)
        await asyncio.sleep(20)
        assert 40 < len(bench.servers.links) < 160

    with_bench(story)


def test_waits_grow_if_a_configured_server_has_an_address_without_a_route() -> None:
    """gRPC names only the last error: the name's other address may have failed after TLS."""

    async def story(bench: Bench) -> None:
        bench.servers.answers = {"a:1": LinkBroken(UNROUTED)}
        bench.link.say(LinkBroken(UNROUTED))
        await asyncio.sleep(60)
        assert 10 < len(bench.servers.links) < 25

    with_bench(story)


def test_waits_do_not_grow_if_there_is_no_route_to_the_leader_that_is_named() -> None:
    async def story(bench: Bench) -> None:
        bench.servers.answers = {"a:1": LinkBroken("gone"), "x:1": LinkBroken(UNROUTED)}
        bench.servers.unreachable = {"x:1": 0.0}
        bench.link.say(LinkBroken("gone"))
        await asyncio.sleep(60)
        bench.servers.answers["a:1"] = LinkBroken("not me", leader="x:1")
        for _ in range(1_000):
            await asyncio.sleep(0.01)
            if bench.servers.probed:
                break
        before = len(bench.servers.links)
        await asyncio.sleep(0.5)
        assert set(bench.servers.dialled[before:]) == {"a:1"}

    with_bench(story)


def test_an_agent_follows_the_servers_when_all_are_replaced() -> None:
    """One after the other, while its configuration still names the first ones."""

    async def story(bench: Bench) -> None:
        bench.servers.answers = dict.fromkeys(("a:1", "b:1"), LinkBroken("gone", refused=True))
        bench.link.say(pb.ServerMessage(welcome=pb.Welcome(cluster="c", servers=["b:1", "c:1"])))
        bench.link.say(whole())
        await asyncio.sleep(1)
        bench.link.say(pb.ServerMessage(welcome=pb.Welcome(cluster="c", servers=["c:1", "d:1"])))
        await asyncio.sleep(1)
        bench.link.say(LinkBroken("gone"))
        await asyncio.sleep(10)
        assert {*bench.servers.dialled} == {"a:1", "b:1", "c:1", "d:1"}

    with_bench(story, "a:1", "b:1")


@pytest.mark.parametrize(
    ("servers", "are_separate"),
    [(["a:1", "b:1"], True), (["b:1"], True), (["b:1", "c:1"], False), ([], False)],
)
def test_streams_get_a_second_connection_if_it_reaches_the_same_server(
    servers: list[str], *, are_separate: bool
) -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(pb.ServerMessage(welcome=pb.Welcome(cluster="c", servers=servers)))
        await asyncio.sleep(1)
        assert bench.link.has_separate_streams == are_separate

    with_bench(story, "a:1")


def test_streams_return_to_the_first_connection_when_a_balancer_may_get_more_servers() -> None:
    async def story(bench: Bench) -> None:
        are_separate = []
        for servers in (["b:1"], ["b:1", "c:1"], ["b:1"]):
            bench.link.say(pb.ServerMessage(welcome=pb.Welcome(cluster="c", servers=servers)))
            await asyncio.sleep(1)
            are_separate.append(bench.link.has_separate_streams)
        assert are_separate == [True, False, True]
        assert bench.link.looked_at is not None  # for an idle connection

    with_bench(story, "a:1")


def test_an_agent_remembers_the_volumes_of_the_machine_before_it(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        volumes = FormerVolumes(tmp_path)
        bench.session._parts = replace(bench.session._parts, former_volumes=volumes)
        for lost in (["a.b.two", "a.b.one"], ["a.b.three"], []):
            bench.link.say(pb.ServerMessage(welcome=pb.Welcome(cluster="c", lost_volumes=lost)))
            bench.link.say(whole())
            await asyncio.sleep(1)
            bench.link.say(LinkBroken("gone"))
            await asyncio.sleep(10)
        assert FormerVolumes(tmp_path).names() == {"a.b.one", "a.b.two", "a.b.three"}

    with_bench(story)


@pytest.mark.parametrize("hangs", [False, True])
def test_an_agent_doubts_no_bound_folder_that_it_sees(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, hangs: bool
) -> None:
    def look(work: Callable[[], bool]) -> asyncio.Future[bool]:
        answer: asyncio.Future[bool] = asyncio.Future()
        if not hangs:
            answer.set_result(work())
        return answer

    monkeypatch.setattr("orb.lookups._in_thread", look)
    here, gone = str(tmp_path), str(tmp_path / "gone")

    async def story(bench: Bench) -> None:
        volumes = FormerVolumes(tmp_path)
        bench.session._parts = replace(bench.session._parts, former_volumes=volumes)
        bench.link.say(pb.ServerMessage(welcome=pb.Welcome(cluster="c", lost_volumes=[here, gone])))
        bench.link.say(whole())
        await asyncio.sleep(15)
        assert volumes.names() == ({here, gone} if hangs else {gone})
        assert bench.session.server == "a:1"

    with_bench(story, "a:1")


def test_a_server_that_says_nothing_is_given_up() -> None:
    async def story(bench: Bench) -> None:
        await asyncio.sleep(FIRST_ANSWER_SECONDS + 1)
        assert len(bench.servers.links) == 2
        assert bench.servers.links[0].closed

    with_bench(story)


def test_where_all_are_silent_the_patience_grows() -> None:
    async def story(bench: Bench) -> None:
        await asyncio.sleep(600)
        assert len(bench.servers.links) == 8

    with_bench(story, "a:1", "b:1")


@pytest.mark.parametrize("number", range(4))
def test_a_leader_that_hangs_is_tried_again_only_after_all_others(number: int) -> None:
    addresses = [f"{name}:1" for name in "abcde"]

    async def story(bench: Bench) -> None:
        leader = [one for one in addresses if one != bench.servers.dialled[0]][number]
        bench.link.say(LinkBroken("not me", leader=leader))
        await asyncio.sleep(0.001)
        bench.link.say(pb.ServerMessage(welcome=pb.Welcome()))
        await asyncio.sleep(0.001)
        bench.link.say(LinkBroken("ping timeout"))
        await asyncio.sleep(600)
        assert sorted(bench.servers.dialled[1:6]) == addresses

    with_bench(story, *addresses)


def test_a_server_that_has_just_failed_is_not_the_next_one() -> None:
    async def story(bench: Bench) -> None:
        for _ in range(6):
            bench.link.say(LinkBroken("gone"))
            await asyncio.sleep(10)
        dialled = bench.servers.dialled
        assert not any(one == next_one for one, next_one in pairwise(dialled))

    with_bench(story, "a:1", "b:1")


def test_a_server_that_takes_nothing_is_given_up() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(whole())
        await asyncio.sleep(0.1)
        bench.link.call.stuck = True
        await asyncio.sleep(15)
        assert len(bench.servers.links) == 2

    with_bench(story)


def test_a_gap_begins_a_new_session_with_everything() -> None:
    async def story(bench: Bench) -> None:
        bench.reporter.put(a_report(1))
        bench.link.say(whole())
        await asyncio.sleep(0.1)
        bench.link.say(difference(3, 1))
        await asyncio.sleep(1)
        assert [len(link.call.sent[0].hello.reports) for link in bench.servers.links] == [0, 1]
        assert bench.duties.heard == [("all", [], [])]

    with_bench(story)


def test_a_renewed_certificate_begins_a_new_session_at_once() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(whole(1))
        await asyncio.sleep(1.5)
        old = bench.link
        old.outdated = True
        await asyncio.sleep(1)
        assert (old.closed, bench.link is old, bench.link.address) == (True, False, old.address)

    with_bench(story)


def test_the_former_certificate_is_tried_at_once_at_the_same_server() -> None:
    async def story(bench: Bench) -> None:
        refused = bench.link
        refused.falls_back = True
        refused.say(LinkBroken("Socket closed"))
        await asyncio.sleep(0.001)
        assert bench.servers.dialled == [refused.address] * 2

    with_bench(story)


def test_a_session_that_the_server_ends_well_is_begun_again() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(whole())
        bench.link.say(None)
        await asyncio.sleep(1)
        assert len(bench.servers.links) == 2

    with_bench(story)


def test_an_assignment_that_cannot_be_read_changes_nothing() -> None:
    async def story(bench: Bench) -> None:
        broken = whole(1)
        broken.assignments.set[0].desired = types_pb2.DESIRED_UNSPECIFIED
        bench.link.say(broken)
        await asyncio.sleep(1)
        assert (bench.duties.heard, len(bench.servers.links)) == ([], 2)

    with_bench(story)


def test_the_output_of_a_task_goes_to_the_stream_that_asked_for_it() -> None:
    async def story(bench: Bench) -> None:
        await bench.runtime.start(an_assignment(1))
        bench.link.say(whole(1))
        bench.link.say(pb.ServerMessage(start_logs=pb.StartLogs(stream=5, task=1)))
        await asyncio.sleep(0.1)
        stream = bench.link.log_streams[5]
        assert [line.text for chunk in stream.sent for line in chunk.lines] == [
            "web/1 started from app:v1"
        ]
        assert stream.finished
        stream.said.put_nowait(pb.SendLogsReply())
        await asyncio.sleep(0.1)
        assert stream.cancelled

    with_bench(story)


def test_output_is_followed_until_the_person_goes() -> None:
    async def story(bench: Bench) -> None:
        await bench.runtime.start(an_assignment(1))
        bench.link.say(whole(1))
        bench.link.say(pb.ServerMessage(start_logs=pb.StartLogs(stream=5, task=1, follow=True)))
        await asyncio.sleep(10)
        stream = bench.link.log_streams[5]
        assert not stream.finished
        bench.link.say(pb.ServerMessage(stop_stream=pb.StopStream(stream=5)))
        await asyncio.sleep(0.1)
        assert stream.cancelled
        assert not bench.link.closed

    with_bench(story)


def test_a_command_is_served_with_its_input_output_and_exit_code() -> None:
    async def story(bench: Bench) -> None:
        await bench.runtime.start(an_assignment(1))
        bench.link.say(whole(1))
        start = pb.StartExec(stream=6, task=1, command=["exit", "3"], stdin=True)
        bench.link.say(pb.ServerMessage(start_exec=start))
        await asyncio.sleep(0.1)
        stream = bench.link.exec_streams[6]
        stream.said.put_nowait(pb.ExecToTask(data=b"hello"))
        stream.said.put_nowait(pb.ExecToTask(end=True))
        await asyncio.sleep(0.1)
        assert stream.sent == [
            pb.ExecFromTask(started=True),
            pb.ExecFromTask(stdout=b"exit 3\n"),
            pb.ExecFromTask(stdout=b"hello"),
            pb.ExecFromTask(exit_code=3),
        ]
        assert stream.finished
        stream.said.put_nowait(None)
        await asyncio.sleep(0.1)
        assert stream.cancelled

    with_bench(story)


def test_complete_output_waits_for_a_slow_reader_until_the_server_ends_the_stream() -> None:
    async def story(bench: Bench) -> None:
        await bench.runtime.start(an_assignment(1))
        bench.link.say(whole(1))
        bench.link.say(pb.ServerMessage(start_logs=pb.StartLogs(stream=5, task=1)))
        bench.link.say(pb.ServerMessage(start_exec=pb.StartExec(stream=6, task=1, command=["ls"])))
        bench.link.say(pb.ServerMessage(start_search=pb.StartSearch(stream=7, pattern="a")))
        await asyncio.sleep(600)
        streams = bench.link.log_streams[5], bench.link.exec_streams[6], bench.link.log_streams[7]
        assert [(one.finished, one.cancelled) for one in streams] == [(True, False)] * 3
        for number in (5, 6, 7):
            bench.link.say(pb.ServerMessage(stop_stream=pb.StopStream(stream=number)))
        await asyncio.sleep(0.1)
        assert [one.cancelled for one in streams] == [True] * 3

    with_bench(story)


def test_a_question_about_kafka_does_not_run_the_command_for_older_agents() -> None:
    async def story(bench: Bench) -> None:
        await bench.runtime.start(an_assignment(1))
        bench.link.say(whole(1))
        asked = pb.KafkaLag(brokers="kafka:x", topic="jobs", group="workers")
        start = pb.StartExec(stream=6, task=1, command=["exit", "3"], kafka=asked)
        bench.link.say(pb.ServerMessage(start_exec=start))
        await asyncio.sleep(0.1)
        stream = bench.link.exec_streams[6]
        assert stream.sent == [pb.ExecFromTask(error="'kafka:x' is not a Kafka broker")]

    with_bench(story)


def test_a_command_in_a_task_that_does_not_run_is_answered_with_why() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(whole())
        start = pb.StartExec(stream=6, task=1, command=["ls"])
        bench.link.say(pb.ServerMessage(start_exec=start))
        await asyncio.sleep(0.1)
        stream = bench.link.exec_streams[6]
        assert stream.sent == [pb.ExecFromTask(error="the task does not run")]

    with_bench(story)


def test_one_stream_too_many_is_refused_and_the_session_goes_on() -> None:
    async def story(bench: Bench) -> None:
        await bench.runtime.start(an_assignment(1))
        bench.link.say(whole(1))
        for number in range(STREAMS_MAX + 1):
            start = pb.StartLogs(stream=number, task=1, follow=True)
            bench.link.say(pb.ServerMessage(start_logs=start))
        await asyncio.sleep(1)
        assert bench.link.log_streams[STREAMS_MAX].sent == [pb.LogChunk(error=REFUSAL, busy=True)]
        assert bench.session.server == "a:1"

    with_bench(story)


def test_readers_of_logs_leave_some_streams_for_commands() -> None:
    async def story(bench: Bench) -> None:
        await bench.runtime.start(an_assignment(1))
        bench.link.say(whole(1))
        for number in range(STREAMS_MAX):
            start = pb.StartLogs(stream=number, task=1, follow=True)
            bench.link.say(pb.ServerMessage(start_logs=start))
        for number in range(STREAMS_MAX, STREAMS_MAX + SPARE_FOR_COMMANDS + 1):
            command = pb.StartExec(stream=number, task=1, command=["cat"])
            bench.link.say(pb.ServerMessage(start_exec=command))
        await asyncio.sleep(1)
        errors = [stream.sent[0].error for stream in bench.link.exec_streams.values()]
        assert errors == [""] * SPARE_FOR_COMMANDS + [REFUSAL]

    with_bench(story)


def test_streams_end_with_their_session() -> None:
    async def story(bench: Bench) -> None:
        await bench.runtime.start(an_assignment(1))
        bench.link.say(whole(1))
        bench.link.say(pb.ServerMessage(start_logs=pb.StartLogs(stream=5, task=1, follow=True)))
        await asyncio.sleep(1)
        first = bench.link
        first.say(LinkBroken("gone"))
        await asyncio.sleep(1)
        assert first.log_streams[5].cancelled
        assert len(bench.servers.links) == 2

    with_bench(story)


def test_what_tasks_wait_for_is_asked_for_and_what_comes_is_handed_on() -> None:
    async def story(bench: Bench) -> None:
        digest = digest_of(b"s3cret")
        async with asyncio.TaskGroup() as group:
            fetch = group.create_task(bench.contents.fetch([digest]))
            bench.link.say(whole())
            await asyncio.sleep(0.1)
            asked = [list(message.needs.digests) for message in bench.link.call.sent]
            assert [digests for digests in asked if digests] == [[digest]]
            bench.link.say(pb.ServerMessage(contents=pb.Contents(contents=[b"s3cret"])))
            assert await fetch == {digest: b"s3cret"}

    with_bench(story)


def test_every_answer_about_images_reaches_them() -> None:
    answers = [
        pb.ServerMessage(login=pb.Login(task=1, host="registry")),
        pb.ServerMessage(no_image=pb.NoImage(pin="sha256:1", why="gone")),
        pb.ServerMessage(unneeded_images=pb.UnneededImages(pins=["sha256:2"])),
    ]

    async def story(bench: Bench) -> None:
        for message in (whole(), *answers):
            bench.link.say(message)
        await asyncio.sleep(0.1)
        assert bench.images.heard == answers

    with_bench(story)
