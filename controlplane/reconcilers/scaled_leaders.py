"""Moves sidecars to other replicas after the service that they join was scaled up.

While a sidecar has more replicas than its service, several of them join one container. They must
spread again later: an added replica would have no sidecar, and a step would wait for it in vain.
"""

from collections.abc import Collection

from controlplane.reconcilers.fitting import takes_all, why_it_fits_nowhere
from controlplane.reconcilers.replica_tasks import Place, repeats_work
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import tasks_joining
from controlplane.state import colocation
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import data_home, has_local_data, home_of
from controlplane.state.tables import Node, Service, State, Task


def may_switch(state: State, service: Service) -> bool:
    """Whether any task of the service may be moved; `should_switch` decides for each."""
    if repeats_work(service) or is_outgoing(state, service.key):
        return False
    return not (has_local_data(state, service) and _has_more_replicas(state, service))


def should_switch(survey: Survey, place: Place, task: Task) -> bool:
    """Whether the task has joined another replica than its number says, and can leave that without
    finding no room, or losing its data or its work, or that of its own sidecars."""
    state = survey.state
    if not colocation.joins_other_replica(state, task) or not may_switch(state, place.service):
        return False
    joining = [state.tasks[each] for each in tasks_joining(state, [task.id])]
    followers = colocation.all_followers(state, [task.replica])  # also those between two tasks
    homes = {home_of(state, each) for each in (task, *joining)}
    homes = homes.union(data_home(state, key) for key in followers) - {None}
    if homes and _has_more_replicas(state, place.service):
        return False
    leaders = colocation.leaders(state, task.replica)
    nodes = {one.node for key in leaders for one in state.tasks_in(key) if one.wanted}
    if len(nodes) != 1 or not homes <= nodes:
        return False
    (name,) = nodes
    node = None if name is None else state.nodes.get(name)
    if node is None or not _can_follow(survey, joining, node):
        return False
    return not why_it_fits_nowhere(survey, place, place.revision)


def _can_follow(survey: Survey, joining: Collection[Task], node: Node) -> bool:
    """Whether the sidecars of a task can start again on the node, and repeat no work."""
    state = survey.state
    if any(repeats_work(state.services[task.replica.owner]) for task in joining):
        return False
    away = {task.replica: task for task in joining if task.node != node.name}
    if any(_exceeds_limit(state, task, node) for task in away.values()):
        return False
    return not away or takes_all(survey, list(away), node)


def _exceeds_limit(state: State, task: Task, node: Node) -> bool:
    """Whether the node would have too many replicas of its service, with those that belong there
    but are moving too, or are between two tasks."""
    most = state.spec_of(task).placement.max_replicas_per_node
    if not most:
        return False
    there = [one.replica for one in state.tasks_at(node.name) if one.wanted]
    coming = {task.replica, *there, *colocation.all_followers(state, there)}
    return sum(key.owner == task.replica.owner for key in coming) > most


def _has_more_replicas(state: State, service: Service) -> bool:
    """Whether it still has more than a service that it joins. A move of one replica could then part
    another one from its data."""
    ties, name = state.ties.get(service.key.owner), service.key.service
    if ties is None:
        return False
    return any(0 < ties.counts[other] < ties.counts[name] for other in ties.follows.get(name, ()))
