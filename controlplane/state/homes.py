"""Homes: the node where a replica must run, because its data is there."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from controlplane.state import (
    colocation,
    found_volumes,
    indexes,
    left_data,
    own_copies,
    removed_nodes,
)
from controlplane.state.former_folders import (
    UNNAMED_VOLUMES_STAY_RULES,
    contents_of,
    covered,
    unnamed_in,
    volumes_of_plugins,
)
from controlplane.state.former_revisions import own_name
from controlplane.state.left_data import node_with_unnamed, nodes_with, unnamed_left
from controlplane.state.record_limits import newest_left
from controlplane.state.tables import Service, State, Task
from controlplane.state.used_volumes import volume_of, with_volumes, with_volumes_used
from orb.colocation import local_volumes
from orb.ids import NodeName, ReplicaKey, ServiceKey, TaskId
from orb.spec import TaskSpec

LOCAL_DATA_RULES: Final = 2
"""Since these rules (controlplane.state.rules), only data on a node ties a replica to it. Before,
any named volume did, even one that its service no longer has."""
FOUND_MAX: Final = 50
"""New replicas of a service for which data is searched on all nodes."""
REMEMBERED_MAX: Final = 1_000
"""Replicas of a deleted service whose data is recorded; those with the lowest numbers."""
REMEMBERED_RULES: Final = 3
"""Since these rules, this limit applies; before, it was FOUND_MAX."""
OTHER_APPS_RULES: Final = 3
"""Since these rules, another app with the same explicitly named volume finds its data again."""
OWN_HOMES_LAST_RULES: Final = 3
"""Since these rules, a service that gets the volume of another one follows that, not a replica of
its own that still has the home of its former data."""
TOGETHER_RULES: Final = 3
"""Since these rules, services that exchange their volumes in one release each follow their data."""
SOME_VOLUMES_RULES: Final = 3
"""Since these rules, a volume is also found if it was, or will be, one of several."""
BOTH_KINDS_RULES: Final = 3
"""Since these rules, the data of unnamed volumes is also found if the named ones are new."""
OLD_VOLUMES_RULES: Final = 3
"""Since these rules, an older version returns to the node where it had its volumes, though the
newest one gets others on another node."""


def home_of(state: State, task: Task) -> NodeName | None:
    """The only allowed node of a task: that of a global replica, or the one with its data."""
    home = state.replicas[task.replica].home
    if state.rules < LOCAL_DATA_RULES:
        return home
    service = state.services[task.replica.owner]
    former = service.kept and service.kept.get(contents_of(state.spec_of(task), state.rules))
    if has_other_data(state, service, task):
        spec, number = state.spec_of(task), task.replica.number
        found = node_with_volumes(state, service.key, number, spec)
        found = found or removed_nodes.awaited_by(state, task)
        has_unnamed = state.rules >= BOTH_KINDS_RULES and unnamed_in(service, spec, state.rules)
        return home if found is None and has_unnamed and home in state.nodes else found
    if (there := _where_it_was(state, service, task)) is not None:
        return there
    if task.revision != service.revision and former and former != service.keeps:
        return node_with_unnamed(state, task.replica, former)
    if home is None:
        return None if task.revision == service.revision else removed_nodes.awaited_by(state, task)
    if service.spec.is_global or _local(state, state.spec_of(task)):
        return home
    return home if service.keeps and home in state.nodes else None


def _where_it_was(state: State, service: Service, task: Task) -> NodeName | None:
    """The node where the replica last had all volumes of an older version, if it has not had them
    at its home: that may be the node of other volumes, which the newest version gets. If it never
    had all, the node of its own copies."""
    if task.revision == service.revision or service.spec.is_global:
        return None
    volumes = {*_local(state, state.spec_of(task))}
    if not volumes or state.rules < OLD_VOLUMES_RULES:
        return None
    placed = [one for one in state.tasks_in(task.replica) if one.node in state.nodes]
    nodes = [one.node for one in placed if volumes <= {*_local(state, state.spec_of(one))}]
    if not nodes and (own := own_copies.node_of_older(state, task)):
        nodes = [own]
    return nodes[-1] if nodes and state.replicas[task.replica].home not in nodes else None


def _local(state: State, spec: TaskSpec) -> tuple[str, ...]:
    """The named volumes with data on one node."""
    return local_volumes(spec, disks=state.rules >= indexes.DISKS_RULES)


def has_other_data(state: State, service: Service, task: Task) -> bool:
    """Whether a task of an older revision has volumes that its service no longer uses, so that the
    home of its replica does not apply."""
    if (
        state.rules < LOCAL_DATA_RULES
        or task.revision == service.revision
        or service.spec.is_global
    ):
        return False
    volumes = _local(state, state.spec_of(task))
    return bool(volumes) and {*volumes}.isdisjoint(_local(state, service.spec.task))


def leave(state: State, before: Sequence[Service]) -> None:
    """Update homes where a release left services none of their former data. The nodes record that
    data, because it may be used again; replicas go to the node with their new data, if there is
    one. *before* are the services of the app as they were."""
    staying = [old for old in before if old.key in state.services]
    changed = [old for old in staying if _left_all(state, old)]
    if state.rules >= TOGETHER_RULES:
        for old in staying:
            remember(state, old if old in changed else _with_volumes_left(state, old))
    unsettled = {replica.key: None for old in changed for replica in state.replicas_in(old.key)}
    _join_data(state, before, unsettled)
    for old in changed:
        if state.rules < TOGETHER_RULES:
            remember(state, old)
        service = state.services[old.key]
        for replica in state.replicas_in(old.key):
            home = (
                removed_nodes.still_awaited(state, old, replica)
                or own_copies.node_of(state, replica.key, service.spec.task)
                or _shared(state, replica.key, unsettled)
                or _left_by(state, service, replica.key)
            )
            unsettled.pop(replica.key)
            if replica.home != home:
                indexes.put_replica(state, replace(replica, home=home, home_since=TaskId(0)))


def _join_data(
    state: State, before: Sequence[Service], unsettled: Mapping[ReplicaKey, None]
) -> None:
    """Make replicas of services that are no longer global start beside those with which they share
    data, or where their new data is. Before, each node had its own copy. One from the time before
    the service was global comes first."""
    if state.rules < TOGETHER_RULES:
        return
    for old in before:
        service = state.services.get(old.key)
        if service is None or not old.spec.is_global or service.spec.is_global:
            continue
        mine = {replica.key: None for replica in state.replicas_in(old.key)}
        data = _local(state, service.spec.task) or service.keeps
        has_new = {*_local(state, old.spec.task), *old.keeps}.isdisjoint(data)
        for key in mine:
            replica, home = state.replicas[key], _shared(state, key, {**unsettled, **mine})
            home = home or (_left_by(state, service, key) if has_new else None)
            if home not in {None, replica.home}:
                home = own_copies.node_of(state, key, service.spec.task) or home
                indexes.put_replica(state, replace(replica, home=home, home_since=TaskId(0)))


def _left_all(state: State, old: Service) -> bool:
    """Whether the service, which keeps its mode, has none of its former data any more."""
    service = state.services[old.key]
    before, now = ({*_local(state, each.spec.task), *each.keeps} for each in (old, service))
    if state.rules < LOCAL_DATA_RULES or before == now or old.spec.is_global:
        return False
    if state.rules >= TOGETHER_RULES:
        before.intersection_update(_used(state, old))
    return before.isdisjoint(now) and not service.spec.is_global


def _used(state: State, old: Service) -> Iterator[str]:
    """The data that replicas of the service have had: a revision may never have started."""
    yield from old.keeps
    for replica in state.replicas_in(old.key):
        yield from _local(state, with_volumes_used(state, old, replica.key).spec.task)


def _with_volumes_left(state: State, old: Service) -> Service:
    """The service as it was, with only those volumes that it no longer has."""
    now = {volume_of(mount): None for mount in state.services[old.key].spec.task.container.mounts}
    left = with_volumes(old, lambda mount: mount.is_local and volume_of(mount) not in now)
    return replace(left, keeps=())


def _shared(state: State, key: ReplicaKey, unsettled: Collection[ReplicaKey]) -> NodeName | None:
    """The node with data that the replica shares now. Replicas that are *unsettled* still have the
    homes of their former data."""
    is_old = state.rules < OWN_HOMES_LAST_RULES
    return colocation.shared_home(state, key, () if is_old else unsettled)


def _left_by(state: State, service: Service, key: ReplicaKey) -> NodeName | None:
    """The node where a former revision left the data that the replica uses now."""
    if service.spec.task.named_volumes:
        found = node_with_volumes(state, service.key, key.number, service.spec.task)
        if found is not None or state.rules < BOTH_KINDS_RULES:
            return found
    return node_with_unnamed(state, key, service.keeps) if service.keeps else None


def ties_to_node(state: State, task: Task) -> bool:
    """Whether a task has data that stays on its node."""
    spec = state.spec_of(task)
    if state.rules < LOCAL_DATA_RULES:
        return bool(spec.named_volumes)
    service = state.services.get(task.replica.owner)
    return bool(_local(state, spec)) or (service is not None and bool(service.keeps))


def has_local_data(state: State, service: Service) -> bool:
    """Whether replicas of the service return to their nodes because of data."""
    spec = service.spec.task
    if state.rules < LOCAL_DATA_RULES:
        return bool(spec.named_volumes)
    return bool(_local(state, spec) or service.keeps)


def data_home(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the data that the replica's next task needs. Data in unnamed volumes does not
    count after a person removed the node."""
    service, replica = state.services.get(key.owner), state.replicas.get(key)
    if service is None or replica is None or not has_local_data(state, service):
        return None
    is_named = state.rules < LOCAL_DATA_RULES or bool(_local(state, service.spec.task))
    return replica.home if is_named or replica.home in state.nodes else None


