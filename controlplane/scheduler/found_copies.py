"""Leads new replicas to the copies of controlplane.state.newer_copies, one to each. A preference
is not enough: a replica would start empty while that node is cordoned, down or full."""

from functools import cache, partial

from controlplane.state import colocation, found_volumes, newer_copies
from controlplane.state.homes import has_local_data
from controlplane.state.last_tasks import last_placed
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State, Task
from orb.ids import NodeName, ServiceKey, TaskId


class FoundCopies:
    """Gives out each copy once, for one pass."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._recovered_at = cache(partial(newer_copies.recovered_at, state))
        self._suitability = Suitability(state.nodes)
        self._free = cache(partial(_nodes, state, self._suitability))
        self._awaited = cache(partial(_awaited, state))
        self.others: dict[TaskId, list[NodeName]] = {}
        """The copies that are left, for each task that could have one of them as well."""

    def take(self, task: Task) -> NodeName | None:
        """The node for a task without a home; None if any will do."""
        state, key = self._state, task.replica
        if not state.recoveries or not state.spec_of(task).local_volumes or task.avoid:
            return None
        service = state.services[key.owner]
        if service.spec.autoscale is None or last_placed(state, key):
            return None
        if task.created_at - self._recovered_at() > newer_copies.SINCE_COPY_MS:
            return None
        others = [state.services[one.owner] for one in colocation.group(state, key)]
        if colocation.leaders(state, key) or any(has_local_data(state, one) for one in others):
            return None  # these decide about its node
        free, own = self._free(key.owner), found_volumes.node_of(state, key)
        placements = [one.spec.task.placement for one in others]
        for node in [own, *free] if own and own in free else free:
            if node != own and node in self._awaited(key.owner):
                continue
            if all(self._suitability.suits(one, node) for one in placements):
                free.remove(node)
                self.others[task.id] = [] if node == own else free
                return node
        return None


def _awaited(state: State, key: ServiceKey) -> set[NodeName | None]:
    """The nodes with the marks of replicas that wait for their first node. A sibling whose own node
    has not reported yet must leave these copies to them."""
    new = (
        one.key for one in state.replicas_in(key) if not (one.home or last_placed(state, one.key))
    )
    waiting = (one for one in new if any(task.wanted for task in state.tasks_in(one)))
    return {found_volumes.node_of(state, one) for one in waiting}


def _nodes(state: State, suitability: Suitability, key: ServiceKey) -> list[NodeName]:
    """Nodes with the mark of a replica come last, so that it gets its own; else open ones first."""
    service = state.services[key]
    nodes = newer_copies.among(state, service, state.nodes.values())
    suiting = [name for name in nodes if suitability.suits(service.spec.task.placement, name)]
    marked = {found_volumes.node_of(state, one.key) for one in state.replicas_in(key)}
    return sorted(suiting, key=lambda one: (one in marked, not state.nodes[one].schedulable, one))
