"""Warns before a release stops a database that may have changes only in its memory.

The release is not held back, because it may be the repair.
"""

from controlplane.api.majorities import Risks
from controlplane.reconcilers.unhealthy import has_unsaved_data, lacks_room
from controlplane.state.tables import State
from orb.ids import AppKey, ServiceKey


def risks_to_unsaved_data(state: State, app: AppKey) -> Risks:
    """The services with such a task that has served and is not ready now."""
    services = (state.services[ServiceKey(*app, one)] for one in state.services_of_app.get(app, ()))
    return {
        service.key: (service.revision, _warning(task.replica.name))
        for service in services
        for replica in state.replicas_in(service.key)
        for task in state.tasks_in(replica.key)
        if task.wanted and not task.ready and has_unsaved_data(state, service, task)
        if not lacks_room(state, task)  # then the release waits
    }


def _warning(replica: str) -> str:
    return (
        f"{replica} is not ready and may have unsaved changes, which this release loses when it "
        "stops it: if the disk of its data is full, first make room and wait until it is ready"
    )
