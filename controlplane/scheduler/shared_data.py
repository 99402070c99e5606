"""Lets tasks wait whose data a task on any other node may still use."""

from collections.abc import Iterable

from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.state.tables import State, Task
from orb.data_folders import may_be_shared
from orb.spec import MountKind
from orb.work import written_paths


def hold_back_writers(state: State, waiting: Iterable[PlacementRequest], why: str) -> None:
    """Block the requests of tasks that write to data which several nodes may reach."""
    for request in waiting:
        tasks = (state.tasks[one] for one in (request.tasks[0], *request.companion_tasks))
        if not request.blocked and any(writes_shared_data(state, task) for task in tasks):
            request.blocked = why


def writes_shared_data(state: State, task: Task) -> bool:
    """Whether several nodes may reach data to which the task writes. A bound folder may be on a
    file server too. It counts if the replica never has two tasks."""
    spec, service = state.spec_of(task), state.services.get(task.replica.owner)
    if service is not None and service.stops_first and written_paths(spec):
        return True
    volumes = (one for one in spec.container.mounts if one.kind is MountKind.VOLUME)
    return any(may_be_shared(one) and not one.read_only for one in volumes)
