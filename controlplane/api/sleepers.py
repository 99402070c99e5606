"""Finds the services without a replica that a drain would leave without a node or an image."""

from collections.abc import Iterator

from controlplane.api.look import Look
from controlplane.scheduler.process_nodes import PROCESSES
from controlplane.state.tables import Node
from orb.ids import ReplicaKey, ServiceKey
from orb.images import is_identity
from orb.lifecycle import Availability


def with_last_node(look: Look, node: Node) -> Iterator[ServiceKey]:
    """The services that sleep, could run on the node, and find no other one. None if no node takes
    tasks: then the whole cluster is meant to stop."""
    survey = look.survey
    for service in look.waking.idle if look.waking.is_open else ():
        key = service.key
        is_stuck = service.spec.autoscale and look.waking.objection(service)
        if is_stuck and survey.data_home(ReplicaKey(*key, 1)) is None:
            task = service.spec.task
            fits = task.reservations.fits(node.facts.capacity)
            if fits and survey.suitability.suits(task.placement, node.name):
                yield key


def with_last_image(look: Look, node: Node) -> Iterator[ServiceKey]:
    """The idle services whose image may leave with the node: no task takes it to another one."""
    state = look.state
    if node.facts.runtime == PROCESSES:  # it has no images
        return
    for service in look.waking.idle:
        key, pin = service.key, service.spec.task.container.image_digest
        if not is_identity(pin):
            continue
        made = (task for task in state.tasks_in(ReplicaKey(*key, 1)) if task.container_id)
        ran = [task.node for task in made if state.spec_of(task).container.image_digest == pin]
        copies = look.image_holders.get(pin, ())
        holders = [state.nodes[name] for name in (*ran, *copies) if name and name in state.nodes]
        may_have_it = not copies or node.name in (*ran, *copies)  # a new leader knows no copies
        if may_have_it and all(one.availability is Availability.DRAINING for one in holders):
            yield key
