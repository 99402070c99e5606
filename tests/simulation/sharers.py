"""Whether replicas that get a new shared volume find a node, as the checks work it out."""

from controlplane.state import colocation, homes
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State, Task
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.resources import Resources


def has_no_room_with_its_sharers(state: State, key: ReplicaKey) -> bool:
    """Whether it is one of several replicas that must stop for a new shared volume, and no node
    suits their successors and has room for them together, even after all have stopped. Sharers that
    have served and now wait for a node count too, with their limits per node."""
    keys = (key, *colocation.sharing(state, key))
    due = {
        one: service.spec.task
        for one in keys
        if (service := state.services[one.owner]).is_open
        for task in state.tasks_in(one)
        if task.wanted
        if (task.revision != service.revision if task.node else _has_served(state, one))
    }
    if key not in due or len(due) < 2 or any(homes.data_home(state, one) for one in keys):
        return False

    def held(node: NodeName) -> Resources:
        others = (task for task in state.tasks_at(node) if task.replica not in due)
        return sum((state.spec_of(task).reservations for task in others), Resources())

    def is_full(node: NodeName, owner: ServiceKey) -> bool:
        there = {*due, *(task.replica for task in state.tasks_at(node) if task.wanted)}
        most = state.services[owner].spec.task.placement.max_replicas_per_node
        return 0 < most < sum(one.owner == owner for one in there)

    needed = sum((one.reservations for one in due.values()), Resources())
    suits = Suitability(state.nodes).suits
    nodes = (node for node in state.nodes.values() if node.schedulable)
    nodes = (n for n in nodes if all(suits(one.placement, n.name) for one in due.values()))
    down = [one for one in due if not any(t.wanted and t.node for t in state.tasks_in(one))]
    nodes = (node for node in nodes if not any(is_full(node.name, one.owner) for one in down))
    return not any(needed.fits(node.facts.capacity - held(node.name)) for node in nodes)


def has_no_room_beside_closed_sharer(state: State, task: Task) -> bool:
    """Whether its new volume is to be on the node of a sharer whose update waits for this one or
    for one without a node, and that node lacks the room for it."""
    key = task.replica
    sharers = colocation.sharing(state, key)
    if any(homes.data_home(state, one) for one in (key, *sharers)):
        return False
    closed = (one for one in sharers if not state.services[one.owner].is_open)
    waiting = (one for one in closed if _is_held_up(state, one.owner, key.owner))
    nodes = {t.node for one in waiting for t in state.tasks_in(one) if t.wanted and t.node}
    needs = state.services[key.owner].spec.task.reservations

    def has_room(node: NodeName) -> bool:
        others = (one for one in state.tasks_at(node) if one.replica != key)
        held = sum((state.spec_of(one).reservations for one in others), Resources())
        return needs.fits(state.nodes[node].facts.capacity - held)

    return bool(nodes) and not any(map(has_room, nodes))


def _is_held_up(state: State, key: ServiceKey, by: ServiceKey) -> bool:
    """Whether the service depends on *by* or on one that lacks a node, directly or not."""
    found = [key]
    for service in filter(None, map(state.services.get, found)):
        needed = (ServiceKey(*key.owner, one.service) for one in service.spec.depends_on)
        found += [one for one in needed if one not in found]
    unplaced = {state.tasks[name].replica.owner for name in state.unplaced}
    return not {by, *unplaced}.isdisjoint(found[1:])


def _has_served(state: State, key: ReplicaKey) -> bool:
    return any(task.served_since is not None for task in state.tasks_in(key))
