"""Records on which node each replica last used each of its volumes.

Homes are derived from the history of a service, which several changes of volumes in a row can
confuse. These records are facts: they correct a home that has none of the data, and keep a task
from starting with an empty volume.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from controlplane.state import colocation, indexes
from controlplane.state.expected_folders import expected
from controlplane.state.former_folders import image_of, not_replaced, unnamed
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.record_limits import is_of_existing_app, newest
from controlplane.state.records import Use, found_key
from controlplane.state.rows import RemovedNode
from controlplane.state.tables import Node, Service, State, Task
from orb.data_folders import database_folders, writes_mnesia
from orb.ids import NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired, NodeStatus, TaskState
from orb.spec import Mount, MountKind, TaskSpec

LAST_USES_RULES: Final = 3
"""Since these rules, nodes record the volumes that replicas have last used there."""
USES_MAX: Final = 1_000
"""Uses that are recorded for a node, as many own copies, and as many of each for deleted apps; the
oldest are dropped first."""
OF: Final = " of "
"""Stands before the service in the key of an own copy (controlplane.state.own_copies)."""
GLOBAL: Final = " global"


class Data(NamedTuple):
    """The data of a replica in one volume."""

    key: str
    """Its `Use.key`."""
    name: str
    """The volume's key in the manifest, or the folder of an unnamed one."""
    reported: str = ""
    """The name under which nodes report the volume; empty for an unnamed one."""

    @property
    def words(self) -> str:
        """Its name for people."""
        return f"volume {self.name}" if self.reported else f"anonymous volume at {self.name}"


def note(state: State, task: Task, folders: Sequence[str] | None) -> None:
    """Record the volumes of a task that runs or has run. *folders* have unnamed volumes; None if
    its node does not tell."""
    has_run = task.state is TaskState.RUNNING or task.exit_code is not None
    service = state.services.get(task.replica.owner)
    if state.rules < LAST_USES_RULES or not has_run or task.node is None or service is None:
        return
    key, spec = task.replica, state.spec_of(task)
    if state.used_on and found_key(key) in state.used_on and task.desired is Desired.RUN:
        drop(state, [found_key(key)])
    if service.spec.is_global:  # it starts on any node, and goes on with the data there
        drop(state, [_unnamed_key(key, folder) for folder in folders or ()])
        note_number(state, task, has_unnamed=bool(folders))
        return
    uses = [_use_by(state, task, data) for data in named(key, spec)]
    copies = [own_key(use.key, key.service) for use in uses]
    uses += [Use(key=one) for one in copies if one in state.used_on]  # they follow the replica
    nameless: list[Use] = []
    if folders is not None and not service.spec.is_job and shows_folders(state, task):
        own = not_replaced(state, spec, folders)
        nameless += [Use(key=_unnamed_key(key, folder)) for folder in own]
        nameless += _use_of_image(state, key, spec, own)
    if (uses or nameless) and (home := _better_home(state, task)) is not None:
        uses = [use for use in uses if node_with(state, use.key) != home]
        # Without a record, the home may have them from before these rules.
        nameless = [use for use in nameless if node_with(state, use.key) not in {None, home}]
    if uses or nameless:
        record(state, task.node, (*uses, *nameless))


def _use_by(state: State, task: Task, data: Data) -> Use:
    node, use = state.used_on.get(data.key, (None, None))
    return use.resumed(task.replica.service) if use and node == task.node else Use(key=data.key)


def note_number(state: State, task: Task, *, has_unnamed: bool) -> None:
    """Record the number of a global task with data. Not for a task without a home there: it is
    surplus, and the node goes on with another."""
    spec, replica = state.spec_of(task), state.replicas.get(task.replica)
    is_at_home = replica is not None and replica.home == task.node
    has_data = has_unnamed or spec.named_volumes or database_folders(spec) or writes_mnesia(spec)
    if has_data and is_at_home and task.node in state.nodes:
        give_number(state, task.replica, task.node)


def give_number(state: State, replica: ReplicaKey, node: NodeName) -> None:
    """Record the number that a global service has on the node."""
    key = number_key(replica)
    if former_number(state.nodes[node], replica.owner) != replica.number:
        drop(state, [key])  # it must become the newest, also if the node has had it before
    record(state, node, [Use(key=key)])


