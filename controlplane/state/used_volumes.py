"""Which of its volumes a service has really used: a release may end before a task had them."""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from controlplane.state.tables import Service, State
from orb.ids import ReplicaKey
from orb.spec import Mount, MountKind

ONLY_USED_RULES: Final = 3
"""Since these rules, a service that goes leaves no data in volumes that none of its tasks had."""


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
    return with_volumes(
        service, lambda mount: mount.kind is not MountKind.VOLUME or volume_of(mount) in used
    )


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
