"""Helps people tell a bad version from a node that starts nothing and reports no fault."""

from controlplane.reconcilers.failing import Failure
from controlplane.reconcilers.fitting import allowed_nodes
from controlplane.reconcilers.survey import Survey
from controlplane.state.tables import Service, Task
from orb.lifecycle import TaskState


def with_other_nodes(survey: Survey, service: Service, fault: Failure) -> Failure:
    """The *fault*, with what other nodes show if the task of its replica has never started."""
    places = survey.unsettled.get(service.key, ())
    place = next((one for one in places if one.replica.key.name == fault.replica), None)
    if place is None:
        return fault
    each = (survey.state.tasks_in(one.key) for one in survey.state.replicas_in(service.key))
    new = [task for some in each for task in some if task.revision == service.revision]
    own = (task for task in new if task.replica == place.replica.key)
    last = max(own, key=lambda task: task.id, default=None)
    if last is None or last.node is None or place.replica.lacks:
        return fault
    if not all(_has_not_started(task) for task in new if task.node == last.node):
        return fault
    others = [task for task in new if task.node not in {None, last.node}]
    for task in filter(survey.is_proven, others):
        note = f"this version is ready on {task.node}, so check {last.node}"
        return fault._replace(why=f"{fault.why} ({note})")
    is_only_one = not others and {*place.replica.failed_on} <= {last.node}
    has_choice = any(node.name != last.node for node in allowed_nodes(survey, place))
    if is_only_one and has_choice and not last.image_missing:
        return fault._replace(why=f"{fault.why} (only {last.node} has tried this version)")
    return fault


def _has_not_started(task: Task) -> bool:
    is_early = task.state < TaskState.RUNNING or task.state is TaskState.FAILED
    has_run = task.started_at or task.served_since or task.exit_code is not None
    return is_early and not has_run and not task.abandoned
