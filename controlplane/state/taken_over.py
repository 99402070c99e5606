"""Keeps a new replica with the data that it takes over from a removed service, as after a rename.

Replicas that share a volume with a single one start on its node. Those that already have data on
other nodes stay there, so they must do that under a new name too, and after its rollback.
"""

from collections.abc import Iterator

from controlplane.state import colocation, last_uses, own_copies
from controlplane.state.former_revisions import last_done
from controlplane.state.tables import State
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec, TaskSpec


def node_of(state: State, key: ReplicaKey, spec: TaskSpec) -> NodeName | None:
    """The node with data that comes before what a new replica shares: its own copy of a shared
    volume, or what it takes over."""
    return own_copies.node_of(state, key, spec) or node_apart(state, key, spec)


def node_apart(state: State, key: ReplicaKey, spec: TaskSpec) -> NodeName | None:
    """The node with such data of the replica, if those with which it shares data have another."""
    node = last_uses.node_of(state, key, spec) if state.ties else None
    if node is None or colocation.shared_home(state, key) in {None, node}:
        return None
    volumes = _of_removed(state, key).intersection(spec.local_volumes)
    is_there = any(node in last_uses.nodes_of_volume(state, key, spec, one) for one in volumes)
    return node if is_there else None


def shared_elsewhere(
    state: State, key: ReplicaKey, spec: TaskSpec, home: NodeName
) -> Iterator[tuple[last_uses.Data, NodeName]]:
    """The volumes that would be empty at *home* because the replica stays with such data, each with
    the node of a service that shares it."""
    is_new = all(task.node is None for task in state.tasks_in(key))
    is_back = is_new and own_copies.node_of(state, key, spec) == home
    takes_over = node_apart(state, key, spec) == home
    if not is_back and not takes_over:
        return
    others = [
        state.replicas.get(one)
        for one in colocation.sharing(state, key)
        if one.number == key.number or state.services[one.owner].spec.replicas < key.number
    ]
    for data in last_uses.named(key, spec):
        for other in () if last_uses.has_copy(state, key, data, home) else filter(None, others):
            has_it = data.name in state.services[other.key.owner].spec.task.local_volumes
            counts = has_it and (takes_over or _may_have_had(state, other.key, data, key))
            if counts and other.key.owner != key.owner and other.home and other.home != home:
                yield data, other.home


def of_others(
    state: State, key: ReplicaKey, spec: TaskSpec, home: NodeName
) -> Iterator[tuple[last_uses.Data, NodeName]]:
    """The volumes that the service got from another one while this replica was scaled away, and
    that would be empty at *home*, each with the node of their data."""
    for data in last_uses.named(key, spec) if home in state.nodes else ():
        if data.key in state.used_on or last_uses.has_copy(state, key, data, home):
            continue
        nodes = last_uses.nodes_of_volume(state, ReplicaKey(*key.owner, 1), spec, data.name)
        if nodes and home not in nodes and _is_of_another(state, key, data.name):
            yield data, nodes[0]


def _is_of_another(state: State, key: ReplicaKey, volume: str) -> bool:
    """Whether a service with fewer replicas has the volume, and had it before that of *key*. Ties
    cannot tell: a rollback ends them before it has stopped the waiting task."""
    app = key.owner.owner
    specs = (state.services[ServiceKey(*app, name)].spec for name in state.services_of_app[app])
    fewer = (one for one in specs if not one.is_global and one.replicas < key.number)
    others = {one.name for one in fewer if volume in one.task.local_volumes}
    for release in state.releases[app].values() if others else ():
        has = {one.name: volume in one.task.local_volumes for one in release.spec.services}
        is_first = any(has.get(name) for name in others) and not has.get(key.service, True)
        if is_first and release.status is ReleaseStatus.DONE:
            return True
    return False


def _may_have_had(state: State, other: ReplicaKey, data: last_uses.Data, key: ReplicaKey) -> bool:
    """Whether *other* may have had the volume before the service of *key* was created. A new one
    starts empty on each node."""
    is_older = state.services[other.owner].created_at < state.services[key.owner].created_at
    return is_older or f"{data.reported}/{other.number}" in state.left_on


def _of_removed(state: State, key: ReplicaKey) -> set[str]:
    """The volumes of the services that were removed since the last good release, if they have had a
    replica of that number, or if its own service returns. Older data may be outdated."""
    app = key.owner.owner
    now = state.apps[app].release
    good = last_done(state, app, now)
    had_it = {
        one.name
        for number, release in state.releases[app].items()
        for one in release.spec.services
        if one.replicas >= key.number or _may_scale_to(one, key.number)
        if one.name != key.service or (release.status is ReleaseStatus.DONE and number < now)
    }
    return {
        volume
        for number, release in state.releases[app].items()
        if good is None or number >= good.number
        for one in release.spec.services
        if not one.is_global and ServiceKey(*app, one.name) not in state.services
        if one.name in had_it or key.service in had_it
        for volume in one.task.local_volumes
    }


def _may_scale_to(service: ServiceSpec, count: int) -> bool:
    return service.autoscale is not None and service.autoscale.bounded(count) >= count
