"""Keeps a replica on its node if a release mounts its folder in another way.

A bind may become a volume with that `device` or the reverse, and such a volume may get another key.
The folder often exists on all nodes, but only one has the data.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from controlplane.state import colocation, indexes
from controlplane.state.diffs import by_name
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State
from orb.data_folders import database_mounts, written_folders
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.same_storage import respelled
from orb.spec import AppSpec, MountKind, ServiceSpec

SAME_FOLDERS_RULES: Final = 3
"""Since these rules, such a replica keeps its node."""


class Stay(NamedTuple):
    """A replica, the node with its data, and the keys or paths by which it now mounts that."""

    replica: ReplicaKey
    node: NodeName
    sources: frozenset[str]
    may_follow: bool
    """Whether it is no database, and other services have all of these folders as volumes too."""


def found(state: State, before: Iterable[Service], spec: AppSpec) -> list[Stay]:
    """The replicas that must stay, while they still have their former homes; those that may follow
    others come last. *before* are the services as they were, and *spec* is their app now."""
    if state.rules < SAME_FOLDERS_RULES:
        return []
    wanted = by_name(spec)
    pairs = ((old, wanted[old.spec.name]) for old in before if old.spec.name in wanted)
    stays = (one for old, new in pairs for one in _of(state, old, new, spec))
    return sorted(stays, key=lambda one: one.may_follow)


def _of(state: State, old: Service, new: ServiceSpec, spec: AppSpec) -> Iterator[Stay]:
    """New constraints may lead a replica to a node to which a person has copied the folder."""
    pairs = [
        (had, gets)
        for had, gets in respelled(old.spec.task, new.task)
        if had.kind is MountKind.BIND or had.is_local
    ]
    if not pairs or new.is_global or old.spec.is_global:
        return
    was_volume, suitability = any(had.is_local for had, _ in pairs), Suitability(state.nodes)
    sources = frozenset(gets.source for _, gets in pairs)
    theirs = {
        key for one in spec.services if one.name != new.name for key in one.task.local_volumes
    }
    may_follow = sources <= theirs and not database_mounts(new.task)
    for replica in state.replicas_in(old.key):
        node = replica.home if was_volume else replica.bound
        if node and node in state.nodes and suitability.suits(new.task.placement, node):
            yield Stay(replica.key, node, sources, may_follow)


def keep(state: State, stays: Sequence[Stay]) -> None:
    """Lead the replicas back to their nodes. A home for other volumes stays, unless the replica has
    it from another service."""
    unsettled = {one.replica: None for one in stays}
    for key, node, sources, may_follow in stays:
        replica, task = state.replicas[key], state.services[key.owner].spec.task
        volumes, shared = {*task.local_volumes}, colocation.shared_home(state, key, unsettled)
        if volumes & sources and (replica.home in {None, shared} or volumes <= sources):
            home = shared if shared and may_follow else node
            replica = replace(replica, home=home, home_since=TaskId(0))
        if folders := sources - volumes:
            paths = tuple(sorted(folders & written_folders(task) | {*replica.local_paths}))
            replica = replace(replica, bound=node, local_paths=paths)
        indexes.put_replica(state, replica)
        del unsettled[key]
