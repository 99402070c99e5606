"""Services that scale to zero: they answer requests although they have no task yet."""

from controlplane.state.last_tasks import ended_by_itself
from controlplane.state.tables import Service, State


def wakes(state: State, service: Service) -> bool:
    """Whether a request starts the service or waits for its start. Not while its starts fail."""
    if service.spec.autoscale is None or not service.spec.autoscale.may_be_none:
        return False
    for replica in state.replicas_in(service.key) if service.spec.replicas else ():
        ended = [task for task in state.tasks_in(replica.key) if task.ended]
        if ended and ended_by_itself(ended[-1]):
            return False
    return True
