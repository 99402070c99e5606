"""Keeps a replica on its node if a release mounts its folder in another way.

A bind may become a volume with that `device` or the reverse, and such a volume may get another key.
The folder often exists on all nodes, but only one has the data.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from controlplane.state import colocation, indexes, sole_writers
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State
from orb.data_folders import database_mounts
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.same_storage import respelled
from orb.spec import MountKind

SAME_FOLDERS_RULES: Final = 3
"""Since these rules, such a replica keeps its node."""


class Stay(NamedTuple):
    """A replica, the node with its data, and the keys or paths by which it now mounts that."""

    replica: ReplicaKey
    node: NodeName
    sources: frozenset[str]


def found(state: State, before: Sequence[Service]) -> list[Stay]:
    """The replicas that must stay, while they still have their former homes; databases first.
    *before* are the services of the app as they were."""
    if state.rules < SAME_FOLDERS_RULES:
        return []
    stays = [one for old in before if old.key in state.services for one in _of(state, old)]
    return sorted(stays, key=lambda one: not _is_database(state, one.replica))


def _is_database(state: State, key: ReplicaKey) -> bool:
    return bool(database_mounts(state.services[key.owner].spec.task))


def _of(state: State, old: Service) -> Iterator[Stay]:
    """New constraints may lead a replica to a node to which a person has copied the folder."""
    spec = state.services[old.key].spec
    if spec.task == old.spec.task or spec.is_global or old.spec.is_global:
        return
    pairs = [
        (had, new)
        for had, new in respelled(old.spec.task, spec.task)
        if had.kind is MountKind.BIND or had.is_local
    ]
    was_volume = any(had.is_local for had, _ in pairs)
    sources, suitability = frozenset(new.source for _, new in pairs), Suitability(state.nodes)
    for replica in state.replicas_in(old.key) if pairs else ():
        node = replica.home if was_volume else replica.bound
        if node and node in state.nodes and suitability.suits(spec.task.placement, node):
            yield Stay(replica.key, node, sources)


def keep(state: State, stays: Sequence[Stay]) -> None:
    """Lead the replicas back to their nodes. Those that share a volume follow the first of them,
    and a home for other volumes stays."""
    unsettled = {one.replica: None for one in stays}
    for key, node, sources in stays:
        replica, service = state.replicas[key], state.services[key.owner]
        volumes = {*service.spec.task.local_volumes}
        if volumes & sources and (replica.home is None or volumes <= sources):
            home = colocation.shared_home(state, key, unsettled) or node
            replica = replace(replica, home=home, home_since=TaskId(0))
        if folders := sources - volumes:
            own = folders & sole_writers.folders(service, service.spec.task)
            paths = tuple(sorted(own.union(replica.local_paths)))
            replica = replace(replica, bound=node, local_paths=paths)
        indexes.put_replica(state, replica)
        del unsettled[key]
