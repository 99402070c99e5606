"""Lets a replica wait if its volumes have their data on different nodes, as after the merger of two
services: it would start with an empty volume."""

from collections.abc import Collection, Iterator
from itertools import chain

from controlplane.scheduler import older_copies
from controlplane.state import colocation, last_uses, own_copies, taken_over
from controlplane.state.other_apps import OtherApps
from controlplane.state.tables import State, Task
from orb.ids import NodeName, ReplicaKey
from orb.lifecycle import NodeStatus
from orb.spec import Mount, TaskSpec


def why_it_waits(state: State, task: Task, home: NodeName | None, others: OtherApps) -> str:
    """Which volume would be empty at *home*, where the data of the others lies, and what helps;
    empty if there is none. Volumes that the replica has used there do not count, nor those that it
    shares with others there."""
    service, spec = state.services[task.replica.owner], state.spec_of(task)
    if home is None or service.spec.is_global:
        return ""
    for data, node in chain(
        last_uses.missing_at(state, task.replica, spec, home),
        taken_over.shared_elsewhere(state, task.replica, spec, home),
        taken_over.of_others(state, task.replica, spec, home),
        _missing_for_sharers(state, task, home),
    ):
        remedy = remedy_for_data(state, task.replica, spec, data, node)
        return _would_be_empty(data.words, home, node, remedy)
    for data, node in own_copies.left_behind(state, task.replica, spec, home):
        remedy = another_key(data.name)
        return f"its own copy of {data.words} is on {node}, not on {home}. Use {remedy}"
    for mount, node in others.missing_at(task.replica, spec, home):
        return _would_be_empty(f"volume {mount.source}", home, node, remedy_for(mount))
    why = _why_left_data_is_missing(state, task, home) if state.left_on else ""
    return why or older_copies.why_it_waits(state, task.replica, spec, home)


def _why_left_data_is_missing(state: State, task: Task, home: NodeName) -> str:
    """The same for the volumes that deleted replicas of its app have left."""
    service, spec = state.services[task.replica.owner], state.spec_of(task)
    is_shared = bool(colocation.sharing(state, task.replica))  # its home may be that of others
    if len(spec.local_volumes) + len(service.keeps) < 2 and not is_shared:
        return ""
    before = (state.spec_of(one) for one in state.tasks_in(task.replica) if one.node == home)
    used = {volume for spec in before for volume in _on_one_node(spec)}
    used.update(own_copies.volumes_at(state, task.replica, spec, home))
    for volume in _on_one_node(spec):
        nodes = [] if volume in used else list(_nodes_with(state, task, volume))
        if nodes and home not in nodes and not _is_shared_at(state, task, volume, home, nodes):
            return _would_be_empty(f"volume {volume}", home, nodes[0], another_key(volume))
    return ""


def another_key(volume: str) -> str:
    """What to use if the data of a volume is on another node."""
    return f"another key for {volume}, which is then empty, and copy the data into it"


def remedy_for_data(
    state: State, key: ReplicaKey, spec: TaskSpec, data: last_uses.Data, node: NodeName
) -> str:
    """The same for *data* of a replica on *node*. An anonymous volume has no key: the others must
    give way to it, or a named one must replace it."""
    if data.reported:
        return another_key(data.name)
    others = last_uses.unnamed_apart(state, key, spec, node)
    if spec.local_volumes and not others:
        return another_key("its named volume")
    either = f" or at {others[0]}" if len(others) == 1 and not spec.local_volumes else ""
    return (
        f"a new named volume at {data.name}{either}, which is then empty, and copy the data into it"
    )


def remedy_for(mount: Mount) -> str:
    """The same for a mount. With a `name`, it is the same volume under any key."""
    if not mount.own_name:
        return another_key(mount.source)
    return f"another `name` for {mount.source}, which is then empty, and copy the data into it"


def _missing_for_sharers(
    state: State, task: Task, home: NodeName
) -> Iterator[tuple[last_uses.Data, NodeName]]:
    """The volumes that the task would create at *home*, while a replica that shares them and must
    run there too has their data on another node. That one would then take the empty volume."""
    key, ties = task.replica, state.ties.get(task.replica.owner.owner)
    if ties is None or key.service not in ties.shares:
        return
    volumes = last_uses.named(key, state.spec_of(task))
    new = {data.reported for data in volumes if not last_uses.has_copy(state, key, data, home)}
    for other in colocation.sharing(state, key) if new else ():
        if other in state.replicas and state.replicas[other].home == home:
            spec = state.services[other.owner].spec.task
            missing = last_uses.missing_at(state, other, spec, home)
            yield from ((data, node) for data, node in missing if data.reported in new)


def _would_be_empty(volume: str, home: NodeName, node: NodeName, remedy: str) -> str:
    return f"its {volume} would be empty on {home}: that data is on {node}. Use {remedy}"


def _is_shared_at(
    state: State, task: Task, volume: str, home: NodeName, left_on: Collection[NodeName]
) -> bool:
    """Whether the volume has data at *home* that the replica shares: that of another one of its
    service, or of a service with which it shares the volume, unless that also uses it where it was
    left. What was left there is older, or was that of another replica with the same number."""
    key = task.replica
    beside = (one for one in state.tasks_at(home) if one.replica.owner == key.owner)
    if any(volume in _on_one_node(state.spec_of(one)) for one in beside):
        return True
    users = [
        one
        for other in (*colocation.sharing(state, key), *colocation.scaled_down(state, key))
        if volume in _on_one_node(state.services[other.owner].spec.task)
        for one in state.tasks_in(other)
        if one.node is not None and volume in _on_one_node(state.spec_of(one))
    ]
    is_there = any(one.node == home for one in users)
    return is_there and not any(one.wanted and one.node in left_on for one in users)


def _on_one_node(spec: TaskSpec) -> list[str]:
    """The volumes that exist on one node only. An external one may be on each, with equal data."""
    mounts = (mount for mount in spec.container.mounts if mount.is_local)
    return [one.source for one in mounts if not (one.volume and one.volume.external)]


def _nodes_with(state: State, task: Task, volume: str) -> Iterator[NodeName]:
    """The nodes where a replica of that number has left the volume, if it still exists there."""
    owner = task.replica.owner
    name = f"{owner.environment}.{owner.app}.{volume}"
    for each in sorted(state.left_on.get(f"{name}/{task.replica.number}", ())):
        node = state.nodes[each]
        if node.status is not NodeStatus.READY or name in node.facts.volumes:
            yield each
