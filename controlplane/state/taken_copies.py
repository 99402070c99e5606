"""Hands a copy of a volume over to the replica that goes on with it.

A replica whose node was removed can start on the copy of one that is scaled away. If that one
returned to its node, both would write there. So from the moment when the taker gets the node, the
former owner has a mark in `Node.used`, until it runs again. It may neither use the copy nor leave
it until the hand-over (controlplane.reconcilers.copies). A taker always has the lower number.
"""

from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from controlplane.state import colocation, homes, indexes, last_uses
from controlplane.state.commands import Answer, Applied
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_tasks import has_completed_work, last_placed
from controlplane.state.last_uses import OF, Data
from controlplane.state.own_commands import HandOverCopy
from controlplane.state.records import TAKEN, Use
from controlplane.state.rows import RemovedNode
from controlplane.state.tables import Node, Replica, Service, State, Task
from orb.ids import Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired, TaskState

_OF_VOLUME: Final = f" copy{TAKEN}"


def node_of(state: State, key: ReplicaKey) -> NodeName | None:
    """The node where another replica has taken the copy of this one."""
    if not state.taken_on:
        return None
    return next(filter(None, (last_uses.node_with(state, one) for one in _marks(state, key))), None)


def is_marked(state: State, key: ReplicaKey, away: Container[str]) -> bool:
    """Whether it has a mark, also in the records *away* of the nodes that were removed since."""
    return any(one in state.used_on or one in away for one in _marks(state, key))


def claim(state: State, task: Task) -> None:
    """Mark the replicas whose copy a task gets on its node, or will get at its home."""
    if not (state.removed_nodes or state.taken_on) or state.rules < last_uses.LAST_USES_RULES:
        return
    key = task.replica
    service, node = state.services.get(key.owner), task.node or homes.data_home(state, key)
    if service is None or service.spec.is_global or node is None or node not in state.nodes:
        return
    for data in last_uses.named(key, state.spec_of(task)):
        others = () if data.key in state.used_on else _users(state.nodes[node], key, data)
        owners = _former_owners(state, key, data, others[0]) if len(others) == 1 else ()
        if owners and _has_lost_own_copy(state, key, data):  # the slow test
            marks = (*map(_mark, owners), _mark_of_volume(data, others[0]))
            last_uses.record(state, node, [Use(key=one) for one in marks])


def note(state: State, task: Task) -> None:
    """End the mark of a task that has started. Call it before its uses are recorded."""
    if task.state is TaskState.RUNNING or task.exit_code is not None:
        claim(state, task)  # the owner may still have run when the task was placed
        if task.desired is Desired.RUN and (node := node_of(state, task.replica)):
            if node == task.node:
                _end_claims(state, task)
            last_uses.drop(state, _marks(state, task.replica))


def _end_claims(state: State, owner: Task) -> None:
    """Free the lost replicas that have never got to the copy to which its owner has returned."""
    service = state.services.get(owner.replica.owner)
    for one in state.replicas_in(service.key) if service and not service.spec.is_global else ():
        volumes = [*last_uses.named(one.key, state.spec_of(owner))]
        is_new = last_placed(state, one.key) is None and one.home == owner.node
        is_new = is_new and last_uses.node_of(state, one.key, state.spec_of(owner)) is None
        if is_new and any(_has_lost_own_copy(state, one.key, data) for data in volumes):
            indexes.put_replica(state, replace(one, home=None, home_since=TaskId(0)))


def current(used: Sequence[Use]) -> Sequence[Use]:
    """The records of a node without the uses of former owners: they do not share their copies."""
    marked = {use.key.removesuffix(_OF_VOLUME) for use in used if use.key.endswith(_OF_VOLUME)}
    if not marked:
        return used
    keys = {use.key for use in used}

    def is_former(use: Use) -> bool:
        word, space, rest = use.key.partition(" ")
        volume, _, number = word.rpartition("/")
        lower = range(1, int(number)) if word in marked else ()
        return any(f"{volume}/{one}{space}{rest}" in keys for one in lower)

    return [use for use in used if not is_former(use)]


def taker(state: State, key: ReplicaKey, data: Data, node: NodeName) -> int | None:
    """The number of the replica that has the copy of a marked one, or is about to start on it."""
    coming = (one.key.number for one in state.replicas_in(key.owner) if _comes(state, one, node))
    found = (*numbers(state.nodes[node].used, data), *coming)
    return min((number for number in found if number < key.number), default=None)


def _comes(state: State, replica: Replica, node: NodeName) -> bool:
    """A sidecar does not get to its home while the container that it joins is elsewhere."""
    keys = (replica.key, *colocation.all_leaders(state, replica.key))
    nodes = {one.node for key in keys for one in state.tasks_in(key) if one.node and not one.ended}
    return node in nodes if nodes else node == replica.home


def numbers(used: Iterable[Use], data: Data) -> tuple[int, ...]:
    """The numbers of the replicas that have the volume of *data* in these records."""
    parts = (use.key.partition(" ") for use in used)
    words = (word.rpartition("/") for word, _, rest in parts if rest == data.key.partition(" ")[2])
    return tuple(int(n) for volume, _, n in words if volume == data.reported and n.isdecimal())


def _users(node: Node | RemovedNode, key: ReplicaKey, data: Data) -> tuple[int, ...]:
    """Like `numbers`. A global service records no uses, only its number."""
    found = numbers(current(node.used), data)
    former = None if found else last_uses.former_number(node, key.owner)
    return (former,) if former else found


