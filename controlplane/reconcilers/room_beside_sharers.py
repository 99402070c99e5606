"""Keeps replicas that move to a new sharer from room that others need for their next task."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import chain

from controlplane.reconcilers.dependencies import needed
from controlplane.reconcilers.growing import bound_to, claims, missing_globals
from controlplane.reconcilers.impossible_exchange import RESTART_MS
from controlplane.reconcilers.replica_tasks import Place, has_failed
from controlplane.reconcilers.successor import Successor, host_ports
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import has_served
from controlplane.state import colocation
from controlplane.state.tables import Node, Task
from orb.ids import NodeName
from orb.resources import Resources


def displaces(successor: Successor, together: Sequence[Place], node: Node) -> bool:
    """Whether they stop elsewhere for room that others need for their next task. The scheduler
    would serve those first, and leave these without a node."""
    survey, keys = successor.survey, {one.replica.key for one in together}
    if all(node.name in nodes for nodes in map(_nodes, together) if nodes):
        return False
    rivals = (*bound_to(survey, node.name), *_waiting_sharers(survey, node.name))
    others = {one.replica.key: one for one in rivals if one.replica.key not in keys}
    if not others and not any(missing_globals(survey, node.name)):
        return False
    now = replace(successor, going={}, planned=()).room_on(node)
    needs, room = successor.spec.reservations, successor.room_on(node)
    if needs.fits(room - claims(survey, node, successor.key, now, others.values())):
        return False
    sharers = {*colocation.sharing(survey.state, successor.key)}
    later = [task for task in successor.others(node) if task.replica in sharers]
    stuck = [
        others.pop(key)
        for key, one in [*others.items()]
        if _keeps_crashing(one) and _waits_for(survey, one, together, later)
    ]
    room -= claims(survey, node, successor.key, now, others.values())
    return not (needs.fits(room) and needs.fits(room - _growth(survey, stuck, later)))


def _nodes(place: Place) -> set[NodeName]:
    return {task.node for task in place.wanted if task.node}


def _waiting_sharers(survey: Survey, node: NodeName) -> Sequence[Place]:
    """The replicas that are down and have no home, and that a sharer leads to the node."""
    state, found = survey.state, survey.waiting_sharers
    if not found:
        found.update((name, []) for name in state.nodes)
        for place in chain.from_iterable(survey.kept.values()):
            key = place.replica.key
            if _nodes(place) or place.replica.home or not has_served(state, key):
                continue
            if any(state.spec_of(task).local_volumes for task in place.wanted):
                tasks = (t for one in colocation.sharing(state, key) for t in state.tasks_in(one))
                nodes = (t.node for t in tasks if t.wanted and t.node and t.node in found)
                for name in dict.fromkeys(nodes):
                    found[name].append(place)
    return found[node]


def _keeps_crashing(place: Place) -> bool:
    """Whether its last two tasks had an older revision and failed, the second one soon."""
    old = [task for task in place.ended if task.node][-2:]
    failed = [
        one for one in old if one.revision != place.service.revision and has_failed(place, one)
    ]
    return len(failed) > 1 and old[-1].since - old[-1].created_at < RESTART_MS


def _waits_for(
    survey: Survey, place: Place, together: Sequence[Place], later: Sequence[Task]
) -> bool:
    """Whether its new version cannot start before they have moved: it depends on one of them, or
    gets the port of a sharer that is updated *later*."""
    services = {one.service.key for one in together}
    if not place.service.is_open and any(
        one.key in services for one in needed(survey, place.service)
    ):
        return True
    ports = host_ports(place.service.spec.task).keys()
    return any(not ports.isdisjoint(host_ports(survey.state.spec_of(task))) for task in later)


def _growth(survey: Survey, down: Sequence[Place], later: Sequence[Task]) -> Resources:
    """How much more is reserved once the replicas that are *down* and those of the *later* tasks
    run their newest versions."""
    state = survey.state
    keys = dict.fromkeys([*(one.replica.key for one in down), *(task.replica for task in later)])
    new = sum((state.services[key.owner].spec.task.reservations for key in keys), Resources())
    return new - sum((state.spec_of(task).reservations for task in later), Resources())
