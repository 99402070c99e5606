"""Whether nodes have room for a task, as the checks work it out for themselves."""

from collections.abc import Iterable, Iterator
from math import inf

from controlplane.state import colocation, homes
from controlplane.state.former_revisions import retained_revision
from controlplane.state.left_data import creates_named_volume
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, Replica, Service, State, Task
from orb.data_folders import runs_database
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import NodeStatus
from orb.resources import Resources
from orb.spec import PublishMode, TaskSpec
from tests.simulation.named_volumes import explicit_names, names_had_on, nodes_with_named_data
from tests.simulation.sharers import has_no_room_beside_closed_sharer, has_no_room_with_its_sharers


def fits_nowhere(state: State, service: Service, task: Task) -> bool:
    """Whether no node fits the successor of a task, so that the old one stays. Its data may be on a
    node that its new constraints exclude, that has too many of its replicas or too little room, or
    where another task uses its port. The same applies to the data of the tasks that join it, and of
    those that it joins."""
    placement, suitability = service.spec.task.placement, Suitability(state.nodes)
    home, most = home_of(state, task, service.spec.task), placement.max_replicas_per_node
    there = [each for each in state.replicas_in(service.key) if each.home == home]
    bound = {home, *_homes_of_joined(state, task.replica)} - {None}
    if home is not None and _joins_what_stays_elsewhere(state, task.replica, home):
        return True
    if home is not None and most and len(there) > most:
        return True
    obstacles = (has_data_elsewhere, _returns_to_copy_apart, _follows_stopped_replica)
    if home is not None and any(each(state, service, task, home) for each in obstacles):
        return True
    if most and len(state.replicas_in(service.key)) > most * _nodes_of_shared_data(state, service):
        return True
    if home is None and (
        _gets_data_on_unfit_node(state, service, task)
        or _has_no_node_with_its_sharers(state, task.replica)
        or has_no_room_with_its_sharers(state, task.replica)
        or has_no_room_beside_closed_sharer(state, task)
        or (most and _joins_full_node(state, service.spec.task, task))
    ):
        return True
    shared = set() if home else _homes_of_sharers(state, task.replica)
    return not any(
        bound <= {node.name}
        and (not shared or node.name in shared)
        and node.schedulable
        and suitability.suits(placement, node.name)
        and has_place(state, service.spec.task, task, node, task.replica)
        and _has_room(state, service.spec.task, task.replica, node)
        for node in state.nodes.values()
    )


def _joins_full_node(state: State, spec: TaskSpec, task: Task) -> bool:
    joined = (one for key in colocation.leaders(state, task.replica) for one in state.tasks_in(key))
    nodes = (state.nodes[one.node] for one in joined if one.wanted and one.node)
    return any(not has_place(state, spec, task, node, task.replica) for node in nodes)


def _gets_data_on_unfit_node(state: State, service: Service, task: Task) -> bool:
    """Whether the successor gets a volume with an explicit name that the replica of another app
    with the same number has had at its home or left on a node, which suits the successor but does
    not answer, has no room or place for it, or is not the node with the data of its sidecars."""
    new = explicit_names(service.spec.task) - explicit_names(state.spec_of(task))
    return bool(new) and any(
        (
            node.status is not NodeStatus.READY
            or not {*_homes_of_joined(state, task.replica)} <= {None, node.name}
            or not _has_room(state, service.spec.task, task.replica, node)
            or not has_place(state, service.spec.task, task, node, task.replica)
        )
        and Suitability(state.nodes).suits(service.spec.task.placement, node.name)
        for node in nodes_with_named_data(state, task.replica, new)
    )


def _has_no_node_with_its_sharers(state: State, key: ReplicaKey) -> bool:
    """Whether no node takes the successor together with the sharers that are due with it: one of
    them waits or has waited in vain, and its service or that of the successor allows fewer on a
    node; or one gets a copy of the volume at its home, while an updated one has another copy on a
    second node."""
    sharers = [one for one in colocation.sharing(state, key) if one in state.replicas]
    tasks = [task for one in sharers for task in state.tasks_in(one) if task.wanted]
    volumes = {*state.services[key.owner].spec.task.local_volumes}

    def has_it(task: Task) -> bool:
        is_ours = task.replica.owner.owner == key.owner.owner
        return is_ours and not volumes.isdisjoint(state.spec_of(task).local_volumes)

    def are_too_many(owner: ServiceKey) -> bool:
        most = state.services[owner].spec.task.placement.max_replicas_per_node
        return 0 < most < sum(one.owner == owner for one in (key, *sharers))

    for one in (key, *sharers):
        if _has_waited_in_vain(state, one) and any(are_too_many(k.owner) for k in (one, key)):
            return True
    new = (one for one in tasks if one.revision == state.services[one.replica.owner].revision)
    used = {one.node for one in new if one.node and has_it(one)}
    for task in tasks:
        service, home = state.services[task.replica.owner], state.replicas[task.replica].home
        if task.node is None and (are_too_many(service.key) or are_too_many(key.owner)):
            return True
        is_due = task.revision != service.revision and service.is_open
        if is_due and home and used and home not in used and any(map(has_it, state.tasks_at(home))):
            return True
    return False


