"""Finds the task that must end before a database starts as another replica.

The replicas of a global service belong to their nodes. So a database that changes its node changes
its replica too, and the rule that the last task of a replica stops first does not protect its data.
"""

from collections.abc import Iterator

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.state.former_revisions import is_off, own_name
from controlplane.state.kept_databases import may_be_kept
from controlplane.state.lone_databases import is_lone, shared_mounts
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Service, Task
from orb.lifecycle import NodeStatus


def predecessors(survey: Survey, service: Service) -> Iterator[Task]:
    """Its lone databases that leave their replica or node, or may do so unseen, if another replica
    would start with their data."""
    for place in survey.unsettled.get(service.key, ()):
        if service.spec.is_global or place.number > service.spec.replicas:
            tasks = (*place.wanted, *place.stopping)
            yield from (task for task in tasks if is_predecessor(survey, place, task))


def serves_alone(survey: Survey, service: Service) -> bool:
    """Whether the newest revision of a global database is ready on a silent node, for which the
    other nodes wait. That holds up no release: the service is as it was without those nodes."""
    tasks = predecessors(survey, service) if service.spec.is_global and survey.silent else ()
    serving = (task for task in tasks if task.wanted and task.ready and task.node in survey.silent)
    return any(task.revision == service.revision for task in serving)


def is_predecessor(survey: Survey, place: Place, task: Task) -> bool:
    """Whether a task of a global service, or a surplus one, is among the `predecessors`."""
    state, service, node = survey.state, place.service, survey.node_of(task)
    mounts = shared_mounts(state.spec_of(task))
    if node is None or not mounts or is_off(service.spec):
        return False
    if node.status is NodeStatus.READY and task.wanted and survey.keeps(service, place.replica):
        return False
    if not is_lone(state, task):
        return False
    if node.status is NodeStatus.DOWN and not may_be_kept(state, task):
        return False
    is_wanted = any((own_name(one) or one.source) in _next_data(survey, service) for one in mounts)
    return is_wanted and _may_start_elsewhere(survey, service, task)


def _next_data(survey: Survey, service: Service) -> set[str]:
    """The data of the revisions that a new replica may get."""
    stays = survey.is_held(service) or is_in_steps(service)
    revisions = (service.revision, service.opened, stays and survey.retained_revision(service))
    return {data for one in revisions if one for data in survey.data_moves.data(service.key, one)}


def _may_start_elsewhere(survey: Survey, service: Service, task: Task) -> bool:
    if not service.spec.is_global:
        return True
    places = survey.kept.get(service.key, ())
    known = {one.replica.home for one in places if survey.may_start(service, one.replica)}
    return any(
        (node.schedulable or name in known) and survey.belongs_on(service, name)
        for name, node in survey.state.nodes.items()
        if name != task.node
    )
