"""Tells a global database that runs on one node from one with a copy on each.

No agent can tell whether a folder is on a file server. But a database that has run on two nodes at
once has its own files on each, or is beyond help. Any other one may find the same files elsewhere.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from controlplane.state import indexes
from controlplane.state.drafts import changed
from controlplane.state.tables import State, Task
from orb.data_folders import database_mounts, may_be_shared
from orb.ids import ReplicaKey, ServiceKey
from orb.lifecycle import Availability
from orb.spec import Mount, TaskSpec

PEERS_RULES: Final = 3
"""Since these rules, a task remembers peers whose nodes are drained or forgotten."""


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


def remember_peers(state: State, deleted: Iterable[ReplicaKey]) -> None:
    """Mark the tasks whose peers are about to be *deleted* because of a drained or forgotten node.
    A peer that a constraint has removed may have been a mistake, and have failed at the lock."""
    peers: dict[ServiceKey, list[Task]] = {}
    for key in deleted if state.rules >= PEERS_RULES else ():
        service = state.services.get(key.owner)
        for task in state.tasks_in(key) if service and service.spec.is_global else ():
            if task.served_since and _has_left_with_node(state, task) and _sources(state, task):
                peers.setdefault(key.owner, []).append(task)
    for owner, gone in peers.items():
        for task in [*_tasks_of(state, owner)]:
            if task.node and not task.ended and not task.had_peers and has_peers(state, task, gone):
                indexes.put_task(state, changed(task, had_peers=True))


def _has_left_with_node(state: State, task: Task) -> bool:
    node = None if task.node is None else state.nodes.get(task.node)
    return node is None or node.availability is Availability.DRAINING


def _sources(state: State, task: Task) -> set[str]:
    return {one.own_name or one.source for one in shared_mounts(state.spec_of(task))}


def _tasks_of(state: State, service: ServiceKey) -> Iterator[Task]:
    for number in state.replicas_of_service.get(service, ()):
        yield from state.tasks_in(ReplicaKey(*service, number))
