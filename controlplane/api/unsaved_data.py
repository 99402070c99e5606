"""Warns before a release stops a database that may have changes only in its memory.

The release is not held back, because it may be the repair.
"""

from collections.abc import Iterator, Sequence

from controlplane.reconcilers.unhealthy import has_unsaved_data, lacks_room
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.tables import State
from orb.ids import AppKey, ReplicaKey, ServiceKey

Unsaved = Sequence[tuple[ReplicaKey, int | None]]
"""Replicas with the newest revision of their service; None if an update waits for room."""


def with_unsaved_data(state: State, app: AppKey) -> Unsaved:
    """The replicas with such a task that has served and is not ready now."""
    services = (state.services[ServiceKey(*app, one)] for one in state.services_of_app.get(app, ()))
    return [
        (replica.key, None if lacks_room(state, task) else service.revision)
        for service in services
        for replica in state.replicas_in(service.key)
        for task in state.tasks_in(replica.key)
        if task.wanted and not task.ready and has_unsaved_data(state, service, task)
    ]


def warnings_of_unsaved(before: Unsaved, after: State) -> Iterator[str]:
    """A warning for each of them that a change updates, removes or scales away."""
    for key, revision in before:
        if not _stays(after, key, revision):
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
