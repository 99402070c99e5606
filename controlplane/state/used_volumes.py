"""Which of its volumes a service has really used: a release may end before a task had them."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Final

from controlplane.state import colocation, indexes
from controlplane.state.left_data import node_with_unnamed, nodes_with
from controlplane.state.tables import Replica, Service, State
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.spec import Mount, MountKind, TaskSpec

ONLY_USED_RULES: Final = 3
"""Since these rules, a service that goes leaves no data in volumes that none of its tasks had,
and a replica returns to volumes that it has left on another node."""


def volume_of(mount: Mount) -> tuple[str, str]:
    """What identifies a named volume: its key, and its name in the engine if that is explicit."""
    return mount.source, mount.own_name


def with_volumes(service: Service, has: Callable[[Mount], bool]) -> Service:
    """The service with only some of its mounts."""
    container = service.spec.task.container
    container = replace(container, mounts=tuple(filter(has, container.mounts)))
    task = replace(service.spec.task, container=container)
    return replace(service, spec=replace(service.spec, task=task))


def with_volumes_used(state: State, service: Service, key: ReplicaKey) -> Service:
    """The service without the volumes that no task of the replica has had on a node. It has all of
    them if its tasks are no longer known, except those whose data is only on other nodes."""
    tasks = [task for task in state.tasks_in(key) if task.node is not None]
    if state.rules < ONLY_USED_RULES:
        return service
    if not tasks:
        return with_volumes(service, lambda mount: not _is_elsewhere(state, key, mount))
    specs = {task.revision: state.spec_of(task) for task in tasks}
    used = {volume_of(mount): None for spec in specs.values() for mount in spec.container.mounts}
    for mount, _ in _left_behind(state, service, key):
        used.pop(volume_of(mount), None)
    return with_volumes(
        service, lambda mount: mount.kind is not MountKind.VOLUME or volume_of(mount) in used
    )


def return_to_volumes(state: State, before: Iterable[Service]) -> None:
    """Give replicas the node of their former volumes as home, if a release gives these back and
    their home has none of their data. It was meant for a version between, which only other replicas
    may have reached. *before* are the services of the app as they were."""
    for old in before if state.rules >= ONLY_USED_RULES else ():
        service = state.services.get(old.key)
        if service is None or old.spec.is_global or service.spec.is_global:
            continue
        if _local(old.spec.task) == _local(service.spec.task) and old.keeps == service.keeps:
            continue
        for replica in state.replicas_in(service.key):
            nodes = [node for _, node in _left_behind(state, service, replica.key)]
            if nodes and not _has_data_at_home(state, service, replica):
                home = max(nodes, key=nodes.count)
                indexes.put_replica(state, replace(replica, home=home, home_since=TaskId(0)))


def _local(spec: TaskSpec) -> frozenset[tuple[str, str]]:
    return frozenset(volume_of(mount) for mount in spec.container.mounts if mount.is_local)


def _left_behind(
    state: State, service: Service, key: ReplicaKey
) -> Iterator[tuple[Mount, NodeName]]:
    """The volumes of the service that the replica has used and left on another node, and never had
    at its home, each with that node."""
    home = state.replicas[key].home
    for mount in service.spec.task.container.mounts:
        left = nodes_with(state, f"{key.environment}.{key.app}.{mount.source}/{key.number}")
        tasks = state.tasks_in(key) if left and home not in left else ()
        had = [one.node for one in tasks if volume_of(mount) in _local(state.spec_of(one))]
        if home is None or home not in had:
            yield from ((mount, node) for node in left if node in had)


def _has_data_at_home(state: State, service: Service, replica: Replica) -> bool:
    """Whether its home may have data that the service uses, or others share data with it."""
    key, home = replica.key, replica.home
    if colocation.shared_home(state, key) is not None:
        return True
    if home is None:
        return False
    there = [state.spec_of(task) for task in state.tasks_in(key) if task.node == home]
    if service.keeps and (there or node_with_unnamed(state, key, service.keeps) == home):
        return True
    return any(_local(spec) & _local(service.spec.task) for spec in there)


def _is_elsewhere(state: State, key: ReplicaKey, mount: Mount) -> bool:
    """Whether the replica has waited for a volume that its home lacks, and that was left on another
    node."""
    replica = state.replicas.get(key)
    home = None if replica is None or replica.home is None else state.nodes.get(replica.home)
    if home is None or mount.kind is not MountKind.VOLUME or not state.tasks_in(key):
        return False
    name = f"{key.environment}.{key.app}.{mount.source}"
    left = state.left_on.get(f"{name}/{key.number}", ())
    return bool(left) and home.name not in left and name not in home.facts.volumes
