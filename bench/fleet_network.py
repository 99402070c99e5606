"""The container network of a simulated agent: it sends the reports of a real one, and sets up
nothing."""

from collections.abc import Callable
from hashlib import sha256
from ipaddress import IPv4Network
from typing import TYPE_CHECKING

from agent.network.mesh_base import NoMeshing
from agent.network.mesh_part import shortened
from agent.runtime.base import Running
from agent.runtime.blocks import Blocks
from agent.runtime.fake import FakeRuntime, FakeTimes
from orb.clock import Clock
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.work import Assignment

if TYPE_CHECKING:
    from orb.ids import ReplicaKey, TaskId


class ListingRuntime(FakeRuntime):
    """Remembers the newest task of each replica that it has started."""

    def __init__(self, clock: Clock, times: FakeTimes) -> None:
        super().__init__(clock, times)
        self.started: dict[ReplicaKey, TaskId] = {}

    async def start(self, assignment: Assignment) -> Running:
        self.started[assignment.replica] = assignment.task
        return await super().start(assignment)


class ReportedNetwork(NoMeshing):
    """Reports one network for each app, and acknowledges each version at once."""

    def __init__(self, name: str, runtime: ListingRuntime, wake: Callable[[], None]) -> None:
        self.blocks = Blocks(wake, reaches=tuple)
        self.blocks.wanted = 1
        self._identity = sha256(name.encode()).hexdigest()
        self._runtime, self._wake = runtime, wake
        self._version, self._is_on = 0, False
        self._told: pb.MeshPart | None = None
        self._basis: object = None

    def begin(self) -> None:
        self._told, self._basis, self._version = None, None, 0

    def take(self, message: pb.Mesh) -> None:
        if not message.more:
            self._version, self._is_on = message.version, bool(message.way)
            self._wake()

    def news(self) -> pb.MeshPart | None:
        basis = self._version, [*self._runtime.started.values()]
        if not (self._is_on and self.blocks.known) or basis == self._basis:
            return None
        told, self._told, self._basis = self._told, self._part(), basis
        return self._told if told is None else shortened(self._told, told)

    def _part(self) -> pb.MeshPart:
        block = IPv4Network(self.blocks.known[0])
        networks: dict[str, pb.MeshNetwork] = {}
        for (replica, task), address in zip(self._runtime.started.items(), block, strict=False):
            empty = pb.MeshNetwork(name=f"{replica.app}-default", subnets=[str(block)])
            service = types_pb2.ServiceKey(**replica.owner._asdict())
            networks.setdefault(replica.app, empty).containers.add(
                service=service, number=replica.number, address=str(address), task=task
            )
        return pb.MeshPart(
            endpoint="192.0.2.1",
            port=51820,
            key=self._identity[:44],
            machine=self._identity[:16],
            networks=networks.values(),
            number=len(networks) + 1,
            version=self._version,
        )
