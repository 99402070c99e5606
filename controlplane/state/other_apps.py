"""Finds the services and nodes with data in volumes that have the same name in all apps."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

from controlplane.state.homes import named_data
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.spec import TaskSpec

CONTAINERS: Final = "docker"
"""The runtime whose volumes can have such names."""


def other_users(state: State, service: ServiceKey, task: TaskSpec) -> list[ServiceKey]:
    """The other services with such volumes of *task*; those with most of them first."""
    common = {
        other.key: _common(task, 1, named_data(other.spec.task, 1))
        for other in state.services.values()
        if other.key != service
    }
    return sorted((key for key, count in common.items() if count), key=lambda key: -common[key])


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


def node_with_data(
    state: State, suitability: Suitability, users: Sequence[ServiceKey], task: TaskSpec, number: int
) -> NodeName | None:
    """The suitable node with most of these volumes: of *users* that still exist, else of others."""
    data = named_data(task, number)
    replicas = (state.replicas.get(ReplicaKey(*user, number)) for user in users)
    homes = [replica.home for replica in replicas if replica is not None]
    names = dict.fromkeys(name for each in data for name in sorted(state.left_on.get(each, ())))
    left = {name: _common(task, number, state.nodes[name].left) for name in names}
    found = sorted((name for name, count in left.items() if count), key=lambda name: -left[name])
    for name in (*homes, *found):
        node = None if name is None else state.nodes.get(name)
        has_names = node is not None and node.facts.runtime == CONTAINERS
        if has_names and name is not None and suitability.suits(task.placement, name):
            return name
    return None
