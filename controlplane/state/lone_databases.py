"""Tells a global database that runs on one node from one with a copy on each.

No agent can tell whether a folder is on a file server. But a database that has run on two nodes at
once has its own files on each, or is beyond help. Any other one may find the same files elsewhere.
"""

from collections.abc import Iterable, Iterator

from controlplane.state.tables import State, Task
from orb.data_folders import database_mounts, may_be_shared
from orb.ids import ReplicaKey, ServiceKey
from orb.spec import Mount, TaskSpec


def shared_mounts(spec: TaskSpec) -> list[Mount]:
    """The mounts with a database that several nodes may reach."""
    return [one for one in database_mounts(spec) if may_be_shared(one)]


def is_lone(state: State, task: Task) -> bool:
    """Whether it is a database with such a mount, and has never had a peer."""
    if task.had_peers or not shared_mounts(state.spec_of(task)):
        return False
    return not has_peers(state, task, _tasks_of(state, task.replica.owner))


def has_peers(state: State, task: Task, others: Iterable[Task]) -> bool:
    """Whether one of the *others* has had the same shared data on another node during its life."""
    own = _sources(state, task)
    elsewhere = (one for one in others if one.node not in {None, task.node})
    meanwhile = (one for one in elsewhere if not one.ended or one.since > task.created_at)
    return bool(own) and any(own & _sources(state, one) for one in meanwhile)


def _sources(state: State, task: Task) -> set[str]:
    return {one.own_name or one.source for one in shared_mounts(state.spec_of(task))}


def _tasks_of(state: State, service: ServiceKey) -> Iterator[Task]:
    for number in state.replicas_of_service.get(service, ()):
        yield from state.tasks_in(ReplicaKey(*service, number))
