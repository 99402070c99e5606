"""Finds a new volume of a replica whose data is on another node than its other data.

No node has both, so the new task would start with an empty volume.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import tasks_joining
from controlplane.scheduler.data_nodes import data_nodes, kept_sidecars
from controlplane.scheduler.split_volumes import remedy_for, remedy_for_data, why_it_waits
from controlplane.state import colocation, last_uses, own_copies, releases
from controlplane.state.former_revisions import is_outgoing, own_name
from controlplane.state.homes import data_home, has_local_data, home_of
from controlplane.state.tables import Replica, State, Task
from orb.colocation import VOLUMES_FROM, joined_by
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.spec import Mount, TaskSpec


def why_data_is_apart(survey: Survey, place: Place, revision: int, home: NodeName) -> str:
    """Which volume of *revision* has its data elsewhere than at *home*, or is shared with a replica
    that must run elsewhere, and what helps; empty if there is none. Volumes that a running task of
    the replica has do not count, nor do its own copies at *home*."""
    state, spec = survey.state, survey.state.specs[place.service.key, revision]
    used = {_name(mount): None for task in place.wanted for mount in _own(state.spec_of(task))}
    if _joins_its_service(state, place, spec, home):
        return _why_it_would_wait(survey, place, revision, home)
    copies = {*own_copies.volumes_at(state, place.replica.key, spec, home)}
    for mount in _own(spec):
        if _name(mount) in used or _is_known_at(survey, place, mount, home):
            continue
        if mount.source in copies or _is_shared_at(state, place.replica.key, mount, home):
            continue
        nodes = list(_nodes(survey, place, mount, revision))
        if nodes and home not in nodes:
            return _is_elsewhere(place, f"volume {mount.source}", home, nodes[0], remedy_for(mount))
        other = None if nodes else _bound_elsewhere(state, place.replica.key, mount, home)
        if other is not None:
            return (
                f"{place.replica.key.name} must run on {home}, but {other.key.name}, which shares "
                f"its volume {mount.source}, must run on {other.home}, so the old one stays: use "
                "a volume that all nodes reach, such as NFS, or a volume for each"
            )
    for data, node in last_uses.missing_at(state, place.replica.key, spec, home):
        remedy = remedy_for_data(state, place.replica.key, spec, data, node)
        return _is_elsewhere(place, data.words, home, node, remedy)
    return _why_it_would_wait(survey, place, revision, home)


def cannot_follow(state: State, task: Task, successors: Iterable[TaskId]) -> bool:
    """Whether its data keeps a task from these successors of the containers that it has joined. It
    stays with the old ones then, unless a release removes it."""
    newest = replace(task, revision=state.services[task.replica.owner].revision)
    if task.node is None or task.node != home_of(state, newest):
        return False
    is_apart = any(state.tasks[each].node != task.node for each in successors)
    stays = all(each in state.tasks and state.tasks[each].wanted for each in task.beside)
    return is_apart and stays and not is_outgoing(state, task.replica.owner)


def why_old_task_stays(state: State, place: Place) -> str:
    """Which sidecar cannot follow the replica to the node of its new task; empty if none."""
    new = [t for t in place.wanted if t.revision == place.service.revision and t.node is not None]
    for name in tasks_joining(state, (task.id for task in place.wanted if task not in new)):
        task = state.tasks[name]
        if new and cannot_follow(state, task, [new[-1].id]):
            return (
                f"{task.replica.name} has its data on {task.node}, so it cannot follow the new "
                f"{place.replica.key.name} to {new[-1].node}"
            )
    return ""


def why_it_cannot_leave(state: State, place: Place, home: NodeName) -> str:
    """Which sidecar could not follow the replica from its node to *home*; empty if none."""
    left = {task.node for task in place.wanted} - {home}
    kept = kept_sidecars(state, place.replica.key) if left else ()
    behind = (sidecar for sidecar in kept if data_home(state, sidecar) in left)
    for sidecar in chain(behind, _led_elsewhere(state, place, home)):
        return (
            f"{place.replica.key.name} must run on {home}, but {sidecar.name}, which joins it, has "
            f"its data on {data_home(state, sidecar)}, so the old one stays: remove the shared "
            "volume or the join that ties them"
        )
    return ""


def _led_elsewhere(state: State, place: Place, home: NodeName) -> Iterator[ReplicaKey]:
    """Its running sidecars that an update gives data on another node than its own. They would end
    with its old task, and their old data may be gone. A rollback or an undo is never held up."""
    key, old = place.replica.key, (t for t in place.wanted if t.revision != place.service.revision)
    for name in tasks_joining(state, (task.id for task in old)):
        sidecar, release = state.tasks[name].replica, releases.current(state, key.owner.owner)
        is_apart = data_home(state, key) == home and data_home(state, sidecar) not in {None, home}
        is_tied = is_apart and key in colocation.all_leaders(state, sidecar)
        if is_tied and release and not release.restores and not is_outgoing(state, sidecar.owner):
            yield sidecar


def why_it_cannot_join(state: State, place: Place, revision: int) -> str:
    """Why a task of the newest revision would find its data and the container that it joins on
    different nodes; empty if it would not."""
    key, service = place.replica.key, place.service
    leaders = colocation.leaders(state, key)
    if not leaders or revision != service.revision or not has_local_data(state, service):
        return ""
    nodes = data_nodes(state, key)
    for leader in leaders if nodes else ():
        there = [task.node for task in state.tasks_in(leader) if task.wanted]
        there += filter(None, [data_home(state, leader)])
        if there and None not in there and not any(one in nodes for one in there):
            home, other = next(iter(nodes.items()))
            data = "its data" if other == key else f"the data of {other.name}"
            first = colocation.firsts(state, key)[0]
            return (
                f"{key.name} must run on {home}, with {data}, but {leader.name}, "
                f"{_tie(service.spec.task, leader)}, is on {there[-1]}; a release that also "
                f"changes {first.service} moves that, unless it has data there"
            )
    return ""


def _tie(spec: TaskSpec, leader: ReplicaKey) -> str:
    """Why a task of *spec* must be on the node of its *leader*."""
    key = joined_by(spec.container).get(leader.service)
    if key is None:
        return "which another service needs on the same node"
    return "whose volumes it shares" if key == VOLUMES_FROM else "which it joins"


def _joins_its_service(state: State, place: Place, spec: TaskSpec, home: NodeName) -> bool:
    """Whether the replica has no data but one volume, which another replica of its service already
    uses at *home*. They share it, as all replicas on one node do."""
    if len(spec.local_volumes) != 1 or place.service.keeps:
        return False
    there = (task for task in state.tasks_at(home) if task.replica.owner == place.service.key)
    return any(task.wanted and state.spec_of(task) == spec for task in there)


def _why_it_would_wait(survey: Survey, place: Place, revision: int, home: NodeName) -> str:
    """Why the scheduler would not place the successor of a task that has a node. That task must
    not stop then."""
    old = next((task for task in place.wanted if task.node is not None), None)
    state, others = survey.state, survey.named_homes.other_apps
    why = "" if old is None else why_it_waits(state, replace(old, revision=revision), home, others)
    return why and f"{place.replica.key.name} must run on {home}, so the old one stays: {why}"


def _is_elsewhere(place: Place, volume: str, home: NodeName, node: NodeName, remedy: str) -> str:
    return (
        f"{place.replica.key.name} must run on {home}, but the data of its {volume} is on {node},"
        f" so the old one stays: use {remedy}"
    )


def _own(spec: TaskSpec) -> Iterator[Mount]:
    """The volumes with data on one node. An external one may be on each, with the same data."""
    for mount in spec.container.mounts:
        if mount.is_local and not (mount.volume and mount.volume.external):
            yield mount


def _name(mount: Mount) -> str:
    return own_name(mount) or mount.source


def _nodes(survey: Survey, place: Place, mount: Mount, revision: int) -> Iterator[NodeName]:
    """The nodes where other services have used the volume since before that revision, or where it
    was left."""
    state, key = survey.state, place.replica.key
    before = survey.data_moves.data_at(key.owner.owner, revision - 1) or {}
    for other in (*colocation.sharing(state, key), *colocation.scaled_down(state, key)):
        home = state.replicas[other].home if other in state.replicas else None
        is_known = home in state.nodes and _name(mount) in before.get(other.service, ())
        if home is not None and is_known and _may_have_used(state, other, mount):
            yield home
    name = own_name(mount).replace(" ", "") or f"{key.environment}.{key.app}.{mount.source}"
    left = sorted(state.left_on.get(f"{name}/{key.number}", ()))
    yield from left
    if left and mount.own_name:  # another app may have left its own volume of that name there
        spec = state.specs[key.owner, revision]
        yield from last_uses.nodes_of_volume(state, key, spec, mount.source)


def _bound_elsewhere(state: State, key: ReplicaKey, mount: Mount, home: NodeName) -> Replica | None:
    """A replica of another service that shares the volume, if other data binds all replicas of that
    service to other nodes than all those of this one."""
    mine = {home, *(replica.home for replica in state.replicas_in(key.owner))}
    for owner in dict.fromkeys(other.owner for other in colocation.sharing(state, key)):
        shares = _name(mount) in map(_name, _own(state.services[owner].spec.task))
        bound = [one for one in state.replicas_in(owner) if one.home in state.nodes]
        if owner != key.owner and shares and bound and mine.isdisjoint(one.home for one in bound):
            return bound[0]
    return None


def _may_have_used(state: State, key: ReplicaKey, mount: Mount) -> bool:
    """Whether a task of the replica has had the volume at its home: a release may end before one
    starts."""
    tasks, home = [one for one in state.tasks_in(key) if one.node], state.replicas[key].home
    specs = (state.spec_of(one) for one in tasks if one.node == home)
    return not tasks or any(_name(mount) in map(_name, _own(spec)) for spec in specs)


def _is_shared_at(state: State, key: ReplicaKey, mount: Mount, home: NodeName) -> bool:
    """Whether a service that shares the volume already uses it at *home*. Its replicas may be on
    several nodes, each with a volume of its own."""
    ties = state.ties.get(key.owner.owner)
    sharing = () if ties is None else ties.shares.get(key.service, ())
    return any(
        task.wanted and _name(mount) in map(_name, _own(state.spec_of(task)))
        for task in state.tasks_at(home)
        if task.replica.owner.owner == key.owner.owner and task.replica.service in sharing
    )


def _is_known_at(survey: Survey, place: Place, mount: Mount, home: NodeName) -> bool:
    """Whether the node reports a volume of that name, perhaps with a copy of the data. One that
    another replica uses or has left there does not count."""
    state, app = survey.state, place.service.key.owner
    node, name = state.nodes.get(home), f"{app.environment}.{app.app}.{mount.source}"
    if node is None:
        return True
    if name not in node.facts.volumes or any(one.startswith(f"{name}/") for one in node.left):
        return False
    here = (task for task in state.tasks_at(home) if task.replica.owner.owner == app)
    return all(mount.source not in state.spec_of(task).named_volumes for task in here)