def _better_home(state: State, task: Task) -> NodeName | None:
    """The home of the replica, if the task is a surplus copy on another node. It may have started
    with empty volumes while its node was silent, so the data at the home counts."""
    replica = state.replicas.get(task.replica)
    if replica is None or replica.home in {None, task.node}:
        return None
    revisions = {task.revision, state.services[task.replica.owner].revision}
    there = (one for one in state.tasks_in(task.replica) if one.node == replica.home)
    is_replaced = any(one.wanted and one.revision in revisions for one in there)
    return replica.home if is_replaced or task.desired is not Desired.RUN else None


def shows_folders(state: State, task: Task) -> bool:
    """Whether the reported folders of a task count: it runs, or has completed. A short one may
    never be seen running."""
    is_done = has_completed(task) and state.rules >= LAST_USES_RULES
    return task.state is TaskState.RUNNING or is_done


def has_completed(task: Task) -> bool:
    """Whether it has ended by itself without a failure."""
    return task.state is TaskState.STOPPED and task.desired is Desired.RUN


def _use_of_image(state: State, key: ReplicaKey, spec: TaskSpec, own: Sequence[str]) -> list[Use]:
    """The volumes that the image declares; none if it has lost them under the same name."""
    declared = tuple(folder for folder in own if folder not in _mounted(spec))
    if not declared and all(folder in own for folder in _declared(state, key, spec)):
        return []
    return [Use(key=_image_key(key), image=image_of(spec), folders=declared)]


def record(state: State, name: NodeName, uses: Iterable[Use]) -> None:
    """Record uses on a node, in place of those with the same keys on any."""
    new = {use.key: use for use in uses if state.used_on.get(use.key) != (name, use)}
    drop(state, new)
    if new:
        node = state.nodes[name]
        indexes.put_node(state, replace(node, used=_newest(state, (*node.used, *new.values()))))


def _newest(state: State, uses: tuple[Use, ...]) -> tuple[Use, ...]:
    """Those within the limit. Own copies count apart: they must not push out the last uses."""
    return newest(uses, USES_MAX, lambda use: (OF in use.key, is_of_existing_app(state, use.key)))


def drop(state: State, keys: Collection[str]) -> None:
    """Delete the uses with these keys."""
    holders = dict.fromkeys(state.used_on[key][0] for key in keys if key in state.used_on)
    for node in (state.nodes[each] for each in holders):
        others = tuple(use for use in node.used if use.key not in keys)
        indexes.put_node(state, replace(node, used=others))


def note_running(state: State, services: Iterable[Service]) -> None:
    """Record the named volumes of running tasks before a release: they may have started under older
    rules."""
    for service in services:
        for replica in state.replicas_in(service.key) if service.spec.task.local_volumes else ():
            for task in state.tasks_in(replica.key):
                if task.state is TaskState.RUNNING and task.wanted:
                    note(state, task, None)


def missing_at(
    state: State, key: ReplicaKey, spec: TaskSpec, home: NodeName
) -> Iterator[tuple[Data, NodeName]]:
    """The volumes of *spec* that would be empty at *home*, each with the node of its data."""
    for data, node in _found(state, key, spec):
        if node != home and not has_copy(state, key, data, home):
            yield data, node


def unnamed_apart(state: State, key: ReplicaKey, spec: TaskSpec, node: NodeName) -> list[str]:
    """The folders of *spec*, also inherited ones, with unnamed volumes elsewhere than on *node*."""
    inherited = not_replaced(state, spec, unnamed(state.services[key.owner]))
    folders = dict.fromkeys((*_mounted(spec), *_declared(state, key, spec), *inherited))
    return [one for one in folders if node_with(state, _unnamed_key(key, one)) not in {None, node}]


def nodes_of_volume(state: State, key: ReplicaKey, spec: TaskSpec, volume: str) -> list[NodeName]:
    """The node where the replica has last used a named *volume* of *spec*, if that still has it."""
    found = _found(state, key, spec)
    return [node for data, node in found if data.reported and data.name == volume]


def node_of(state: State, key: ReplicaKey, spec: TaskSpec) -> NodeName | None:
    """The node with most of the replica's data in the volumes of *spec*."""
    return _most(node for _, node in _found(state, key, spec))


def correct_homes(state: State, before: Iterable[Service]) -> None:
    """Move homes that have none of the data that a release gives to replicas, if another node has
    some. *before* are the services of the app as they were."""
    seen: set[ReplicaKey] = set()
    for old in before if state.used_on else ():
        service = state.services.get(old.key)
        if service is None or service.spec.is_global or service.revision == old.revision:
            continue
        for replica in state.replicas_in(service.key):
            if replica.key not in seen:
                sharing = colocation.sharing(state, replica.key)
                group = [replica.key, *(k for k in sharing if not is_outgoing(state, k.owner))]
                seen.update(group)
                correct_home(state, group)
            _return_to_data(state, replica.key, service.spec.task)


