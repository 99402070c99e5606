"""Whether a node would take the first replica of a service that sleeps, or of a periodic task.
In doubt, one would.

There can be thousands of such services, so each node is examined once for all of them.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation
from controlplane.state.cordons import cordoned_home, keeps_data_users
from controlplane.state.last_tasks import is_periodic
from controlplane.state.tables import Node, Service, State
from orb.colocation import joined_by
from orb.ids import NodeName, ReplicaKey
from orb.resources import Resources
from orb.spec import Placement, Priority

_ANY_ROOM: Final = max(Priority) + 1
"""The priority with which a periodic task is judged: others may have ended before its next run."""


@dataclass(frozen=True)
class Waking:
    """The answers for one survey."""

    survey: Survey
    _rooms: dict[tuple[NodeName, int], Resources] = field(default_factory=dict)
    _largest: dict[tuple[Placement, int], Resources | None] = field(default_factory=dict)

    @cached_property
    def idle(self) -> list[Service]:
        """The services without replicas or between two runs, except global ones."""
        state = self.survey.state
        replicated = (one for one in state.services.values() if not one.spec.is_global)
        return [one for one in replicated if not one.spec.replicas or is_between_runs(state, one)]

    @cached_property
    def is_open(self) -> bool:
        """Whether any node takes tasks."""
        return any(one.schedulable for one in self.survey.state.nodes.values())

    def objection(self, service: Service) -> str:
        """Why the service could not wake or run again; empty if it could, or is not idle."""
        state, task, key = self.survey.state, service.spec.task, ReplicaKey(*service.key, 1)
        sleeps = service.spec.autoscale is not None and not service.spec.replicas
        if not (sleeps or is_between_runs(state, service)) or joined_by(task.container):
            return ""
        if not all(one.ended for one in state.tasks_in(key)):
            return ""  # it still has its room
        priority = colocation.priority(state, service.key) if sleeps else _ANY_ROOM
        if (home := self.survey.data_home(key)) is not None:
            why = self._of_node(service, state.nodes.get(home), priority)
            return why and f"{home}, where its data lies, {why}"
        closed = cordoned_home(state, key)
        if closed is not None and not self._of_node(service, state.nodes[closed], priority):
            return ""
        room = self._largest_room(task.placement, priority)
        if room is None:
            return "no node that takes tasks suits it"
        return "" if task.reservations.fits(room) else "no suitable node has room for it"

    def _of_node(self, service: Service, node: Node | None, priority: int) -> str:
        if node is None or not keeps_data_users(self.survey.state, node):
            return "takes no tasks now"
        if not self.survey.suitability.suits(service.spec.task.placement, node.name):
            return "does not suit it"
        has_room = service.spec.task.reservations.fits(self._room(node, priority))
        return "" if has_room else "has too little room left"

    def _largest_room(self, placement: Placement, priority: int) -> Resources | None:
        """The most of each resource that a suitable node has; None if there is no such node."""
        if (placement, priority) not in self._largest:
            nodes = map(
                self.survey.state.nodes.__getitem__, self.survey.suitability.suiting(placement)
            )
            rooms = (self._room(node, priority) for node in nodes if node.schedulable)
            self._largest[placement, priority] = _most(rooms)
        return self._largest[placement, priority]

    def _room(self, node: Node, priority: int) -> Resources:
        """What is free, or held by tasks that stop or that this priority can displace."""
        if (node.name, priority) not in self._rooms:
            state, room = self.survey.state, node.facts.capacity
            for task in state.tasks_at(node.name):
                if task.wanted and (task.priority >= priority or not node.schedulable):
                    room -= state.spec_of(task).reservations
            self._rooms[node.name, priority] = room
        return self._rooms[node.name, priority]


def is_between_runs(state: State, service: Service) -> bool:
    """Whether it is a periodic task that has run, and has no task now."""
    if not is_periodic(service.spec) or service.spec.is_global or not service.spec.replicas:
        return False
    tasks = [task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key)]
    return bool(tasks) and all(task.ended for task in tasks)


def _most(rooms: Iterable[Resources]) -> Resources | None:
    most = None
    for room in rooms:
        most = room if most is None else most.at_least(room)
    return most
