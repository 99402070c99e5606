"""Leads new replicas to the copies of controlplane.state.newer_copies, one to each. A preference
is not enough: a replica would start empty while that node is cordoned, down or full."""

from functools import cache, partial

from controlplane.state import colocation, found_volumes, newer_copies
from controlplane.state.homes import has_local_data
from controlplane.state.last_tasks import last_placed
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State, Task
from orb.ids import NodeName, ServiceKey


class FoundCopies:
    """Gives out each copy once, for one pass."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._recovered_at = cache(partial(newer_copies.recovered_at, state))
        self._free = cache(partial(_nodes, state))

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
        others = (state.services[one.owner] for one in colocation.group(state, key))
        if colocation.leaders(state, key) or any(has_local_data(state, one) for one in others):
            return None  # these decide about its node
        free = self._free(key.owner)
        if not free:
            return None
        ordered, own = found_volumes.in_order(state, key, free), found_volumes.node_of(state, key)
        node = max(ordered, key=lambda name: (name == own, state.nodes[name].schedulable))
        free.remove(node)
        return node


def _nodes(state: State, key: ServiceKey) -> list[NodeName]:
    service, suitability = state.services[key], Suitability(state.nodes)
    nodes = (one.name for one in state.nodes.values() if newer_copies.is_on(state, service, one))
    return [name for name in nodes if suitability.suits(service.spec.task.placement, name)]
