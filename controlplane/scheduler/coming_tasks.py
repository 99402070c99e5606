"""Finds the tasks that do not exist yet and have to be on a certain node."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from controlplane.scheduler.affinity import (
    has_served,
    last_served,
    request_of_next_task,
)
from controlplane.scheduler.drained import follows_a_move, is_on_its_way
from controlplane.scheduler.missing_members import (
    missing_members,
    needs_no_task,
)
from controlplane.scheduler.named_homes import arrivals
from controlplane.scheduler.own_data import is_spared
from controlplane.scheduler.placement_request import Demands, PlacementRequest
from controlplane.state import colocation, homes
from controlplane.state.indexes import spec_key
from controlplane.state.last_tasks import without_outlived
from controlplane.state.tables import Service, State, Task
from orb.ids import NodeName, ReplicaKey
from orb.lifecycle import RUN, TERMINAL, TaskState
from orb.resources import Resources
from orb.spec import TaskSpec

Coming = dict[ReplicaKey, dict[NodeName, PlacementRequest]]
"""The requirements of tasks that do not exist yet, by replica and possible node."""


def is_stopped_for_update(service: Service, last: Task) -> bool:
    """Whether the last task of a replica has to stop before that of the newest revision starts."""
    was_stopped = service.stops_first and last.desired is not RUN
    return was_stopped and service.is_open and last.revision != service.revision


def coming(state: State, demands: Demands) -> Coming:
    """The missing tasks of replicas and units that have a node, with the possible nodes."""
    between = list(_between_tasks(state))
    returning = ((key, node_of_next_task(state, key)) for key in between)
    found = {key: kept_on(state, demands, key, [node]) for key, node in returning if node}
    found |= {key: {} for key in between if key not in found and is_on_its_way(state, key)}
    found |= {key: kept_on(state, demands, key, nodes) for key, nodes in missing_members(state)}
    for key, node in arrivals(state, between):
        found[key] = {**found.get(key, {}), **kept_on(state, demands, key, [node])}
    return found


def kept_on(
    state: State, demands: Demands, key: ReplicaKey, nodes: Iterable[NodeName]
) -> dict[NodeName, PlacementRequest]:
    """The room to keep for a replica on each node. A task that cannot fit gets none, or it would
    close the node to all others; a replica that is down then keeps what it had."""
    request, spec = request_of_next_task(state, demands, key), state.services[key.owner].spec.task
    served = last_served(state, key) if request.is_down or follows_a_move(state, key) else None
    found: dict[NodeName, PlacementRequest] = {}
    for node in nodes:
        if may_fit(state, key, request.priority, spec, node):
            found[node] = request
        elif served is not None:
            old = state.spec_of(served)
            if may_fit(state, key, request.priority, old, node):
                found[node] = replace(request, demand=demands.of(spec_key(served), old))
    return found


def may_fit(state: State, key: ReplicaKey, priority: int, spec: TaskSpec, name: NodeName) -> bool:
    """Whether the node has room once each other replica has one task left, and those of lower
    priorities have none, unless it spares them."""
    node = state.nodes.get(name)
    if node is None:
        return False
    if spec.reservations.fits(node.facts.capacity - state.reserved.get(name, Resources())):
        return True
    staying = {
        task.replica: state.spec_of(task).reservations
        for task in state.tasks_at(name)
        if task.wanted and task.replica != key
        if task.priority >= priority or is_spared(state, task.replica.owner, key.owner)
    }
    return spec.reservations.fits(node.facts.capacity - sum(staying.values(), Resources()))


def _between_tasks(state: State) -> Iterator[ReplicaKey]:
    """Replicas between two tasks, in an update or after a failure. If a task that waits took their
    place meanwhile, a service would end that had served."""
    for key, tasks in state.tasks_of_replica.items():
        last = state.tasks[next(reversed(tasks))]
        is_wanted = last.desired is RUN and last.state not in TERMINAL
        if is_wanted and (last.node is not None or len(tasks) == 1):
            continue  # nearly all; this loop runs in each pass
        yield key


def node_of_next_task(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the data of a replica without a task, or where its last task failed or was
    stopped for an update. While it finds no other node than one that it avoids: that one."""
    service, tasks = state.services.get(key.owner), without_outlived(state.tasks_in(key))
    if service is None:
        return None
    is_global = service.spec.is_global
    if key.number > service.spec.replicas and not is_global:
        return None
    if tasks[-1].avoid and tasks[-1].node is None and (node := _avoided(state, tasks)):
        return node
    tasks = _without_hopeless(state, service, tasks)
    if any(task.wanted for task in tasks) or needs_no_task(state, service, key):
        return None
    has_failed = tasks[-1].ended and tasks[-1].desired is RUN
    if has_failed and service.spec.restart.attempts_max:
        return None  # it may have been the last attempt
    placed = next((task for task in reversed(tasks) if task.node), tasks[-1])
    last = placed if placed.state is TaskState.LOST else tasks[-1]  # later ones waited in vain
    if is_global and last.revision != service.revision:
        return _node_of_old_global_task(state, service, last)
    if service.stops_first and not is_global and homes.has_local_data(state, service):
        return homes.data_home(state, key)
    is_updated = is_stopped_for_update(service, tasks[-1])
    return tasks[-1].node if (has_failed or is_updated) and has_served(state, key) else None


def _without_hopeless(state: State, service: Service, tasks: list[Task]) -> list[Task]:
    """The tasks without the last one, if that is of the newest revision and does not fit where the
    old one has failed. `restart` then brings the old revision back."""
    if len(tasks) == 1 or service.stops_first:
        return tasks
    old, new = tasks[-2:]
    waits = new.wanted and new.node is None and old.revision < new.revision == service.revision
    if not waits or old.node is None or not old.ended or old.desired is not RUN:
        return tasks
    fits = may_fit(state, new.replica, new.priority, service.spec.task, old.node)
    return tasks if fits else tasks[:-1]


def _node_of_old_global_task(state: State, service: Service, last: Task) -> NodeName | None:
    """Its node, unless the new version may exclude that, or the task had to leave it."""
    may_stay = state.spec_of(last).placement == service.spec.task.placement
    is_replaced = last.desired is RUN or bool(last.successor)
    return last.node if may_stay and is_replaced and has_served(state, last.replica) else None


def _avoided(state: State, tasks: Sequence[Task]) -> NodeName | None:
    """The node where a replica that is down has served, if that takes tasks and its waiting ones
    or those of its unit avoid it. `restart` soon replaces them with tasks that may go there."""
    served = last_served(state, tasks[-1].replica)
    node = None if served is None or served.node is None else state.nodes.get(served.node)
    if node is None or not node.schedulable or node.name not in tasks[-1].avoid:
        return None
    wanted = [task for task in tasks if task.wanted]
    if any(task.node for task in wanted):
        return None
    unit = (t for key in colocation.group(state, tasks[-1].replica) for t in state.tasks_in(key))
    others = (t for t in unit if t.wanted and t.node is None and t.replica != tasks[-1].replica)
    stays_away = all(node.name in task.avoid for task in wanted)
    return node.name if stays_away or any(node.name in task.avoid for task in others) else None
