"""Finds the removed service whose ports or host names a new one takes, as after a rename.

The new service has no former version to compare with, but must serve as the removed one has.
"""

from collections.abc import Iterator

from controlplane.reconcilers.task_survey import TaskSurvey
from controlplane.routing.entry_points import ByEntryPoint, claimed_by
from controlplane.scheduler.affinity import was_preempted
from controlplane.state.former_revisions import in_last_done, is_off
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.tables import Service, State, Task
from orb.ids import ServiceKey
from orb.lifecycle import NodeStatus


def replaces_server(state: State, service: Service) -> bool:
    """Whether such a service should serve, and none of its replicas has completed."""
    servers = (one for one in _replaced(state, service) if _should_serve(state, one))
    return any(not any(map(has_succeeded, _tasks(state, one))) for one in servers)


def is_awaited_back(state: State, service: Service) -> bool:
    """Whether a service that returns after a rename does not serve while the removed one does, or
    has yet to get the room back that it gave up for that one."""
    if any(_serves(state, one) for one in _replaced(state, service)):
        return not _serves(state, service)
    if service.key.service not in state.apps[service.key.owner].left_room:
        return False
    return any(was_preempted(state, one.key) for one in state.replicas_in(service.key))


def why_none_would_serve(survey: TaskSurvey, service: Service) -> str:
    """Why a release waits for a global service without a node; empty if it takes no requests from
    a removed service that serves."""
    state = survey.state
    if not service.spec.is_global or service.spec.is_job:
        return ""
    old = next((one for one in _replaced(state, service) if _should_serve(state, one)), None)
    if old is None or any(task.wanted for task in _tasks(state, service)):
        return ""
    open_nodes = (name for name, one in state.nodes.items() if one.schedulable)
    if any(survey.suitability.suits(service.spec.task.placement, name) for name in open_nodes):
        return ""
    return (
        f"no node that takes tasks suits {service.key.service}, so {old.key.service} keeps its "
        "ports and host names (compare the constraints with `orbctl get nodes`)"
    )


def _should_serve(state: State, service: Service) -> bool:
    """Whether it has served and is not turned off. It may sleep or keep restarting, so that only
    the last good release tells."""
    spec = service.spec
    if spec.is_job or is_off(spec) or (spec.is_global and not state.replicas_in(service.key)):
        return False
    was_good = in_last_done(state, service) is not None
    return was_good or any(task.served_since for task in _tasks(state, service))


def _replaced(state: State, service: Service) -> Iterator[Service]:
    app = state.apps.get(service.key.owner)
    if app is None or not app.outgoing or service.key.service in app.outgoing:
        return
    taken = ByEntryPoint((one, True) for one in claimed_by(service))
    for name in app.outgoing:
        old = state.services[ServiceKey(*app.key, name)]
        if any(map(taken.get, claimed_by(old))):
            yield old


def _serves(state: State, service: Service) -> bool:
    """A task on a silent node does not count: that may be why the service was replaced."""
    ready = (task for task in _tasks(state, service) if task.wanted and task.ready)
    nodes = (state.nodes.get(task.node) for task in ready if task.node is not None)
    return any(node is not None and node.status is NodeStatus.READY for node in nodes)


def _tasks(state: State, service: Service) -> list[Task]:
    return [task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key)]
