"""Warns if a release takes a service away from the bound folder of its sidecar.

No other node creates that folder, so the sidecar cannot start. A rehearsal shows the move, but not
the failure: its tasks find all paths.
"""

from collections.abc import Iterator

from controlplane.api.nodes import listed, natural
from controlplane.rehearse.play import Course
from controlplane.scheduler.data_nodes import data_node
from controlplane.state import colocation
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Replica, State
from orb.colocation import joined_by
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.spec import AppSpec, MountKind, TaskSpec
from orb.volumes import binds_data


def may_leave_folders(state: State, app: AppKey, spec: AppSpec) -> bool:
    """Whether there may be a warning, for which the change must be rehearsed."""
    if not any(_folders(state, one) for one in _sidecars(state, app)):
        return False
    now = (state.services.get(ServiceKey(*app, one.name)) for one in spec.services)
    pairs = zip(now, spec.services, strict=True)
    return any(old is None or _ties(old.spec.task) != _ties(new.task) for old, new in pairs)


def _ties(task: TaskSpec) -> tuple[object, ...]:
    """What can tie a task to a node."""
    return task.placement, task.container.mounts, joined_by(task.container)


def notes_on_sidecar_folders(course: Course) -> tuple[str, ...]:
    """A warning for each sidecar with replicas that leave their folders and cannot go back."""
    after, nodes = course.after, Suitability(course.after.nodes)
    moves: dict[str, list[tuple[Replica, NodeName]]] = {}
    for old in _sidecars(course.before, course.app):
        if old.key not in after.replicas or not _folders(after, old):
            continue
        was, now = _nodes(course.before, old), _nodes(after, old)
        has_left = was == [old.bound] and now and old.bound not in now
        if has_left and _cannot_return(after, old.key, was[0], nodes):
            moves.setdefault(old.key.service, []).append((old, now[-1]))
    return tuple(_warning(after, name, each) for name, each in sorted(moves.items()))


def _sidecars(state: State, app: AppKey) -> Iterator[Replica]:
    """The replicas that join others, and have found their paths on a node."""
    for name in state.ties[app].follows if app in state.ties else ():
        service = state.services[ServiceKey(*app, name)]
        replicas = () if service.spec.is_global else state.replicas_in(service.key)
        yield from (one for one in replicas if one.bound in state.nodes)


def _folders(state: State, replica: Replica) -> list[str]:
    """Its bound paths, without those of the system, which each node has."""
    own = {*replica.local_paths, *(path for _, path in replica.made_paths)}
    mounts = state.services[replica.key.owner].spec.task.container.mounts
    binds = (one for one in mounts if one.kind is MountKind.BIND)
    return [one.source for one in binds if one.source in own or binds_data(one.source, one.target)]


def _nodes(state: State, replica: Replica) -> list[NodeName]:
    return [*{one.node: None for one in state.tasks_in(replica.key) if one.wanted and one.node}]


def _cannot_return(state: State, key: ReplicaKey, node: NodeName, nodes: Suitability) -> bool:
    """Whether data or a constraint keeps the replica, or one that must be with it, off the node."""
    return any(
        data_node(state, one) not in {None, node}
        or not nodes.suits(state.services[one.owner].spec.task.placement, node)
        for one in (key, *colocation.group(state, key))
    )


def _warning(state: State, name: str, moves: list[tuple[Replica, NodeName]]) -> str:
    here = listed(sorted({old.bound or "" for old, _ in moves}, key=natural))
    there = listed(sorted({node for _, node in moves}, key=natural))
    paths = listed(sorted({path for old, _ in moves for path in _folders(state, old)}))
    return (
        f"warning: {name} must move to {there} with the service that it joins, and cannot start "
        f"there without {paths}. Orb neither copies nor creates that: copy it from {here}"
    )
