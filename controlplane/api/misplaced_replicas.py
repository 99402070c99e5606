"""Finds replicas that only run because nothing has ended them: the labels of their node have
changed, and they cannot move."""

from collections.abc import Iterator

from controlplane.api.look import Look
from controlplane.api.nodes import listed
from controlplane.reconcilers.drain import is_bound, why_it_is_kept
from controlplane.reconcilers.survey import NO_NODE_MS, Survey
from controlplane.state.last_tasks import is_not_restarted
from controlplane.state.tables import Service, Task
from orb.ids import ServiceKey
from orb.lifecycle import TaskState
from orb.spec import Placement


def why_misplaced(look: Look, key: ServiceKey) -> str:
    """Which replicas of the service would not start again where they run; empty if none."""
    service = look.state.services.get(key)
    if service is None or not service.spec.task.placement.constraints:
        return ""
    if service.spec.is_global or is_not_restarted(service.spec):
        return ""
    seen = look.survey
    tasks = list(_unsuited(seen, service))
    if tasks and seen.has_other_node(service, than=()):
        tasks = [task for task in tasks if is_bound(seen, task) or _finds_no_node(seen, task)]
    if not tasks:
        return ""
    broken = dict.fromkeys(
        f"{task.node} no longer meets the constraint {text!r}"
        for task in tasks
        for text in service.spec.task.placement.constraints
        if task.node and not seen.suitability.suits(Placement(constraints=(text,)), task.node)
    )
    return (
        f"{listed([task.replica.name for task in tasks])} cannot move, and would stay down after "
        f"a crash or restart: {listed(list(broken))}; correct the labels with `orbctl label`, or "
        "the constraint"
    )


def _finds_no_node(seen: Survey, task: Task) -> bool:
    """Whether the nodes that suit it have no room: its successor has waited for a while, or is not
    created because this task would have to stop first."""
    return bool(why_it_is_kept(seen, task)) or any(
        one.wanted and one.node is None and one.since <= seen.now - NO_NODE_MS
        for one in seen.state.tasks_in(task.replica)
    )


def _unsuited(seen: Survey, service: Service) -> Iterator[Task]:
    """The running tasks whose node meets neither their own constraints nor the newest ones. If only
    one of them is not met, a release is the cause, and reports it."""
    newest = Placement(constraints=service.spec.task.placement.constraints)
    for replica in seen.state.replicas_in(service.key):
        for task in seen.state.tasks_in(replica.key):
            if task.node is None or not task.wanted or task.state is not TaskState.RUNNING:
                continue
            both = (newest, seen.state.spec_of(task).placement)
            if not any(seen.suitability.suits(placement, task.node) for placement in both):
                yield task
