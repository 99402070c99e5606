"""Finds the node where the data of replicas that must be together is, or will be created."""

from collections.abc import Iterator
from itertools import chain

from controlplane.state import bound_paths, colocation, homes, last_uses
from controlplane.state.former_folders import contents_of, covered
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.left_data import folders_left, node_with_external, unnamed_left
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State, Task
from orb.colocation import joined_by
from orb.ids import NodeName, ReplicaKey
from orb.lifecycle import Availability, NodeStatus
from orb.spec import MountKind


def data_node(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the data of a replica, or where its task will create it."""
    service, replica = state.services.get(key.owner), state.replicas.get(key)
    if service is None or replica is None or not homes.has_local_data(state, service):
        return None
    users = (t.node for t in state.tasks_in(key) if not t.ended and has_its_data(state, t))
    return homes.data_home(state, key) or next((node for node in users if node is not None), None)


def kept_sidecars(state: State, key: ReplicaKey) -> Iterator[ReplicaKey]:
    """Its sidecars that have served with their data on a node that answers. A release may tie it to
    data elsewhere too: that release fails, and these must not go down for it."""
    for one in colocation.all_followers(state, [key]):
        home = homes.data_home(state, one)
        node = None if home is None else state.nodes.get(home)
        if node is None or node.status is not NodeStatus.READY or is_outgoing(state, one.owner):
            continue
        served = (t for t in state.tasks_in(one) if t.node == home and t.served_since is not None)
        if any(each.replica == key for task in served for each in _joined(state, task)):
            yield one


def _joined(state: State, task: Task) -> list[Task]:
    """The tasks whose containers it has joined, directly or not."""
    found = [task]
    for one in found:  # it grows
        found += [state.tasks[each] for each in one.beside if each in state.tasks]
    return found[1:]


def node_of_old_sidecars(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with data that its sidecars lose with their update. They may have to wait for that
    of the replica, and cannot run elsewhere until then."""
    for one in colocation.all_followers(state, [key]):
        last = next((task for task in reversed(state.tasks_in(one)) if task.node), None)
        if last is None or one not in state.replicas or last.node not in state.nodes:
            continue
        is_old = last.revision != state.services[one.owner].revision
        if is_old and homes.home_of(state, last) == last.node:
            return last.node
    return None


def folder_of_sidecars(state: State, key: ReplicaKey) -> NodeName | None:
    """The one node where its sidecars had bound paths of their own, if all can run there.
    A sidecar cannot search for them: it goes where the replica is. Those with other numbers may
    have theirs where a removed replica was."""
    sidecars = colocation.all_followers(state, [key])
    had = {one: _folder_of(state, one) for one in sidecars if one.number == key.number}
    names = {name for name in had.values() if name is not None}
    keys = [one for one in sidecars if one in state.replicas or had.get(one)]
    node = state.nodes.get(names.pop()) if len(names) == 1 else None
    if node is None or not node.schedulable:
        return None
    specs, nodes = (
        (state.services[one.owner].spec for one in (key, *keys)),
        Suitability(state.nodes),
    )
    if not all(nodes.suits(spec.task.placement, node.name) for spec in specs):
        return None
    own = bound_paths.own_node(state, key, state.services[key.owner].spec.task)
    return node.name if own in {None, node.name} else None


def _folder_of(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the bound paths of a sidecar, also from before `down` or scaling removed it."""
    one = state.replicas.get(key)
    if is_outgoing(state, key.owner) or not _binds(state, key):
        return None
    if one is None or one.bound is None:
        return folders_left(state, key)[0]
    return one.bound if one.lacks or one.made_paths or one.local_paths else None


def _binds(state: State, key: ReplicaKey) -> bool:
    mounts = state.services[key.owner].spec.task.container.mounts
    return any(mount.kind is MountKind.BIND for mount in mounts)


def closest_members(state: State, key: ReplicaKey) -> Iterator[ReplicaKey]:
    """The members of its group whose data counts first, in that order."""
    yield from kept_sidecars(state, key)
    yield from colocation.closest(state, key)


def home_of_group(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the data of a replica, or of one that must be on the same node."""
    own = homes.data_home(state, key)
    if own is not None or key.owner.owner not in state.ties:
        return own
    members = chain(closest_members(state, key), colocation.group(state, key))
    return next(filter(None, (homes.data_home(state, each) for each in members)), None)


def closest_data_node(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the data of its sidecars, which counts before that of the rest of its group."""
    found = (data_node(state, each) for each in closest_members(state, key))
    return next(filter(None, found), None)


def data_nodes(state: State, key: ReplicaKey) -> dict[NodeName, ReplicaKey]:
    """The nodes on which a replica may keep data, each with a replica whose data is there: its own
    node, else those of the replicas with its number that must be with it. Empty if any will do."""
    if (own := data_node(state, key)) is not None:
        return {own: key}
    others = (other for other in colocation.group(state, key) if other.number == key.number)
    return {node: other for other in others if (node := data_node(state, other)) is not None}


def left_for(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the former data of a replica that is only created once its leader runs."""
    if key in state.replicas:
        return None
    spec = state.services[key.owner].spec
    node, folders = unnamed_left(state, key)  # another image gets them too
    gets_them = not (spec.is_job or spec.is_global or {*folders} <= covered(spec.task, state.rules))
    found = last_uses.node_of(state, key, spec.task) or (node if gets_them else None)
    return found or node_with_external(state, key)


def has_its_data(state: State, task: Task) -> bool:
    """Whether the task has data that its service uses now; an older one may have other or none."""
    service = state.services[task.replica.owner]
    if not homes.ties_to_node(state, task) or homes.has_other_data(state, service, task):
        return False
    return not _predates_data(state, task)


def _predates_data(state: State, task: Task) -> bool:
    """Whether only a newer image or mount has brought unnamed volumes. With any, an older task that
    has served would have given its replica a home."""
    service, replica = state.services[task.replica.owner], state.replicas.get(task.replica)
    if task.revision == service.revision or task.served_since is None:
        return False
    spec = state.spec_of(task)
    if replica is None or replica.home is not None or spec.local_volumes:
        return False
    contents = contents_of(spec, state.rules)
    return contents not in {*service.kept, contents_of(service.spec.task, state.rules)}


def shares_nothing_yet(state: State, task: Task) -> bool:
    """Whether only a volume ties its service to others, and the task is older and has no data.
    Older tasks of those others may still be its sidecars."""
    key, ties = task.replica, state.ties[task.replica.owner.owner]
    if task.revision == state.services[key.owner].revision or homes.ties_to_node(state, task):
        return False
    if key.service in ties.follows or key.service in ties.followers:
        return False
    others = (one for other in colocation.group(state, key) for one in state.tasks_in(other))
    return all(key.service not in joined_by(state.spec_of(one).container) for one in others)


def counterparts(state: State, key: ReplicaKey) -> list[ReplicaKey]:
    """The replicas with the same number that share its data. Further sidecars stay with their
    service, and have the volume of their own node."""
    return [other for other in colocation.sharing(state, key) if other.number == key.number]


def node_of_sharers(state: State, key: ReplicaKey) -> NodeName | None:
    """The node where a task of a counterpart has, or is about to create, a shared volume."""
    tasks = (task for other in counterparts(state, key) for task in state.tasks_in(other))
    nodes = (task.node for task in tasks if task.wanted and has_its_data(state, task))
    return next(filter(None, nodes), None)


def node_of_successor(state: State, key: ReplicaKey) -> NodeName | None:
    """The node to which an update is moving a container that the replica joins, directly or not.
    Data beside the old one could not follow."""
    for leader in colocation.all_leaders(state, key):
        placed = [task for task in state.tasks_in(leader) if task.wanted and task.node]
        new = [task for task in placed if task.revision == state.services[leader.owner].revision]
        if len(new) == 1 and _stays(state, new[0]) and any(t.node != new[0].node for t in placed):
            return new[0].node
    return None


def joined_by_sharers(state: State, key: ReplicaKey) -> Task | None:
    """The task that a replica with the same volume will join, if it stays where it is and none of
    them has data yet. On another node, this replica would get a second volume of that name."""
    sharing = colocation.sharing(state, key)
    leaders = [leader for other in sharing for leader in colocation.leaders(state, other)]
    if not leaders or any(homes.data_home(state, one) for one in colocation.group(state, key)):
        return None
    for leader in leaders:  # it grows: a sidecar may join another one that has no node yet
        leaders += [one for one in colocation.leaders(state, leader) if one not in leaders]
        tasks = (task for task in state.tasks_in(leader) if task.wanted)
        wanted = [t for t in tasks if t.revision == state.services[leader.owner].revision]
        wanted = [task for task in wanted if not _is_drained(state, task)]
        if leader != key and len(wanted) == 1 and _stays(state, wanted[0]):
            return wanted[0]
    return None


def _stays(state: State, task: Task) -> bool:
    node = None if task.node is None else state.nodes.get(task.node)
    return node is not None and node.schedulable and not is_outgoing(state, task.replica.owner)


def _is_drained(state: State, task: Task) -> bool:
    node = None if task.node is None else state.nodes.get(task.node)
    return node is not None and node.availability is Availability.DRAINING


def may_come_beside(state: State, key: ReplicaKey, joined: Task) -> bool:
    """Whether data lets the next task of a sidecar be on the node of a task that it joins. One that
    has stopped for its update waits for the new task of that service, whose data may be elsewhere.
    """
    service, tasks = state.services[key.owner], state.tasks_in(key)
    is_old = joined.revision != state.services[joined.replica.owner].revision
    has_stopped = bool(tasks) and tasks[-1].successor == service.revision
    follows = is_old and has_stopped and not service.is_open
    home = data_node(state, key) or (homes.data_home(state, joined.replica) if follows else None)
    return home in {None, joined.node}
