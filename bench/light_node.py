"""A node that sends what an agent sends, with a proxy and a container network, but has no agent."""

from hashlib import sha256
from random import Random
from typing import Final

from agent.heartbeats import Heartbeats
from agent.metrics.gauge import MEASURE_EVERY_MS
from agent.network.route_table import RoutesIntake
from bench.fleet_network import a_part
from orb.clock import SystemClock
from orb.ids import ReplicaKey, TaskId
from orb.lifecycle import Desired, TaskState
from orb.mesh_checksums import TableChecksums
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message, to_record
from orb.work import BoundPort, NodeFacts, Report

CLOCK: Final = SystemClock()
GIB: Final = 1024**3


class Tables:
    """The routes and peers of one node. All others send its checksums to a new leader."""

    def __init__(self) -> None:
        self._routes, self._peers = RoutesIntake(), dict[str, pb.MeshNode]()
        self.checksums = b"", b""

    def take(self, message: pb.ServerMessage) -> None:
        if message.HasField("routes"):
            self._routes.take(message.routes)
        self._peers.update((one.name, one) for one in message.mesh.set)

    def end_session(self) -> None:
        self.checksums = self._routes.begin(), TableChecksums().of(self._peers).packed()


class LightNode:
    """Starts tasks and acknowledges everything at once. Its answers gather in `unsent`."""

    def __init__(self, facts: NodeFacts, chance: Random) -> None:
        self._facts, self._chance = to_message(facts, types_pb2.NodeFacts), chance
        self._identity = sha256(facts.name.encode()).hexdigest()
        self._heartbeats, self._seconds = Heartbeats(chance), chance.randrange(60)
        self._cluster, self._block = "", ""
        self._version = self._index = self._mesh_version = 0
        self._tasks: dict[int, tuple[types_pb2.ReplicaKey, types_pb2.Report]] = {}
        self._told: list[int] | None = None
        self._way = ""
        self._number, self._settled = 1, 0
        self.unsent: list[pb.AgentMessage] = []

    @property
    def is_settled(self) -> bool:
        """Whether the leader has said that all nodes of its networks know its containers."""
        return self._settled == self._number

    @property
    def _has_mesh(self) -> bool:
        return bool(self._way and self._block)

    def greet(self, checksums: tuple[bytes, bytes]) -> None:
        hello = pb.Hello(facts=self._facts, cluster=self._cluster, index=self._index)
        hello.reports.extend(report for _, report in self._tasks.values())
        hello.takes_route_changes = True
        if self._has_mesh:
            hello.blocks.append(self._block)
            hello.route_checksums, hello.mesh_checksums = checksums
        self._heartbeats, self._told = Heartbeats(self._chance), None
        self._version = self._mesh_version = self._settled = 0
        self.unsent = [pb.AgentMessage(hello=hello)]

    def tick(self) -> None:
        """Call it once a second."""
        if self._heartbeats.is_due():
            usage = types_pb2.Usage(tasks=len(self._tasks))
            beat = pb.Heartbeat(usage=usage, version=self._version, sent_at=CLOCK.now())
            self.unsent.append(pb.AgentMessage(heartbeat=beat))
        self._seconds += 1
        if self._seconds % (MEASURE_EVERY_MS // 1000) == 0:
            report = types_pb2.MetricsReport(node=types_pb2.NodeMetrics(cpu_millis=100))
            report.node.disks.add(path="/", total_bytes=100 * GIB, free_bytes=80 * GIB)
            for task in self._tasks:
                report.tasks.add(task=task, at=CLOCK.now(), cpu_millis=10, memory_bytes=GIB)
            self.unsent.append(pb.AgentMessage(metrics=report))

    def take(self, message: pb.ServerMessage) -> None:
        match message.WhichOneof("message"):
            case "welcome":
                self._cluster = message.welcome.cluster
                self._heartbeats.ask(message.welcome.heartbeat_ms)
            case "assignments":
                self._obey(message.assignments)
            case "blocks" if message.blocks.blocks:
                self._block = message.blocks.blocks[0]
                self._report_network()
            case "routes" if not message.routes.more:
                version = message.routes.version
                seen = types_pb2.Seen(version=version, settled=version)
                self.unsent.append(pb.AgentMessage(seen=seen))
            case "mesh" if not message.mesh.more:
                self._mesh_version, self._settled = message.mesh.version, message.mesh.settled
                self._way = message.mesh.way
                self._report_network()

    def _obey(self, told: pb.Assignments) -> None:
        self._version, self._index, news = told.version, told.index, []
        for one in told.set:
            if Desired(one.desired) is not Desired.RUN:
                self._tasks.pop(one.task, None)
                news.append(to_message(_stopped(one.task), types_pb2.Report))
            elif one.task not in self._tasks:
                news.append(to_message(_running(one.task, len(self._tasks)), types_pb2.Report))
                self._tasks[one.task] = one.replica, news[-1]
        if news:
            self.unsent.append(pb.AgentMessage(reports=pb.Reports(reports=news)))
        if self._told != [*self._tasks]:
            self._report_network()

    def _report_network(self) -> None:
        if self._has_mesh:
            part = pb.MeshPart(same=True) if self._told == [*self._tasks] else self._part()
            part.version, self._told = self._mesh_version, [*self._tasks]
            self._number = part.number or self._number
            self.unsent.append(pb.AgentMessage(mesh=part))

    def _part(self) -> pb.MeshPart:
        replicas = {
            to_record(key, ReplicaKey): TaskId(task) for task, (key, _) in self._tasks.items()
        }
        return a_part(self._identity, self._block, replicas)


def _running(task: int, others: int) -> Report:
    port = BoundPort(container=80, host=32_000 + others, address="192.0.2.1")
    return Report(task=TaskId(task), state=TaskState.RUNNING, ready=True, ports=(port,))


def _stopped(task: int) -> Report:
    return Report(task=TaskId(task), state=TaskState.STOPPED, exit_code=0)