def _has_lost_own_copy(state: State, key: ReplicaKey, data: Data) -> bool:
    lost = state.removed_nodes.values()
    was_alone = any(_users(node, key, data) == (key.number,) for node in lost)
    return was_alone or is_marked(state, key, {use.key for node in lost for use in node.used})


def _former_owners(state: State, taker: ReplicaKey, data: Data, number: int) -> list[ReplicaKey]:
    """The replicas with that number and the volume, if all are scaled away and must not share."""
    users = [one for one in _services(state, taker) if data.name in one.spec.task.local_volumes]
    keys = [ReplicaKey(*one.key, number) for one in users]
    unit = (state.services[one.owner] for one in (taker, *colocation.group(state, taker)))
    may_share = any(one.spec.task.placement.max_replicas_per_node > 1 for one in unit)
    is_wanted = any(one.spec.is_global or one.spec.replicas >= number for one in users)
    return [] if may_share or is_wanted or any(_is_placed(state, one) for one in keys) else keys


def is_due(state: State, task: Task, since: Millis) -> bool:
    """Whether `hand_over` would change something."""
    return any(_changes(state, task, number, since) for number in _marked(state, task))


def hand_over(state: State, command: HandOverCopy) -> Answer:
    """Forget that marked replicas have had the volumes of a task. They then start like new ones,
    unless other data ties them to the node."""
    task, count = state.tasks.get(command.task), 0
    if task is None:
        return Applied(changed=False)
    for number in _marked(state, task):
        if changes := _changes(state, task, number, command.ready_since):
            node, freed = changes
            indexes.put_node(state, node)
            for replica in freed:
                indexes.put_replica(state, replace(replica, home=None, home_since=TaskId(0)))
            count += 1
    return Applied(number=count, changed=count > 0)


def _changes(
    state: State, task: Task, number: int, since: Millis
) -> tuple[Node, list[Replica]] | None:
    """The node without the records of the former owners with that number, and those of them that
    lose their homes; None if all stays."""
    keys = [ReplicaKey(*one.key, number) for one in _services(state, task.replica)]
    keys = [one for one in keys if node_of(state, one) == task.node]
    if task.node is None or any(_is_placed(state, one) for one in keys):
        return None
    specs = [state.spec_of(one) for one in _proven(state, task, since)]
    former = ReplicaKey(*task.replica.owner, number)
    taken = [data for spec in specs for data in last_uses.named(former, spec)]
    if not taken:
        return None
    left = {f"{data.reported}/{number}" for data in taken}
    left.update(one for spec in specs for one in homes.named_data(spec, number))
    there, uses = state.nodes[task.node], {data.key for data in taken}
    used = tuple(use for use in there.used if use.key.partition(OF)[0] not in uses)
    node = replace(there, used=used, left=tuple(one for one in there.left if one not in left))
    free = (state.replicas.get(one) for one in keys if _has_only(state.services[one.owner], taken))
    freed = [one for one in free if one and one.home == task.node]
    return (node, freed) if freed or node != there else None


def _proven(state: State, task: Task, since: Millis) -> list[Task]:
    """The task and the last ones that share its copy, if all have been ready or complete *since*
    then. One that has never had a node does not count: it may wait for the former owner."""
    sharers = (
        last_placed(state, one)
        for one in colocation.sharing(state, task.replica)
        if not (state.services[one.owner].spec.is_job or is_outgoing(state, one.owner))
        if one.number == task.replica.number
    )
    tasks = [task, *(one for one in sharers if one and one.node == task.node)]
    are_good = all(
        (one.wanted and one.ready_since is not None and one.ready_since <= since)
        or (has_completed_work(state.services[one.replica.owner].spec, one) and one.since <= since)
        for one in tasks
    )
    return tasks if are_good else []


def _has_only(service: Service, taken: Iterable[Data]) -> bool:
    """Whether no other volume of the service has data on a node."""
    return not service.keeps and {*service.spec.task.local_volumes} <= {one.name for one in taken}


def _marked(state: State, task: Task) -> list[int]:
    """The numbers of the replicas whose copy a task has taken."""
    key, service = task.replica, state.services.get(task.replica.owner)
    if not (task.node and service) or service.spec.is_global or service.spec.is_job:
        return []
    marks = state.taken_on.get(task.node, {})
    found = sorted({int(one.partition(" ")[0].rpartition("/")[2]) for one in marks})
    higher = (ReplicaKey(*key.owner, number) for number in found if number > key.number)
    return [one.number for one in higher if node_of(state, one) == task.node]


def _marks(state: State, key: ReplicaKey) -> list[str]:
    """Those of its volumes outlast a rename. Its own one outlasts the start of another service."""
    service = state.services.get(key.owner)
    volumes = last_uses.named(key, service.spec.task) if service else ()
    return [_mark(key), *(_mark_of_volume(data, key.number) for data in volumes)]


def _mark(key: ReplicaKey) -> str:
    return f"{'.'.join(key.owner)}/{key.number}{TAKEN}"


def _mark_of_volume(data: Data, number: int) -> str:
    return f"{data.reported}/{number}{_OF_VOLUME}"


def _services(state: State, key: ReplicaKey) -> Iterator[Service]:
    app = key.owner.owner
    return (state.services[ServiceKey(*app, name)] for name in state.services_of_app[app])


def _is_placed(state: State, key: ReplicaKey) -> bool:
    return any(task.node and not task.ended for task in state.tasks_in(key))
