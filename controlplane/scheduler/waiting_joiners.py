"""Explains why a task cannot be placed beside the container that it joins."""

from collections.abc import Callable, Mapping

from controlplane.scheduler.amounts import listed
from controlplane.scheduler.data_nodes import data_node, data_nodes
from controlplane.state import colocation, last_uses
from controlplane.state.tables import State, Task
from orb.colocation import joined_by
from orb.ids import NodeName, ReplicaKey, ServiceKey

ByHome = Callable[[ServiceKey], Mapping[NodeName | None, ReplicaKey]]
"""`replicas_by_home`, cached for one pass: thousands of tasks may ask."""


def display_name(key: ReplicaKey) -> str:
    """The name for people, such as `shop.web/3`."""
    return f"{key.app}.{key.name}"


def why_not_there(state: State, key: ReplicaKey, node: NodeName | None) -> str:
    """Why a replica must not create its data on the node of the container that it joins; empty if
    it may. Those that must be together could then never be."""
    nodes = data_nodes(state, key)
    if not nodes or node in nodes:
        return ""
    there, other = next(iter(nodes.items()))
    return (
        f"must be with the data of {display_name(other)} on {there}, but the container that it "
        f"joins is on {node}"
    )


def replicas_by_home(state: State, key: ServiceKey) -> dict[NodeName | None, ReplicaKey]:
    """The replica of a global service on each node."""
    return {one.home: one.key for one in state.replicas_in(key)}


def why_global_waits(state: State, task: Task, by_home: ByHome) -> str:
    """Why a global task has nothing to join; empty if it may have. Without replicas, the other
    service gives it no leader to wait for; and the one on its node may have completed."""
    key = task.replica.owner
    if not state.services[key].spec.is_global:
        return ""
    home = state.replicas[task.replica].home
    for name in joined_by(state.spec_of(task).container):
        if not (replicas := by_home(ServiceKey(*key.owner, name))):
            return f"waits until {key.app}.{name} runs, whose container it joins"
        if home is None or (leader := replicas.get(home)) is None:
            continue
        has_one = colocation.leading(state, leader, task, home.__eq__) is not None
        if has_one and colocation.joinable(state, leader, task, home.__eq__) is None:
            return why_it_waits(state, task.replica, home, leader)
    return ""


def _how_to_unite(state: State, key: ReplicaKey, home: NodeName, leader: ReplicaKey) -> str:
    """What keeps *leader* from the data of its sidecar *key* at *home*, and what helps."""
    first = next(iter(colocation.firsts(state, leader)), leader)
    service = state.services.get(first.owner)
    if service is None or service.spec.is_global:
        return ""
    empty = "give the sidecar another key for its volume, which is then empty"
    for one in (first, *colocation.group(state, first)):
        if (there := data_node(state, one)) not in {None, home}:
            remedy = _same_numbers(state, key, leader) or f"remove what ties them, or {empty}"
            return f". {one.name} has its data on {there}: {remedy}"
    return (
        f". Once {home} takes tasks and has room for {first.name} with all its sidecars, "
        f"{_restart(first)} moves them there. Or {empty}"
    )


def _restart(key: ReplicaKey) -> str:
    """The command for this very service: `status` shows those of all apps and environments."""
    return f"`orbctl restart {key.app}.{key.service} -e {key.environment}`"


def _same_numbers(state: State, key: ReplicaKey, leader: ReplicaKey) -> str:
    """The remedy for a sidecar that has no container of its own to join; empty for any other."""
    chain = [key, leader, *colocation.all_leaders(state, leader)]
    if all(one.number == key.number for one in chain):
        return ""
    names = listed(list(dict.fromkeys(one.service for one in chain)))
    return f"give {names} the same number of replicas"


def why_it_waits(state: State, key: ReplicaKey, home: NodeName | None, leader: ReplicaKey) -> str:
    """The reason for a task of *key* with its data at *home*, if it has any."""
    name, tasks = display_name(leader), state.tasks_in(leader)
    placed = [task.node for task in tasks if task.wanted and task.node is not None]
    ended = [task for task in tasks if task.ended]
    done = ended[-1].node if ended and last_uses.has_completed(ended[-1]) else None
    if not placed and done is not None and done not in state.nodes:
        remedy = f"{_restart(leader)} runs it again"
        return f"waits until {name} runs, whose container it joins: its node is gone; {remedy}"
    node = placed[-1] if placed else done
    if node is not None and home is not None and home != node:
        apart = f"its data lies on {home}, and {name}, with which it must be, is on {node}"
        return apart + _how_to_unite(state, key, home, leader)
    if placed and key in colocation.all_leaders(state, leader):
        return f"its old version joins {name}, which now joins it: finish or undo the release"
    if placed:
        return f"{name}, with which it must be, is on {node}, which takes no new tasks"
    if ended:
        return f"waits until {name} runs, whose container it joins: that has ended"
    return f"goes where {name} runs, which has no node yet"
