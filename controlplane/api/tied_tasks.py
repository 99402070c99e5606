"""Finds what data keeps on a draining node: its users, and all that must be beside them."""

from collections.abc import Iterator, Sequence

from controlplane.api.look import Look
from controlplane.reconcilers.drain import is_bound
from controlplane.reconcilers.replica_tasks import is_over, place_of
from controlplane.state import colocation, homes
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.tables import Node, State, Task
from orb.colocation import VOLUMES_FROM, joined_by
from orb.ids import ReplicaKey
from orb.spec import REPLICAS_MAX


def is_tied(look: Look, task: Task) -> bool:
    """Whether the drain does not move the task because of data, and scaling does not stop it.
    `is_bound` knows only the newest revision: an older task also stays with its own volumes.
    The data of others does not tie a service that a release removes: the drain waits for that."""
    is_beside = is_bound(look.survey, task) and not is_outgoing(look.state, task.replica.owner)
    stays = is_beside or homes.ties_to_node(look.state, task)
    return stays and not _is_scaled_away(look.state, task)


def _is_scaled_away(state: State, task: Task) -> bool:
    """Whether its replica is surplus, or one without whose container it cannot run."""
    service = state.services.get(task.replica.owner)
    if service is None or task.replica.number > service.spec.replicas:
        return True
    keys = joined_by(state.spec_of(task).container)
    return any(
        _is_scaled_away(state, one)
        for one in filter(None, map(state.tasks.get, task.beside))
        if keys.get(one.replica.service, VOLUMES_FROM) != VOLUMES_FROM
    )


def returning_to(look: Look, node: Node) -> Iterator[ReplicaKey]:
    """The replicas that do not run on a node now, but will start there by themselves because of
    data: with the next request, under load, after a failure, or once there is room. A sidecar
    without data is left out: it returns only if its service does."""
    state = look.state
    own = [key for key in look.with_data_on(node.name) if homes.data_home(state, key) == node.name]
    joined = (first for key in own for first in colocation.firsts(state, key))
    for key in dict.fromkeys((*own, *joined)):
        service = state.services.get(key.owner)
        if service is None or service.spec.is_global or service.spec.is_job:
            continue
        spec, place = service.spec, place_of(state, service, key)
        most = spec.replicas if spec.autoscale is None else spec.autoscale.bounded(REPLICAS_MAX)
        if place is None or key.number > most or look.survey.data_home(key) != node.name:
            continue
        if not is_over(place, look.now) and all(task.node is None for task in place.wanted):
            yield key


def data_owners(state: State, node: Node, bound: Sequence[ReplicaKey]) -> list[ReplicaKey]:
    """The replicas whose volumes keep the *bound* ones on the node. They may have ended."""
    tasks = (task for task in state.tasks_at(node.name) if task.wanted)
    users = {task.replica for task in tasks if homes.ties_to_node(state, task)}
    others = (key for key in bound if key not in users and not homes.data_home(state, key))
    keys = dict.fromkeys((*bound, *(one for key in others for one in colocation.group(state, key))))
    return [key for key in keys if key in users or homes.data_home(state, key) == node.name]
