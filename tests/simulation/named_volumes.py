"""Where the data of volumes with explicit names is, as the checks work it out for themselves."""

from controlplane.state import bound_paths
from controlplane.state.tables import Node, State, Task
from orb.ids import ReplicaKey
from orb.spec import TaskSpec


def nodes_with_named_data(state: State, key: ReplicaKey, names: set[str]) -> list[Node]:
    """The homes where replicas of other apps with that number have had one of these volumes. If
    there is none, the only node where a removed replica has left one."""
    homes = [
        node
        for other in state.replicas.values()
        if other.key.owner.owner != key.owner.owner and other.key.number == key.number
        if other.home is not None and (node := state.nodes.get(other.home)) is not None
        if names & names_had_on(state, other.key, node)
    ]
    data = {f"name:{name}/{key.number}" for name in names}
    left = [node for node in state.nodes.values() if not data.isdisjoint(node.left)]
    return homes or (left if len(left) == 1 else [])


def names_had_on(state: State, key: ReplicaKey, node: Node) -> set[str]:
    """The explicit names of the volumes that the replica has had on the node, also before its app
    was deleted and applied again."""
    declared = explicit_names(state.services[key.owner].spec.task)
    left = {name for name in declared if f"name:{name}/{key.number}" in node.left}
    there = (state.spec_of(task) for task in state.tasks_in(key) if task.node == node.name)
    return left.union(*map(explicit_names, there))


def explicit_names(spec: TaskSpec) -> set[str]:
    """The local volumes that have the same name in all apps."""
    return {one.own_name for one in spec.container.mounts if one.is_local and one.own_name}


def waits_for_own_volume(state: State, task: Task, node: Node) -> bool:
    """Whether a new replica must not get the node, because another one has its copy of a volume
    there: a node takes only one of them, or its own copy was on a removed node."""
    key, spec = task.replica, state.spec_of(task)
    if state.replicas[key].home or any(one.served_since for one in state.tasks_in(key)):
        return False
    names = {f"{key.environment}.{key.app}.{one}" for one in spec.local_volumes}
    lost = {use.key.partition(" ")[0] for one in state.removed_nodes.values() for use in one.used}
    most = spec.placement.max_replicas_per_node
    is_single = most == 1 or bound_paths.host_ports(spec)
    if most > 1 or (is_single and state.services[key.owner].spec.is_job):
        return False
    if not is_single and not any(f"{name}/{key.number}" in lost for name in names):
        return False
    is_home = any(one.home == node.name for one in state.replicas_in(key.owner))
    used = {use.key.partition("/")[0] for use in node.used}
    return any(is_home or name in used for name in names.intersection(node.facts.volumes))
