"""Agents talk to a real server over mutual TLS on loopback."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest

from agent.network.route_table import RoutesIntake, Table
from controlplane.dispatcher.foreign_agents import Belonging, Forgotten
from controlplane.edge import CertificateExpiries
from controlplane.state import indexes
from orb.checksums import Checksums
from orb.clock import SystemClock
from orb.contents import digest_of
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Desired, NodeStatus, TaskState
from orb.metrics import MetricsReport, NodeMetrics, TaskMetrics
from orb.spec import VolumeSpec
from orb.tls import Authority
from orb.v1 import agent_pb2, control_pb2, types_pb2
from orb.wire import to_message
from orb.work import BoundPort, Report
from tests.factories import (
    a_grant,
    a_node,
    a_report,
    a_service_spec,
    a_volume,
    an_app_spec,
    an_app_with_files,
    some_facts,
    with_files,
)
from tests.serving import Agent, Serving, serve, until


async def apply(served: Serving, replicas: int = 1, image: str = "app:v1") -> None:
    spec = an_app_spec(a_service_spec(replicas=replicas, image=image))
    await served.control().Apply(
        control_pb2.ApplyRequest(spec=to_message(spec, types_pb2.AppSpec)), timeout=10
    )


async def status_of(call: Any) -> tuple[grpc.StatusCode, str]:
    try:
        async with asyncio.timeout(10):
            while await call.read() is not grpc.aio.EOF:
                pass
            return await call.code(), await call.details()
    except grpc.aio.AioRpcError as error:
        return error.code(), error.details() or ""


def test_a_node_joins_gets_its_tasks_and_reports_them(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        agent = Agent(served)
        first = await agent.connect()
        assert (first.version, first.full, len(first.set)) == (1, True, 0)
        await until(lambda: "n1" in served.state.nodes)
        await apply(served, replicas=2)
        while len(agent.desired) < 2:
            await agent.assignments()
        await agent.run_all()
        await until(lambda: all(task.ready for task in served.state.tasks.values()))
        assert {task.container_id for task in served.state.tasks.values()} == {
            f"c{task}" for task in agent.desired
        }
        await apply(served, replicas=1)
        while Desired.STOP not in agent.desired.values():
            await agent.assignments()
        stopped = next(task for task, desired in agent.desired.items() if desired is Desired.STOP)
        await agent.report(a_report(stopped, TaskState.STOPPED))
        await until(lambda: all(t.wanted or t.ended for t in served.state.tasks.values()))

    serve(tmp_path, story)


def test_the_agent_of_a_removed_node_ends_its_tasks_and_is_refused(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        agent = Agent(served)
        served.state.forgotten[NodeName("n1")] = Millis(SystemClock().now() + 2_000)
        whole = await agent.connect(a_report(1))
        assert (whole.full, len(whole.set)) == (True, 0)
        assert (await agent.hear("routes")).routes.full
        heartbeat = agent_pb2.Heartbeat(version=whole.version)
        await agent.call.write(agent_pb2.AgentMessage(heartbeat=heartbeat))
        code, details = await status_of(agent.call)
        assert code is grpc.StatusCode.PERMISSION_DENIED
        assert "run `orbctl init --renew --node n1`" in details
        assert "n1" not in served.state.nodes
        asked = control_pb2.GetRequest(kind=control_pb2.KIND_STATUS)
        (problem,) = (await served.control().Get(asked)).status.problems
        assert problem.startswith("n1 was removed with `orbctl forget`, but its agent still tries")
        indexes.put_node(served.state, a_node("n1"))  # another machine has got the name
        problems = (await served.control().Get(asked)).status.problems
        assert any(one.endswith("The present n1 is not affected") for one in problems)

    serve(tmp_path, story)


def test_a_removed_node_does_not_return_with_a_certificate_from_the_future(tmp_path: Path) -> None:
    """It may have had it before. But a node that has returned keeps its tasks after a renewal."""

    async def story(served: Serving) -> None:
        await Agent(served).connect()
        await until(lambda: "n1" in served.state.nodes)
        now, agents = SystemClock().now(), Belonging(served.state, SystemClock())
        served.state.forgotten.update(n1=Millis(now - 60_000), n2=Millis(now - 60_000))
        for accepted, ahead_ms in (("n1", 7_200_000), ("n2", 60_000), ("n3", 7_200_000)):
            agents.check(NodeName(accepted), "", Millis(now + ahead_ms))
        with pytest.raises(Forgotten, match="dated in the future"):
            agents.check(NodeName("n2"), "", Millis(now + 7_200_000))

    serve(tmp_path, story)


def test_every_server_knows_when_the_certificate_of_a_node_ends(tmp_path: Path) -> None:
    """With an expired one, the node never connects to the next leader."""

    async def story(served: Serving) -> None:
        await Agent(served).connect()
        await until(lambda: "n1" in served.state.nodes)
        ends = CertificateExpiries().accepted(served.state)
        assert list(ends) == ["node n1"]
        assert round((ends["node n1"] - SystemClock().now()) / 86_400_000) == 825

    serve(tmp_path, story)


def test_an_agent_that_returns_with_nothing_new_writes_nothing_to_the_log(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        agent = Agent(served)
        await agent.connect()
        await until(lambda: "n1" in served.state.nodes)
        await apply(served)
        while not agent.desired:
            await agent.assignments()
        task = next(iter(agent.desired))
        await agent.report(a_report(task))
        await until(lambda: all(release.status.name == "DONE" for release in releases(served)))
        await agent.call.write(agent_pb2.AgentMessage(heartbeat=agent_pb2.Heartbeat()))
        await agent.unheard()
        index = served.state.index  # nobody counts as silent for the next seconds
        agent.call.cancel()
        again = Agent(served)
        again.stub = agent.stub  # with the same certificate
        whole = await again.connect(a_report(task))
        assert [(one.task, one.desired) for one in whole.set] == [(task, types_pb2.DESIRED_RUN)]
        await again.unheard()
        await served.control().Get(control_pb2.GetRequest(kind=control_pb2.KIND_STATUS))
        assert served.state.index == index

    serve(tmp_path, story)


def test_status_names_a_node_whose_clock_is_far_off(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        agent = Agent(served)
        await agent.connect()

        async def told(sent_at: int) -> list[str]:
            beat = agent_pb2.Heartbeat(sent_at=sent_at)
            await agent.call.write(agent_pb2.AgentMessage(heartbeat=beat))
            await agent.unheard()
            asked = control_pb2.GetRequest(kind=control_pb2.KIND_STATUS)
            problems = (await served.control().Get(asked)).status.problems
            return [problem for problem in problems if "clock" in problem]

        assert await told(0) == []
        assert await told(SystemClock().now() - 3_600_000) == [
            (
                "the time on n1 (60 min behind) differs from the leader's, so `logs --since` may "
                "miss lines: check the clocks of these machines and of the leader"
            )
        ]
        assert await told(SystemClock().now() + 30_000) == []

    serve(tmp_path, story)


def releases(served: Serving) -> list[Any]:
    return [release for kept in served.state.releases.values() for release in kept.values()]


@pytest.mark.parametrize(
    ("checksums", "is_partial"),
    [(Checksums().packed(), True), (b"", False), (b"short", False)],
    ids=["usable", "none", "other"],
)
def test_the_checksums_of_a_hello_make_the_first_lists_partial(tmp_path, checksums, is_partial):
    async def story(served):
        agent = Agent(served, proxy="haproxy 2.6.12", blocks=1)
        await agent.connect(route_checksums=checksums, mesh_checksums=checksums)
        routes, mesh = (await agent.hear("routes")).routes, (await agent.hear("mesh")).mesh
        await agent.call.write(agent_pb2.AgentMessage(mesh=agent_pb2.MeshPart(port=1)))
        while not mesh.full or mesh.more:
            mesh = (await agent.hear("mesh")).mesh
        return routes.HasField("only"), mesh.HasField("only")

    assert serve(tmp_path, story) == (is_partial, is_partial)


@pytest.mark.parametrize(("takes_changes", "sent"), [(True, ([], [0])), (False, ([11], []))])
def test_only_an_agent_that_says_so_gets_changes_of_routes(tmp_path, takes_changes, sent):
    async def story(served):
        agent = Agent(served, proxy="haproxy 2.6.12")
        await agent.connect(takes_route_changes=takes_changes)
        await until(lambda: "n1" in served.state.nodes)
        await apply(served, replicas=12)
        while len(agent.desired) < 12:
            await agent.assignments()
        ports = (BoundPort(container=80, host=32_000, address="10.0.0.1"),)
        await agent.report(*(replace(a_report(task), ports=ports) for task in agent.desired))
        intake, table = RoutesIntake(), Table()
        while sum(len(one.targets) for one in table.routes.values()) < 12:
            table = intake.take((await agent.hear("routes")).routes)
        await agent.report(a_report(min(agent.desired), state=TaskState.FAILED, ready=False))
        said = (await agent.hear("routes")).routes
        return [len(one.targets) for one in said.set], [len(c.route.targets) for c in said.changes]

    assert serve(tmp_path, story) == sent


def test_changed_facts_reach_the_state(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        agent = Agent(served)
        await agent.connect()
        await until(lambda: "n1" in served.state.nodes)
        node, changed = NodeName("n1"), some_facts("n1", zone="b")
        before = served.state.nodes[node].facts
        facts = to_message(changed, types_pb2.NodeFacts)
        await agent.call.write(agent_pb2.AgentMessage(facts=facts))
        await until(lambda: served.state.nodes[node].facts != before)
        assert served.state.nodes[node].facts == changed

    serve(tmp_path, story)


def test_metrics_of_its_own_tasks_are_taken_and_impossible_ones_left_out(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        agent = await with_task(served)
        (task,) = agent.desired
        metrics = served.server._leader.metrics

        async def say(load: float, *tasks: int) -> None:
            report = MetricsReport(
                node=NodeMetrics(load=load), tasks=tuple(TaskMetrics(task=TaskId(t)) for t in tasks)
            )
            message = to_message(report, types_pb2.MetricsReport)
            await agent.call.write(agent_pb2.AgentMessage(metrics=message))

        await say(1.0, task, task + 1)
        await until(lambda: "n1" in metrics.nodes)
        assert list(metrics.tasks) == [task]
        await say(float("nan"))
        await say(2.0, task)
        await until(lambda: metrics.nodes[NodeName("n1")].metrics.load == 2.0)

    serve(tmp_path, story)


def test_the_newest_session_of_a_node_wins(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        old, new = Agent(served), Agent(served)
        await old.connect()
        await new.connect()
        code, details = await status_of(old.call)
        assert (code, details) == (
            grpc.StatusCode.UNAVAILABLE,
            "another agent has connected as n1",
        )
        await until(lambda: "n1" in served.state.nodes)
        assert served.state.nodes["n1"].status is NodeStatus.READY  # type: ignore[index]

    serve(tmp_path, story)


@pytest.mark.parametrize(
    ("identity", "message", "code", "words"),
    [
        (
            "node:n2",
            agent_pb2.AgentMessage(
                hello=agent_pb2.Hello(facts=to_message(some_facts("n1"), types_pb2.NodeFacts))
            ),
            grpc.StatusCode.INVALID_ARGUMENT,
            "the agent has the name 'n1', but its certificate is for 'n2'",
        ),
        (
            "node:n1",
            agent_pb2.AgentMessage(heartbeat=agent_pb2.Heartbeat()),
            grpc.StatusCode.INVALID_ARGUMENT,
            "the first message of a session must be its hello",
        ),
        (
            "node:n1",
            agent_pb2.AgentMessage(hello=agent_pb2.Hello()),
            grpc.StatusCode.INVALID_ARGUMENT,
            "hello.facts.capacity is missing",
        ),
        (
            "user:admin",
            None,  # refused at once: gRPC replaces the status if a write meets the refusal
            grpc.StatusCode.PERMISSION_DENIED,
            "user:admin is not a node",
        ),
    ],
)
def test_a_session_that_begins_badly_is_refused(
    tmp_path: Path,
    identity: str,
    message: agent_pb2.AgentMessage | None,
    code: grpc.StatusCode,
    words: str,
) -> None:
    async def story(served: Serving) -> tuple[grpc.StatusCode, str]:
        call = served.agents(identity).Session()
        if message is not None:
            await call.write(message)
        return await status_of(call)

    assert serve(tmp_path, story) == (code, words)


def test_strangers_get_no_word_out_of_it(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[grpc.StatusCode]:
        codes = []
        stranger = served.channel("user:admin", Authority.create("elsewhere"))
        for channel in (stranger, served.nameless_channel()):
            call = channel.unary_unary("/orb.v1.Control/Get")(b"", timeout=10)
            codes.append(await call.code())
        return codes

    assert serve(tmp_path, story) == [grpc.StatusCode.UNAVAILABLE] * 2


def test_the_output_of_a_task_travels_through_the_server(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[list[tuple[str, str, str]], str]:
        agent = await with_task(served)
        call = served.control().Logs(control_pb2.LogsRequest(name="web", tail=5))
        wish = (await agent.hear("start_logs")).start_logs
        assert (wish.task, wish.tail, wish.follow) == (next(iter(agent.desired)), 5, False)
        sending = agent.stub.SendLogs(metadata=(("orb-stream", str(wish.stream)),))
        lines = [agent_pb2.OutputLine(at=n, stream="stdout", text=f"line {n}") for n in (1, 2)]
        await sending.write(agent_pb2.LogChunk(lines=lines))
        await sending.write(agent_pb2.LogChunk(error="the file ends here"))
        await sending.done_writing()
        seen = [(line.replica, line.stream, line.text) for line in await lines_of(call, 2)]
        return seen, (await status_of(call))[1]

    assert serve(tmp_path, story) == (
        [("web/1", "stdout", "line 1"), ("web/1", "stdout", "line 2")],
        "the output of web/1: the file ends here",
    )


async def lines_of(call: Any, count: int) -> list[Any]:
    """The first lines; the call goes on."""
    return [await call.read() for _ in range(count)]


def test_output_that_breaks_off_says_so(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[str, str]:
        agent = await with_task(served)
        call = served.control().Logs(control_pb2.LogsRequest(name="web"))
        wish = (await agent.hear("start_logs")).start_logs
        sending = agent.stub.SendLogs(metadata=(("orb-stream", str(wish.stream)),))
        line = agent_pb2.OutputLine(at=1, stream="stdout", text="before")
        await sending.write(agent_pb2.LogChunk(lines=[line]))
        (seen,) = await lines_of(call, 1)
        agent.call.cancel()
        sending.cancel()
        return seen.text, (await status_of(call))[1]

    assert serve(tmp_path, story) == ("before", "the connection to the agent of n1 was lost")


def test_a_broken_stream_is_not_taken_for_a_complete_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def without_delay(relay: Any, requests: Any) -> None:
        """gRPC reports the end of the messages first, and cancels the handler a little later."""
        async for message in requests:
            await relay.incoming.put(message)

    async def story(served: Serving) -> str:
        agent = await with_task(served)
        call = served.control().Logs(control_pb2.LogsRequest(name="web"))
        wish = (await agent.hear("start_logs")).start_logs
        sending = agent.stub.SendLogs(metadata=(("orb-stream", str(wish.stream)),))
        await sending.write(agent_pb2.LogChunk(lines=[agent_pb2.OutputLine(at=1, text="before")]))
        await lines_of(call, 1)
        sending.cancel()
        return (await status_of(call))[1]

    monkeypatch.setattr("controlplane.dispatcher.service._until_left", without_delay)
    assert serve(tmp_path, story) == "the connection to the agent of n1 was lost"


def test_output_of_a_node_that_is_not_connected_is_an_error(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[grpc.StatusCode, str]:
        agent = await with_task(served)
        agent.call.cancel()
        await until(lambda: not len(served.server._dispatcher.sessions))
        call = served.control().Logs(control_pb2.LogsRequest(name="web"))
        return await status_of(call)

    assert serve(tmp_path, story) == (
        grpc.StatusCode.UNAVAILABLE,
        "the agent of n1 is not connected to the leader",
    )


def test_following_goes_on_from_a_task_to_the_next_one(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[str]:
        agent = await with_task(served)
        (first,) = agent.desired
        call = served.control().Logs(control_pb2.LogsRequest(name="web", follow=True, tail=1))
        reading = asyncio.ensure_future(texts(call, 3))
        wish = (await agent.hear("start_logs")).start_logs
        assert (wish.task, wish.tail, wish.follow) == (first, 1, True)
        await agent.report(a_report(first, TaskState.FAILED, exit_code=1))
        await until(lambda: served.state.tasks[TaskId(first)].ended)
        await send(agent, wish.stream, "from the first")
        while all(task == first for task in agent.desired):
            await agent.assignments()
        (second,) = (task for task in agent.desired if task != first)
        await agent.report(a_report(second, TaskState.RUNNING))
        wish = (await agent.hear("start_logs")).start_logs
        assert (wish.task != first, wish.HasField("tail"), wish.follow) == (True, False, True)
        await send(agent, wish.stream, "from the next")
        return await reading

    assert serve(tmp_path, story) == [
        "from the first",
        "--- the task on n1 has ended ---",
        "from the next",
    ]


async def texts(call: Any, count: int) -> list[str]:
    found: list[str] = []
    async for line in call:
        found.append(line.text)
        if len(found) == count:
            break
    call.cancel()
    return found


async def send(agent: Agent, stream: int, text: str) -> None:
    sending = agent.stub.SendLogs(metadata=(("orb-stream", str(stream)),))
    line = agent_pb2.OutputLine(at=1, stream="stdout", text=text)
    await sending.write(agent_pb2.LogChunk(lines=[line]))
    await sending.done_writing()


def test_a_person_who_leaves_ends_the_stream_at_the_agent(tmp_path: Path) -> None:
    async def story(served: Serving) -> bool:
        agent = await with_task(served)
        call = served.control().Logs(control_pb2.LogsRequest(name="web", follow=True))
        reading = asyncio.ensure_future(call.read())
        wish = (await agent.hear("start_logs")).start_logs
        reading.cancel()
        call.cancel()
        stop = (await agent.hear("stop_stream")).stop_stream
        return stop.stream == wish.stream

    assert serve(tmp_path, story)


def test_a_command_runs_in_a_task(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[control_pb2.ExecOutput]:
        agent = await with_task(served)
        call = served.control().Exec()
        start = control_pb2.ExecStart(name="web", command=["cat"], stdin=True)
        await call.write(control_pb2.ExecInput(start=start))
        wish = (await agent.hear("start_exec")).start_exec
        assert (list(wish.command), wish.stdin, wish.tty) == (["cat"], True, False)
        far = agent.stub.ServeExec(metadata=(("orb-stream", str(wish.stream)),))
        await far.write(agent_pb2.ExecFromTask(started=True))
        await call.write(control_pb2.ExecInput(data=b"hello"))
        await call.write(control_pb2.ExecInput(end=True))
        await call.done_writing()
        typed = [await far.read(), await far.read()]
        assert typed == [agent_pb2.ExecToTask(data=b"hello"), agent_pb2.ExecToTask(end=True)]
        await far.write(agent_pb2.ExecFromTask(stdout=b"hello"))
        await far.write(agent_pb2.ExecFromTask(exit_code=3))
        await far.done_writing()
        return [message async for message in call]

    assert serve(tmp_path, story) == [
        control_pb2.ExecOutput(started=control_pb2.ExecStarted(replica="web/1", node="n1")),
        control_pb2.ExecOutput(stdout=b"hello"),
        control_pb2.ExecOutput(exit_code=3),
    ]


def test_a_command_is_told_to_wait_for_a_version_and_refused_after_its_undo(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[int, str]:
        control = served.control()
        for image in ("web:1", "web:2"):
            spec = to_message(an_app_spec(a_service_spec(image=image)), types_pb2.AppSpec)
            await control.Apply(control_pb2.ApplyRequest(spec=spec), wait_for_ready=True)
        start = control_pb2.ExecStart(name="web", command=["true"], may_wait=True)
        told = await control.Exec([control_pb2.ExecInput(start=start)]).read()
        start.awaited_revision = told.awaited.revision
        await control.Undo(
            control_pb2.UndoRequest(app={"environment": "default", "app": "shop"}, release=1)
        )
        return told.awaited.revision, await control.Exec(
            [control_pb2.ExecInput(start=start)]
        ).details()

    revision, refusal = serve(tmp_path, story)
    assert revision == 2
    assert refusal.startswith("the command was not started: the new version of web was rolled back")


def test_a_command_warns_that_it_runs_on_the_data_of_another_replica(tmp_path: Path) -> None:
    async def story(served: Serving) -> str:
        agents = {name: Agent(served, name) for name in ("n1", "n2")}
        for one in agents.values():
            await one.connect()
        await until(lambda: len(served.state.nodes) == 2)
        spec = an_app_spec(a_service_spec(replicas=2, mounts=(a_volume(),)))
        spec = replace(spec, volumes=(VolumeSpec(name="data"),))
        request = control_pb2.ApplyRequest(spec=to_message(spec, types_pb2.AppSpec))
        await served.control().Apply(request, timeout=10)
        tasks = served.state.tasks
        await until(lambda: len({task.node for task in tasks.values() if task.node}) == 2)
        for one in agents.values():
            while not one.desired:
                await one.assignments()
            await one.run_all()
        await until(lambda: all(task.ready for task in tasks.values()))
        first, second = sorted(tasks.values(), key=lambda task: task.replica)
        await agents[first.node].report(Report(task=first.id, state=TaskState.RUNNING))
        await until(lambda: not tasks[first.id].ready)
        agent = agents[second.node]
        call = served.control().Exec()
        start = control_pb2.ExecStart(name="web", command=["true"])
        await call.write(control_pb2.ExecInput(start=start))
        wish = (await agent.hear("start_exec")).start_exec
        far = agent.stub.ServeExec(metadata=(("orb-stream", str(wish.stream)),))
        await far.write(agent_pb2.ExecFromTask(started=True))
        return (await call.read()).started.warning

    assert serve(tmp_path, story) == (
        "the command runs in web/2, which has other data than web/1, because that one is not "
        "ready: for a dump or a restore, name the replica, such as `web/1`"
    )


@pytest.mark.parametrize("ending", ["error", "engine", "lost"])
def test_a_command_that_cannot_go_on_ends_with_a_clear_error(tmp_path: Path, ending: str) -> None:
    async def story(served: Serving) -> tuple[grpc.StatusCode, str]:
        agent = await with_task(served)
        call = served.control().Exec()
        start = control_pb2.ExecStart(name="web/1", command=["nothing"])
        await call.write(control_pb2.ExecInput(start=start))
        wish = (await agent.hear("start_exec")).start_exec
        far = agent.stub.ServeExec(metadata=(("orb-stream", str(wish.stream)),))
        if ending == "error":
            await far.write(agent_pb2.ExecFromTask(error="no such file"))
        elif ending == "engine":
            await far.write(agent_pb2.ExecFromTask(lost="no engine"))
        else:
            await far.write(agent_pb2.ExecFromTask(started=True))
            await call.read()
            far.cancel()
        return await status_of(call)

    expected = {
        "error": (
            grpc.StatusCode.FAILED_PRECONDITION,
            "the command could not be started: no such file",
        ),
        "engine": (
            grpc.StatusCode.UNAVAILABLE,
            "n1 has no complete result of the command: no engine",
        ),
        "lost": (grpc.StatusCode.UNAVAILABLE, "the connection to the agent of n1 was lost"),
    }
    assert serve(tmp_path, story) == expected[ending]


def test_a_stream_is_only_for_the_node_that_was_asked(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[grpc.StatusCode, str]:
        agent = await with_task(served)
        served.control().Logs(control_pb2.LogsRequest(name="web", follow=True))
        wish = (await agent.hear("start_logs")).start_logs
        thief = served.agents("node:n2")
        sending = thief.SendLogs(metadata=(("orb-stream", str(wish.stream)),))
        await sending.done_writing()
        return await sending.code(), await sending.details()

    assert serve(tmp_path, story) == (
        grpc.StatusCode.NOT_FOUND,
        "no request waits for the stream 1 from n2",
    )


async def with_task(served: Serving) -> Agent:
    """An agent whose node runs web/1."""
    agent = Agent(served)
    await agent.connect()
    await until(lambda: "n1" in served.state.nodes)
    await apply(served)
    while not agent.desired:
        await agent.assignments()
    await agent.run_all()
    await until(lambda: all(task.ready for task in served.state.tasks.values()))
    return agent


def test_a_node_is_given_the_contents_of_its_own_tasks_alone(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[list[bytes], list[bytes]]:
        mine, other = Agent(served), Agent(served, "n2")
        await mine.connect()
        await until(lambda: "n1" in served.state.nodes)
        spec = an_app_with_files(with_files(a_service_spec(replicas=1), a_grant()))
        request = control_pb2.ApplyRequest(
            spec=to_message(spec, types_pb2.AppSpec), contents=[b"one"]
        )
        await served.control().Apply(request, timeout=10)
        while not mine.desired:
            await mine.assignments()
        await other.connect()
        needs = agent_pb2.AgentMessage(needs=agent_pb2.Needs(digests=[digest_of(b"one")]))
        for agent in (other, mine):
            await agent.call.write(needs)
        assert list((await mine.hear("contents")).contents.contents) == [b"one"]
        assert "contents" not in await other.unheard()

    serve(tmp_path, story)
