"""Finds the databases that are not given up with their node while they accept connections.

A container outlives its agent. A replacement would run beside it on files that nodes share, and
destroy them. With local files there is no replacement, and giving it up would only take away its
requests.
"""

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

from controlplane.state import colocation
from controlplane.state.database_ports import default_ports
from controlplane.state.lone_databases import is_lone
from controlplane.state.tables import State, Task
from orb.colocation import service_in
from orb.data_folders import database_mounts, may_be_shared
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import NodeStatus, TaskState
from orb.work import BoundPort

PORTS_MAX: Final = 8
"""Ports of one task that are tried: its default port and the lowest. Some may be closed."""
LOST_WITHIN_MS: Final = Millis(2_000)
"""The time that the leader may need to give up the tasks of a node that it has found down."""

Endpoint = tuple[str, int]
"""An IP address and a TCP port."""


def may_be_kept(state: State, task: Task) -> bool:
    """Whether the task is a database that other nodes can try, and that could run twice on its
    files or is the only replica."""
    mounts = database_mounts(state.spec_of(task)) if task.ports or task.beside else []
    service = state.services.get(task.replica.owner)
    if not mounts or is_on_each_node(state, task) or not endpoints(state, task):
        return False
    is_alone = service is not None and service.spec.replicas == 1 and task.wanted
    return is_alone or any(map(may_be_shared, mounts))


def is_on_each_node(state: State, task: Task) -> bool:
    """Whether its service is global, and no task on another node could get its files."""
    service = state.services.get(task.replica.owner)
    return service is not None and service.spec.is_global and not is_lone(state, task)


def with_joined(state: State, task: Task) -> Iterator[Task]:
    """The task, and those on its node that joined containers connect with it; some may repeat."""
    yield from _sharing_containers(state, task)
    if task.replica.owner in state.services:
        for key in colocation.joined(state, task.replica):
            yield from (one for one in state.tasks_in(key) if one.node == task.node and one.wanted)


def _sharing_containers(state: State, task: Task) -> list[Task]:
    """The task, the wanted ones that have joined it, and all that these have joined. A release may
    have separated or removed their services since, but a database still needs those ports."""
    joiners: dict[TaskId, list[Task]] = {}
    for one in state.tasks_at(task.node) if task.node else ():
        for name in one.beside:
            joiners.setdefault(name, []).append(one)
    found, seen = [task], {task.id}
    for each in found:  # it grows
        wanted = (one for one in joiners.get(each.id, ()) if one.wanted)
        for other in (*wanted, *map(state.tasks.get, each.beside)):
            if other and not other.ended and other.id not in seen:
                seen.add(other.id)
                found.append(other)
    return found


def stays_with_database(state: State, task: Task) -> bool:
    """Whether the task may be kept, or is joined with one that may."""
    return any(may_be_kept(state, one) for one in with_joined(state, task))


def is_kept(state: State, task: Task, now: Millis) -> bool:
    """Whether the task has not been given up although its node is down."""
    node = None if task.node is None else state.nodes.get(task.node)
    if node is None or node.status is not NodeStatus.DOWN or task.ended:
        return False
    return abs(now - node.status_since) >= LOST_WITHIN_MS and may_be_kept(state, task)


def serves_without_agent(state: State, task: Task, now: Millis) -> bool:
    """Whether a task that was ready is kept, or is joined with one that is."""
    node = None if task.node is None else state.nodes.get(task.node)
    if node is None or node.status is not NodeStatus.DOWN or not task.ready:
        return False
    return any(is_kept(state, one, now) for one in with_joined(state, task))


def why_kept(name: str, node: NodeName | None, *, answers: bool = False) -> str:
    """What a person must know about the replica with that *name*. The state does not show whether
    it *answers* itself, or only another program of its network."""
    what = "still accepts connections" if answers else "may still run"
    return (
        f"{name} {what} on {node}, whose agent does not answer, so it is not "
        f"stopped or replaced; start that agent, or switch {node} off"
    )


def kept_replicas(state: State, node: NodeName, now: Millis) -> Iterator[str]:
    """The names of the kept databases of the node, with their apps."""
    for task in state.tasks_at(node) if state.nodes[node].status is NodeStatus.DOWN else ():
        if is_kept(state, task, now):
            yield f"{task.replica.app}.{task.replica.name}"


def endpoints(state: State, task: Task) -> list[Endpoint]:
    """Where other nodes reach the task: directly, and at the ports of its node."""
    node = None if task.node is None else state.nodes.get(task.node)
    if node is None:
        return []
    tcp = [one for one in _ports(state, task) if one.protocol == "tcp"]
    first = default_ports(state.spec_of(task)) if len(tcp) > PORTS_MAX else ()
    ports = sorted(tcp, key=lambda one: (one.container not in first, one.container))
    found: dict[Endpoint, None] = {}
    for port in ports[:PORTS_MAX]:
        if port.direct:
            found[port.direct, port.container] = None
        if port.host and (address := _from_outside(port.address, node.facts.address)):
            found[address, port.host] = None
    return list(found)


def _ports(state: State, task: Task) -> tuple[BoundPort, ...]:
    """Its own ports, or those of the container whose network it has joined."""
    if task.ports or task.state < TaskState.RUNNING:
        return task.ports
    owner = service_in(state.spec_of(task).container.networking.mode)
    joined = (state.tasks.get(one) for one in task.beside)
    found = next((one for one in joined if one and one.replica.service == owner), None)
    return () if found is None else _ports(state, found)


def _from_outside(bound: str, of_node: str) -> str:
    """The address of a port for other nodes; empty if it has none. Any other address than that of
    the node, such as one of loopback or of a bridge, could lead to another program there."""
    address, own = _parsed(bound), _parsed(of_node)
    if address is None or address.is_unspecified:
        return "" if own is None else of_node
    is_of_node = not address.is_loopback if own is None else address == own
    return bound if is_of_node else ""


def _parsed(text: str) -> IPv4Address | IPv6Address | None:
    """None for a host name."""
    try:
        return ip_address(text)
    except ValueError:
        return None