def is_spare_without_node(state: State, key: ReplicaKey) -> bool:
    """Whether autoscaling can do without the replica, and its data is on a removed node; or the
    same holds for one whose container it joins."""
    return any(_is_spare(state, one) for one in (key, *colocation.all_leaders(state, key)))


def absent_numbers(state: State, service: Service) -> tuple[int, ...]:
    """The numbers of added replicas that wait for a removed node. Never the first one: no replica
    with empty volumes may take its place. None if further ones would wait there too, because all
    share a volume with a single replica."""
    for other in colocation.sharing(state, ReplicaKey(*service.key, 1)):
        home = data_home(state, other)
        if state.services[other.owner].spec.replicas == 1 and home and home not in state.nodes:
            return ()
    numbers = range(2, service.spec.replicas + 1) if has_local_data(state, service) else ()
    return tuple(n for n in numbers if is_spare_without_node(state, ReplicaKey(*service.key, n)))


def _is_spare(state: State, key: ReplicaKey) -> bool:
    service, home = state.services.get(key.owner), data_home(state, key)
    autoscale = None if service is None else service.spec.autoscale
    is_spare = autoscale is not None and key.number > autoscale.least
    return is_spare and home is not None and home not in state.nodes


def tracked_volumes(service: ServiceKey, spec: TaskSpec) -> tuple[str, ...]:
    """The full names of a service's volumes, which nodes report."""
    return tuple(f"{service.environment}.{service.app}.{name}" for name in spec.named_volumes)


