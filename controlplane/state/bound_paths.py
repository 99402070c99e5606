"""Finds the nodes where other services of an app use the same paths.

A node may create a missing path for a service. Services that bind the same path share its content,
so a second node that created it too would separate them.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import compress
from typing import Final

from controlplane.state import colocation, homes
from controlplane.state.left_data import folders_left
from controlplane.state.shares import is_in_steps
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, Replica, State, Task
from orb.data_folders import database_folders
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import ReleaseStatus, TaskState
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


def nodes_that_made(state: State, key: ReplicaKey) -> dict[str, set[NodeName]]:
    """For each path, the nodes that have reported creating it for this app."""
    app = AppKey(key.environment, key.app)
    return by_path(
        pair
        for name in state.services_of_app.get(app, ())
        for replica in state.replicas_in(ServiceKey(*app, name))
        for pair in replica.made_paths
    )


def by_path(pairs: Iterable[tuple[NodeName, str]]) -> dict[str, set[NodeName]]:
    """The nodes of each path."""
    nodes: dict[str, set[NodeName]] = {}
    for node, path in pairs:
        nodes.setdefault(path, set()).add(node)
    return nodes


def nodes_with_content(replica: Replica, path: str) -> frozenset[NodeName]:
    """The nodes that the replica has asked, and that have reported content at the path."""
    return frozenset(node for node, found in replica.found_paths if found == path)


def nodes_using(state: State, app: AppKey, path: str) -> frozenset[NodeName]:
    """The nodes where replicas of the app use the path."""
    return frozenset(
        task.node
        for name in state.services_of_app.get(app, ())
        for other in state.replicas_in(ServiceKey(*app, name))
        for task in state.tasks_in(other.key)
        if task.node and task.served_since and (task.wanted or task.node == other.bound)
        if any(mount.source == path for mount in state.spec_of(task).container.mounts)
    )


def in_turn(replica: Replica) -> tuple[NodeName, ...]:
    """The order in which to ask nodes again: the longest wait first. But one that has more of the
    paths than the last one comes before all, because it may create the rest."""
    found = Counter(name for name, _ in replica.found_paths)
    is_better = (found[name] > found[replica.lacks[-1]] for name in replica.lacks)
    better = sorted(compress(replica.lacks, is_better), key=lambda name: -found[name])
    return (*better[:1], *replica.lacks)


def own_node(state: State, key: ReplicaKey, spec: TaskSpec) -> NodeName | None:
    """The node with the replica's own copy of a folder to which it writes or has written, if it can
    run there. Other nodes may have that folder too, with the content of other replicas."""
    replica = state.replicas[key]
    name = node_with_copies(state, replica)
    if name is None or not own_paths(state, replica, spec):
        return None
    tied = [*filter(None, map(state.replicas.get, colocation.group(state, key)))]
    if colocation.leaders(state, key) or any(other.home for other in tied):
        return None
    if any(_has_left_behind(state, replica, other) for other in tied):
        return None
    if _can_return(state, replica, spec):
        return replica.returns_to
    node = state.nodes.get(name)
    if node is None or not may_run_on(state, spec, node):
        return None
    has_served = any(one.served_since and one.node == name for one in state.tasks_in(key))
    if name in replica.lacks and not (has_served and replica.bound):  # since it has returned
        return None  # it refuses the replica, as with a full disk
    others = (one for one in _siblings(state, key, name) if not will_return(state, one))
    return None if _leave_no_place(state, [*others], spec) else name


def _has_left_behind(state: State, replica: Replica, sidecar: Replica) -> bool:
    """Whether the replica has moved to a node where the database of its sidecar cannot start, and
    may go back. Its own former copy is there too. A database only moves with its files."""
    node = state.nodes.get(sidecar.bound) if sidecar.bound else None
    if node is None or replica.bound not in sidecar.lacks or node.name in replica.lacks:
        return False
    specs = [state.services[one.key.owner].spec.task for one in (replica, sidecar)]
    is_database = not database_folders(specs[1]).isdisjoint(sidecar.local_paths)
    is_apart = node.name != replica.bound and not database_folders(specs[0])
    may_return = is_database and is_apart and _has_come_from(state, replica, specs[0], node.name)
    return may_return and all(may_run_on(state, spec, node) for spec in specs)


def _has_come_from(state: State, replica: Replica, spec: TaskSpec, node: NodeName) -> bool:
    """Whether it has had one of its folders on the node, or has started on an empty one since."""
    served = (t for t in state.tasks_in(replica.key) if t.served_since and t.node == node)
    had = {one.source for task in served for one in state.spec_of(task).container.mounts}
    empty = {path for name, path in replica.made_paths if name == replica.bound}
    return not own_paths(state, replica, spec).isdisjoint(had | empty)


def may_run_on(state: State, spec: TaskSpec, node: Node) -> bool:
    """Whether the node takes tasks, suits *spec* and is large enough for it."""
    suits = node.schedulable and Suitability(state.nodes).suits(spec.placement, node.name)
    return suits and spec.reservations.fits(node.facts.capacity)


def _can_return(state: State, replica: Replica, spec: TaskSpec) -> bool:
    """Whether a task of *spec* can run on the copy from which a release has taken the replica."""
    node = state.nodes.get(replica.returns_to) if replica.returns_to else None
    if node is None or node.name in replica.lacks or not may_run_on(state, spec, node):
        return False
    return not is_filled_by_siblings(state, replica.key, spec, node.name)


def will_return(state: State, task: Task) -> bool:
    """Whether the task is about to be updated, which takes its replica back to its own copy."""
    replica, service = state.replicas[task.replica], state.services[task.replica.owner]
    if replica.returns_to is None or task.revision == service.revision:
        return False
    app = state.apps[service.key.owner]
    is_rolling = state.releases[app.key][app.release].status is ReleaseStatus.ROLLING
    if not is_rolling or is_in_steps(service):
        return False
    is_free = homes.data_home(state, replica.key) in {None, replica.returns_to}
    return is_free and _can_return(state, replica, service.spec.task)


def node_with_copies(state: State, replica: Replica) -> NodeName | None:
    """Where a replica with separate copies of folders last ran, also before it was removed.
    That node does not count as *bound*, which would create a folder that a person has moved."""
    if not replica.local_paths:
        return None
    return replica.bound or folders_left(state, replica.key)[0]


def own_paths(state: State, replica: Replica, spec: TaskSpec) -> frozenset[str]:
    """The folders of *spec* of which nodes have separate copies, and to which the replica writes,
    or has written on the node where it last ran."""
    served = (t for t in state.tasks_in(replica.key) if t.served_since and t.node == replica.bound)
    mounts = (one for each in (spec, *map(state.spec_of, served)) for one in each.container.mounts)
    written = {*replica.written_paths, *(one.source for one in mounts if not one.read_only)}
    bound = (one.source for one in spec.container.mounts)
    paths = written.intersection(replica.local_paths, bound)
    return frozenset(path for path in paths if not path.endswith(".sock"))  # it has no content


def is_filled_by_siblings(state: State, own: ReplicaKey, spec: TaskSpec, node: NodeName) -> bool:
    """Whether other replicas of its service leave no place for a task of *spec* on the node."""
    return _leave_no_place(state, _siblings(state, own, node), spec)


def _siblings(state: State, own: ReplicaKey, node: NodeName) -> list[Task]:
    there = (one for one in state.tasks_at(node) if one.wanted and one.replica != own)
    return [one for one in there if one.replica.owner == own.owner]


def _leave_no_place(state: State, siblings: Sequence[Task], spec: TaskSpec) -> bool:
    is_at_limit = 0 < spec.placement.max_replicas_per_node <= len({one.replica for one in siblings})
    return is_at_limit or any(_excludes(state, one, spec) for one in siblings)


def _excludes(state: State, task: Task, spec: TaskSpec) -> bool:
    """Whether the node of a task is too small for both, or both need the same port of it."""
    node, other = state.nodes.get(task.node) if task.node else None, state.spec_of(task)
    if node is None:
        return False
    is_small = not (spec.reservations + other.reservations).fits(node.facts.capacity)
    return is_small or not host_ports(spec).isdisjoint(host_ports(other))


def host_ports(spec: TaskSpec) -> frozenset[tuple[int, int]]:
    """The fixed ports of its node that a task takes, with their protocols."""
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
