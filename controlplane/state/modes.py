"""Keeps replicas with their data when a service becomes global or replicated.

A global service has one replica on each node. Its number names its unnamed volumes, and only the
lowest numbers stay if the service becomes replicated. So a node must get the number of the replica
whose data it has.
"""

from collections.abc import Iterator
from dataclasses import replace

from controlplane.state import bound_paths, homes, indexes, last_uses, left_data, replicas
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Replica, Service, State
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.spec import TaskSpec


def become_replicated(state: State, service: Service) -> None:
    """Drop the homes, unless its data is there."""
    if state.rules < homes.LOCAL_DATA_RULES or not homes.has_local_data(state, service):
        for replica in state.replicas_in(service.key):
            _set_home(state, replica, None)


def become_global(state: State, old: Service | None, service: Service) -> None:
    """Keep one replica per node: one that runs there, else the first with data there. The service
    may also be new, and have left data when it was deleted."""
    running = _where_it_runs(state, service)
    idle = _where_data_is(state, service, running)
    for replica in state.replicas_in(service.key):
        _set_home(state, replica, running.get(replica.key) or idle.get(replica.key))
    if state.rules < last_uses.LAST_USES_RULES:
        return
    placement, suitability = service.spec.task.placement, Suitability(state.nodes)
    if old is not None and all(suitability.suits(placement, node) for node in running.values()):
        homes.remember(state, old)  # nothing is recorded when a global service is deleted
    for key in running:
        for task in state.tasks_in(key):  # it goes on running, and may not be reported again
            last_uses.note_number(state, task, has_unnamed=bool(service.keeps))
    for key, node in idle.items():
        last_uses.give_number(state, key, node)
        if key in state.replicas:
            replicas.reset(state, state.replicas[key])


def _set_home(state: State, replica: Replica, home: NodeName | None) -> None:
    if replica.home != home:
        indexes.put_replica(state, replace(replica, home=home, home_since=TaskId(0)))


def _where_it_runs(state: State, service: Service) -> dict[ReplicaKey, NodeName]:
    """One replica for each node, preferably a ready one."""
    held = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    found: dict[ReplicaKey, NodeName] = {}
    taken: set[NodeName] = set()
    for task in sorted((one for one in held if one.wanted), key=lambda task: not task.ready):
        if task.node is not None and task.node not in taken and task.replica not in found:
            found[task.replica] = task.node
            taken.add(task.node)
    return found


def _where_data_is(
    state: State, service: Service, running: dict[ReplicaKey, NodeName]
) -> dict[ReplicaKey, NodeName]:
    """One replica for each node that has data of some, and none that is *running*."""
    if state.rules < last_uses.LAST_USES_RULES:
        return {}
    found: dict[ReplicaKey, NodeName] = {}
    taken = set(running.values())
    for key, node in (*_idle(state, service), *_deleted(state, service)):
        if node not in taken:
            found[key] = node
            taken.add(node)
    return found


def _idle(state: State, service: Service) -> Iterator[tuple[ReplicaKey, NodeName]]:
    """The replicas that run nowhere, each with the node of its data, if that suits the service."""
    spec, suitability = service.spec.task, Suitability(state.nodes)
    for replica in state.replicas_in(service.key):
        if any(task.wanted and task.node for task in state.tasks_in(replica.key)):
            continue
        node = replica.home or bound_paths.node_with_copies(state, replica)
        node = node or _left_on(state, replica.key, spec)
        if node is not None and node in state.nodes and suitability.suits(spec.placement, node):
            yield replica.key, node


def _deleted(state: State, service: Service) -> Iterator[tuple[ReplicaKey, NodeName]]:
    """The deleted replicas, each with the node where it left data. Numbers from an earlier time as
    a global service come first."""
    for number in range(1, homes.REMEMBERED_MAX + 1):
        key = ReplicaKey(*service.key, number)
        if key in state.replicas or last_uses.number_key(key) in state.used_on:
            continue
        node = _left_on(state, key, service.spec.task)
        if node is None and number > homes.FOUND_MAX:
            return
        if node is not None and last_uses.former_number(state.nodes[node], service.key) is None:
            yield key, node


def _left_on(state: State, key: ReplicaKey, spec: TaskSpec) -> NodeName | None:
    """The node with the recorded data of a replica: its volumes, else its bound folders."""
    volumes = [data.key for data in last_uses.named(key, spec)]
    own = (last_uses.own_key(one, key.service) for one in volumes)
    named = homes.named_data(spec, key.number)
    nodes = (
        *(last_uses.node_with(state, one) for one in (*own, *volumes)),
        homes.node_with_volumes(state, key.owner, key.number, spec),
        *(node for one in named for node in left_data.nodes_with(state, one)),
        left_data.unnamed_left(state, key)[0],
        left_data.folders_left(state, key)[0],
    )
    return next(filter(None, nodes), None)
