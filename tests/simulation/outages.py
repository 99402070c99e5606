"""Checks that services stay available during good and bad releases and drains.

The check uses only the containers on the machines and the manifests, no decision of the control
plane. It is for simulations without other faults.

At the end one node becomes silent, and then it is drained: services must stay available.
"""

from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from controlplane.state import colocation
from controlplane.state.commands import SetAvailability
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, Replica, Service, State
from orb.colocation import VOLUMES_FROM, joined_by
from orb.ids import Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Availability, Desired
from orb.spec import (
    FailureAction,
    PublishMode,
    RestartCondition,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from tests.simulation.agents import Agent
from tests.simulation.checks import Violated
from tests.simulation.features import ENDING, WORKING, kind_of, may_end, unnamed_volumes
from tests.simulation.machines import Container
from tests.simulation.world import World

SPECS_MAX: Final = 8
"""The most manifests of a service that may still have tasks, or get some again."""

NODES_MIN: Final = 3
"""With fewer nodes, one silent node may be half of the cluster."""
STAND_IN_MS: Final = 6_000
"""Three missed heartbeats, one more that was just sent, and a second to decide."""
SETTLE_MS: Final = 20_000
DRAIN_MS: Final = 30_000


class Outages:
    """Remembers which services were available, and checks that they still are."""

    def __init__(self, agents: Mapping[NodeName, Agent]) -> None:
        self._agents = agents
        self._served: dict[ServiceKey, None] = {}
        self._specs: dict[ServiceKey, deque[ServiceSpec]] = {}
        self._proven: dict[ServiceKey, Millis] = {}
        """Services that had a container with a working image, by the time of their declaration: a
        service that begins with a broken image was never available."""

    def after(self, state: State) -> None:
        """Raise Violated if a service has lost its last ready container."""
        serving: dict[ServiceKey, None] = {}
        for key, image in _serving(state, self._agents):
            serving[key] = None
            if image.startswith(f"{WORKING}:"):
                self._proven[key] = state.services[key].created_at
        for service in state.services.values():
            specs = self._specs.setdefault(service.key, deque(maxlen=SPECS_MAX))
            if not specs or specs[-1] != service.spec:
                specs.append(service.spec)
            is_lost = service.key in self._served and service.key not in serving
            is_proven = self._proven.get(service.key) == service.created_at
            if is_lost and is_proven and self._is_promised(state, service):
                raise Violated(f"{service.key.app}.{service.key.service} was served, and is not")
        self._served = serving

    def _is_promised(self, state: State, service: Service) -> bool:
        """Whether all its recent versions, and the services whose containers it joins, can be
        replaced without a gap."""
        waiting, seen = [service.key], dict.fromkeys([service.key])
        while waiting:
            key = waiting.pop()
            specs = self._specs.get(key, ())
            if key not in self._proven:
                return False  # it joins a container that has never worked
            if len(dict.fromkeys(tuple(spec.task.named_volumes) for spec in specs)) > 1:
                return False  # services that exchange their volumes all stop first
            for spec in specs:
                part = spec if key == service.key else _joined_part(spec, service)
                if not _has_no_gap(part, state.nodes):
                    return False
                for name in joined_by(spec.task.container):
                    other = ServiceKey(*key.owner, name)
                    if other not in seen:
                        seen[other] = None
                        waiting.append(other)
        return True


def _serving(state: State, agents: Mapping[NodeName, Agent]) -> Iterator[tuple[ServiceKey, str]]:
    """The services with a ready container, and its image. Containers of a deleted service of the
    same name do not count."""
    for agent in agents.values():
        for task_id, container in agent.containers.items():
            task, key = state.tasks.get(task_id), container.assignment.replica.owner
            service = state.services.get(key)
            if task is None or service is None or task.created_at < service.created_at:
                continue
            if _serves(agent.containers, container):
                yield key, container.assignment.spec.container.image


def _serves(there: Mapping[TaskId, Container], container: Container) -> bool:
    """Whether it is ready and wanted, and the containers run without which it cannot work. These
    are all that it joins, except those whose mounts it has."""
    if not (container.running and container.ready and container.desired is Desired.RUN):
        return False
    keys = joined_by(container.assignment.spec.container)
    beside = container.assignment.beside.items()
    joined = [task for name, task in beside if keys.get(name, VOLUMES_FROM) != VOLUMES_FROM]
    return all(task in there and there[task].running for task in joined)


def _joined_part(spec: ServiceSpec, service: Service) -> ServiceSpec:
    """Only those replicas that the service joins: the others do not keep it available."""
    return replace(spec, replicas=min(spec.replicas, service.spec.replicas))


def _has_no_gap(spec: ServiceSpec, nodes: Mapping[NodeName, Node]) -> bool:
    """Whether the manifest permits others to serve while a replica is replaced."""
    if spec.is_job or kind_of(spec) in {"late", *ENDING} or not spec.replicas:
        return False  # it ends, or it is unknown which version works at first
    placement = spec.task.placement
    are_active = all(node.availability is Availability.ACTIVE for node in nodes.values())
    if (placement.constraints or not are_active) and (spec.is_global or _may_be_work(spec)):
        return False  # it stops when it must leave its node
    has_host_port = any(port.mode is PublishMode.HOST for port in spec.task.ports)
    is_alone = spec.update.order is UpdateOrder.STOP_FIRST or has_host_port
    has_data = spec.task.named_volumes or unnamed_volumes(spec.task.container)
    if not (is_alone or spec.is_global or has_data):
        return True
    if has_data and placement.max_replicas_per_node:
        return False  # if all data is on one node, only so many run
    suitable = sum(Suitability(nodes).suits(placement, name) for name in nodes)
    per_node = 1 if spec.is_global or has_host_port else placement.max_replicas_per_node
    count = suitable if spec.is_global else spec.replicas
    return _leaves_one(spec.update, min(count, per_node * suitable or count))


def _may_be_work(spec: ServiceSpec) -> bool:
    """Whether it may be one-time work, which a move must not run twice."""
    is_server = spec.task.ports or spec.ingress
    return spec.restart.condition is RestartCondition.NONE or (may_end(spec) and not is_server)


def _leaves_one(update: UpdateConfig, count: int) -> bool:
    """Whether an update that stops its *count* replicas first leaves one, also if it fails."""
    if not update.parallelism or update.failure_action is FailureAction.CONTINUE:
        return False
    return update.parallelism + int(update.max_failure_ratio * count) < count


def examine(world: World) -> None:
    """Raise Violated if a service does not survive a silent or drained node."""
    up = [name for name, agent in world.agents.items() if agent.up]
    if len(up) < NODES_MIN:
        return
    state = world.control.state
    name = max(up, key=lambda each: (len(state.tasks_at(each)), each))
    _silence(world, name)
    _drain(world, name)


def _silence(world: World, name: NodeName) -> None:
    alone = list(_only_there(world.control.state, name))
    world.agents[name].cut()
    world.run(STAND_IN_MS)
    state = world.control.state
    for replica in alone:
        if all(task.node == name for task in state.tasks_in(replica.key) if task.wanted):
            raise Violated(f"{name} is silent, and {replica.key.name} has no stand-in")
    world.agents[name].mend()
    world.run(SETTLE_MS)


def _drain(world: World, name: NodeName) -> None:
    world.people.ask(SetAvailability(node=name, availability=Availability.DRAINING))
    world.run(DRAIN_MS)
    state = world.control.state
    waiting = [state.tasks[task].replica.owner for task in state.unplaced]
    for replica in _only_there(state, name):
        if replica.key.owner not in waiting:  # a service without a node delays the others
            raise Violated(f"{name} is drained, and {replica.key.name} is still there")
    world.people.ask(SetAvailability(node=name, availability=Availability.ACTIVE))
    world.run(SETTLE_MS)


def _has_data(state: State, key: ReplicaKey) -> bool:
    """Whether it, or a replica that must share its node, is bound to its data."""
    members = (key, *colocation.group(state, key))
    return any(state.services[each.owner].spec.is_stateful for each in members)


def _only_there(state: State, name: NodeName) -> Iterator[Replica]:
    """The movable replicas without data that are on this node only."""
    for replica in state.replicas.values():
        spec = state.services[replica.key.owner].spec
        wanted = [task for task in state.tasks_in(replica.key) if task.wanted]
        is_free = not (spec.is_global or spec.is_job or _has_data(state, replica.key))
        if is_free and wanted and all(task.node == name for task in wanted):
            yield replica
