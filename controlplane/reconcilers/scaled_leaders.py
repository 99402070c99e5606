"""Moves sidecars to other replicas after the service that they join was scaled up.

While a sidecar has more replicas than its service, several of them join one container. They must
spread again later: an added replica would have no sidecar, and a step would wait for it in vain.
"""

from controlplane.reconcilers.fitting import why_it_fits_nowhere
from controlplane.reconcilers.replica_tasks import Place, repeats_work
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import home_of
from controlplane.state.tables import Task


def should_switch(survey: Survey, place: Place, task: Task) -> bool:
    """Whether the task has joined another replica than its number says, and can leave that without
    losing its data or its work, or finding no room."""
    state = survey.state
    if not colocation.joins_other_replica(state, task):
        return False
    if repeats_work(place.service) or is_outgoing(state, place.service.key):
        return False
    tasks = (one for key in colocation.leaders(state, task.replica) for one in state.tasks_in(key))
    nodes = [*{one.node for one in tasks if one.wanted}]
    if len(nodes) != 1 or nodes[0] is None or home_of(state, task) not in {None, nodes[0]}:
        return False
    return not why_it_fits_nowhere(survey, place, place.revision)
