"""Keeps new services with data on a node from the room of global services that a drain has stopped.

These need their room again after the drain, and no reservation stands for them: their replicas are
gone, and their next tasks will be younger than the waiting ones.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property

from controlplane.scheduler.affinity import has_served
from controlplane.scheduler.amounts import listed
from controlplane.scheduler.candidates import Candidates
from controlplane.scheduler.filters import meets_placement
from controlplane.scheduler.placement_request import Demands, PlacementRequest
from controlplane.scheduler.process_nodes import GlobalsWithImages, last_good
from controlplane.scheduler.room import Room
from controlplane.state import colocation
from controlplane.state.cordons import keeps_data_users
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_tasks import gets_no_next_task
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, Service, State, Task
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import Desired
from orb.resources import Resources


@dataclass
class AbsentGlobals:
    """The global services that will return to a node, during one pass."""

    state: State
    _absent: dict[NodeName, list[tuple[ServiceKey, Resources]]] = field(default_factory=dict)
    _free: dict[NodeName, Resources] = field(default_factory=dict)
    """What is left beside the replicas that stay, and the new tasks that need not wait."""

    def why_it_waits(self, task: Task, home: NodeName) -> str:
        """Why a pending task must not go to its *home*; empty if it may, or has no room anyway.
        Ask once for each task, oldest first."""
        state, node = self.state, self.state.nodes.get(home)
        if node is None or not keeps_data_users(state, node) or not self._is_new(task):
            return ""
        if home not in self._absent:
            self._absent[home] = list(self._absent_from(node))
            self._free[home] = self._left_on(node) if self._absent[home] else Resources()
        needs, free = state.spec_of(task).reservations, self._free[home]
        if not needs.fits(free):
            return ""
        left, names = free, list[str]()
        for key, kept in self._absent[home]:
            if kept.fits(left) and colocation.priority(state, key) >= task.priority:
                left -= kept
                names.append(f"{key.app}.{key.service}")
        if needs.fits(left):
            self._free[home] = free - needs
            return ""
        return (
            f"{home}, where its data lies, keeps room for {listed(names)}, which must run on every"
            f" node. To place it: add resources to {home}, or reserve less."
        )

    def _is_new(self, task: Task) -> bool:
        state, key = self.state, task.replica
        service = state.services.get(key.owner)
        if service is None or service.spec.is_global or not self._globals:
            return False
        return not has_served(state, key) and last_good(state, key.owner) is None

    @cached_property
    def _globals(self) -> list[tuple[Service, Resources]]:
        """The global services of good releases, with the least that their next tasks reserve."""
        found = []
        for key, service in self.state.services.items():
            if not service.spec.is_global or service.spec.is_job or is_outgoing(self.state, key):
                continue
            good = last_good(self.state, key)
            if good is not None and good.is_global:
                old, new = good.task.reservations, service.spec.task.reservations
                found.append((service, new if new.fits(old) else old))
        return [(service, needs) for service, needs in found if needs != Resources()]

    @cached_property
    def _with_images(self) -> GlobalsWithImages:
        return GlobalsWithImages(self.state, Suitability(self.state.nodes))

    def _absent_from(self, node: Node) -> Iterator[tuple[ServiceKey, Resources]]:
        there = {task.replica.owner: None for task in self.state.tasks_at(node.name) if task.wanted}
        for service, needs in self._globals:
            if service.key not in there and self._returns(service, node):
                yield service.key, needs

    def _returns(self, service: Service, node: Node) -> bool:
        """Whether it suits the node, and has not ended there by itself: it then has a reservation,
        or gets no further task."""
        state = self.state
        replicas = (each for each in state.replicas_in(service.key) if each.home == node.name)
        last = (task for each in replicas for task in state.tasks_in(each.key)[-1:])
        if any(task.ended and task.desired is Desired.RUN for task in last):
            return False
        if self._with_images.leaves_out(service, node):
            return False
        room = _alone(node)
        demand = room.demands.of((service.key, service.revision), service.spec.task)
        return meets_placement(room, PlacementRequest(service.key, 0, demand), 0)

    def _left_on(self, node: Node) -> Resources:
        """The free room once the replicas with data there that are between two tasks are back."""
        state = self.state
        free = node.facts.capacity - state.reserved.get(node.name, Resources())
        with_data = [key for key, replica in state.replicas.items() if replica.home == node.name]
        units: dict[ReplicaKey, None] = {}
        for key in with_data:
            if key not in units:  # hundreds may share a volume
                units.update(dict.fromkeys((key, *colocation.group(state, key))))
        for key in units:
            service, tasks = state.services.get(key.owner), state.tasks_in(key)
            if service is None or service.spec.is_global or key.number > service.spec.replicas:
                continue
            is_there = any(task.node is not None and not task.ended for task in tasks)
            is_down = not is_there and has_served(state, key)
            if is_down and not gets_no_next_task(state, service, key):
                free -= service.spec.task.reservations
        return free


def _alone(node: Node) -> Room:
    """A cluster of only this node, which is enough for constraints and the platform."""
    state, candidates = State(nodes={node.name: node}), Candidates()
    candidates.refresh(state)
    return Room(state, candidates, Demands())
