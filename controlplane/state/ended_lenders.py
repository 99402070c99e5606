"""Containers that have ended for good, and whose volumes others still get by `volumes_from`.

Only their node has them, so the next tasks of those others can start nowhere else.
"""

from collections.abc import Iterable

from controlplane.state.last_tasks import gets_no_next_task, last_placed
from controlplane.state.tables import State
from orb.ids import NodeName, ReplicaKey
from orb.spec import TaskSpec


def ended_lenders(
    state: State, spec: TaskSpec, joined: Iterable[ReplicaKey]
) -> dict[ReplicaKey, NodeName]:
    """Such replicas among those that a task of *spec* has *joined*, each with its node."""
    names = {text.partition(":")[0] for text in spec.container.volumes_from}
    found: dict[ReplicaKey, NodeName] = {}
    for key in (one for one in joined if one.service in names):
        service, last = state.services.get(key.owner), last_placed(state, key)
        if service and last and last.node and gets_no_next_task(state, service, key):
            found[key] = last.node
    return found
