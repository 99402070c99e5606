"""Finds the services and nodes with data in volumes that have the same name in all apps."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Final

from controlplane.state.homes import named_data
from controlplane.state.suitability import Suitability
from controlplane.state.tables import SpecKey, State
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.spec import TaskSpec

CONTAINERS: Final = "docker"
"""The runtime whose volumes can have such names."""


class OtherApps:
    """Searches one state, and caches the results for one pass."""

    def __init__(self, state: State, suitability: Suitability) -> None:
        self._state, self._suitability = state, suitability
        self._users: dict[SpecKey, Sequence[ServiceKey]] = {}

    def node_with_data(self, version: SpecKey, number: int) -> NodeName | None:
        """The suitable node with most of the replica's volumes: of services that still exist, else
        of others."""
        state, task = self._state, self._state.specs[version]
        if version not in self._users:
            self._users[version] = self._other_users(version[0], task)
        replicas = (state.replicas.get(ReplicaKey(*user, number)) for user in self._users[version])
        homes = [replica.home for replica in replicas if replica is not None]
        data = named_data(task, number)
        names = dict.fromkeys(name for each in data for name in sorted(state.left_on.get(each, ())))
        left = {name: _common(task, number, state.nodes[name].left) for name in names}
        found = sorted((name for name, count in left.items() if count), key=lambda one: -left[one])
        for name in (*homes, *found):
            node = None if name is None else state.nodes.get(name)
            has_names = node is not None and node.facts.runtime == CONTAINERS
            if has_names and name is not None and self._suitability.suits(task.placement, name):
                return name
        return None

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
    def _by_data(self) -> Mapping[str, Sequence[tuple[int, ServiceKey]]]:
        """The services with each such volume, with their positions in the state."""
        found: dict[str, list[tuple[int, ServiceKey]]] = {}
        for position, service in enumerate(self._state.services.values()):
            for data in named_data(service.spec.task, 1):
                found.setdefault(data, []).append((position, service.key))
        return found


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
