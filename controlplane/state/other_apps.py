"""Finds the services and nodes with data in volumes that have the same name in all apps."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import chain
from typing import Final

from controlplane.state import last_uses
from controlplane.state.homes import OTHER_APPS_RULES, named_data
from controlplane.state.suitability import Suitability
from controlplane.state.tables import SpecKey, State, Task
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.spec import Mount, TaskSpec

CONTAINERS: Final = "docker"
"""The runtime whose volumes can have such names."""


class OtherApps:
    """Searches one state, and caches the results for one pass."""

    def __init__(self, state: State, suitability: Suitability) -> None:
        self._state, self._suitability = state, suitability
        self._users: dict[SpecKey, Sequence[ServiceKey]] = {}
        self._has_home: dict[tuple[str, int], bool] = {}
        self._with_most: dict[tuple[tuple[str, ...], str, tuple[str, ...]], NodeName | None] = {}

    def node_with_data(self, version: SpecKey, number: int) -> NodeName | None:
        """The suitable node with most of the replica's volumes: of services that still exist, else
        of others. Last comes the home of a replica that has not had them yet: other data may keep
        it from ever getting them. A node where it need not wait for any comes before all,
        unless it has an outdated copy of only some of them. If no app has had any, it is the node
        where others have filled them."""
        state, task = self._state, self._state.specs[version]
        if not self._is_anywhere(task, number):
            return self._node_with_outside_data(version[0], task) if number == 1 else None
        if version not in self._users:
            self._users[version] = self._other_users(version[0], task)
        keys = (ReplicaKey(*user, number) for user in self._users[version])
        homes = [(key, state.replicas[key].home) for key in keys if key in state.replicas]
        mounts = [mount for mount in task.container.mounts if mount.is_local and mount.own_name]
        used = (home for key, home in homes if any(self._uses(key, mount) for mount in mounts))
        data = named_data(task, number)
        names = dict.fromkeys(name for each in data for name in sorted(state.left_on.get(each, ())))
        left = {name: _common(task, number, state.nodes[name].left) for name in names}
        found = sorted((name for name, count in left.items() if count), key=lambda one: -left[one])
        each = chain(used, found, (home for _, home in homes))
        suitable = (name for name in each if name is not None and self._may_run(task, name))
        first, key = next(suitable, None), ReplicaKey(*version[0], number)
        if first is None or len(mounts) == 1:
            return first
        whole = {name for name, count in left.items() if count == len(data)}
        good = (one for one in suitable if one in whole or not self._is_stale(key, mounts, one))
        nodes = chain([first], good)
        return next((name for name in nodes if not any(self.missing_at(key, task, name))), first)

    def node_of_first_start(self, key: ReplicaKey, spec: TaskSpec) -> NodeName | None:
        """The suitable node where a task of another app is about to create a volume of *spec*. Its
        replica only gets that home once it starts."""
        for data in _created(self._state, key, spec):
            for other in self._starting.get(data, ()):
                is_foreign = other.replica.owner.owner != key.owner.owner
                if is_foreign and other.node and self._may_run(spec, other.node):
                    return other.node
        return None

    def missing_at(
        self, key: ReplicaKey, spec: TaskSpec, home: NodeName
    ) -> Iterator[tuple[Mount, NodeName]]:
        """The volumes that a task would create empty at *home*, each with a suitable node where the
        replica of another app with the same number uses it, or where one has left it."""
        applies = self._state.rules >= OTHER_APPS_RULES and self._may_run(spec, home)
        for mount in spec.container.mounts if applies else ():
            is_created = mount.is_local and not (mount.volume and mount.volume.external)
            if not (mount.own_name and is_created) or self._has_had(key, mount, home):
                continue
            left = sorted(self._state.left_on.get(_key(mount, key.number), ()))
            nodes = () if self._is_at(mount, home) else (*self._used_on(key, mount), *left)
            node = next((name for name in nodes if self._may_run(spec, name)), None)
            if node is not None and home not in nodes:
                yield mount, node

    def _node_with_outside_data(self, service: ServiceKey, task: TaskSpec) -> NodeName | None:
        """The suitable node with more of the volumes than all others, as Compose has left them.
        Not that of a further replica: it has filled an external volume there itself."""
        state = self._state
        named = {mount.own_name for mount in task.container.mounts if mount.is_local}
        names = tuple(sorted(name for name in named if name and name in self._outside))
        key = (task.placement.constraints, task.placement.platform, names)
        if key not in self._with_most:
            self._with_most[key] = self._node_with_most(task, names)
        if (node := self._with_most[key]) is None:
            return None
        left = {one.rpartition("/")[0] for one in state.nodes[node].left}
        is_left = any(f"name:{name}" in left for name in names)
        further = (one for one in state.replicas_in(service) if one.key.number > 1)
        return None if is_left or any(one.home == node for one in further) else node

    def _node_with_most(self, task: TaskSpec, names: Sequence[str]) -> NodeName | None:
        nodes = (node for name in names for node in self._outside[name])
        best = Counter(node for node in nodes if self._may_run(task, node)).most_common(2)
        return best[0][0] if len(best) == 1 or (best and best[0][1] > best[1][1]) else None

    def _is_anywhere(self, task: TaskSpec, number: int) -> bool:
        """Whether a replica with that number has a home and one of the volumes, or has left one.
        Many apps may wait with the same volume, and need not compare all others in each pass."""
        state, volumes = self._state, named_data(task, 1)
        for data in (one for one in volumes if (one, number) not in self._has_home):
            keys = (ReplicaKey(*user, number) for _, user in self._by_data.get(data, ()))
            homes = (state.replicas[key].home for key in keys if key in state.replicas)
            self._has_home[data, number] = any(homes)
        is_left = any(data in state.left_on for data in named_data(task, number))
        return is_left or any(self._has_home[data, number] for data in volumes)

    def _is_stale(self, key: ReplicaKey, mounts: Iterable[Mount], node: NodeName) -> bool:
        """Whether one of the volumes was left on the node, and is now used only on others."""
        left = (m for m in mounts if node in self._state.left_on.get(_key(m, key.number), ()))
        uses = ({*self._used_on(key, mount)} for mount in left)
        return any(nodes and node not in nodes for nodes in uses)

    def _may_run(self, task: TaskSpec, name: NodeName) -> bool:
        node = self._state.nodes.get(name)
        has_names = node is not None and node.facts.runtime == CONTAINERS
        return has_names and self._suitability.suits(task.placement, name)

    def _used_on(self, key: ReplicaKey, mount: Mount) -> Iterator[NodeName]:
        """The homes of those replicas. A global service has a volume on each of its nodes."""
        state = self._state
        for _, user in self._by_data.get(_key(mount, 1), ()):
            replica = state.replicas.get(ReplicaKey(*user, key.number))
            if replica is None or replica.home is None or user.owner == key.owner.owner:
                continue
            if not state.services[user].spec.is_global and self._uses(replica.key, mount):
                yield replica.home

    def _uses(self, key: ReplicaKey, mount: Mount) -> bool:
        """Whether the replica has had a volume of that name at its home, under whichever key."""
        home, spec = self._state.replicas[key].home, self._state.services[key.owner].spec.task
        its = (one for one in spec.container.mounts if one.own_name == mount.own_name)
        return home is not None and any(self._has_had(key, one, home) for one in its)

    def _has_had(self, key: ReplicaKey, mount: Mount, node: NodeName) -> bool:
        """Whether the replica has had the volume on the node."""
        state = self._state
        tasks = [task for task in state.tasks_in(key) if task.node == node]
        data = last_uses.data_in(key, mount)
        uses = (data.key, last_uses.own_key(data.key, key.service))
        if self._any_has(mount, tasks) or any(last_uses.node_with(state, u) == node for u in uses):
            return True
        # Older rules have recorded no uses. Nodes report a volume by its key, whatever its name.
        had_another = any(mount.source in state.spec_of(task).named_volumes for task in tasks)
        return not had_another and last_uses.has_copy(state, key, data, node)

    def _is_at(self, mount: Mount, node: NodeName) -> bool:
        """Whether any replica has the volume on the node, or has left it there."""
        name, left = _key(mount, 1).rpartition("/")[0], self._state.nodes[node].left
        is_left = any(one.rpartition("/")[0] == name for one in left)
        return is_left or self._any_has(mount, self._state.tasks_at(node))

    def _any_has(self, mount: Mount, tasks: Iterable[Task]) -> bool:
        mounts = (one for task in tasks for one in self._state.spec_of(task).container.mounts)
        return any(one.own_name == mount.own_name for one in mounts)

    def _other_users(self, service: ServiceKey, task: TaskSpec) -> list[ServiceKey]:
        """The other services with such volumes of *task*; those with most of them first."""
        users = {user for data in named_data(task, 1) for user in self._by_data.get(data, ())}
        common = {
            key: _common(task, 1, named_data(self._state.services[key].spec.task, 1))
            for _, key in sorted(users)
            if key != service
        }
        return sorted((key for key, count in common.items() if count), key=lambda key: -common[key])

    @cached_property
    def _outside(self) -> Mapping[str, Sequence[NodeName]]:
        specs = self._state.specs.values()
        names = {mount.own_name for spec in specs for mount in spec.container.mounts}
        return nodes_by_outside_volume(self._state, names)

    @cached_property
    def _starting(self) -> Mapping[str, Sequence[Task]]:
        """The placed tasks of replicas without a home, by the volumes that they create."""
        state = self._state
        found: dict[str, list[Task]] = {}
        users = {user: None for each in self._by_data.values() for _, user in each}
        new = (one for user in users for one in state.replicas_in(user) if one.home is None)
        for task in (task for replica in new for task in state.tasks_in(replica.key)):
            for data in created_data(state, task) if task.wanted and task.node else ():
                found.setdefault(data, []).append(task)
        return found

    @cached_property
    def _by_data(self) -> Mapping[str, Sequence[tuple[int, ServiceKey]]]:
        """The services with each such volume, with their positions in the state."""
        found: dict[str, list[tuple[int, ServiceKey]]] = {}
        for position, service in enumerate(self._state.services.values()):
            for data in named_data(service.spec.task, 1):
                found.setdefault(data, []).append((position, service.key))
        return found


def nodes_by_outside_volume(state: State, names: set[str]) -> Mapping[str, Sequence[NodeName]]:
    """The nodes that have data in each of these volumes, if others have created it."""
    found: dict[str, list[NodeName]] = {}
    for node in state.nodes.values() if names else ():
        for name in sorted(names.intersection(node.facts.outside_volumes)):
            found.setdefault(name, []).append(node.name)
    return found


def created_data(state: State, task: Task) -> list[str]:
    """The keys of the volumes with such names that the task creates on a node that lacks them. A
    global service has its own on each."""
    return _created(state, task.replica, state.spec_of(task))


def _created(state: State, key: ReplicaKey, spec: TaskSpec) -> list[str]:
    if not spec.local_volumes or state.rules < OTHER_APPS_RULES:
        return []
    mounts = () if state.services[key.owner].spec.is_global else spec.container.mounts
    own = (mount for mount in mounts if not (mount.volume and mount.volume.external))
    return [_key(mount, key.number) for mount in own if mount.is_local and mount.own_name]


def _key(mount: Mount, number: int) -> str:
    """The key of one volume in `named_data`."""
    return f"name:{mount.own_name.replace(' ', '')}/{number}"


def _common(task: TaskSpec, number: int, there: Collection[str]) -> int:
    """How many of the replica's volumes are *there*. One that is declared as external may be on all
    nodes, and many apps may share it: it only counts with all others."""
    data = {*named_data(task, number)}
    if data.isdisjoint(there):
        return 0
    if data.issubset(there):
        return len(data)
    mounts = task.container.mounts
    own = tuple(mount for mount in mounts if not (mount.volume and mount.volume.external))
    made = replace(task, container=replace(task.container, mounts=own))
    return len(data.intersection(there)) if {*named_data(made, number)}.intersection(there) else 0
