"""Lets tasks wait whose data a task on any other node may still use."""

from collections.abc import Iterable

from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.state.tables import State, Task
from orb.spec import Mount, MountKind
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
    return any(_may_be_shared(mount) and not mount.read_only for mount in spec.container.mounts)


def _may_be_shared(mount: Mount) -> bool:
    is_external = mount.volume is not None and mount.volume.external
    return mount.kind is MountKind.VOLUME and (is_external or not mount.is_local)
