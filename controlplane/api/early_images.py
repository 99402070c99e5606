"""Finds the images that nodes should have before a release stops their replicas."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from controlplane.state import homes
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State
from orb.colocation import joined_by
from orb.data_folders import runs_alone
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import Availability, NodeStatus
from orb.spec import AppSpec, FailureAction, ServiceSpec, TaskSpec


@dataclass(frozen=True, slots=True)
class EarlyImage:
    """The image of *task*, for a node on which the replica is down until it is there."""

    node: NodeName
    task: TaskSpec
    environment: str
    is_bound: bool = False
    """Whether no other node can take the replica."""
    may_fail: bool = True
    """Whether the release goes on after a failed replica."""
    origin: NodeName | None = None
    """The node that the replica leaves in a drain."""


@dataclass(frozen=True, slots=True)
class Places:
    """The nodes on which a service has run, and those on which it could run."""

    used: list[NodeName]
    suiting: list[NodeName]
    is_bound: bool
    """Whether all of its replicas stay with their data."""


def early_images(
    state: State, environment: str, spec: AppSpec, nodes: Collection[NodeName]
) -> list[EarlyImage]:
    """One for each new image and each of the *nodes* that needs it."""
    suitability, found = Suitability(state.nodes), dict[tuple[NodeName, str], EarlyImage]()
    now = {
        one.name: state.services.get(ServiceKey(environment, spec.name, one.name))
        for one in spec.services
    }
    for group in _groups(spec):
        if not any(_stops_first(now[one.name], one) for one in group):
            continue
        for new in group:
            service, pin = now[new.name], new.task.container.image_digest
            if service is None or pin in {"", service.spec.task.container.image_digest}:
                continue
            update = new.update
            may_fail = (
                update.max_failure_ratio > 0 or update.failure_action is FailureAction.CONTINUE
            )
            has_one_place = new.is_global or suitability.count(new.task.placement, 2) == 1
            for key, node in _staying(state, service, new):
                if node in nodes and all(suitability.suits(x.task.placement, node) for x in group):
                    is_bound = has_one_place or _stays_with_data(state, key, new)
                    early = EarlyImage(node, new.task, environment, is_bound, may_fail)
                    found[node, pin] = max(found.get((node, pin), early), early, key=_urgency)
    return [found[key] for key in sorted(found)]


def places(state: State, key: ServiceKey, new: ServiceSpec, names: Sequence[NodeName]) -> Places:
    """The places of the service among the nodes with these *names*."""
    replicas = [replica.key for replica in state.replicas_in(key)]
    used = {task.node for replica in replicas for task in state.tasks_in(replica)}
    nodes = [state.nodes[name] for name in names if name in state.nodes]
    suitability = Suitability(state.nodes)
    suiting = [
        node.name
        for node in nodes
        if node.schedulable and new.task.reservations.fits(node.facts.capacity)
        if suitability.suits(new.task.placement, node.name)
    ]
    staying = sum(_stays_with_data(state, one, new) for one in replicas if key in state.services)
    is_bound = not new.is_global and staying >= new.replicas
    return Places([node.name for node in nodes if node.name in used], suiting, is_bound)


def _urgency(early: EarlyImage) -> tuple[bool, bool]:
    """Of the services that share an image, the one that fails the release soonest counts."""
    return not early.may_fail, early.is_bound


def _groups(spec: AppSpec) -> list[list[ServiceSpec]]:
    """Services that join each other's containers, and so stop together; without jobs."""
    services = {one.name: one for one in spec.services if not one.is_job}
    groups = {name: frozenset({name}) for name in services}
    for name, one in services.items():
        joined = (groups[other] for other in joined_by(one.task.container) if other in groups)
        whole = groups[name].union(*joined)
        groups.update(dict.fromkeys(whole, whole))
    return [[services[name] for name in sorted(group)] for group in dict.fromkeys(groups.values())]


def _stops_first(service: Service | None, new: ServiceSpec) -> bool:
    is_stateful = new.is_stateful or (service is not None and service.is_stateful)
    return is_stateful or runs_alone(new)


def _staying(
    state: State, service: Service, new: ServiceSpec
) -> Iterator[tuple[ReplicaKey, NodeName]]:
    """The ready replicas that neither the release nor a drain takes from their nodes."""
    for replica in state.replicas_in(service.key):
        if not (new.is_global or new.autoscale) and replica.key.number > new.replicas:
            continue
        for task in state.tasks_in(replica.key):
            node = None if task.node is None else state.nodes.get(task.node)
            if node is None or not task.wanted or not task.ready:
                continue
            if node.status is NodeStatus.READY and node.availability is not Availability.DRAINING:
                yield replica.key, node.name


def _stays_with_data(state: State, key: ReplicaKey, new: ServiceSpec) -> bool:
    service = state.services[key.owner]
    kept = {*service.spec.task.local_volumes} & {*new.task.local_volumes}
    return bool(kept or service.keeps) and homes.data_home(state, key) is not None
