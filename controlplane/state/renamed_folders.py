"""Leads a renamed service to the nodes where it had its bound folders under the former name.

The folder often exists on all nodes, but only one has the data. The new replicas get the records
with which the old ones would return after `down` (controlplane.state.left_folders).
"""

from collections.abc import Hashable, Iterable, Iterator
from typing import Final, NamedTuple

from controlplane.state import left_folders
from controlplane.state.diffs import by_name
from controlplane.state.left_data import folders_key
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Replica, State
from orb.colocation import joined_by
from orb.data_folders import runs_alone, written_folders
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.images import full_name
from orb.spec import AppSpec, MountKind, ServiceSpec

RENAMED_FOLDERS_RULES: Final = 3
"""Since these rules, a renamed service gets the nodes of its folders."""


class Copy(NamedTuple):
    """The folder at *path* on a *node*, which the replica *old* leaves to the service *new*."""

    old: ReplicaKey
    new: str
    node: NodeName
    path: str

    @property
    def record(self) -> tuple[NodeName, str]:
        """For `left_folders.store`."""
        return self.node, f"{folders_key(self.old._replace(service=self.new))} {self.path}"


def found(state: State, app: AppKey, spec: AppSpec) -> list[Copy]:
    """The copies that *spec* passes on, in the state before its release. New constraints may lead a
    replica to a node to which a person has copied the folder."""
    if state.rules < RENAMED_FOLDERS_RULES:
        return []
    names, wanted = state.services_of_app.get(app, ()), by_name(spec)
    added = _by_likeness(one for one in spec.services if one.name not in names)
    removed = (state.services[ServiceKey(*app, one)].spec for one in names if one not in wanted)
    copies, suitability = list[Copy](), Suitability(state.nodes)
    for likeness, old in _by_likeness(removed).items() if added else ():
        new = added.get(likeness)
        if new and runs_alone(old) and new.task.reservations.fits(old.task.reservations):
            its = _copies(state, ServiceKey(*app, old.name), new)
            copies += (one for one in its if suitability.suits(new.task.placement, one.node))
    return copies


def _by_likeness(services: Iterable[ServiceSpec]) -> dict[Hashable, ServiceSpec]:
    """The services with folders by all that decides about their nodes, if no other one has the
    same. With any other change, the new service may need another node, and `apply` warns."""
    alike: dict[Hashable, list[ServiceSpec]] = {}
    for one in services:
        if written_folders(one.task) and not (one.is_global or one.is_job):
            container = one.task.container
            binds = (each.source for each in container.mounts if each.kind is MountKind.BIND)
            parts = binds, one.task.local_volumes, joined_by(container), written_folders(one.task)
            likeness = full_name(container.image), tuple(map(frozenset[str], parts))
            alike.setdefault(likeness, []).append(one)
    return {likeness: found[0] for likeness, found in alike.items() if len(found) == 1}


def _copies(state: State, old: ServiceKey, new: ServiceSpec) -> Iterator[Copy]:
    """The old service may have had no replica yet, and only such records itself."""
    first, paths = Replica(key=ReplicaKey(*old, 1)), written_folders(new.task)
    for replica in state.replicas_in(old) or [left_folders.restored(state, first)]:
        for node, path in left_folders.own_copies(state, replica):
            if path in paths:
                yield Copy(replica.key, new.name, node, path)
