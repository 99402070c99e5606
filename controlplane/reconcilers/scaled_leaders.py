"""Moves sidecars to other replicas after the service that they join was scaled up.

While a sidecar has more replicas than its service, several of them join one container. They must
spread again later: an added replica would have no sidecar, and a step would wait for it in vain.
"""

from collections.abc import Sequence

from controlplane.reconcilers.fitting import why_it_fits_nowhere
from controlplane.reconcilers.replica_tasks import Place, repeats_work
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import tasks_joining
from controlplane.state import colocation
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import home_of
from controlplane.state.tables import Service, State, Task
from orb.ids import ReplicaKey


def should_switch(survey: Survey, place: Place, task: Task) -> bool:
    """Whether the task has joined another replica than its number says, and can leave that without
    finding no room, or losing its data or its work, or that of its own sidecars."""
    state = survey.state
    if not colocation.joins_other_replica(state, task):
        return False
    if repeats_work(place.service) or is_outgoing(state, place.service.key):
        return False
    leaders = colocation.leaders(state, task.replica)
    joining = [state.tasks[each] for each in tasks_joining(state, [task.id])]
    homes = {home_of(state, each) for each in (task, *joining)} - {None}
    if homes and _has_more_replicas(state, place.service, leaders):
        return False  # another of its replicas could then be parted from its data
    nodes = {one.node for key in leaders for one in state.tasks_in(key) if one.wanted}
    if len(nodes) != 1 or None in nodes or not homes <= nodes:
        return False
    services = (state.services.get(each.replica.owner) for each in joining)
    if any(each is not None and repeats_work(each) for each in services):
        return False
    return not why_it_fits_nowhere(survey, place, place.revision)


def _has_more_replicas(state: State, service: Service, leaders: Sequence[ReplicaKey]) -> bool:
    counts = state.ties[service.key.owner].counts
    mine = counts.get(service.key.service) or 0
    return any(mine > (counts.get(key.service) or mine) for key in leaders)
