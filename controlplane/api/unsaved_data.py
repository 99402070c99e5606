"""Warns before a release stops a database that may have changes only in its memory.

The release is not held back, because it may be the repair.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from controlplane.reconcilers.unhealthy import has_unsaved_data, lacks_room
from controlplane.state import colocation
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.tables import Service, State, Task
from orb.ids import AppKey, ReplicaKey, ServiceKey


class Needed(NamedTuple):
    """A replica that must stay as it is for one with unsaved data: itself, or one that it joins."""

    unsaved: ReplicaKey
    replica: ReplicaKey
    revision: int | None
    """The newest one of its service; None if an update waits for room."""


Unsaved = Sequence[Needed]


def with_unsaved_data(state: State, app: AppKey) -> Unsaved:
    """The replicas with such a task that has served and is not ready now."""
    services = (state.services[ServiceKey(*app, one)] for one in state.services_of_app.get(app, ()))
    return [
        needed
        for service in services
        for replica in state.replicas_in(service.key)
        for task in state.tasks_in(replica.key)
        if task.wanted and not task.ready and has_unsaved_data(state, service, task)
        for needed in _needed(state, service, task)
    ]


def _needed(state: State, service: Service, task: Task) -> Iterator[Needed]:
    key = task.replica
    yield Needed(key, key, None if lacks_room(state, task) else service.revision)
    for leader in colocation.all_leaders(state, key):
        if (joined := state.services.get(leader.owner)) is not None:
            yield Needed(key, leader, joined.revision)


def warnings_of_unsaved(before: Unsaved, after: State) -> Iterator[str]:
    """A warning for each of them that a change updates, removes or scales away."""
    stopped = (one.unsaved for one in before if not _stays(after, one.replica, one.revision))
    for key in dict.fromkeys(stopped):
        yield (
            f"warning: {key.name} is not ready and may have unsaved changes, which this "
            "release loses when it stops it: if the disk of its data is full, first make room "
            "and wait until it is ready"
        )


def _stays(state: State, key: ReplicaKey, revision: int | None) -> bool:
    service = state.services.get(key.owner)
    if service is None or revision not in {None, service.revision} or is_outgoing(state, key.owner):
        return False
    return service.spec.is_global or key.number <= service.spec.replicas
