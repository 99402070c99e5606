"""Finds the node where another app has data in a volume with an explicit name.

A volume with `name: pgdata` is the same for all apps. After an app was renamed, or when one takes
over the database of another, the replica must start where the data is: on any other node, its
engine would create an empty volume of that name.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from controlplane.scheduler.data_nodes import (
    counterparts,
    data_node,
    home_of_group,
    node_of_sharers,
)
from controlplane.state import bound_paths, colocation, last_uses
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import OTHER_APPS_RULES, named_data
from controlplane.state.left_data import creates_named_volume
from controlplane.state.other_apps import OtherApps
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State, Task
from orb.ids import NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired
from orb.spec import TaskSpec


class NamedHomes:
    """Searches one state, and caches the results for one pass."""

    def __init__(self, state: State, suitability: Suitability) -> None:
        self._state, self._suitability = state, suitability
        self.other_apps = OtherApps(state, suitability)
        self._of_service: dict[ServiceKey, Mapping[int, NodeName]] = {}
        self.led: set[TaskId] = set()
        """The waiting tasks that `of_waiting_task` has led to the node of another app."""

    def by_home(
        self, service: Service, revision: int, numbers: Sequence[int]
    ) -> dict[NodeName | None, list[int]]:
        """The new replicas by the node with their data, or with that of a service with which they
        share a volume: the first to start decides for both. None for those without data of other
        apps."""
        if self._state.rules < OTHER_APPS_RULES or service.spec.is_global:
            return {None: list(numbers)}
        if revision != service.revision and self._has_other_volumes(service, revision):
            return {None: list(numbers)}  # a home is for the data of the newest revision
        own = self._homes(service, revision, numbers)
        of_sharers = self._homes_of_sharers(service) if revision == service.revision else []
        found: dict[NodeName | None, list[int]] = {}
        for number in numbers:
            nodes = (homes[number] for homes in of_sharers if number in homes)
            allowed = (node for node in nodes if self._may_follow(service, number, node))
            found.setdefault(own.get(number) or next(allowed, None), []).append(number)
        return found

    def of_next_task(self, key: ReplicaKey) -> NodeName | None:
        """The home that a replica without one gets with its first task of the newest revision."""
        replica = self._state.replicas.get(key)
        return None if replica is None or replica.home is not None else self._of_newest(key)

    def is_given(self, key: ReplicaKey, node: NodeName) -> bool:
        """Whether it gets that home as soon as the task is created: the data exists already."""
        service = self._state.services[key.owner]
        is_next = self.of_next_task(key) == node
        return is_next and node in self.by_home(service, service.revision, (key.number,))

    def of_waiting_task(self, task: Task) -> NodeName | None:
        """The home of a task without one, if another app has got data for it since it was created,
        or is about to. The data of its own group comes first: the task waits there if a volume
        would be empty."""
        state, key, spec = self._state, task.replica, self._state.spec_of(task)
        if not spec.local_volumes or task.revision != state.services[key.owner].revision:
            return None
        node = self.of_next_task(key)
        if node is None or not self._sharers_follow(key, spec, node):
            return None
        volumes = home_of_group(state, key) or node_of_sharers(state, key)
        own = volumes or _with_folder(state, key) or node
        if volumes is None and own == node:
            self.led.add(task.id)
            return node
        return own if any(self.other_apps.missing_at(key, spec, own)) else None

    def of_sidecars(self, key: ReplicaKey) -> tuple[ReplicaKey, NodeName] | None:
        """The first of its sidecars that will get a home, with that node."""
        state = self._state
        for one in colocation.all_followers(state, [key]):
            is_own = one.number == key.number and not is_outgoing(state, one.owner)
            if is_own and data_node(state, one) is None and (home := self.of_next_task(one)):
                return one, home
        return None

    def of_new_sidecars(self, key: ReplicaKey) -> NodeName | None:
        """The home that a sidecar will get which is only created once the replica runs."""
        state = self._state
        for one in colocation.all_followers(state, [key]):
            is_own = one.number == key.number and not is_outgoing(state, one.owner)
            if is_own and one not in state.replicas and (home := self._of_newest(one)):
                return home
        return None

    def _of_newest(self, key: ReplicaKey) -> NodeName | None:
        """Also the node where another app is only about to create the data. A replica must not stop
        for a task that will wait for that node, and a sidecar needs its service there."""
        service = self._state.services[key.owner]
        (home,) = self.by_home(service, service.revision, (key.number,))
        return home or self.other_apps.node_of_first_start(key, service.spec.task)

    def _sharers_follow(self, key: ReplicaKey, spec: TaskSpec, node: NodeName) -> bool:
        """Whether the replica takes its sharers to the node. One with a lower number decides
        itself. An `external` volume may be on each node: it only leads those that all have it."""
        state, sharers = self._state, colocation.sharing(self._state, key)
        if any(one.number < key.number for one in sharers):
            return False
        services = dict.fromkeys(one.owner for one in sharers)
        external = set() if creates_named_volume(spec) else {*named_data(spec, 1)}
        return all(
            self._suitability.suits(other.placement, node) and external <= {*named_data(other, 1)}
            for other in (state.services[one].spec.task for one in services)
        )

    def _has_other_volumes(self, service: Service, revision: int) -> bool:
        old = self._state.specs[service.key, revision]
        return {*old.local_volumes}.isdisjoint(service.spec.task.local_volumes)

    def _homes_of_sharers(self, service: Service) -> list[Mapping[int, NodeName]]:
        """`_homes` of the services that share data with it, and would create such a volume."""
        state, known = self._state, self._of_service
        sharing = colocation.sharing(state, ReplicaKey(*service.key, 1))
        keys = [one.owner for one in sharing if one.number == 1]
        for other in (state.services[key] for key in keys if key not in known):
            count = other.spec.replicas if creates_named_volume(other.spec.task) else 0
            numbers = [one for one in range(1, count + 1) if not _has_own_data(state, other, one)]
            known[other.key] = self._homes(other, other.revision, numbers)
        return [known[key] for key in keys if known[key]]

    def _may_follow(self, service: Service, number: int, node: NodeName) -> bool:
        suits = self._suitability.suits(service.spec.task.placement, node)
        return suits and not _has_own_data(self._state, service, number)

    def _homes(
        self, service: Service, revision: int, numbers: Sequence[int]
    ) -> dict[int, NodeName]:
        """The node for each of these replicas whose own volumes have data of other apps."""
        spec = (service.key, revision)
        if not numbers or not named_data(self._state.specs[spec], 1):
            return {}
        found = ((number, self.other_apps.node_with_data(spec, number)) for number in numbers)
        return {number: node for number, node in found if node is not None}


def arrivals(state: State, between: Iterable[ReplicaKey]) -> Iterator[tuple[ReplicaKey, NodeName]]:
    """Those of the replicas *between* two tasks that have stopped for an update which gives them a
    home, and their sidecars, with that node. They were stopped because it had room for them."""
    named = NamedHomes(state, Suitability(state.nodes))
    for key in between:
        service, tasks = state.services.get(key.owner), state.tasks_in(key)
        if service is None or not service.is_open or key.number > service.spec.replicas:
            continue
        is_updated = tasks[-1].desired is not Desired.RUN and tasks[-1].revision != service.revision
        if not is_updated or any(task.wanted for task in tasks):
            continue
        home = None if colocation.leaders(state, key) else named.of_next_task(key)
        if home is not None and home_of_group(state, key) is None:
            yield from ((one, home) for one in (key, *colocation.all_followers(state, [key])))


def _with_folder(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the own copy of a bound folder of the replica, or of one of its sharers."""
    keys = (one for one in (key, *counterparts(state, key)) if one in state.replicas)
    nodes = (bound_paths.own_node(state, one, state.services[one.owner].spec.task) for one in keys)
    return next(filter(None, nodes), None)


def _has_own_data(state: State, service: Service, number: int) -> bool:
    """Whether the replica has data in its own app to return to, which comes first."""
    return last_uses.node_of(state, ReplicaKey(*service.key, number), service.spec.task) is not None
