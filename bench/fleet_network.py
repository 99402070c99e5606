"""The container network of a simulated agent: it sends the reports of a real one, and sets up
nothing."""

from collections.abc import Callable, Mapping
from hashlib import sha256
from ipaddress import IPv4Network
from typing import Final

from agent.network.mesh_base import NoMeshing
from agent.network.mesh_part import PEERS_MAX
from agent.runtime.base import Running
from agent.runtime.blocks import Blocks
from agent.runtime.fake import FakeRuntime, FakeTimes
from orb.clock import Clock
from orb.ids import ReplicaKey, TaskId
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.work import Assignment

PEERS: Final = [
    pb.MeshPeer(name=f"f{number}", handshake_seconds=1, answers=True) for number in range(PEERS_MAX)
]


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
        self._told: tuple[int, list[TaskId]] | None = None

    def begin(self) -> bytes:
        self._told, self._version = None, 0
        return b""

    def take(self, message: pb.Mesh) -> None:
        if not message.more:
            self._version, self._is_on = message.version, bool(message.way)
            self._wake()

    def news(self) -> pb.MeshPart | None:
        now = self._version, [*self._runtime.started.values()]
        if not (self._is_on and self.blocks.known) or now == self._told:
            return None
        told, self._told = self._told, now
        is_same = told is not None and told[1] == now[1]
        return pb.MeshPart(version=self._version, same=True) if is_same else self._part()

    def _part(self) -> pb.MeshPart:
        return a_part(self._identity, self.blocks.known[0], self._runtime.started, self._version)


def a_part(
    identity: str, addresses: str, tasks: Mapping[ReplicaKey, TaskId], version: int = 0
) -> pb.MeshPart:
    block = IPv4Network(addresses)
    networks: dict[str, pb.MeshNetwork] = {}
    for (replica, task), address in zip(tasks.items(), block, strict=False):
        empty = pb.MeshNetwork(name=f"{replica.app}-default", subnets=[str(block)])
        service = types_pb2.ServiceKey(**replica.owner._asdict())
        networks.setdefault(replica.app, empty).containers.add(
            service=service, number=replica.number, address=str(address), task=task
        )
    return pb.MeshPart(
        endpoint="192.0.2.1",
        port=51820,
        key=identity[:44],
        machine=identity[:16],
        networks=networks.values(),
        mtu=1420,
        peers=PEERS,
        number=len(networks) + 1,
        version=version,
    )
