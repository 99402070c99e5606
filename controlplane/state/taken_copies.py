"""Hands a copy of a volume over to the replica that goes on with it.

A replica whose node was removed can start on the copy of one that is scaled away. If that one
returned to its node, both would write there. Only the first start tells this from replicas that
have always shared the copy, so the former owner gets a mark in `Node.used`, until it runs again.
"""

from collections.abc import Container, Iterable, Iterator
from dataclasses import replace
from typing import Final

from controlplane.state import colocation, homes, indexes, last_uses
from controlplane.state.last_uses import OF, Data
from controlplane.state.records import Use
from controlplane.state.rows import RemovedNode
from controlplane.state.tables import Node, Service, State, Task
from orb.ids import NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired, TaskState

_TAKEN: Final = " taken"


def node_of(state: State, key: ReplicaKey) -> NodeName | None:
    """The node where another replica has taken the copy of this one."""
    return last_uses.node_with(state, _mark(key)) if state.used_on else None


def is_marked(state: State, key: ReplicaKey, away: Container[str]) -> bool:
    """Whether it has a mark, also in the records *away* of the nodes that were removed since."""
    return _mark(key) in state.used_on or _mark(key) in away


def note(state: State, task: Task) -> None:
    """Mark the replicas whose copy a task has started on. Call it before its uses are recorded."""
    key, node = task.replica, task.node
    service = state.services.get(key.owner)
    has_run = task.state is TaskState.RUNNING or task.exit_code is not None
    if state.rules < last_uses.LAST_USES_RULES or not has_run or node is None or service is None:
        return
    was_marked = node_of(state, key) is not None
    if was_marked and task.desired is Desired.RUN:
        last_uses.drop(state, [_mark(key)])
    if service.spec.is_global or not (was_marked or state.removed_nodes):
        return
    for data in last_uses.named(key, state.spec_of(task)):
        others = () if data.key in state.used_on else _users(state.nodes[node], key, data)
        owners = _former_owners(state, key, data, others[0]) if len(others) == 1 else ()
        if owners and (was_marked or _was_alone_on_lost_node(state, key, data)):  # the slow test
            last_uses.record(state, node, [Use(key=_mark(one)) for one in owners])


def numbers(used: Iterable[Use], data: Data) -> tuple[int, ...]:
    """The numbers of the replicas that have the volume of *data* in these records."""
    parts = (use.key.partition(" ") for use in used)
    words = (word.rpartition("/") for word, _, rest in parts if rest == data.key.partition(" ")[2])
    return tuple(int(n) for volume, _, n in words if volume == data.reported and n.isdecimal())


def _users(node: Node | RemovedNode, key: ReplicaKey, data: Data) -> tuple[int, ...]:
    """Like `numbers`. A global service records no uses, only its number."""
    found = numbers(node.used, data)
    former = None if found else last_uses.former_number(node, key.owner)
    return (former,) if former else found


def _was_alone_on_lost_node(state: State, key: ReplicaKey, data: Data) -> bool:
    return any(_users(node, key, data) == (key.number,) for node in state.removed_nodes.values())


def _former_owners(state: State, taker: ReplicaKey, data: Data, number: int) -> list[ReplicaKey]:
    """The replicas with that number and the volume, if all are scaled away and must not share."""
    users = [one for one in _services(state, taker) if data.name in one.spec.task.local_volumes]
    keys = [ReplicaKey(*one.key, number) for one in users]
    unit = (state.services[one.owner] for one in (taker, *colocation.group(state, taker)))
    may_share = any(one.spec.task.placement.max_replicas_per_node > 1 for one in unit)
    is_wanted = any(one.spec.is_global or one.spec.replicas >= number for one in users)
    return [] if may_share or is_wanted or any(_is_placed(state, one) for one in keys) else keys


def hand_over(state: State, task: Task) -> None:
    """Forget that marked replicas have had the volumes of a task that has become ready. They then
    start like new ones, unless other data ties them to the node."""
    key, node = task.replica, task.node
    service = state.services.get(key.owner)
    if node is None or service is None or service.spec.is_global or service.spec.is_job:
        return
    spec = state.spec_of(task)
    for number in [*_marked(state, key.owner, node)] if spec.local_volumes else ():
        former = ReplicaKey(*key.owner, number)
        keys = [ReplicaKey(*one.key, number) for one in _services(state, key)]
        keys = [one for one in keys if node_of(state, one) == node]
        if number == key.number or any(_is_placed(state, one) for one in keys):
            continue
        taken = [*last_uses.named(former, spec)]
        left = {f"{data.reported}/{number}" for data in taken}.union(homes.named_data(spec, number))
        there, uses = state.nodes[node], {data.key for data in taken}
        used = tuple(use for use in there.used if use.key.partition(OF)[0] not in uses)
        kept = tuple(one for one in there.left if one not in left)
        indexes.put_node(state, replace(there, used=used, left=kept))
        for replica in (state.replicas[one] for one in keys if one in state.replicas):
            if replica.home == node and _has_only(state.services[replica.key.owner], taken):
                indexes.put_replica(state, replace(replica, home=None, home_since=TaskId(0)))


def _has_only(service: Service, taken: Iterable[Data]) -> bool:
    """Whether no other volume of the service has data on a node."""
    return not service.keeps and {*service.spec.task.local_volumes} <= {one.name for one in taken}


def _marked(state: State, service: ServiceKey, node: NodeName) -> Iterator[int]:
    start = f"{'.'.join(service)}/"
    marks = (use.key for use in state.nodes[node].used if use.key.endswith(_TAKEN))
    found = (one.removeprefix(start).removesuffix(_TAKEN) for one in marks if one.startswith(start))
    return (int(number) for number in found if number.isdecimal())


def _mark(key: ReplicaKey) -> str:
    return f"{'.'.join(key.owner)}/{key.number}{_TAKEN}"


def _services(state: State, key: ReplicaKey) -> Iterator[Service]:
    app = key.owner.owner
    return (state.services[ServiceKey(*app, name)] for name in state.services_of_app[app])


def _is_placed(state: State, key: ReplicaKey) -> bool:
    return any(task.node and not task.ended for task in state.tasks_in(key))
