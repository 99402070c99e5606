"""Finds services that sleep and could not start again. Only the next request would show that."""

from collections.abc import Iterator
from dataclasses import replace

from controlplane.api.look import Look
from controlplane.reconcilers.replica_tasks import place_of
from controlplane.reconcilers.successor import Successor
from controlplane.scheduler.own_data import is_spared
from controlplane.scheduler.process_nodes import PROCESSES
from controlplane.state import colocation
from controlplane.state.tables import Node, Service
from orb.ids import ReplicaKey, ServiceKey
from orb.images import is_identity
from orb.lifecycle import Availability


def why_no_node_wakes(look: Look, service: Service) -> str:
    """Why no node would take the first replica of a service that sleeps; empty if one would."""
    state, key = look.state, service.key
    place = place_of(state, service, ReplicaKey(*key, 1))
    if place is None or place.wanted or place.stopping:
        return ""
    first = Successor(look.survey, place, service.revision, {})
    if not first.objection:
        return ""
    mine = colocation.priority(state, key)
    there = (task for node in first.nodes for task in state.tasks_at(node.name))
    lower = (t for t in there if t.priority < mine and not is_spared(state, t.replica.owner, key))
    first = replace(first, going={task.id: None for task in lower})
    node = max(first.nodes, key=lambda one: one.schedulable, default=None)
    return first.objection and ((node and first.of_node(node)) or "no node takes it")


def with_last_node(look: Look, node: Node) -> Iterator[ServiceKey]:
    """The services that sleep, and whose constraints no other node that takes tasks meets. None
    if no node takes any: then the whole cluster is meant to stop."""
    state, suitability = look.state, look.survey.suitability
    is_open = any(one.schedulable for one in state.nodes.values())
    for key, service in state.services.items() if is_open else ():
        spec, placement = service.spec, service.spec.task.placement
        if spec.autoscale and not spec.replicas and suitability.suits(placement, node.name):
            others = (name for name in suitability.suiting(placement) if name != node.name)
            if not any(state.nodes[name].schedulable for name in others):
                yield key


def with_last_image(look: Look, node: Node) -> Iterator[ServiceKey]:
    """The idle services whose image may leave with the node: no task takes it to another one."""
    state = look.state
    if node.facts.runtime == PROCESSES:  # it has no images
        return
    for key, service in state.services.items():
        pin = service.spec.task.container.image_digest
        if service.spec.replicas or service.spec.is_global or not is_identity(pin):
            continue
        made = (task for task in state.tasks_in(ReplicaKey(*key, 1)) if task.container_id)
        ran = [task.node for task in made if state.spec_of(task).container.image_digest == pin]
        copies = look.image_holders.get(pin, ())
        holders = [state.nodes[name] for name in (*ran, *copies) if name and name in state.nodes]
        may_have_it = not copies or node.name in (*ran, *copies)  # a new leader knows no copies
        if may_have_it and all(one.availability is Availability.DRAINING for one in holders):
            yield key
