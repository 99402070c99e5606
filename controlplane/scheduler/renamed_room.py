"""Keeps the room of removed services for the release that has removed them, as in a rename.

If a task that waits took that room, neither the new service nor the old one could run again.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import product
from typing import NamedTuple

from controlplane.scheduler.placement_request import Demands, PlacementRequest
from controlplane.state.former_revisions import data_of, last_done
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.suitability import Suitability
from controlplane.state.tables import App, Release, Service, State, Task
from orb.ids import AppKey, NodeName, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.resources import Resources
from orb.spec import ContainerSpec, TaskSpec


class Left(NamedTuple):
    """Room on a node that a removed service has had."""

    node: NodeName
    request: PlacementRequest
    is_of_outgoing: bool
    """Whether that service is still there, and was displaced. It gives way to all tasks that have
    not waited since before the release, so these may use its room too."""


class _Lack(NamedTuple):
    """What the replicas without a node of a service need."""

    service: Service
    needs: Resources
    placed_on: set[NodeName | None]
    """The nodes of the other replicas. A global service lacks nothing there."""


class _Heir(NamedTuple):
    """A service that takes over data, and has no node yet."""

    unit: frozenset[str]
    """The service, and those that must be on its node."""
    users: set[str]
    """These, and the services without which they cannot start."""
    priority: int
    needs: Resources
    """What the unit needs."""


@dataclass(frozen=True)
class Turnover:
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
    def services(self) -> dict[str, Service]:
        """The services of the current release."""
        names = (one.name for one in self.releases[-1].spec.services)
        return {name: self.state.services[ServiceKey(*self.app.key, name)] for name in names}

    @cached_property
    def names(self) -> set[str]:
        """The removed, added and returned services, and those that must be on their nodes."""
        each = [{one.name for one in release.spec.services} for release in self.releases]
        return self._with_tied(set.union(*each) - set.intersection(*each) | {*self.app.left_room})

    @cached_property
    def users(self) -> set[str]:
        """The services that may use the room: these, and those that the release waits for."""
        changed = (name for name, one in self.services.items() if one.release > self.good.number)
        return self.names | self._dependencies({*self.names, *changed})

    def room_of_heirs(
        self, request: PlacementRequest, demands: Demands
    ) -> Iterator[tuple[NodeName, PlacementRequest]]:
        """The room that a user leaves to services which take over data: they have no other node. A
        higher priority does not, because it would displace them. Nor does another one of them on
        that node, or what it needs: they would wait for each other."""
        nodes = self._heirs if request.home is None else [request.home]
        for node in nodes if self.is_used_by(request.service) else ():
            heirs = self._heirs.get(node, {}).values()
            if any(request.service.service in one.users for one in heirs):
                continue
            if first := {one.unit: one.needs for one in heirs if request.priority <= one.priority}:
                needs = sum(first.values(), Resources())
                yield node, self._request(demands, needs, request.priority)

    def note_placed(self, services: Collection[ServiceKey], nodes: Iterable[NodeName]) -> None:
        """Record that these services have got the nodes in this pass, and lack nothing there."""
        for node, key in product(nodes, services):
            self._heirs.get(node, {}).pop(key.service, None)

    @cached_property
    def _heirs(self) -> dict[NodeName, dict[str, _Heir]]:
        """By node, the services that take over its data and lack room."""
        had: dict[str, dict[NodeName, Resources]] = {}
        for old in self.good.spec.services:
            for data in data_of(old.task):
                had.setdefault(data, {}).update(self.app.left_room.get(old.name, {}))
        found: dict[NodeName, dict[str, _Heir]] = {}
        for name, new in self.services.items():
            homes = {n: r for data in data_of(new.spec.task) for n, r in had.get(data, {}).items()}
            if homes and name in self.names and (lack := _lack_of(self.state, new)) is not None:
                for node in sorted(homes.keys() - lack.placed_on):
                    found.setdefault(node, {})[name] = self._heir(new, homes[node])
        return found

    def _heir(self, service: Service, had: Resources) -> _Heir:
        unit = self._with_tied([service.key.service])
        specs = (self.services[one].spec.task for one in unit & self.services.keys())
        needs = sum((one.reservations for one in specs), Resources()).at_least(had)
        users = self._with_tied(unit | self._dependencies(unit))
        users |= self._dependencies(users)
        return _Heir(frozenset(unit), users, service.spec.priority, needs)

    def _with_tied(self, names: Collection[str]) -> set[str]:
        """The services, and those that must be on their nodes."""
        ties = self.state.ties.get(self.app.key)
        tied = () if ties is None else (ties.related_services(n) for n in names if n in ties)
        return set(names).union(*tied)

    def _dependencies(self, names: Collection[str]) -> set[str]:
        """The services that these wait for, also indirectly."""
        waiting, found = sorted(names), set[str]()
        for name in waiting:
            service = self.services.get(name)
            needed = {one.service for one in service.spec.depends_on} if service else set()
            waiting += sorted(needed - found)
            found |= needed
        return found

    def room(self, demands: Demands) -> Iterator[Left]:
        """The part of the room that is free again, as far as these services could use it."""
        state, suitability = self.state, Suitability(self.state.nodes)
        mine = (one for name, one in self.services.items() if name in self.names)
        lacks = [lack for one in mine if (lack := _lack_of(state, one)) is not None]
        if not lacks:
            return
        outgoing = (state.services[ServiceKey(*self.app.key, name)] for name in self.app.outgoing)
        lowest = min((one.spec.priority for one in outgoing), default=0)  # more may displace them
        firm = self._free(without=self.app.outgoing)
        for name, free in self._free(without=()).items():
            here = [
                one
                for one in lacks
                if not (one.service.spec.is_global and name in one.placed_on)
                and suitability.suits(one.service.spec.task.placement, name)
            ]
            sure = firm.get(name, Resources())  # also while an outgoing service uses some of it
            needed = free.at_least(sure).at_most(sum((one.needs for one in here), Resources()))
            priority = max((one.service.spec.priority for one in here), default=0)
            if (held := needed.at_most(sure)) != Resources():
                yield Left(name, self._request(demands, held, priority), is_of_outgoing=False)
            if needed != held:
                request = self._request(demands, needed - held, min(priority, lowest))
                yield Left(name, request, is_of_outgoing=True)

    def _free(self, without: Collection[str]) -> dict[NodeName, Resources]:
        """By node, what these services have had and do not use now; *without* some of them."""
        state, names = self.state, self.names.difference(without)
        had: dict[NodeName, Resources] = {}
        for service, room in self.app.left_room.items():
            for name in room.keys() & state.nodes.keys() if service in names else ():
                had[name] = had.get(name, Resources()) + room[name]
        return {
            name: had[name] - self._used(name, names).at_most(had[name]) for name in sorted(had)
        }

    def _used(self, node: NodeName, names: Collection[str]) -> Resources:
        """Tasks that stop do not count: another task could claim their room already."""
        own = (one for one in self.state.tasks_at(node) if one.replica.owner.owner == self.app.key)
        specs = (
            self.state.spec_of(one) for one in own if one.wanted and one.replica.service in names
        )
        return sum((one.reservations for one in specs), Resources())

    def _request(self, demands: Demands, needs: Resources, priority: int) -> PlacementRequest:
        """It ranks like a replica that is down."""
        key = ServiceKey(*self.app.key, "")
        spec = TaskSpec(container=ContainerSpec(image=""), reservations=needs)
        return PlacementRequest(key, priority, demands.of((key, 0), spec), returns=True)

    def is_used_by(self, service: ServiceKey) -> bool:
        """Whether the tasks of a service may use all of the room."""
        return service.owner == self.app.key and service.service in self.users

    def is_given_up(self, service: ServiceKey) -> bool:
        """Whether a release has added the service, a later one removes it again, and one of its
        replicas still has a node."""
        tasks = (t for one in self.state.replicas_in(service) for t in self.state.tasks_in(one.key))
        was_good = any(one.name == service.service for one in self.good.spec.services)
        is_removed = service.service in self.app.outgoing and not was_good
        return is_removed and any(task.wanted and task.node for task in tasks)

    def keeps_out(self, task: Task) -> bool:
        """Whether the task has waited since before the release, and that does not need it. If the
        release adds no service, it renames none."""
        is_of_release = (
            task.replica.owner.owner == self.app.key and task.revision > self.good.number
        )
        # Both times are equal once a clock that was ahead has been corrected.
        has_waited = task.created_at <= self.releases[1].at and not is_of_release
        return has_waited and self._adds_service and not self.is_used_by(task.replica.owner)

    @cached_property
    def _adds_service(self) -> bool:
        return not self.services.keys() <= {one.name for one in self.good.spec.services}


def _lack_of(state: State, service: Service) -> _Lack | None:
    """None if each replica has a node, or has completed."""
    spec, each = service.spec, (state.tasks_in(one.key) for one in state.replicas_in(service.key))
    placed = [
        tasks[-1].node
        for tasks in each
        if tasks and (has_succeeded(tasks[-1]) or any(one.wanted and one.node for one in tasks))
    ]
    if spec.is_global:
        return _Lack(service, spec.task.reservations, {*placed})
    missing = [spec.task.reservations] * (spec.replicas - len(placed))
    return _Lack(service, sum(missing, Resources()), {*placed}) if missing else None


def turnovers(state: State) -> dict[AppKey, Turnover]:
    """The apps whose unfinished releases have removed a service."""
    return {
        app.key: Turnover(state, app, good)
        for app in state.apps.values()
        if app.left_room and state.releases[app.key][app.release].status is not ReleaseStatus.DONE
        if (good := last_done(state, app.key, app.release)) is not None
    }
