"""The input of all reconcilers in one pass: the view, and facts derived from it."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, cached_property, partial
from itertools import chain
from typing import Final

from controlplane.reconcilers.data_moves import given_up, leaving
from controlplane.reconcilers.paused_exchange import exchanges
from controlplane.reconcilers.replica_tasks import Place, needs_no_more, place
from controlplane.reconcilers.returning import has_finished_with, returns_to, starts_old_apart
from controlplane.reconcilers.reversed_joins import former_joiners
from controlplane.reconcilers.sweep import SweepResult, sweep
from controlplane.reconcilers.task_survey import TaskSurvey
from controlplane.reconcilers.unmet_placement import old_homes
from controlplane.scheduler.named_homes import NamedHomes
from controlplane.scheduler.process_nodes import GlobalsWithImages, lacks_engine
from controlplane.state import homes
from controlplane.state.cordons import takes
from controlplane.state.database_copies import Copies, nodes_with_copies
from controlplane.state.former_revisions import (
    HELD,
    PROVEN_FIRST_RULES,
    data_of,
    good_revisions,
    own_name,
    retained_revision,
    spec_before,
    status_for,
)
from controlplane.state.last_tasks import without_outlived
from controlplane.state.shares import is_in_steps
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, Release, Replica, Service, SpecKey, State, Task
from controlplane.state.view import View
from orb.colocation import joined_by
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, TaskSpec
from orb.volume_users import taken_over

NO_NODE_MS: Final = Millis(10_000)
"""How long a task may wait for a node before releases no longer wait for its replica."""


@dataclass(frozen=True)
class Survey(TaskSurvey):
    """The view and what one sweep over it found; all reconcilers of a pass share it."""

    opening: dict[ServiceKey, bool] = field(default_factory=dict)
    """Caches whether the dependencies of a newest revision are met."""
    starts_no_tasks: dict[ServiceKey, bool] = field(default_factory=dict)
    """Caches which services may start no tasks at all, because others take over their data."""
    updates_ahead: dict[AppKey, Mapping[str, str]] = field(default_factory=dict)
    """Caches for each service an update of one with data that it needs, perhaps indirectly."""
    passed_on: dict[AppKey, Mapping[str, Sequence[Dependency]]] = field(default_factory=dict)
    """Caches for completed work which changed dependencies it has not waited for."""
    member_links: dict[AppKey, Mapping[str, Sequence[str]]] = field(default_factory=dict)
    """Caches for the members of database clusters which other members they need."""
    exchange_waits: dict[ServiceKey, bool] = field(default_factory=dict)
    """Caches, by the first service of an exchange of data, whether one waits for other services."""
    exchange_in_use: dict[ServiceKey, str | None] = field(default_factory=dict)
    """Caches by the same key which of that data is still in use."""
    exchange_objections: dict[ServiceKey, str | None] = field(default_factory=dict)
    """Caches by the same key why the exchange may not begin."""
    old_data_in_use: dict[SpecKey, bool] = field(default_factory=dict)
    """Caches which older revisions have data that an old version of another service uses."""
    lasted: dict[SpecKey, bool] = field(default_factory=dict)
    """Caches which revisions have had a ready task for a while."""
    joined_stays: dict[TaskId, bool] = field(default_factory=dict)
    """Caches which joined containers stay. Each link of a chain asks the next one many times."""
    to_join: dict[ReplicaKey, Task | None] = field(default_factory=dict)
    """Caches which task of a replica others should join although it may not be ready."""
    finds_node: dict[SpecKey, bool] = field(default_factory=dict)
    """Caches for which revisions a node has room, if their replicas may run on any node."""
    between_tasks: dict[NodeName, list[Place]] = field(default_factory=dict)
    """Caches the replicas that wait for their next task, by the node of their last one."""
    waiting_sharers: dict[NodeName, list[Place]] = field(default_factory=dict)
    """Caches those that wait with a new shared volume, by the nodes of their sharers."""
    taken_room: dict[AppKey, tuple[Service, str] | None] = field(default_factory=dict)
    """Caches which service of a release keeps a replica down, and how."""
    givers: dict[None, Mapping[str, Sequence[SpecKey]]] = field(default_factory=dict)
    """Caches the older revisions that may start again, by the data that they have left."""
    _exchanges: dict[AppKey, Mapping[ServiceKey, int]] = field(default_factory=dict)
    _old_homes: dict[ServiceKey, Collection[NodeName]] = field(default_factory=dict)
    _retained_revisions: dict[ServiceKey, int | None] = field(default_factory=dict)
    _serves_newest: dict[ServiceKey, bool] = field(default_factory=dict)
    _statuses: dict[ServiceKey, ReleaseStatus] = field(default_factory=dict)

    @cached_property
    def copies(self) -> Copies:
        """The nodes where the replicas of a service have their own copies of a folder."""
        return cache(partial(nodes_with_copies, self.state))

    @cached_property
    def named_homes(self) -> NamedHomes:
        """Where other apps have data in volumes with explicit names."""
        return NamedHomes(self.state, self.suitability)

    @cached_property
    def swept(self) -> SweepResult:
        """The tasks and replicas that need a closer look."""
        return sweep(self.state, self.now, self.suitability)

    @property
    def unsettled(self) -> Mapping[ServiceKey, Sequence[Place]]:
        """The replicas of each service that are not at rest, by number."""
        return self.swept.unsettled

    @cached_property
    def kept(self) -> Mapping[ServiceKey, Sequence[Place]]:
        """The replicas in `unsettled` that their services want."""
        return {
            key: [place for place in places if self.keeps(place.service, place.replica)]
            for key, places in self.unsettled.items()
        }

    @cached_property
    def releasing(self) -> Sequence[Task]:
        """Tasks that stop or are surplus, with a volume that has the same name in all apps and that
        their service no longer uses."""
        places = chain.from_iterable(self.unsettled.values())
        return [task for place in places for task in given_up(self.state, place, self.keeps)]

    @cached_property
    def about_to_leave(self) -> Sequence[Task]:
        """Tasks that still run with such a volume until their release has replaced them."""
        state, found = self.state, dict(self.unsettled)
        for app in state.apps.values():
            for service in (state.services[ServiceKey(*app.key, name)] for name in app.outgoing):
                replicas = state.replicas_in(service.key)
                found[service.key] = [
                    place(service, each, state.tasks_in(each.key)) for each in replicas
                ]
        places = chain.from_iterable(found.values())
        return [task for each in places for task in leaving(state, each, self.keeps, self.now)]

    @cached_property
    def awaited(self) -> Collection[ServiceKey]:
        """The services that others wait for to complete."""
        return {
            ServiceKey(*service.key.owner, each.service): None
            for service in self.state.services.values()
            for each in service.spec.depends_on
            if each.condition is Condition.COMPLETED
        }

    @cached_property
    def former_joiners(self) -> Mapping[TaskId, Sequence[Task]]:
        """Ready tasks that join others than their newest revision does, by joined task."""
        return former_joiners(self.state, chain.from_iterable(self.kept.values()))

    @cached_property
    def drains(self) -> bool:
        """Whether any node is being drained."""
        nodes = self.state.nodes.values()
        return any(node.availability is Availability.DRAINING for node in nodes)

    @cached_property
    def global_services(self) -> Sequence[Service]:
        """The services that run on each suitable node."""
        return [service for service in self.state.services.values() if service.spec.is_global]

    @cached_property
    def _with_images(self) -> GlobalsWithImages:
        return GlobalsWithImages(self.state, self.suitability)

    @cached_property
    def silent(self) -> Mapping[NodeName, None]:
        """The nodes that do not answer."""
        nodes = self.state.nodes.values()
        return {node.name: None for node in nodes if node.status is not NodeStatus.READY}

    @cached_property
    def untried(self) -> Mapping[ServiceKey, Sequence[int]]:
        """The wanted numbers of replicated services that never had a task."""
        state, filled = self.state, self.swept.filled
        return {
            key: _untried(state, service)
            for key, service in state.services.items()
            if not service.spec.is_global and filled.get(key, 0) < service.spec.replicas
        }

    # --- what is true of a service and its replicas -------------------------------------------
    def takes(self, service: Service, data: Collection[str], giver: TaskSpec | None = None) -> bool:
        """Whether the newest revision of the service has any of this data, and the version before
        had not: that of the last good release, else the running one. Or it has shared the data
        with the *giver* in another role."""
        mine = set(data_of(service.spec.task)).intersection(data)
        release = self.release_of(service) if mine else None
        if release is None:
            return False
        before = spec_before(self.state, service, release.number)
        if before is None or not mine.issubset(data_of(before)):
            return True
        taken = taken_over(service.spec.task, before, giver) if giver else ()
        return any((own_name(mount) or mount.source) in mine for mount in taken)

    def keeps(self, service: Service, replica: Replica) -> bool:
        """Whether the service wants this replica."""
        if not service.spec.is_global:
            return replica.key.number <= service.spec.replicas
        if replica.home is None:
            return False
        node = self.state.nodes.get(replica.home)
        return (
            node is not None
            and node.availability is not Availability.DRAINING
            and (self.belongs_on(service, node.name) or node.name in self.old_homes(service))
        )

    def old_homes(self, service: Service) -> Collection[NodeName]:
        """Where a global service keeps its old version, because no node suits the newest."""
        if service.key not in self._old_homes:
            self._old_homes[service.key] = old_homes(self.state, self.suitability, service)
        return self._old_homes[service.key]

    def belongs_on(self, service: Service, name: NodeName) -> bool:
        """Whether the node suits a global service, whatever its state and free resources."""
        if not self.suitability.suits(service.spec.task.placement, name):
            return False
        return not self._with_images.leaves_out(service, self.state.nodes[name])

    def may_start(self, service: Service, replica: Replica) -> bool:
        """Whether a new task of this replica could run now; a global service needs its node."""
        if not service.spec.is_global:
            return True
        node = None if replica.home is None else self.state.nodes.get(replica.home)
        return node is not None and takes(self.state, node, replica.key)

    def could_run(self, spec: TaskSpec, node: Node) -> bool:
        """Whether the node has the platform, labels and engine for such a task."""
        return self.suitability.suits(spec.placement, node.name) and not lacks_engine(node, spec)

    def has_other_node(self, service: Service, than: Sequence[NodeName]) -> bool:
        """Whether another node takes new tasks and suits the service; ignores free resources."""
        return any(
            self.could_run(service.spec.task, node)
            for name, node in self.state.nodes.items()
            if node.schedulable and name not in than
        )

    def lacks_node(self, place: Place) -> bool:
        """Whether the replica has waited for a node for a while, and a release is not the cause:
        its last node was lost, or the newest revision needs no more than the one before. Releases
        do not wait for such a replica."""
        fresh = self.now - NO_NODE_MS
        if not place.wanted or any(t.node is not None or t.since > fresh for t in place.wanted):
            return False
        tasks = without_outlived((*place.ended, *place.stopping, *place.wanted))
        placed = [task for task in tasks if task.node is not None]
        is_lost = placed and max(placed, key=lambda task: task.id).state is TaskState.LOST
        if is_lost or homes.is_spare_without_node(self.state, place.replica.key):
            return True
        service = place.service
        older = [task for task in tasks if task.revision != service.revision]
        if not older:
            return False
        former = self.state.spec_of(max(older, key=lambda task: task.id))
        return needs_no_more(self.state.specs[service.key, service.revision], former)

    def kept_places(self) -> Iterator[Place]:
        """All replicas in `kept`, split into their `parts`."""
        for key, places in self.kept.items():
            is_whole = self.retained_revision(self.state.services[key]) is None
            yield from places if is_whole else chain.from_iterable(map(self.parts, places))

    def parts(self, place: Place) -> Iterator[Place]:
        """The replica, or two parts of it while a newer revision rolls out or is paused. The part
        with the old revision is then moved, replaced and restarted on its own."""
        service, stays_at = place.service, self.retained_revision(place.service)
        if stays_at is None:
            yield place
            return
        new = tuple(task for task in place.wanted if task.revision == service.revision)
        old = tuple(task for task in place.wanted if task.revision != service.revision)
        status = self.status_for(service)
        is_between = bool(old) and all(task.revision > stays_at for task in old)
        rolls = status is ReleaseStatus.ROLLING and service.is_open and not is_in_steps(service)
        if rolls and place.has_left(stays_at) and self.serves_newest(service):
            yield place  # it is updated, and its data may not suit the older revision any more
        elif is_between and has_finished_with(self.state, place, stays_at, self.now):
            yield place  # a bad revision runs: do not return to finished work
        elif not old and not returns_to(self.state, place, stays_at, status, self.now):
            yield place
        elif not self.has_both(service) and not starts_old_apart(service, status, old):
            yield replace(place, stays_at=stays_at)
        else:
            yield replace(place, wanted=old, stays_at=stays_at)
            if new:
                yield replace(place, wanted=new)

    def retained_revision(self, service: Service) -> int | None:
        """The older revision that stays for now, so that replacements of its tasks have it too;
        None if none does."""
        if service.key not in self._retained_revisions:
            self._retained_revisions[service.key] = self._stays(service)
        return self._retained_revisions[service.key]

    def after_exchange(self, service: Service) -> int | None:
        """The revision of the service's next tasks, if it exchanges data in a paused release."""
        app = service.key.owner
        if app not in self._exchanges:
            self._exchanges[app] = exchanges(self.state, app) if app in self.state.apps else {}
        return self._exchanges[app].get(service.key)

    def returnable_revision(self, service: Service) -> int | None:
        """The older revision that could run again, even if the newest one serves already."""
        found = retained_revision(self.state, service)
        if found is None or not service.opened:
            return None
        if self.after_exchange(service) == service.revision:
            return None  # another service may have the data of the older one
        left = self.left_data(service, found)
        rivals = self.data_moves.rivals(service, found, left)
        users = (each for each in rivals if each.key != service.key)
        old = self.state.specs[service.key, found]
        if any(each.opened == each.revision and self.takes(each, left, old) for each in users):
            return None
        if service.opened != service.revision:  # replacements get the open revision, if it was good
            is_known = self.state.rules < PROVEN_FIRST_RULES
            return (
                None if is_known or service.opened in good_revisions(self.state, service) else found
            )
        return None if self.data_moves.is_elsewhere(service, left) else found

    def _stays(self, service: Service) -> int | None:
        found = self.returnable_revision(service)
        if found is None or service.opened != service.revision:
            return found
        if self.status_for(service) is not ReleaseStatus.ROLLING or is_in_steps(service):
            return found
        new, old = service.spec.task, self.state.specs[service.key, found]
        may_not_fit = not needs_no_more(new, old) or _gets_tied(new, old)
        if may_not_fit and not self.left_data(service, found):
            return found  # only `rollout` checks whether the newest one fits
        return None if self.serves_newest(service) else found

    def serves_newest(self, service: Service) -> bool:
        """Whether a task of its newest revision is ready."""
        if service.key not in self._serves_newest:
            keys = (replica.key for replica in self.state.replicas_in(service.key))
            tasks = chain.from_iterable(map(self.state.tasks_in, keys))
            new = (task for task in tasks if task.revision == service.revision and task.wanted)
            self._serves_newest[service.key] = any(map(self.is_proven, new))
        return self._serves_newest[service.key]

    def release_of(self, service: Service) -> Release | None:
        """The current release of its app."""
        app = self.state.apps.get(service.key.owner)
        return None if app is None else self.state.releases.get(app.key, {}).get(app.release)

    def status_for(self, service: Service) -> ReleaseStatus:
        """The status of the current release for this service; DONE if there is none."""
        release = self.release_of(service)
        if release is None:
            return ReleaseStatus.DONE
        if self.after_exchange(service) is not None:
            return release.status  # services that exchange data are paused together
        if service.key not in self._statuses:
            self._statuses[service.key] = status_for(self.state, service, release)
        return self._statuses[service.key]

    def is_held(self, service: Service) -> bool:
        """Whether the current release has failed or is paused, so that the older revision stays."""
        return self.status_for(service) in HELD

    def has_both(self, service: Service) -> bool:
        """Whether a replica keeps old and new tasks next to each other: its rollout has further
        steps, or is paused."""
        status = self.status_for(service)
        if self.release_of(service) is None or status is ReleaseStatus.FAILED:
            return False
        return is_in_steps(service) or status is ReleaseStatus.PAUSED


def look(view: View, now: Millis) -> Survey:
    """Create the input of a pass at *now*."""
    return Survey(view, now, Suitability(view.state.nodes))


def _gets_tied(new: TaskSpec, old: TaskSpec) -> bool:
    """Whether *new* adds a local volume, or has one and begins to join a container. Either may be
    on another node than the one that a replica needs."""
    begins_to_join = joined_by(new.container) and not joined_by(old.container)
    return any(begins_to_join or one not in old.local_volumes for one in new.local_volumes)


def _untried(state: State, service: Service) -> list[int]:
    """The numbers without a replica, or whose replica never had a task."""
    keys = [ReplicaKey(*service.key, number) for number in range(1, service.spec.replicas + 1)]
    return [
        key.number
        for key in keys
        if key not in state.replicas or not state.tasks_of_replica.get(key)
    ]