def _has_waited_in_vain(state: State, key: ReplicaKey) -> bool:
    """Whether its only tasks of the newest revision were given up without a node."""
    new = [one for one in state.tasks_in(key) if one.revision == state.services[key.owner].revision]
    return bool(new) and not any(one.wanted or one.node for one in new)


def nodes_with_its_data(state: State, key: ReplicaKey) -> set[NodeName]:
    """Where a replica without a home finds data: it has left a volume there before it was deleted,
    or it waits for a node, and another app has had a volume with its explicit name there. That
    node must suit its sharers too, and all of them must have the volume if it is external."""
    spec, suitability = state.services[key.owner].spec.task, Suitability(state.nodes)
    if key not in state.replicas:
        data = {f"{key.environment}.{key.app}.{one}/{key.number}" for one in spec.local_volumes}
        return {node.name for node in state.nodes.values() if data.intersection(node.left)}
    waits = any(task.wanted and task.node is None for task in state.tasks_in(key))
    names = explicit_names(spec) if waits and state.rules >= homes.OTHER_APPS_RULES else set()
    specs = [state.services[one.owner].spec.task for one in (key, *colocation.sharing(state, key))]
    if not creates_named_volume(spec) and any(names - explicit_names(one) for one in specs):
        return set()
    return {
        node.name
        for other in (state.replicas.values() if names else ())
        if other.key.owner.owner != key.owner.owner and other.key.number == key.number
        if other.home is not None and (node := state.nodes.get(other.home)) is not None
        if names & names_had_on(state, other.key, node)
        if all(suitability.suits(one.placement, node.name) for one in specs)
    }


def has_data_elsewhere(state: State, service: Service, task: Task, home: NodeName) -> bool:
    """Whether the successor, or a task without a node, gets a volume whose data is only on other
    nodes than its home, or that it shares with a service that must run on others."""
    owner, number = service.key.owner, task.replica.number
    has = () if task.node is None else state.spec_of(task).local_volumes
    others = {one.owner: None for one in colocation.sharing(state, task.replica)}
    others.pop(service.key, None)
    if len(service.spec.task.local_volumes) < 2 and not others and not service.keeps:
        return False
    for volume in {*service.spec.task.local_volumes}.difference(has):
        data = {f"{owner.environment}.{owner.app}.{volume}/{number}"}
        mounts = (one for one in service.spec.task.container.mounts if one.source == volume)
        data |= {f"name:{one.own_name}/{number}" for one in mounts if one.own_name}  # of any app
        left = {name for name, node in state.nodes.items() if not data.isdisjoint(node.left)}
        users = [one for one in others if volume in state.services[one].spec.task.local_volumes]
        bound = [{each.home for each in state.replicas_in(one)} - {None} for one in users]
        found = [left] if left else [*bound, _where_used(state, task.replica, volume)]
        if any(nodes and home not in nodes for nodes in found):
            return True
        if _sharer_has_it_elsewhere(state, task.replica, volume, home):
            return True
        if _stopped_service_has_it_elsewhere(state, service, volume, home):
            return True
        if _former_task_made_it_elsewhere(state, task.replica, volume, home):
            return True
    return False


def _former_task_made_it_elsewhere(
    state: State, key: ReplicaKey, volume: str, home: NodeName
) -> bool:
    """Whether *home* lacks the volume, and a task with the replica's number has created it on
    another node. `Node.left` lacks it if the task started after a release took the volume away, and
    only `Node.used` has it once that task is forgotten."""
    app, name = key.owner.owner, f"{key.environment}.{key.app}.{volume}"
    nodes = {node.name for node in state.nodes.values() if name in node.facts.volumes}
    if home in nodes:
        return False
    uses = (use.key for node in nodes for use in state.nodes[node].used)
    return f"{name}/{key.number}" in uses or any(
        task.ended and task.node in nodes and volume in state.spec_of(task).local_volumes
        for service in state.services_of_app[app]
        for task in state.tasks_in(ReplicaKey(*app, service, key.number))
    )