def drop_empty_homes(state: State, before: Iterable[Service]) -> None:
    """Free the replicas of services that are no longer global from nodes without their data. Only
    where the records tell it all: no sidecar, bound folder or device can have more."""
    for old in before if state.rules >= LAST_USES_RULES else ():
        service = state.services.get(old.key)
        if service is None or service.spec.is_global or not old.spec.is_global:
            continue
        is_new = {*old.spec.task.local_volumes}.isdisjoint(service.spec.task.local_volumes)
        if not (is_new and _has_only_plain_volumes(old) and _has_only_plain_volumes(service)):
            continue
        for one in state.replicas_in(old.key):
            is_alone = not colocation.group(state, one.key)
            if one.home is not None and is_alone and not may_have_data(state, one.key, one.home):
                indexes.put_replica(state, replace(one, home=None, home_since=TaskId(0)))


def _has_only_plain_volumes(service: Service) -> bool:
    mounts = (one for one in service.spec.task.container.mounts if one.kind is not MountKind.TMPFS)
    return not service.keeps and all(
        one.is_local
        and not (one.own_name or one.is_of_plugin or (one.volume and one.volume.driver_opts))
        for one in mounts
    )


def _return_to_data(state: State, key: ReplicaKey, spec: TaskSpec) -> None:
    """Give a replica the node where it has had all its volumes, if its home has none of their data.
    That home is the one of a service that begins to share them, and it would stay after a rollback.
    """
    replica, volumes = state.replicas[key], [*named(key, spec)]
    if not volumes or replica.home is None or may_have_data(state, key, replica.home):
        return
    nodes = [*{node for _, node in _found(state, key, spec)}]
    if len(nodes) == 1 and all(was_placed_with(state, key, data, nodes[0]) for data in volumes):
        indexes.put_replica(state, replace(replica, home=nodes[0], home_since=TaskId(0)))


def correct_home(state: State, group: Sequence[ReplicaKey]) -> None:
    """Give replicas that share volumes the node with most of their data, if no home has any."""
    replicas = [state.replicas[key] for key in group if key in state.replicas]
    homes = dict.fromkeys(one.home for one in replicas if one.home is not None)
    if any(may_have_data(state, key, home) for home in homes for key in group):
        return  # the usual case, and much faster than the search
    specs = {key: state.services[key.owner].spec.task for key in group}
    found = _most(node for key, spec in specs.items() for _, node in _found(state, key, spec))
    for replica in replicas if found is not None else ():
        indexes.put_replica(state, replace(replica, home=found, home_since=TaskId(0)))


def may_have_data(state: State, key: ReplicaKey, home: NodeName, *, external: bool = True) -> bool:
    """Whether *home* has data for the next task of the replica, or may have some that is not
    recorded: in *external* volumes, those of plugins, or unnamed ones older than the records."""
    service, replica = state.services[key.owner], state.replicas.get(key)
    spec, is_own = service.spec.task, replica is not None and replica.home == home
    mounts = spec.container.mounts
    if is_own and any(m.is_of_plugin or (external and _is_external_here(m)) for m in mounts):
        return True
    inherited = (node_with(state, _unnamed_key(key, folder)) for folder in unnamed(service))
    if any(node == home or (node is None and is_own) for node in inherited):
        return True
    unknown = [data for data in named(key, spec) if data.key not in state.used_on]
    if is_own and unknown and home not in state.nodes:  # a removed node's records do not count
        return True
    used = (data for data in named(key, spec) if is_own and _may_have_used(state, key, data, home))
    is_recorded = any(node == home for _, node in _found(state, key, spec))
    return is_recorded or any(has_copy(state, key, data, home) for data in (*unknown, *used))


def _may_have_used(state: State, key: ReplicaKey, data: Data, home: NodeName) -> bool:
    """Whether the replica has had the volume at *home*, or has no known tasks. The record
    may be of another service, or from before its service was global."""
    is_own_copy = node_with(state, own_key(data.key, key.service)) == home
    return is_own_copy or not state.tasks_in(key) or was_placed_with(state, key, data, home)


def was_placed_with(state: State, key: ReplicaKey, data: Data, node: NodeName) -> bool:
    """Whether a known task of the replica has had the volume on the node."""
    there = (state.spec_of(task) for task in state.tasks_in(key) if task.node == node)
    return any(data in named(key, spec) for spec in there)


