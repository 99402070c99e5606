"""Finds the nodes where other services of an app use the same paths.

A node may create a missing path for a service. Services that bind the same path share its content,
so a second node that created it too would separate them.
"""

from collections.abc import Iterator
from typing import Final

from controlplane.state.tables import State, Task
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import TaskState
from orb.spec import PublishMode, TaskSpec

NODES_TRIED_MAX: Final = 5
"""After this many nodes without the path, it is created, if there are too many to ask them all."""
NODES_MAX: Final = 20
"""A task can avoid this many nodes. In larger clusters, services are not led to the node with their
path, and several nodes may create it."""
ASKS_ALL_RULES: Final = 3
"""Since these rules, all suitable nodes are asked for a path, if a task can avoid them."""


def nodes_tried_max(state: State, suiting: int) -> int:
    """After how many nodes without a path it is created, if *suiting* nodes may have it."""
    asks_all = state.rules >= ASKS_ALL_RULES and suiting <= NODES_MAX
    return NODES_MAX if asks_all else NODES_TRIED_MAX


def node_to_return_to(state: State, task: Task) -> NodeName | None:
    """The node where the replica had its paths, if it takes tasks and the search has been in vain.
    A task avoids too few nodes to reach it in a large cluster."""
    replica = state.replicas[task.replica]
    if len(replica.lacks) < NODES_MAX or replica.bound is None:
        return None
    node = state.nodes.get(replica.bound)
    return node.name if node and node.schedulable and node.name not in task.avoid else None


def nodes_with_paths(
    state: State, key: ReplicaKey, spec: TaskSpec, *, or_first: bool = False
) -> frozenset[NodeName]:
    """The nodes where other services run with a path that nodes may create for *spec*. *or_first*:
    if there is none, the node where the first such service starts, which may create it before this
    one."""
    if len(state.nodes) > NODES_MAX:
        return frozenset()
    users = [
        (one, one.node)
        for one in _users(state, key, spec)
        if one.node is not None and not _excludes(state, one, spec)
    ]
    running = frozenset(node for one, node in users if one.state is TaskState.RUNNING)
    if running or not or_first:
        return running
    before = (each for each in users if each[0].replica.service < key.service)
    first = min(before, key=lambda each: (each[0].replica.service, each[0].id), default=None)
    return frozenset() if first is None else frozenset([first[1]])


def without_place(state: State, key: ReplicaKey, spec: TaskSpec) -> Iterator[Task]:
    """The tasks of other services with such a path that leave no place for a task of *spec* on
    their node: they cannot share it. Not those of removed services, which may be renamed ones."""
    app = state.apps.get(AppKey(key.environment, key.app))
    outgoing = app.outgoing if app else ()
    staying = (one for one in _users(state, key, spec) if one.replica.service not in outgoing)
    return (one for one in staying if one.node and _excludes(state, one, spec))


def nodes_that_made(state: State, key: ReplicaKey, spec: TaskSpec) -> frozenset[NodeName]:
    """The nodes that have reported creating, for this app, all paths that nodes may create for
    *spec*."""
    app, paths = AppKey(key.environment, key.app), created(spec)
    made = {
        each
        for name in state.services_of_app.get(app, ())
        for replica in state.replicas_in(ServiceKey(*app, name))
        for each in replica.made_paths
    }
    return frozenset(node for node, _ in made if all((node, path) in made for path in paths))


def is_filled_by_siblings(state: State, task: Task, node: NodeName) -> bool:
    """Whether other replicas of its service leave no place for the task on the node."""
    spec, own = state.spec_of(task), task.replica
    there = (one for one in state.tasks_at(node) if one.wanted and one.replica != own)
    siblings = [one for one in there if one.replica.owner == own.owner]
    is_at_limit = 0 < spec.placement.max_replicas_per_node <= len({one.replica for one in siblings})
    return is_at_limit or any(_excludes(state, one, spec) for one in siblings)


def _excludes(state: State, task: Task, spec: TaskSpec) -> bool:
    """Whether the node of a task is too small for both, or both need the same port of it."""
    node, other = state.nodes.get(task.node) if task.node else None, state.spec_of(task)
    if node is None:
        return False
    is_small = not (spec.reservations + other.reservations).fits(node.facts.capacity)
    return is_small or not _host_ports(spec).isdisjoint(_host_ports(other))


def _host_ports(spec: TaskSpec) -> frozenset[tuple[int, int]]:
    return frozenset(
        (port.published, int(port.protocol))
        for port in spec.ports
        if port.mode is PublishMode.HOST and port.published
    )


def _users(state: State, key: ReplicaKey, spec: TaskSpec) -> Iterator[Task]:
    """The tasks of other services with a path that nodes may create for *spec*."""
    paths = created(spec)
    for name in state.services_of_app.get(AppKey(key.environment, key.app), ()) if paths else ():
        service = state.services[ServiceKey(key.environment, key.app, name)]
        is_other = name != key.service and not service.spec.is_global
        if is_other and not paths.isdisjoint(created(service.spec.task)):
            for replica in state.replicas_in(service.key):
                wanted = (one for one in state.tasks_in(replica.key) if one.wanted)
                yield from (one for one in wanted if paths & created(state.spec_of(one)))


def created(spec: TaskSpec) -> frozenset[str]:
    """The paths that nodes may create for *spec*."""
    return frozenset(one.source for one in spec.container.mounts if one.create_host_path)
