"""Checks that a service which takes over a volume starts where its data is."""

from controlplane.state import colocation
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State, Task
from orb.ids import NodeName, ServiceKey, TaskId
from orb.lifecycle import TaskState
from orb.spec import MountKind, TaskSpec, VolumeSpec
from tests.simulation.checks import Violated


class Inherited:
    """Remembers the nodes with data in each volume, whichever service wrote it. Replicas with
    different numbers have data of their own."""

    def __init__(self) -> None:
        self._used: dict[tuple[str, int], dict[NodeName, None]] = {}
        self._seen: dict[TaskId, None] = {}
        self._of_globals: dict[str, set[NodeName]] = {}
        """The copies that global services have written: none of them is the first, until a
        replicated service goes on with one."""

    def after(self, state: State) -> None:
        """Raise Violated if a service starts with an empty volume though its data is known."""
        self._forget_removed(state)
        for task in state.tasks.values():
            if task.state is TaskState.RUNNING and task.node and task.id not in self._seen:
                self._seen[task.id] = None
                service = state.services.get(task.replica.owner)
                for volume in _local_volumes(task.replica.owner, state.spec_of(task)):
                    used = self._used.setdefault((volume, task.replica.number), {})
                    is_due = not (
                        _may_begin_apart(state, task, volume)
                        or is_shared_at(state, task, volume.partition(".")[2])
                        or _is_on_every_node(state, task, volume.partition(".")[2])
                        or task.node in self._of_globals.get(volume, ())
                        or self._is_beside_a_copy(state, task, volume)
                        or _has_work_of_others(state, task, volume.partition(".")[2])
                    )
                    if is_due and _must_follow(state, service, task, used):
                        name = f"{task.replica.app}.{task.replica.name}"
                        there = next(iter(used))
                        raise Violated(f"{name} starts on {task.node}; {volume} is on {there}")
                    if service is not None and task.revision == service.revision:
                        used[task.node] = None  # else it was about to be replaced
                        if service.spec.is_global:
                            self._of_globals.setdefault(volume, set()).add(task.node)
                        elif task.replica.number == 1:
                            self._of_globals.pop(volume, None)

    def rename(self, old: NodeName, new: NodeName) -> None:
        """Follow a node to its new name."""
        for used in self._used.values():
            if old in used:
                used[new] = used.pop(old)
        for volume, nodes in self._of_globals.items():
            self._of_globals[volume] = {new if node == old else node for node in nodes}

    def _is_beside_a_copy(self, state: State, task: Task, volume: str) -> bool:
        """Whether the task stays with the data of another volume, and shares this one there with a
        replica that has its own copy on that node, though that does not run yet."""
        key, spec = task.replica, state.spec_of(task)
        left = state.nodes[task.node].left if task.node in state.nodes else ()
        others = (one for one in spec.local_volumes if f"{key.app}.{one}" != volume)
        stays = any(f"{key.environment}.{key.app}.{one}/{key.number}" in left for one in others)
        return stays and any(
            other in state.replicas
            and state.replicas[other].home == task.node
            and task.node in self._used.get((volume, other.number), ())
            for other in colocation.sharing(state, key)
        )

    def _forget_removed(self, state: State) -> None:
        """Nothing records the data of a deleted app on a removed node."""
        apps = {key.app for key in state.apps}
        for (volume, _), used in self._used.items():
            if volume.partition(".")[0] not in apps:
                for node in [node for node in used if node not in state.nodes]:
                    del used[node]


def _may_begin_apart(state: State, task: Task, volume: str) -> bool:
    """Whether the task has other volumes too, and nobody has left this one: services that begin to
    share it are on different nodes because of their other data."""
    left = (one for node in state.nodes.values() for one in node.left)
    is_left = any(f".{volume}/" in one for one in left)
    return len(state.spec_of(task).local_volumes) > 1 and not is_left


def is_shared_at(state: State, task: Task, volume: str) -> bool:
    """Whether another service of the app uses the volume on the task's node."""
    owner = task.replica.owner
    return task.node is not None and any(
        one.replica.owner != owner
        and one.replica.owner.owner == owner.owner
        and volume in state.spec_of(one).local_volumes
        for one in state.tasks_at(task.node)
    )


def _is_on_every_node(state: State, task: Task, volume: str) -> bool:
    """Whether a global service of the app shares the volume: each node has data of its own, and the
    numbers of its replicas mean nothing to others."""
    app = task.replica.owner.owner
    services = (state.services[ServiceKey(*app, one)] for one in state.services_of_app.get(app, ()))
    return any(
        one.spec.is_global and volume in one.spec.task.local_volumes
        for one in services
        if not is_outgoing(state, one.key)
    )


def _has_work_of_others(state: State, task: Task, volume: str) -> bool:
    """Whether a replica with which the task shares the volume has completed its work with it on the
    task's node: each node has its own volume, and this one has data."""
    return any(
        has_succeeded(one) and one.node == task.node and volume in state.spec_of(one).local_volumes
        for other in colocation.sharing(state, task.replica)
        if volume in state.services[other.owner].spec.task.local_volumes
        for one in state.tasks_in(other)
    )


def _must_follow(
    state: State, service: Service | None, task: Task, used: dict[NodeName, None]
) -> bool:
    """Whether its only replica can run on the one node with data, and does not."""
    if service is None or len(used) != 1 or task.node in used or not task.wanted:
        return False
    if service.spec.is_global or service.spec.is_job or service.spec.replicas != 1:
        return False
    (home,) = used
    if home not in state.nodes or task.revision != service.revision:
        return False
    return Suitability(state.nodes).suits(service.spec.task.placement, home)


def _local_volumes(owner: ServiceKey, spec: TaskSpec) -> list[str]:
    """The named volumes of an app that are on one node, by the names of its engine."""
    found: list[str] = []
    for mount in spec.container.mounts:
        if mount.kind is MountKind.VOLUME and mount.source and mount.is_local:
            volume = mount.volume or VolumeSpec(name=mount.source)
            if not (volume.outside_name or volume.external):  # apps may begin with these at once
                found.append(f"{owner.app}.{mount.source}")
    return found
