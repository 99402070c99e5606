"""Finds the nodes where tied replicas will need room for tasks that they do not have yet."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from controlplane.scheduler.affinity import has_served
from controlplane.scheduler.data_nodes import closest_data_node, data_node, may_come_beside
from controlplane.state import colocation
from controlplane.state.former_revisions import earlier_spec
from controlplane.state.last_tasks import ended_by_itself, gets_no_next_task
from controlplane.state.tables import Service, State, Task
from orb.colocation import Ties
from orb.ids import NodeName, ReplicaKey


class Searched(NamedTuple):
    """The nodes that a pass has found for replicas: of their data, and of their next tasks."""

    of_closest: dict[ReplicaKey, NodeName | None]
    of_group: dict[ReplicaKey, NodeName | None]
    of_tasks: dict[ReplicaKey, list[NodeName]]


def missing_members(state: State) -> Iterator[tuple[ReplicaKey, list[NodeName]]]:
    """These replicas, each with its possible nodes."""
    searched = Searched({}, {}, {})
    for app, ties in state.ties.items():
        for name, count in ties.counts.items():
            for number in range(1, count + 1):
                key = ReplicaKey(*app, name, number)
                if nodes := _where_it_comes(state, ties, key, searched):
                    yield key, nodes


def needs_no_task(state: State, service: Service, key: ReplicaKey) -> bool:
    """Whether the replica has ended for good with the newest revision, or the open one. The newest
    then waits for its dependencies, which may need the room."""
    if gets_no_next_task(state, service, key):
        return True
    if service.is_open:
        return False
    spec = earlier_spec(state, service, service.opened) or service.spec
    return gets_no_next_task(state, replace(service, revision=service.opened, spec=spec), key)


def _where_it_comes(
    state: State, ties: Ties, key: ReplicaKey, searched: Searched
) -> list[NodeName]:
    if key not in searched.of_tasks:
        searched.of_tasks[key] = list(dict.fromkeys(_nodes(state, ties, key, searched)))
    return searched.of_tasks[key]


def _nodes(state: State, ties: Ties, key: ReplicaKey, searched: Searched) -> Iterator[NodeName]:
    service, tasks = state.services[key.owner], state.tasks_in(key)
    living = [task for task in tasks if not task.ended]
    if not living and needs_no_task(state, service, key):
        return
    if key.service not in ties.follows:
        if all(task.node is None for task in living):
            home = data_node(state, key) or home_of_unit(state, key, searched)
            yield from filter(None, [home or _node_of_crash(state, key)])
        return
    mine = {other for task in living if task.wanted for other in task.beside}
    leaving = {task.node: None for task in living if _leaves_room(state, service, task)}
    for leader in colocation.leaders(state, key):
        placed = [t for t in state.tasks_in(leader) if t.wanted and t.node is not None]
        for task in placed:
            is_missing = task.id not in mine and task.node not in leaving
            if task.node is not None and is_missing and may_come_beside(state, key, task):
                yield task.node
        if not placed and key.number <= service.spec.replicas:
            yield from _where_it_comes(state, ties, leader, searched)


def _node_of_crash(state: State, key: ReplicaKey) -> NodeName | None:
    """The node where a replica that has served has failed, until it gets its next task. Its room is
    kept there, and is of no use without that of its sidecars."""
    last, is_surplus = (
        state.tasks_in(key)[-1:],
        key.number > state.services[key.owner].spec.replicas,
    )
    if not last or is_surplus or not ended_by_itself(last[0]) or not has_served(state, key):
        return None
    return last[0].node


def home_of_unit(state: State, key: ReplicaKey, searched: Searched) -> NodeName | None:
    """The first node with data of those that must be with the replica. It is searched once for all
    of them, because hundreds may share a volume."""
    closest, known, _ = searched
    if key not in closest:
        closest[key] = closest_data_node(state, key)
    if (home := closest[key]) is not None:
        return home
    if key in known:
        return known[key]
    members = colocation.group(state, key)
    home = known[key] = next(filter(None, (data_node(state, each) for each in members)), None)
    if not state.apps[key.owner.owner].outgoing:  # else members may have other units
        known.update(dict.fromkeys(members, home))
    return home


def _leaves_room(state: State, service: Service, task: Task) -> bool:
    """Whether the task will have ended before its successor needs the room."""
    if task.node is None:
        return False
    others = (state.tasks.get(each) for each in task.beside)
    is_alone = any(other is None or other.ended for other in others)
    return not task.wanted or is_alone or service.stops_first
