"""Explains why a task cannot be placed beside the container that it joins."""

from controlplane.scheduler.data_nodes import data_nodes
from controlplane.state import last_uses
from controlplane.state.tables import State
from orb.ids import NodeName, ReplicaKey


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


def why_it_waits(state: State, home: NodeName | None, leader: ReplicaKey) -> str:
    """The reason for a task with its data at *home*, if it has any."""
    name, tasks = display_name(leader), state.tasks_in(leader)
    placed = [task.node for task in tasks if task.wanted and task.node is not None]
    ended = [task for task in tasks if task.ended]
    done = ended[-1].node if ended and last_uses.has_completed(ended[-1]) else None
    if not placed and done is not None and done not in state.nodes:
        remedy = f"`orbctl restart {leader.service}` runs it again"
        return f"waits until {name} runs, whose container it joins: its node is gone; {remedy}"
    node = placed[-1] if placed else done
    if node is not None and home not in {None, node}:
        return f"its data lies on {home}, and {name}, with which it must be, is on {node}"
    if placed:
        return f"{name}, with which it must be, is on {node}, which takes no new tasks"
    if ended:
        return f"waits until {name} runs, whose container it joins: that has ended"
    return f"goes where {name} runs, which has no node yet"
