"""Leads a renamed service to the nodes where it had its bound folders under the former name.

The folder often exists on all nodes, but only one has the data. The new replicas get the records
with which the old ones would return after `down` (controlplane.state.left_folders).
"""

from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.state import left_folders
from controlplane.state.diffs import by_name
from controlplane.state.left_data import folders_key
from controlplane.state.tables import Replica, Service, State
from orb.data_folders import runs_alone, written_folders
from orb.ids import NodeName, ReplicaKey
from orb.spec import AppSpec, ServiceSpec

RENAMED_FOLDERS_RULES: Final = 3
"""Since these rules, a renamed service gets the nodes of its folders."""


def inherited(state: State, old: ServiceSpec, new: ServiceSpec) -> set[str]:
    """The folders that a *new* service takes over from a removed one that has had them alone."""
    is_other_kind = any(one.is_global or one.is_job for one in (old, new))
    if state.rules < RENAMED_FOLDERS_RULES or is_other_kind or not runs_alone(old):
        return set()
    return written_folders(old.task) & written_folders(new.task)


def found(state: State, before: Sequence[Service], spec: AppSpec) -> list[tuple[NodeName, str]]:
    """The records for the services that *spec* adds, while those *before* have their replicas."""
    wanted, names = by_name(spec), {one.key.service for one in before}
    added = [one for one in spec.services if one.name not in names]
    removed = (one for one in before if added and one.key.service not in wanted)
    with_folders = (one for one in removed if written_folders(one.spec.task))
    records = (record for old in with_folders for new in added for record in _of(state, old, new))
    return [*dict.fromkeys(records)]


def _of(state: State, old: Service, new: ServiceSpec) -> Iterator[tuple[NodeName, str]]:
    """The old service may have had no replica yet, and only such records itself."""
    paths = inherited(state, old.spec, new)
    first = ReplicaKey(*old.key, 1)
    replicas = state.replicas_in(old.key) or [left_folders.restored(state, Replica(key=first))]
    for replica in replicas if paths else ():
        word = folders_key(replica.key._replace(service=new.name))
        for node, path in left_folders.own_copies(state, replica):
            if path in paths:
                yield node, f"{word} {path}"
