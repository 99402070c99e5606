"""Keeps a replica with the bound folders that only it writes.

A script often prepares the same folder on all machines. No node then lacks it, but only one has the
data.
"""

from controlplane.state import bound_paths
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State, Task
from orb.data_folders import database_folders, written_folders
from orb.ids import NodeName
from orb.spec import TaskSpec


def folders(service: Service, spec: TaskSpec) -> set[str]:
    """The folders of a database, and those of a single replica whose tasks never overlap."""
    if service.spec.is_global or service.spec.is_job:
        return set()
    is_alone = service.spec.replicas == 1 and service.stops_first
    return written_folders(spec) if is_alone else database_folders(spec)


def database_node(state: State, task: Task) -> NodeName | None:
    """The other node that has the files of the task's database, unless its constraints exclude that
    node now. The task must not start on an empty folder."""
    replica, spec = state.replicas.get(task.replica), state.spec_of(task)
    if replica is None or database_folders(spec).isdisjoint(replica.local_paths):
        return None
    service = state.services.get(task.replica.owner)
    if service is not None and service.spec.is_global:
        return None  # it cannot go to that node, where another replica has the files
    own = replica.returns_to or bound_paths.node_with_copies(state, replica)
    if own is None or own == task.node or own not in state.nodes:
        return None
    is_deleted = own in replica.lacks and all(node != own for node, _ in replica.found_paths)
    if is_deleted and replica.bound is None:
        made = bound_paths.nodes_that_made(state, task.replica)  # kept at 0, but not by `down`
        if not any(own in made.get(path, ()) for path in replica.local_paths):
            return None  # a person has removed the folder after `down`
    return own if Suitability(state.nodes).suits(spec.placement, own) else None
