"""What a leader sends to a large cluster, beside what it sends if agents take only whole lists.

Repeat with: python -m bench.leader_change [nodes]. Routes, sessions and the container network are
the leader's own code, but nothing passes through gRPC, and pauses take no real time. Each node has
a task of one global service and three tasks of small apps.
"""

import sys
from dataclasses import dataclass, replace
from ipaddress import IPv4Network
from time import process_time
from typing import Final

from agent.network.route_table import RoutesIntake
from controlplane.dispatcher import mesh_sender
from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.mesh_nodes import Known, described
from controlplane.dispatcher.mesh_sender import MeshSender
from controlplane.dispatcher.route_messages import OLDER, Receiver
from controlplane.dispatcher.routes import Routes
from controlplane.dispatcher.sessions import Session, Sessions
from controlplane.state import indexes
from controlplane.state.tables import State, Task
from orb.clock import SystemClock
from orb.ids import NodeName, TaskId
from orb.lifecycle import Desired, NodeStatus
from orb.mesh_checksums import TableChecksums
from orb.v1 import agent_pb2 as pb
from orb.work import BoundPort
from tests.factories import a_node, a_service, a_state_with, a_task

NETWORK: Final = "10.216.0.0/13"
REPLICAS: Final = 10
"""Of each small app."""
CONNECT_SECONDS: Final = 10.0
"""All agents have found the new leader after this time."""


class SteppedClock(SystemClock):
    seconds = 0.0

    def monotonic(self) -> float:
        return self.seconds


@dataclass
class Cost:
    megabytes: float = 0.0
    cpu_seconds: float = 0.0

    def send(self, message: bytes) -> None:
        self.megabytes += len(message) / 1e6

    def __str__(self) -> str:
        return f"{self.megabytes:,.1f} MB, {self.cpu_seconds:.1f} s of CPU"


def a_cluster(size: int) -> tuple[State, dict[NodeName, pb.MeshPart]]:
    blocks = IPv4Network(NETWORK).subnets(new_prefix=26)
    tasks: list[Task] = []
    nodes, parts = [], {}
    for number, block in zip(range(size), blocks, strict=False):
        node = a_node(f"n{number}")
        nodes.append(replace(node, blocks=(str(block),), facts=replace(node.facts, blocks=1)))
        part = pb.MeshPart(endpoint="192.0.2.1", key=f"{number:044}", machine=f"{number:016}")
        replicas = [("everywhere", number)]
        replicas += [(f"app{row}x{number // REPLICAS}", number % REPLICAS) for row in range(3)]
        for (name, replica), subnet in zip(replicas, block.subnets(2), strict=True):
            port = BoundPort(container=80, host=32_000, address="192.0.2.1", direct=str(subnet[2]))
            task = a_task(len(tasks) + 1, f"{name}/{replica + 1}", node=node.name)
            tasks.append(replace(task, ports=(port,)))
            network = part.networks.add(name=f"default/{name}/default", subnets=[str(subnet)])
            one = network.containers.add(number=replica + 1, address=port.direct, task=task.id)
            one.service.MergeFrom(type(one.service)(**task.replica.owner._asdict()))
        parts[node.name] = part
    services = map(a_service, dict.fromkeys(task.replica.service for task in tasks))
    state = a_state_with(*services, *nodes, *tasks)
    state.container_network, state.container_way = NETWORK, "wireguard"
    return state, parts


def stop(state: State, task: int) -> None:
    state.index += 1
    indexes.put_task(state, replace(state.tasks[TaskId(task)], desired=Desired.STOP))


def send_routes(routes: Routes, told: int | None, receiver: Receiver, nodes: int) -> Cost:
    cost, began = Cost(), process_time()
    routes.catch_up()
    for _ in range(nodes):
        for message in routes.messages(told, receiver):
            cost.send(message.SerializeToString())
    cost.cpu_seconds = process_time() - began
    return cost


