"""The part of a survey that does not depend on releases: facts about tasks and their data."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from controlplane.reconcilers.data_moves import DataMoves
from controlplane.reconcilers.reached_data import ReachedData
from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.scheduler.data_nodes import folder_of_sidecars, home_of_group
from controlplane.scheduler.spread import Crowd, Spread, Where, spread_over, where
from controlplane.state.former_revisions import retained_revision
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, Service, State, Task
from controlplane.state.view import View
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import RUNNING, Availability, NodeStatus
from orb.one_time_work import is_asked_for_health
from orb.resources import Resources


class SwitchedOn(NamedTuple):
    """The stopped services of an app that recent releases have started again."""

    since: Mapping[str, Millis]
    needs: Resources
    """What all replicas of the app reserve that have no node yet."""


@dataclass(frozen=True)
class TaskSurvey:
    """The view at one time, and what is true of its tasks."""

    view: View
    now: Millis
    suitability: Suitability
    needs_surplus_room: dict[ServiceKey, bool] = field(default_factory=dict)
    """Caches for which services a waiting task would fit without the surplus ones."""
    switched_on: dict[AppKey, SwitchedOn] = field(default_factory=dict)
    """Caches which stopped services were started again."""
    _data_users: dict[AppKey, dict[str, dict[ServiceKey, None]]] = field(default_factory=dict)
    _data_homes: dict[ReplicaKey, NodeName | None] = field(default_factory=dict)
    _sidecar_folders: dict[ReplicaKey, NodeName | None] = field(default_factory=dict)
    _spreads: dict[ServiceKey, Spread] = field(default_factory=dict)
    _older: dict[ServiceKey, int | None] = field(default_factory=dict)

    @property
    def state(self) -> State:
        """The replicated state."""
        return self.view.state

    def waited_ms(self, since: Millis) -> int:
        """How much time has passed, without what the leader's clock has skipped."""
        return self.now - self.view.jumps.shifted(since)

    @cached_property
    def has_unheard_nodes(self) -> bool:
        """Whether a node counts as ready although it has not reported to this leader."""
        nodes = self.state.nodes.values()
        return any(n.status is NodeStatus.READY and n.name not in self.view.heard for n in nodes)

    def node_of(self, task: Task) -> Node | None:
        """The node of a task; None if it has none or the node was removed."""
        return None if task.node is None else self.state.nodes.get(task.node)

    def is_proven(self, task: Task) -> bool:
        """Whether the task is ready and, as far as its health shows, will stay so."""
        if task.state is not RUNNING or not task.ready or task.ready_since is None:
            return False
        node = self.node_of(task)
        if node is None or node.status is not NodeStatus.READY:
            return False
        age = self.now - task.ready_since
        return age >= PROVE_MS or age >= self._proof_ms(task)

    def is_leaving(self, task: Task) -> bool:
        """Whether the task must leave: its node is being drained, or no longer suits it."""
        node = self.node_of(task)
        if node is None:
            return False
        if node.availability is Availability.DRAINING:
            return True
        return not self.suitability.suits(self.state.spec_of(task).placement, node.name)

    def crowd(self, task: Task) -> Crowd:
        """How many other tasks of the service are nearby; empty for one that must be with
        others."""
        service, node = self.state.services.get(task.replica.owner), self.node_of(task)
        ties = self.state.ties.get(task.replica.owner.owner, ())
        if service is None or node is None or task.replica.service in ties:
            return ()
        if service.key not in self._spreads:
            everybody = (replica.key for replica in self.state.replicas_in(service.key))
            self._spreads[service.key] = Spread(self._places(service, everybody))
        own = list(self._places(service, [task.replica]))
        return self._spreads[service.key].crowd(
            where(node, spread_over(service.spec.task.placement)), own
        )

    def _places(self, service: Service, replicas: Iterable[ReplicaKey]) -> Iterator[Where]:
        """The locations of the wanted tasks of these replicas."""
        for key in replicas:
            for task in self.state.tasks_in(key):
                node = self.node_of(task)
                if node is not None and task.wanted:
                    yield where(node, spread_over(service.spec.task.placement))

    def _proof_ms(self, task: Task) -> int:
        service = self.state.services.get(task.replica.owner)
        if service is None or is_asked_for_health(self.state.spec_of(task)):
            return 0
        return min(PROVE_MS, service.spec.update.monitor_ms)

    def data_home(self, key: ReplicaKey) -> NodeName | None:
        """The node with the data of a replica, or of one that must be on the same node."""
        if key not in self._data_homes:
            self._data_homes[key] = home_of_group(self.state, key)
        return self._data_homes[key]

    def folder_of_sidecars(self, key: ReplicaKey) -> NodeName | None:
        """The node with the bound paths of those that join a replica."""
        if key not in self._sidecar_folders:
            self._sidecar_folders[key] = folder_of_sidecars(self.state, key)
        return self._sidecar_folders[key]

    def data_users(self, app: AppKey, data: Iterable[str]) -> Iterator[Service]:
        """The services of an app with any of these volumes and folders in a stored revision."""
        if app not in self._data_users:
            self._data_users[app] = {}
            for name in self.state.services_of_app.get(app, ()):
                key = ServiceKey(*app, name)
                for revision in self.state.revisions_of_service.get(key, ()):
                    for each in self.data_moves.data(key, revision):
                        self._data_users[app].setdefault(each, {})[key] = None
        users = (self._data_users[app].get(each, ()) for each in data)
        yield from (self.state.services[key] for key in dict.fromkeys(chain.from_iterable(users)))

    @cached_property
    def reached(self) -> ReachedData:
        """The data that tasks can reach."""
        return ReachedData(self.state)

    @cached_property
    def data_moves(self) -> DataMoves:
        """The data that releases give from one service to another."""
        return DataMoves(self.state, self.reached, self.data_users)

    def older_revision(self, service: Service) -> int | None:
        """The older revision of which the state accepts tasks, whether or not one could run.
        Finding it may read all tasks of the service."""
        if service.key not in self._older:
            self._older[service.key] = retained_revision(self.state, service)
        return self._older[service.key]

    def left_data(self, service: Service, revision: int) -> frozenset[str]:
        """The data of an older revision that the service no longer has, or has in another role."""
        moves, old = self.data_moves, (service.key, revision)
        if revision == service.revision or old not in self.state.specs or not moves.data(*old):
            return frozenset()
        left = moves.data(*old) - self.reached.of(service.key, service.spec.task)
        return left.union(*moves.heirs(old).values())
