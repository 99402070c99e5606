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


def lacks_node(state: State, service: Service) -> bool:
    """Whether it should have a replica, and no node has one of its tasks."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    return bool(service.spec.replicas) and not any(task.wanted and task.node for task in tasks)