def measure_routes(state: State, *, is_whole: bool) -> tuple[Cost, Cost]:
    """A task of the global service stops. Then another does, while the leader changes."""
    routes, intake, nodes = Routes(state), RoutesIntake(), len(state.nodes)
    routes.catch_up()
    told = routes.version
    stop(state, 1)
    change = send_routes(routes, told, OLDER if is_whole else Receiver(takes_changes=True), nodes)
    for message in routes.messages(None):
        intake.take(message.routes)
    stop(state, 5)
    receiver = OLDER if is_whole else Receiver(takes_changes=True, checksums=intake.begin())
    return change, send_routes(Routes(state), None, receiver, nodes)


def earlier_checksums(state: State, parts: dict[NodeName, pb.MeshPart]) -> dict[NodeName, bytes]:
    """What each agent would say of the nodes that the last leader has named."""
    views: dict[tuple[NodeName, frozenset[str]], pb.MeshNode] = {}
    names = {node: frozenset(one.name for one in part.networks) for node, part in parts.items()}
    table, found = TableChecksums(), {}
    for receiver, mine in names.items():
        seen = {}
        for node, theirs in names.items():
            shared = frozenset() if node == receiver else mine & theirs
            if (node, shared) not in views:
                known = Known(state.nodes[node].blocks, NodeStatus.READY, part=parts[node])
                views[node, shared] = described(node, replace(known, network_names=shared))
            seen[str(node)] = views[node, shared]
        found[receiver] = table.of(seen).packed()
    return found


def measure_network(
    state: State, parts: dict[NodeName, pb.MeshPart], checksums: dict[NodeName, bytes]
) -> tuple[Cost, float]:
    """The leader's machine is lost. Returns also when the last node knows that."""
    lost, *waiting = parts
    indexes.put_node(state, replace(state.nodes[lost], status=NodeStatus.DOWN))
    mesh, sessions, clock = Mesh(state), Sessions(lambda _: None), SteppedClock()
    sender, cost = MeshSender(mesh, state, sessions, clock), Cost()
    per_batch = max(1, round(len(parts) * mesh_sender.EVERY_S / CONNECT_SECONDS))
    began = process_time()
    while waiting or any(one.mesh_told.version != mesh.version for one in sessions):
        arriving, waiting = waiting[:per_batch], waiting[per_batch:]
        for name in arriving:
            session = Session(name, ())
            session.facts = state.nodes[name].facts
            session.mesh_told.checksums = checksums.get(name, b"")
            session.mesh_told.way = state.container_way  # it has been greeted
            session.wake.clear()
            sessions.enter(session)
            mesh.heard(name, parts[name])
        choosing = process_time()
        sender.wake_batch()
        pause = mesh_sender.PAUSE_PER_BATCH * (process_time() - choosing)
        for session in (one for one in sessions if one.wake.is_set()):
            session.wake.clear()
            for message in mesh.messages(session.node, session.mesh_told, state.container_way):
                cost.send(message)
            mesh.heard(session.node, pb.MeshPart(same=True, version=mesh.version))
        clock.seconds += max(mesh_sender.EVERY_S, pause) + process_time() - choosing
    cost.cpu_seconds = process_time() - began
    return cost, clock.seconds


def main() -> None:
    size = int(sys.argv[1]) if sys.argv[1:] else 5_000
    for is_whole in (False, True):
        print(f"{size} agents that take {'only whole lists' if is_whole else 'differences'}")
        change, again = measure_routes(a_cluster(size)[0], is_whole=is_whole)
        print(f"  a task of the global service stops: {change}")
        print(f"  routes after a change of the leader: {again}", flush=True)
        state, parts = a_cluster(size)
        checksums = {} if is_whole else earlier_checksums(state, parts)
        cost, seconds = measure_network(state, parts, checksums)
        print(f"  container network after it: {cost}, complete after {seconds:.0f} s", flush=True)


if __name__ == "__main__":
    main()
