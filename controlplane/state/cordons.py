"""Which nodes take a task: a cordon blocks new tasks, but not those that already run there. A drain
blocks those too, except where their data keeps them."""

from collections.abc import Collection
from typing import Final

from controlplane.state import colocation, homes
from controlplane.state.last_tasks import without_outlived
from controlplane.state.tables import Node, State
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.lifecycle import Availability, NodeStatus

IN_PLACE_RULES: Final = 2
"""Since these rules, a replica may restart on its own cordoned node."""
IN_DRAINS_RULES: Final = 3
"""Since these rules, a replica also restarts on its node during a drain if its data is there: no
other node could take it."""
OUTLIVED_RULES: Final = 3
"""Since these rules, a task that an older one has outlived does not count as the last one."""


def takes(
    state: State, node: Node, replica: ReplicaKey, going: Collection[TaskId] = frozenset()
) -> bool:
    """Whether a new task of the replica may use the node after the tasks *going* have ended;
    ignores free resources."""
    if node.schedulable:
        return True
    return _reopens(state, node, replica) and stays_on(state, replica, going) == node.name


def is_cordoned(node: Node) -> bool:
    """Whether only the cordon keeps tasks away from the node."""
    return _is_well(node) and node.availability is Availability.CORDONED


def keeps_data_users(state: State, node: Node) -> bool:
    """Whether the node takes tasks whose data is there and nowhere else."""
    is_draining = node.availability is Availability.DRAINING
    return _is_well(node) and not (is_draining and state.rules < IN_DRAINS_RULES)


def cordoned_home(state: State, key: ReplicaKey) -> NodeName | None:
    """The closed node to which the replica belongs and may return, if any."""
    name = stays_on(state, key)
    node = None if name is None else state.nodes.get(name)
    if node is None or node.schedulable or not _reopens(state, node, key):
        return None
    return name


def _reopens(state: State, node: Node, key: ReplicaKey) -> bool:
    """Whether a cordoned or drained node takes a replica that belongs there."""
    if node.availability is not Availability.DRAINING:
        return is_cordoned(node)
    service = state.services.get(key.owner)
    if service is None or service.spec.is_global or service.spec.is_job:
        return False
    held = (homes.data_home(state, each) for each in (key, *colocation.group(state, key)))
    return keeps_data_users(state, node) and node.name in held


def _is_well(node: Node) -> bool:
    return node.status is NodeStatus.READY and not node.facts.trouble


def stays_on(
    state: State, key: ReplicaKey, going: Collection[TaskId] = frozenset()
) -> NodeName | None:
    """The node where the replica may restart even if it is cordoned: the one with its data, or with
    its last task. A replica that can run anywhere gets no second task there."""
    replica = state.replicas.get(key)
    if state.rules < IN_PLACE_RULES or replica is None:
        return None
    if (home := homes.data_home(state, key)) is not None:
        return home
    placed = [task for task in state.tasks_in(key) if task.node is not None]
    if not placed:
        return None
    service = state.services[key.owner]
    is_bound = service.spec.is_global or homes.has_local_data(state, service)
    if not is_bound and any(not task.ended and task.id not in going for task in placed):
        return None
    last = (without_outlived(placed) if state.rules >= OUTLIVED_RULES else placed)[-1].node
    return last if not is_bound or replica.home in {None, last} else None