def _returns_to_copy_apart(state: State, service: Service, task: Task, home: NodeName) -> bool:
    """Whether the successor gets a volume back that it has left at *home*, and must share it with a
    replica of another service that runs with its own copy on another node."""
    key = task.replica
    back = {*service.spec.task.local_volumes}.difference(state.spec_of(task).local_volumes)
    left = state.nodes[home].left if home in state.nodes else ()
    back = {one for one in back if f"{key.environment}.{key.app}.{one}/{key.number}" in left}
    return any(
        other.wanted and other.node not in {None, home}
        for sharer in colocation.sharing(state, key)
        if sharer.owner != service.key
        for other in state.tasks_in(sharer)
        if back.intersection(state.spec_of(other).local_volumes)
    )


def _stopped_service_has_it_elsewhere(
    state: State, service: Service, volume: str, home: NodeName
) -> bool:
    """Whether *home* lacks the volume, and a service that is scaled to zero has its data on another
    node. Its replicas no longer count as sharing it."""
    app = service.key.owner
    name = f"{app.environment}.{app.app}.{volume}"
    others = (state.services[ServiceKey(*app, one)] for one in state.services_of_app[app])
    lacks = home in state.nodes and name not in state.nodes[home].facts.volumes
    return lacks and any(
        replica.home in state.nodes and name in state.nodes[replica.home].facts.volumes
        for other in others
        if other.key != service.key and not other.spec.is_global and not other.spec.replicas
        if volume in other.spec.task.local_volumes
        for replica in state.replicas_in(other.key)
    )


def _follows_stopped_replica(state: State, service: Service, task: Task, home: NodeName) -> bool:
    """Whether the successor gets a volume of a service that is scaled to zero, whose replica with
    the same number has only its other data at *home*."""
    new = {*service.spec.task.local_volumes}.difference(state.spec_of(task).local_volumes)
    return any(
        state.replicas[other].home == home and len(volumes) > 1
        for other in colocation.scaled_down(state, task.replica)
        for volumes in [state.services[other.owner].spec.task.local_volumes]
        for volume in new.intersection(volumes)
        if _stopped_service_has_it_elsewhere(state, service, volume, home)
    )


def _sharer_has_it_elsewhere(state: State, key: ReplicaKey, volume: str, home: NodeName) -> bool:
    """Whether *home* lacks the volume, and a replica that must share it there has its data on
    another node. A task that was lost before it started counts as having left data, too."""
    name = f"{key.environment}.{key.app}.{volume}"
    nodes = [node for node in state.nodes.values() if name in node.facts.volumes]
    return all(node.name != home for node in nodes) and any(
        f"{name}/{other.number}" in node.left
        for other in colocation.sharing(state, key)
        if other in state.replicas and state.replicas[other].home == home
        if volume in state.services[other.owner].spec.task.local_volumes
        for node in nodes
    )


def returns_to_data_on(state: State, service: Service, task: Task, name: NodeName) -> bool:
    """Whether the successor of the task would be of the last good version, because the newest one
    is not open, and has left a volume on that node."""
    good = None if service.is_open else retained_revision(state, service)
    if good is None or good == task.revision:
        return False
    key, volumes = task.replica, state.specs[service.key, good].local_volumes
    data = (f"{key.environment}.{key.app}.{volume}/{key.number}" for volume in volumes)
    return any(one in state.nodes[name].left for one in data)


def _where_used(state: State, key: ReplicaKey, volume: str) -> set[NodeName | None]:
    """The nodes where the replicas that must be with this one have used the volume."""
    tasks = (task for other in colocation.sharing(state, key) for task in state.tasks_in(other))
    return {task.node for task in tasks if volume in state.spec_of(task).local_volumes} - {None}


def _nodes_of_shared_data(state: State, service: Service) -> float:
    """The number of nodes with volumes that it shares; no limit if it shares none."""
    shared: dict[ServiceKey, None] = {
        other.owner: None
        for replica in state.replicas_in(service.key)
        for other in colocation.sharing(state, replica.key)
        if other.owner != service.key
    }
    counts = [len({one.home for one in state.replicas_in(key)} - {None}) for key in shared]
    return min(filter(None, counts), default=inf)