def _most(nodes: Iterable[NodeName]) -> NodeName | None:
    counts: dict[NodeName, int] = {}
    for node in nodes:
        counts[node] = counts.get(node, 0) + 1
    return max(counts, key=counts.__getitem__, default=None)


def _found(state: State, key: ReplicaKey, spec: TaskSpec) -> Iterator[tuple[Data, NodeName]]:
    """The recorded data in the volumes of *spec*, unless its node has deleted the volume."""
    service = state.services[key.owner].spec
    if not state.used_on or service.is_global:
        return
    for data in named(key, spec):
        name = node_with(state, data.key)
        if name is not None and may_still_have(state, key, data, name):
            yield data, name
    folders = (*_mounted(spec), *_declared(state, key, spec), *expected(state, key, spec))
    for folder in () if service.is_job else dict.fromkeys(folders):
        data = Data(_unnamed_key(key, folder), folder)
        if (name := node_with(state, data.key)) is not None:
            yield data, name


def node_with(state: State, key: str) -> NodeName | None:
    """The node with the use that has this key."""
    return state.used_on[key][0] if key in state.used_on else None


def own_key(data: str, service: str) -> str:
    """The key for the copy of a volume that the replica of one service has."""
    return f"{data}{OF}{service}"


def may_still_have(state: State, key: ReplicaKey, data: Data, name: NodeName) -> bool:
    """Whether the node has a named volume, or is silent."""
    return state.nodes[name].status is not NodeStatus.READY or has_copy(state, key, data, name)


def has_copy(state: State, key: ReplicaKey, data: Data, name: NodeName) -> bool:
    """Whether the node has a named volume, for whichever replica. A task may have it before the
    node reports it."""
    node = state.nodes.get(name)
    if node is None or not data.reported:
        return False
    return data.reported in node.facts.volumes or any(
        one.state is TaskState.RUNNING and data.name in state.spec_of(one).local_volumes
        for one in state.tasks_at(name)
        if one.replica.owner.owner == key.owner.owner
    )


def named(key: ReplicaKey, spec: TaskSpec) -> Iterator[Data]:
    """The data that only one node has. An external volume may be on each, with equal content."""
    for mount in spec.container.mounts:
        if mount.is_local and not _is_external_here(mount):
            yield data_in(key, mount)


def data_in(key: ReplicaKey, mount: Mount) -> Data:
    """The data of the replica in a named volume."""
    volume = f"{key.environment}.{key.app}.{mount.source}"
    own_name = f" name:{mount.own_name}" if mount.own_name else ""
    return Data(f"{volume}/{key.number}{own_name}", mount.source, volume)


def _mounted(spec: TaskSpec) -> list[str]:
    """The folders with unnamed volumes of the manifest."""
    return [one.target for one in spec.container.mounts if one.kind is MountKind.ANONYMOUS]


def _declared(state: State, key: ReplicaKey, spec: TaskSpec) -> list[str]:
    """The folders with unnamed volumes of the image, if the replica has last had some with it."""
    _, use = state.used_on.get(_image_key(key), (None, None))
    return of_last_image(state, key, spec) if use and use.image == image_of(spec) else []


def of_last_image(state: State, key: ReplicaKey, spec: TaskSpec) -> list[str]:
    """The folders with unnamed volumes of the replica's last image that had any, if *spec* may
    have them too."""
    _, use = state.used_on.get(_image_key(key), (None, None))
    return [] if use is None else not_replaced(state, spec, use.folders)


def _unnamed_key(key: ReplicaKey, folder: str) -> str:
    return f"{'.'.join(key.owner)}/{key.number} {folder}"


def _image_key(key: ReplicaKey) -> str:
    return f"{'.'.join(key.owner)}/{key.number} image"


def number_key(key: ReplicaKey) -> str:
    """The key for the number of a global replica with data. Its host name and the names of its
    unnamed volumes depend on that number."""
    return f"{'.'.join(key.owner)}/{key.number}{GLOBAL}"


def former_number(node: Node | RemovedNode, service: ServiceKey) -> int | None:
    """The number with which a global service has last had data on the node."""
    start = f"{'.'.join(service)}/"
    keys = (use.key.removeprefix(start) for use in reversed(node.used) if use.key.startswith(start))
    found = (key.removesuffix(GLOBAL) for key in keys if key.endswith(GLOBAL))
    return next((int(number) for number in found if number.isdecimal()), None)


def _is_external_here(mount: Mount) -> bool:
    """Whether it is an external volume with data on one node."""
    return mount.is_local and mount.volume is not None and mount.volume.external
