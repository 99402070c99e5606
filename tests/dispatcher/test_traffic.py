"""Agents with proxies talk to a real server: routes, acknowledgements, counts and troubles."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest

from controlplane.dispatcher import traffic
from controlplane.state.view import Measured
from orb.ids import TaskId
from orb.lifecycle import Desired, TaskState
from orb.routes import LATENCY_BOUNDS_MS, NO_REVISION, Seen, Traffic, Trouble
from orb.spec import Ingress, Port
from orb.v1 import agent_pb2 as pb
from orb.v1 import control_pb2, types_pb2
from orb.wire import to_message
from orb.work import BoundPort, Report
from tests.factories import a_service_key, a_service_spec, a_task_spec, an_app_spec
from tests.serving import Agent, Serving, serve, until

WEB = a_service_key("web")


class Proxied(Agent):
    """An agent whose node has a proxy."""

    async def connect(self, *reports: Report) -> pb.Assignments:
        self.call = self.stub.Session()
        facts = replace(self._facts, proxy="haproxy 2.6.12")
        hello = pb.Hello(
            facts=to_message(facts, types_pb2.NodeFacts),
            reports=[to_message(report, types_pb2.Report) for report in reports],
        )
        await self.call.write(pb.AgentMessage(hello=hello))
        return await self.assignments()

    async def routes(self) -> pb.Routes:
        return (await self.hear("routes")).routes

    async def see(self, version: int, *troubles: Trouble) -> None:
        seen = Seen(version=version, settled=version, troubles=troubles)
        await self.call.write(pb.AgentMessage(seen=to_message(seen, types_pb2.Seen)))

    async def serve_all(self) -> None:
        """All its tasks are ready, each with a port."""
        await self.report(
            *(
                Report(
                    task=TaskId(task),
                    state=TaskState.RUNNING,
                    ready=True,
                    container_id=f"c{task}",
                    ports=(BoundPort(container=80, host=30_000, address="10.0.0.1"),),
                )
                for task in self.desired
            )
        )


async def apply(served: Serving, replicas: int) -> None:
    spec = a_service_spec(replicas=replicas, task=a_task_spec(ports=(Port(target=80),)))
    message = to_message(an_app_spec(spec), types_pb2.AppSpec)
    await served.control().Apply(control_pb2.ApplyRequest(spec=message), timeout=10)


async def behind(agent: Proxied, targets: int) -> pb.Routes:
    """The routes once the service has so many targets."""
    while True:
        routes = await agent.routes()
        if any(len(route.targets) == targets for route in routes.set):
            return routes


def test_a_task_runs_on_until_every_proxy_has_let_go_of_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(traffic, "LOOK_EVERY_S", 3_600.0)  # the proxies alone free the task

    async def story(served: Serving) -> None:
        near, far = Proxied(served, "n1"), Proxied(served, "n2")
        await near.connect()
        await until(lambda: "n1" in served.state.nodes)
        await apply(served, replicas=1)
        while not near.desired:
            await near.assignments()
        await far.connect()
        await near.serve_all()
        first = await behind(near, 1)
        await near.see(first.version)
        await far.see((await behind(far, 1)).version)
        await apply(served, replicas=0)
        without = await behind(near, 0)
        assert without.version > first.version
        assert [each.service.service for each in without.set] == ["web"]
        await near.see(without.version)
        assert "assignments" not in await near.unheard()
        await far.see((await behind(far, 0)).version)
        await near.assignments()
        assert list(near.desired.values()) == [Desired.STOP]

    serve(tmp_path, story)


def test_a_node_without_a_proxy_gets_no_routes_and_holds_up_nobody(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        agent = Agent(served)
        await agent.connect()
        await until(lambda: "n1" in served.state.nodes)
        await apply(served, replicas=1)
        while not agent.desired:
            await agent.assignments()
        await Proxied.serve_all(agent)  # type: ignore[arg-type] # any agent can
        await until(lambda: all(task.ready for task in served.state.tasks.values()))
        await apply(served, replicas=0)
        while Desired.RUN in agent.desired.values():
            await agent.assignments()
        assert list(agent.desired.values()) == [Desired.STOP]
        assert "routes" not in await agent.unheard()

    serve(tmp_path, story)


def test_what_proxies_count_reaches_the_leader(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        agent = Proxied(served)
        await agent.connect()
        await apply(served, replicas=1)
        latency = (5, *[0] * len(LATENCY_BOUNDS_MS))
        known = Traffic(service=WEB, revision=1, requests=5, errors=1, latency_ms=latency)
        unknown = replace(known, service=a_service_key("none"))
        refused = [replace(one, revision=NO_REVISION) for one in (known, unknown)]
        rows = [to_message(one, types_pb2.Traffic) for one in (known, unknown, *refused)]
        await agent.call.write(pb.AgentMessage(traffic=pb.TrafficReport(traffic=rows)))
        leader = served.server._leader
        await until(lambda: len(leader.view.traffic) > 0)
        expected = Measured(requests=5, errors=1, latency_ms=latency)
        assert leader.view.traffic == {(WEB, 1): expected, (WEB, NO_REVISION): expected}

    serve(tmp_path, story)


def test_the_leader_knows_for_which_services_somebody_waits_and_forgets_it(tmp_path: Path) -> None:
    async def story(served: Serving) -> None:
        agent = Proxied(served)
        await agent.connect()
        await apply(served, replicas=0)
        keys = [to_message(key, types_pb2.ServiceKey) for key in (WEB, a_service_key("none"))]
        await agent.call.write(pb.AgentMessage(traffic=pb.TrafficReport(waiting=keys)))
        leader = served.server._leader
        await until(lambda: len(leader.view.waiting) > 0)
        assert list(leader.view.waiting) == [WEB]
        await until(lambda: not leader.view.waiting)

    serve(tmp_path, story)


def test_troubles_of_a_proxy_are_told_when_they_begin_and_end(tmp_path: Path) -> None:
    def events(served: Serving) -> list[tuple[str, str]]:
        found = served.state.events
        return [(one.kind, one.message) for one in found if one.kind.startswith("traffic.")]

    async def story(served: Serving) -> None:
        agent = Proxied(served)
        await agent.connect()
        version = (await agent.routes()).version
        await agent.see(version, Trouble(service=WEB, message="port 80 is taken"))
        await until(lambda: len(events(served)) == 1)
        traffic = served.server._dispatcher.traffic
        assert traffic.troubles == {"n1": (Trouble(service=WEB, message="port 80 is taken"),)}
        await agent.see(version)
        await until(lambda: len(events(served)) == 2)
        assert events(served) == [
            ("traffic.trouble", "n1: port 80 is taken"),
            ("traffic.well", "n1: solved: port 80 is taken"),
        ]
        agent.call.cancel()
        await until(lambda: traffic.troubles == {})

    serve(tmp_path, story)


@pytest.mark.parametrize(
    ("version", "options", "ignored"),
    [
        ("0.1.0", {"strip": True}, ["`strip`"]),
        ("0.1.0", {"strip": True, "sticky": True}, ["`sticky` and `strip`"]),
        ("0.1.0", {}, []),
        ("0.2.0", {"strip": True, "sticky": True}, []),
    ],
)
def test_options_that_an_older_agent_ignores_are_troubles_of_its_proxy(
    tmp_path: Path, version: str, options: dict[str, Any], ignored: list[str]
) -> None:
    ingress = Ingress(host="shop.test", path="/api", port=80, tls="off", **options)
    spec = replace(a_service_spec(task=a_task_spec(ports=(Port(target=80),))), ingress=(ingress,))
    taken = Trouble(service=WEB, message="port 80 is taken")

    async def story(served: Serving) -> list[str]:
        message = to_message(an_app_spec(spec), types_pb2.AppSpec)
        await served.control().Apply(control_pb2.ApplyRequest(spec=message), timeout=10)
        agent = Proxied(served, agent_version=version)
        await agent.connect()
        await agent.see((await behind(agent, 0)).version, taken)
        troubles = served.server._dispatcher.traffic.troubles
        await until(lambda: bool(troubles))
        return [one.message for one in troubles["n1"]]

    assert serve(tmp_path, story) == [
        taken.message,
        *(
            f"the agent runs Orb 0.1 and ignores {one} of the ingress: upgrade it"
            for one in ignored
        ),
    ]


def test_a_trouble_that_people_know_is_not_told_again(tmp_path: Path) -> None:
    trouble = Trouble(service=WEB, message="port 80 is taken")

    async def story(served: Serving) -> None:
        traffic = served.server._dispatcher.traffic
        for _ in range(2):
            agent = Proxied(served)
            await agent.connect()
            await agent.see((await agent.routes()).version, trouble)
            await until(lambda: traffic.troubles == {"n1": (trouble,)})
            await until(lambda: any(e.kind == "traffic.trouble" for e in served.state.events))
            agent.call.cancel()
            await until(lambda: traffic.troubles == {})
        assert sum(event.kind == "traffic.trouble" for event in served.state.events) == 1

    serve(tmp_path, story)


@pytest.mark.parametrize(
    "message",
    [
        pb.AgentMessage(seen=types_pb2.Seen(busy=[1] * 10_001)),
        pb.AgentMessage(
            traffic=pb.TrafficReport(
                traffic=[types_pb2.Traffic(service={"service": "web"}, requests=1, errors=2)]
            )
        ),
    ],
)
def test_what_cannot_be_true_ends_the_session(tmp_path: Path, message: Any) -> None:
    async def story(served: Serving) -> None:
        agent = Proxied(served)
        await agent.connect()
        await agent.call.write(message)
        assert await how_it_ends(agent.call) is grpc.StatusCode.INVALID_ARGUMENT

    serve(tmp_path, story)


async def how_it_ends(call: Any) -> grpc.StatusCode:
    try:
        async with asyncio.timeout(10):
            while await call.read() is not grpc.aio.EOF:
                pass
    except grpc.aio.AioRpcError as error:
        return error.code()
    code: grpc.StatusCode = await call.code()
    return code
