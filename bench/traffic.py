"""Time from a change of routes until all nodes use it, and until the old task is stopped.

    python bench/traffic.py --nodes 100 --changes 50 --services 200

One server runs in this process and simulated nodes in another. Each node has its own certificate
and connection, and confirms new routes at once. A service has one ready task, and its replica moves
again and again. Three times are measured from the proposal of the command that stops the old task:
until the last node has confirmed, until the task's node gets the order to stop it, and for deriving
the routes.
"""

# ruff: noqa: SLF001 - what a server has in memory is what is measured
import argparse
import asyncio
import gc
import multiprocessing
import random
import resource
import socket
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import grpc

from controlplane.config import read_config
from controlplane.dispatcher.routes import Routes
from controlplane.main import tune
from controlplane.server import Server
from controlplane.state.commands import ApplyApp, Command, StopTasks
from controlplane.state.tables import State
from orb.clock import SystemClock
from orb.ids import NodeName, ServiceKey, TaskId
from orb.lifecycle import Desired, TaskState
from orb.logs import LogFormat, LogLevel, configure
from orb.resources import Resources
from orb.spec import AppSpec, ContainerSpec, Port, ServiceSpec, TaskSpec
from orb.tls import SERVER_DNS_NAME, Authority, Identity
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.v1.agent_pb2_grpc import AgentsStub
from orb.wire import to_message
from orb.work import BoundPort, NodeFacts, Report

AIM_MS = 250.0
"""A change that takes longer at 100 nodes has missed its aim."""
BEAT_EVERY_S = 1.0
WEB = ServiceKey("default", "bench", "web")


@dataclass(frozen=True)
class Fleet:
    port: int
    folder: Path
    names: tuple[str, ...]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=100)
    parser.add_argument("--changes", type=int, default=30)
    parser.add_argument("--services", type=int, default=200, help="others, with two targets each")
    options = parser.parse_args()
    print("$ python bench/traffic.py " + " ".join(sys.argv[1:]))
    raise_file_limit(8 * options.nodes + 512)
    configure(LogLevel.ERROR, LogFormat.TEXT)
    with tempfile.TemporaryDirectory(prefix="orb-traffic-") as folder:
        return asyncio.run(measure(options, Path(folder)))


async def measure(options: argparse.Namespace, folder: Path) -> int:
    port = free_port()
    names = tuple(f"n{number}" for number in range(1, options.nodes + 1))
    server = a_server(folder, port, names)
    tune()
    running = asyncio.ensure_future(server.run())
    context = multiprocessing.get_context("spawn")
    fleet = context.Process(target=serve, args=(Fleet(port, folder, names),), daemon=True)
    fleet.start()
    state = server._machine.state
    await until(lambda: sum(bool(n.facts.proxy) for n in state.nodes.values()) == len(names), 300)
    await propose(server, ApplyApp(environment="default", spec=the_app(options.services)))
    await until(lambda: all_serve(state, options.services), 300)
    print(f"{len(state.nodes)} nodes with a proxy, {len(state.services)} services")
    show_derivation(state)
    took = [await one_change(server) for _ in range(options.changes)]
    acknowledged = show("change -> acknowledged by all", [one[0] for one in took])
    show("change -> the old task is told to stop", [one[1] for one in took])
    fleet.terminate()
    server.stop()
    await running
    return 0 if options.nodes > 100 or acknowledged <= AIM_MS else 1


async def one_change(server: Server) -> tuple[float, float]:
    """Milliseconds until all nodes have confirmed, and until the task is told to stop."""
    state, traffic = server._machine.state, server._dispatcher.traffic
    old = next(task for task in tasks_of(state, WEB) if task.wanted)
    node = server._dispatcher.sessions._of_node[old.node]
    before = traffic.routes.version
    started = time.perf_counter()
    stopping = asyncio.ensure_future(propose(server, StopTasks(tasks=(old.id,), reason="bench")))
    await until(lambda: state.tasks[old.id].desired is Desired.STOP, 10, every=0)
    version = await newer(traffic, before)
    acknowledged = told = 0.0
    while not (acknowledged and told):
        await asyncio.sleep(0)
        now = (time.perf_counter() - started) * 1000
        proxies = traffic.handover.proxies.values()
        if not acknowledged and min(each.seen.version for each in proxies) >= version:
            acknowledged = now
        if not told and (node._told or {}).get(old.id) is Desired.STOP:
            told = now
        if now > 10_000:
            raise TimeoutError("a change was not acknowledged within 10 s")
        await asyncio.sleep(0.0005)
    await stopping
    await until(lambda: sum(task.ready and task.wanted for task in tasks_of(state, WEB)) == 1, 30)
    return acknowledged, told


async def newer(traffic: Any, before: int) -> int:
    while traffic.routes.version == before:
        await asyncio.sleep(0)
    version: int = traffic.routes.version
    return version


def tasks_of(state: State, service: ServiceKey) -> list[Any]:
    return [task for replica in state.replicas_in(service) for task in state.tasks_in(replica.key)]


def all_serve(state: State, services: int) -> bool:
    return sum(task.ready for task in state.tasks.values()) >= 1 + 2 * services


async def propose(server: Server, command: Command) -> None:
    await server._proposer.propose(command, author="bench")