def from_before(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the data of a replica whose service was deleted and is created again.

    The replica waits for that node instead of starting without data. If the data is not recorded,
    nodes are matched by their volumes: only if there are as many as replicas, or one for the first.
    Others merely prefer nodes with data.
    """
    if key.number > _remembered(state):
        return None
    if state.rules >= LOCAL_DATA_RULES and (known := _former_node(state, key)) is not None:
        return known
    if key.number > FOUND_MAX:
        return None
    spec = state.services[key.owner].spec
    names = () if spec.is_global else tracked_volumes(key.owner, spec.task)
    if not names:
        return None
    nodes = (node for node in state.nodes.values() if node.facts.volumes)
    there = [node.name for node in nodes if all(name in node.facts.volumes for name in names)]
    if len(there) != spec.replicas and (len(there), key.number) != (1, 1):
        return None
    taken = {replica.home for replica in state.replicas_in(key.owner)}
    taken.update(left_data.nodes_of_others(state, key, names))
    taken.update(removed_nodes.outdated(state, key, there))
    there = found_volumes.in_order(state, key, there)
    return next((name for name in there if name not in taken), None)


def remember(state: State, service: Service) -> None:
    """Record the nodes with data of a service that is deleted and may return.

    A volume that another replica used once may also be on other nodes, with older content.
    """
    if (
        state.rules < LOCAL_DATA_RULES
        or service.spec.is_global
        or not has_local_data(state, service)
    ):
        return
    left: dict[NodeName, tuple[str, ...]] = {}
    for replica in state.replicas_in(service.key)[: _remembered(state)]:
        if replica.home is not None and replica.home in state.nodes:
            used = with_volumes_used(state, service, replica.key)
            mine = _data_of(used, replica.key.number)
            if state.rules >= OTHER_APPS_RULES:
                mine += tuple(_named_data_at(state, replica.key, used.spec.task, replica.home))
            left[replica.home] = (*left.get(replica.home, ()), *mine)
    gone = {one: None for mine in left.values() for one in mine}
    holders = {name: None for one in gone for name in nodes_with(state, one.partition(" ")[0])}
    for name in {**holders, **left}:
        node = state.nodes[name]
        kept = tuple(one for one in node.left if one not in gone)
        now = newest_left(state, (*kept, *left.get(name, ())))
        indexes.put_node(state, replace(node, left=now))


def _named_data_at(state: State, key: ReplicaKey, spec: TaskSpec, home: NodeName) -> list[str]:
    """The named data that a replica leaves at its home. One that has only waited there does not
    take the record of another node: the next one would start empty."""
    has_run = any(task.node is not None for task in state.tasks_in(key))
    named = named_data(spec, key.number)
    return [one for one in named if has_run or home in state.left_on.get(one, (home,))]


def _remembered(state: State) -> int:
    return REMEMBERED_MAX if state.rules >= REMEMBERED_RULES else FOUND_MAX


def _data_of(service: Service, number: int) -> tuple[str, ...]:
    """The keys of a replica's data: `default.shop.data/1`; unnamed `default.shop.db/1 /data`."""
    volumes = tracked_volumes(service.key, service.spec.task)
    nameless = f"{'.'.join(service.key)}/{number}"
    return (
        *(f"{volume}/{number}" for volume in volumes),
        *(f"{nameless} {folder}" for folder in service.keeps),
    )


def named_data(spec: TaskSpec, number: int) -> tuple[str, ...]:
    """The keys of a replica's volumes on one node with names that do not depend on the app:
    `name:pgdata/1`."""
    names = (own_name(mount) for mount in spec.container.mounts if mount.is_local)
    return tuple(f"{name.replace(' ', '')}/{number}" for name in names if name)


def _former_node(state: State, key: ReplicaKey) -> NodeName | None:
    """The node where the last replica with its volumes, or with its name, left data."""
    service = state.services[key.owner]
    if service.spec.is_global:
        return None
    name, folders = unnamed_left(state, key)
    if state.rules >= UNNAMED_VOLUMES_STAY_RULES and folders:
        mounted = covered(service.spec.task, state.rules)
        if not mounted.isdisjoint(folders):  # a later release may use them again
            service = replace(service, kept={**service.kept, _BEFORE_DELETION: folders})
            indexes.put_service(state, service)
            folders = tuple(folder for folder in folders if folder not in mounted)
    if service.spec.task.named_volumes:
        found = node_with_volumes(state, service.key, key.number, service.spec.task)
        plugins = tuple(sorted(volumes_of_plugins(service.spec.task)))
        if found and plugins and state.rules >= UNNAMED_VOLUMES_STAY_RULES:
            indexes.put_service(state, replace(service, keeps=plugins))
        if found is not None or state.rules < BOTH_KINDS_RULES:
            return found
        folders = tuple(folder for folder in folders if folder not in plugins)
    if not folders or service.spec.is_job:
        return None
    indexes.put_service(state, replace(service, keeps=folders))
    return name


_BEFORE_DELETION: Final = "deleted"
"""Stands for the image and mounts of a deleted service in `Service.kept`."""


def node_with_volumes(
    state: State, service: ServiceKey, number: int, spec: TaskSpec
) -> NodeName | None:
    """The node with the volumes of *spec* from the last replica with that number; if some are new
    or elsewhere, the node with most of them."""
    volumes = [f"{volume}/{number}" for volume in tracked_volumes(service, spec)]
    there = nodes_with(state, volumes[0]) if volumes else []
    found = next((name for name in there if {*volumes} <= {*state.nodes[name].left}), None)
    if found is not None or state.rules < SOME_VOLUMES_RULES:
        return found
    app, local = f"{service.environment}.{service.app}", _local(state, spec)
    nodes = [node for name in local for node in nodes_with(state, f"{app}.{name}/{number}")]
    return max(nodes, key=nodes.count, default=None)