def _homes_of_sharers(state: State, key: ReplicaKey) -> set[NodeName | None]:
    """The nodes with the data that a replica without any of its own will share."""
    others = filter(None, map(state.replicas.get, colocation.sharing(state, key)))
    return {_node_of_sharer(state, one) for one in others if one.key.owner != key.owner} - {None}


def _node_of_sharer(state: State, replica: Replica) -> NodeName | None:
    """Its home; if its new constraints exclude that, the node where its old task stays."""
    placement = state.services[replica.key.owner].spec.task.placement
    if replica.home not in state.nodes or Suitability(state.nodes).suits(placement, replica.home):
        return replica.home
    running = (task.node for task in state.tasks_in(replica.key) if task.wanted and task.node)
    return next(running, replica.home)


def _homes_of_joined(state: State, key: ReplicaKey) -> Iterator[NodeName | None]:
    for other in (*colocation.followers(state, key), *colocation.leaders(state, key)):
        service = state.services.get(other.owner)
        if service is not None and service.is_stateful and other in state.replicas:
            yield state.replicas[other].home
    for other in colocation.leaders(state, key):
        if other in state.replicas and runs_database(state.services[other.owner].spec.task):
            yield state.replicas[other].bound


def _joins_what_stays_elsewhere(state: State, key: ReplicaKey, home: NodeName) -> bool:
    """Whether its new data is shared with a replica of another service at *home*, while the
    container that it joins runs on another node and has no update ahead that would move it."""
    sharers = (state.replicas.get(one) for one in colocation.sharing(state, key))
    is_shared = any(one and one.key.owner != key.owner and one.home == home for one in sharers)
    leaders = (state.tasks_in(one) for one in colocation.leaders(state, key))
    joined = [task for tasks in leaders for task in tasks if task.wanted]
    return (is_shared and bool(joined)) and all(
        task.node not in {None, home}
        and task.revision == state.services[task.replica.owner].revision
        for task in joined
    )


def _has_room(state: State, spec: TaskSpec, replica: ReplicaKey, node: Node) -> bool:
    """Whether the node has enough resources once the tasks of *replica* have stopped."""
    others = (task for task in state.tasks_at(node.name) if task.replica != replica)
    held = sum((state.spec_of(task).reservations for task in others), Resources())
    return spec.reservations.fits(node.facts.capacity - held)


def has_place(
    state: State, spec: TaskSpec, task: Task, node: Node, gone: ReplicaKey | None = None
) -> bool:
    """Whether the node's limit of replicas and its ports allow the task once *gone* has stopped."""
    others = [each for each in state.tasks_at(node.name) if each.replica != gone]
    most = spec.placement.max_replicas_per_node
    if most and replicas_in_service(others, task) >= most:
        return False
    ports = [port.published for port in spec.ports if port.mode is PublishMode.HOST]
    taken = [port.published for each in others for port in state.spec_of(each).ports]
    return not any(port in taken for port in ports)


def home_of(state: State, task: Task, spec: TaskSpec) -> NodeName | None:
    """The only possible node of a task: the one with its data, or that of a global service."""
    if state.rules < homes.LOCAL_DATA_RULES:  # it stays a home when the volumes go
        return state.replicas[task.replica].home
    service = state.services.get(task.replica.owner)
    is_own = spec == state.spec_of(task)
    if service is not None and is_own and homes.has_other_data(state, service, task):
        return homes.home_of(state, task)
    if is_own and (former := _node_of_old_folders(state, task)) is not None:
        return former
    is_global = service is not None and service.spec.is_global
    is_tied = spec.local_volumes or (service is not None and service.keeps)
    return state.replicas[task.replica].home if is_global or is_tied else None


def _node_of_old_folders(state: State, task: Task) -> NodeName | None:
    """The node with the unnamed volumes of an older task, if the newest version has none."""
    key, service = task.replica, state.services.get(task.replica.owner)
    if service is None or service.keeps or task.revision == service.revision:
        return None
    mounts = (one for one in state.spec_of(task).container.mounts if not one.source)
    data = {f"{'.'.join(key.owner)}/{key.number} {one.target}" for one in mounts}
    return next((name for name, node in state.nodes.items() if data.intersection(node.left)), None)


def replicas_in_service(tasks: Iterable[Task], task: Task) -> int:
    """The number of replicas of its service that have a wanted task among these."""
    return len({t.replica for t in tasks if t.wanted and t.replica.owner == task.replica.owner})