def the_app(services: int) -> AppSpec:
    def one(name: str, replicas: int) -> ServiceSpec:
        task = TaskSpec(
            container=ContainerSpec(image="app:v1"),
            ports=(Port(target=80),),
            reservations=Resources(1, 1),
        )
        return ServiceSpec(name=name, task=task, replicas=replicas)

    others = [one(f"s{number:05}", 2) for number in range(services)]
    return AppSpec(name="bench", services=(*others, one("web", 1)))


def show_derivation(state: State) -> None:
    routes = Routes(state)
    started = time.perf_counter()
    routes.catch_up()
    derived = time.perf_counter()
    size = sum(message.ByteSize() for message in routes.messages(None))
    done = time.perf_counter()
    print(
        f"all routes: derived in {(derived - started) * 1000:.1f} ms, "
        f"written in {(done - derived) * 1000:.1f} ms, {size / 1024:.0f} KiB"
    )


def show(what: str, times: Sequence[float]) -> float:
    ordered = sorted(times)
    p99 = ordered[min(len(ordered) - 1, round(0.99 * len(ordered)))]
    print(f"{what}: median {statistics.median(ordered):.1f} ms, p99 {p99:.1f} ms")
    return p99


def a_server(folder: Path, port: int, names: Sequence[str]) -> Server:
    authority = Authority.create("bench")
    authority.issue(Identity("server", "s1"), folder / "server")
    for name in names:
        authority.issue(Identity("node", name), folder / name)
    arguments = [
        "--name=s1",
        "--in-memory",
        f"--servers=s1=127.0.0.1:{port}:{port + 1}",
        f"--certs={folder / 'server'}",
    ]
    return Server(read_config(arguments, {}), {}, SystemClock(), random.SystemRandom())


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port


async def until(condition: Any, seconds: float, every: float = 0.02) -> None:
    async with asyncio.timeout(seconds):
        while not condition():
            await asyncio.sleep(every)


def raise_file_limit(needed: int) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < needed:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(needed, hard), hard))


# --- the fake nodes ----------------------------------------------------------------------------
def serve(fleet: Fleet) -> None:
    raise_file_limit(8 * len(fleet.names) + 512)
    asyncio.run(run_nodes(fleet))


async def run_nodes(fleet: Fleet) -> None:
    nodes = [FakeNode(fleet, name) for name in fleet.names]
    gc.collect()
    gc.freeze()
    async with asyncio.TaskGroup() as group:
        for node in nodes:
            group.create_task(node.run())
            await asyncio.sleep(0.005)


class FakeNode:
    """A node that uses new routes at once and whose tasks are ready at once."""

    def __init__(self, fleet: Fleet, name: str) -> None:
        folder = fleet.folder / name
        tls = grpc.ssl_channel_credentials(
            (folder / "ca.pem").read_bytes(),
            (folder / "key.pem").read_bytes(),
            (folder / "cert.pem").read_bytes(),
        )
        options = [
            ("grpc.ssl_target_name_override", SERVER_DNS_NAME),
            ("grpc.use_local_subchannel_pool", 1),
            ("grpc.max_receive_message_length", -1),
        ]
        self.name = name
        self.channel = grpc.aio.secure_channel(f"127.0.0.1:{fleet.port}", tls, options=options)
        self.lock = asyncio.Lock()
        self.ports = 30_000

    async def run(self) -> None:
        call = AgentsStub(self.channel).Session()  # type: ignore[no-untyped-call]
        facts = NodeFacts(
            name=NodeName(self.name),
            address="127.0.0.1",
            os="linux",
            arch="amd64",
            capacity=Resources(64_000, 2**38),
            proxy="fake 1",
        )
        hello = pb.Hello(facts=to_message(facts, types_pb2.NodeFacts))
        await self.write(call, pb.AgentMessage(hello=hello))
        async with asyncio.TaskGroup() as group:
            group.create_task(self.beat(call))
            group.create_task(self.listen(call))

    async def write(self, call: Any, message: pb.AgentMessage) -> None:
        async with self.lock:
            await call.write(message)

    async def beat(self, call: Any) -> None:
        await asyncio.sleep(random.random())  # noqa: S311, TID251 - it spreads them over time
        while True:
            await self.write(call, pb.AgentMessage(heartbeat=pb.Heartbeat()))
            await asyncio.sleep(BEAT_EVERY_S)

    async def listen(self, call: Any) -> None:
        async for message in call:
            if message.HasField("routes") and not message.routes.more:
                version = message.routes.version
                seen = types_pb2.Seen(version=version, settled=version)
                await self.write(call, pb.AgentMessage(seen=seen))
            elif message.HasField("assignments") and message.assignments.set:
                reports = [self.report(one) for one in message.assignments.set]
                await self.write(call, pb.AgentMessage(reports=pb.Reports(reports=reports)))

    def report(self, one: types_pb2.Assignment) -> types_pb2.Report:
        self.ports += 1
        running = Report(
            task=TaskId(one.task),
            state=TaskState.RUNNING,
            ready=True,
            container_id=f"c{one.task}",
            ports=(BoundPort(container=80, host=self.ports, address="127.0.0.1"),),
        )
        stopped = replace(running, state=TaskState.STOPPED, ready=False, exit_code=0)
        is_wanted = one.desired == types_pb2.DESIRED_RUN
        return to_message(running if is_wanted else stopped, types_pb2.Report)


if __name__ == "__main__":
    sys.exit(main())
