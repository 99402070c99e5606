"""Keeps the room of removed services for the release that has removed them, as in a rename.

If a task that waits took that room, neither the new service nor the old one could run again.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property

from controlplane.scheduler.placement_request import Demands, PlacementRequest
from controlplane.state.former_revisions import last_done
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.suitability import Suitability
from controlplane.state.tables import App, Release, Service, State, Task
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.resources import Resources
from orb.spec import ContainerSpec, TaskSpec


@dataclass(frozen=True)
class Exchange:
    """The services that an app has removed, added or brought back since its *good* release."""

    state: State
    app: App
    good: Release

    @cached_property
    def releases(self) -> list[Release]:
        """The good release and all later ones."""
        kept = self.state.releases[self.app.key]
        return [kept[number] for number in sorted(kept) if number >= self.good.number]

    @cached_property
    def names(self) -> set[str]:
        """These services, and those that must be on their nodes."""
        each = [{one.name for one in release.spec.services} for release in self.releases]
        found = set.union(*each) - set.intersection(*each) | {*self.app.left_room}
        ties = self.state.ties.get(self.app.key)
        tied = () if ties is None else (ties.related_services(n) for n in found if n in ties)
        return found.union(*tied)

    @cached_property
    def users(self) -> set[str]:
        """The services that may use the room: these, and those that they wait for."""
        found = sorted(self.names)
        for name in found:
            service = self.state.services.get(ServiceKey(*self.app.key, name))
            needed = () if service is None else service.spec.depends_on
            found += [one.service for one in needed if one.service not in found]
        return {*found}

    def room(self, demands: Demands) -> Iterator[tuple[NodeName, PlacementRequest]]:
        """The part of the room that is free again, while one of these services lacks a task."""
        state, had = self.state, dict[NodeName, Resources]()
        for name, needs in (one for at in self.app.left_room.values() for one in at.items()):
            if name in state.nodes:
                had[name] = had.get(name, Resources()) + needs
        wanted = (one for one in self.releases[-1].spec.services if one.name in self.names)
        services = (state.services[ServiceKey(*self.app.key, one.name)] for one in wanted)
        lacking = [one.spec.priority for one in services if self._lacks_task(one, had)]
        key = ReplicaKey(*self.app.key, "", 0)
        for name, needs in had.items() if lacking else ():
            mine = (task for task in state.tasks_at(name) if self._has(task))
            used = sum((state.spec_of(task).reservations for task in mine), Resources())
            if (free := needs - used.at_most(needs)) != Resources():
                spec = TaskSpec(container=ContainerSpec(image=""), reservations=free)
                demand = demands.of((key.owner, 0), spec)
                yield name, PlacementRequest(key.owner, max(lacking), demand, returns=True)

    def _has(self, task: Task) -> bool:
        return task.replica.owner.owner == self.app.key and task.replica.service in self.names

    def _lacks_task(self, service: Service, nodes: Iterable[NodeName]) -> bool:
        """Whether a replica that should run has no node."""
        state, spec = self.state, service.spec
        lasts = (state.tasks_in(one.key) for one in state.replicas_in(service.key))
        placed = [
            tasks[-1].node
            for tasks in lasts
            if tasks and (has_succeeded(tasks[-1]) or any(t.wanted and t.node for t in tasks))
        ]
        if not spec.is_global:
            return len(placed) < spec.replicas
        suitability, there = Suitability(state.nodes), {*placed}
        return any(suitability.suits(spec.task.placement, n) for n in nodes if n not in there)

    def spares(self, victim: Task, task: Task) -> bool:
        """Whether a task of a removed service keeps its room against *task*. If the release adds a
        service too, that may be its new name; then it only gives way to what the release needs."""
        service = self.state.services[victim.replica.owner]
        has_new = any(one.name not in self._good_names for one in self.releases[-1].spec.services)
        if not has_new or task.priority > service.spec.priority:
            return False
        if task.replica.owner.owner != self.app.key:
            return True
        has_waited = task.created_at < self.releases[1].at
        return has_waited and task.replica.service not in self.users

    @cached_property
    def _good_names(self) -> set[str]:
        return {one.name for one in self.good.spec.services}


def exchanges(state: State) -> dict[AppKey, Exchange]:
    """The apps whose unfinished releases have removed a service."""
    return {
        app.key: Exchange(state, app, good)
        for app in state.apps.values()
        if app.left_room and state.releases[app.key][app.release].status is not ReleaseStatus.DONE
        if (good := last_done(state, app.key, app.release)) is not None
    }
