"""Finds replicas that a release keeps down by needing more than the last good one.

A release does not wait for a replica that has lost its node, unless it has taken the room to which
that replica could go or return, or has tied it to data on another node.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain

from controlplane.reconcilers.fitting import allowed_nodes, would_fit
from controlplane.reconcilers.growing import between_tasks, missing_globals
from controlplane.reconcilers.replica_tasks import Place, is_over, needs_no_more
from controlplane.reconcilers.successor import Planned
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import last_served
from controlplane.scheduler.data_nodes import data_node
from controlplane.scheduler.own_data import is_spared
from controlplane.state import colocation, diffs
from controlplane.state.former_revisions import last_done, revisions_like
from controlplane.state.homes import named_data
from controlplane.state.tables import Node, Release, Service, Task
from orb.colocation import joined_by
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.sidecars import is_autoscaled
from orb.spec import ServiceSpec, TaskSpec

_Returning = tuple[ReplicaKey, TaskSpec | None, TaskSpec]
"""A replica with its spec before the release, if it had one, and with its present one."""
Taken = tuple[Service, str]
"""The service that needs too much, and what follows from it."""


def taken_room(survey: Survey, release: Release) -> Taken | None:
    """Why a replica of the app lacks a place that it would have without the current *release*."""
    good = last_done(survey.state, release.app, release.number)
    if good is None or release.automatic:
        return None
    if release.app not in survey.taken_room:
        change = _Change(survey, release.app, diffs.by_name(good.spec))
        survey.taken_room[release.app] = next(change.taken(), None)
    return survey.taken_room[release.app]


@dataclass(frozen=True)
class _Change:
    """An app compared with its last good release."""

    survey: Survey
    app: AppKey
    before: Mapping[str, ServiceSpec]

    def taken(self) -> Iterator[Taken]:
        """What keeps its replicas down."""
        survey = self.survey
        for service in self.services:
            seen: dict[tuple[int, NodeName | None], None] = {}
            for place in survey.unsettled.get(service.key, ()):
                served = last_served(survey.state, place.replica.key) or self._anew(place)
                if served is None or any(task.node for task in place.wanted):
                    continue
                kind = served.revision, place.replica.home
                if place.wanted and (kind not in seen or self.app in survey.state.ties):
                    seen[kind] = None
                    yield from self._while_it_waits(place, served)
                    yield from self._tied_to_other_data(place.replica.key)
                    yield from self._led_to_named_volume(place, served)
                elif not place.wanted and service.spec.is_global:
                    yield from self._when_its_node_returns(place, served)

    @cached_property
    def services(self) -> Sequence[Service]:
        """The services of the app, without those that the release removes."""
        state = self.survey.state
        names = state.services_of_app.get(self.app, ())
        outgoing = state.apps[self.app].outgoing
        return [state.services[ServiceKey(*self.app, one)] for one in names if one not in outgoing]

    @cached_property
    def grown(self) -> Mapping[NodeName, Sequence[Task]]:
        """The tasks on each node whose replicas are new, or needed less."""
        state = self.survey.state
        found: dict[NodeName, list[Task]] = {}
        for service in self.services:
            for replica in state.replicas_in(service.key):
                had = self._had(replica.key)
                for task in state.tasks_in(replica.key):
                    is_same = had is not None and needs_no_more(state.spec_of(task), had)
                    if task.wanted and task.node is not None and not is_same:
                        found.setdefault(task.node, []).append(task)
        return found

    def _anew(self, place: Place) -> Task | None:
        """The waiting task of a service that was global before: a drain leaves no history."""
        old = self.before.get(place.service.key.service)
        was_there = old is not None and old.is_global and place.service.spec.is_global
        return place.wanted[-1] if was_there and place.wanted else None

    def _had(self, key: ReplicaKey) -> TaskSpec | None:
        """What the replica ran in the last good release; None if it is new."""
        old = self.before.get(key.service)
        if old is None:
            return None
        is_fixed = not old.is_global and not is_autoscaled(old, self.before)
        return None if is_fixed and key.number > old.replicas else old.task

    def _former(self, served: Task) -> int:
        """The revision with which the replica would run without this release: that of *served*,
        unless it has been down since before the last good release, which needs more."""
        state, old = self.survey.state, self.before.get(served.replica.service)
        if old is None or needs_no_more(old.task, state.spec_of(served)):
            return served.revision
        return max(revisions_like(state, served.replica.owner, old), default=served.revision)

    def _removed_from(self, node: Node) -> Iterator[Planned]:
        """What would still be on the node: a new name of a service needs no more room than it."""
        state = self.survey.state
        staying = {one.key.service for one in self.services}
        there = {task.replica.owner for task in state.tasks_at(node.name) if task.wanted}
        for name, room in state.apps[self.app].left_room.items():
            key, old = ReplicaKey(*self.app, name, 1), self.before.get(name)
            if old and node.name in room and name not in staying and key.owner not in there:
                yield Planned(node.name, key, replace(old.task, reservations=room[node.name]))

    def _while_it_waits(self, place: Place, served: Task) -> Iterator[Taken]:
        """The nodes that would take the replica as it has served, if nothing had grown."""
        survey, state, key = self.survey, self.survey.state, place.replica.key
        waiting, mine = place.wanted[-1], colocation.priority(state, key.owner)
        former = self._former(served)
        has_grown = not needs_no_more(state.spec_of(waiting), state.specs[key.owner, former])
        unit, keeps_room = list(self._waiting_with(key)), is_spared(state, key.owner, key.owner)
        for node in allowed_nodes(survey, place):
            grown = [t for t in self.grown.get(node.name, ()) if t.priority <= mine or keeps_room]
            if not node.schedulable or not (grown or has_grown):
                continue
            beside = [Planned(node.name, *each) for each in unit]
            if would_fit(survey, place, waiting.revision, node, (), *beside):
                continue  # it waits for something else
            had = ((task.replica, self._had(task.replica)) for task in grown)
            beside += (Planned(node.name, each, spec) for each, spec in had if spec is not None)
            beside += self._removed_from(node)
            if would_fit(survey, place, former, node, grown, *beside):
                by = place.service if has_grown else state.services[grown[0].replica.owner]
                needs = f"{by.key.service} needs more of {node.name} than before this release"
                yield by, f"no node takes {key.name}, because {needs}"

    def _tied_to_other_data(self, key: ReplicaKey) -> Iterator[Taken]:
        """The replicas with data on another node, which this release ties to a waiting one. A
        shared volume alone does not keep that from its node, which has a volume of its own."""
        state = self.survey.state
        home = data_node(state, key)
        for other in colocation.joined(state, key) if home is not None else ():
            if other.number != key.number or (there := data_node(state, other)) in {None, home}:
                continue
            leaders = (*colocation.all_leaders(state, other), *colocation.all_leaders(state, key))
            for service in (state.services[each.owner] for each in (other, key, *leaders)):
                if self._has_other_ties(service):
                    why = (
                        f"{key.name} has its data on {home}, but this release ties it to "
                        f"{other.name}, which has its data on {there}: remove the shared volume "
                        "or the join that ties them"
                    )
                    yield service, why

    def _led_to_named_volume(self, place: Place, served: Task) -> Iterator[Taken]:
        """A replica that had no data, and now waits for a place on the node of a named volume."""
        state, key, waiting = self.survey.state, place.replica.key, place.wanted[-1]
        had, home = self._had(key), place.replica.home
        if had is None or had.local_volumes or state.spec_of(served).local_volumes:
            return
        node = state.nodes.get(home) if home and not place.service.spec.is_global else None
        if node is None or not node.schedulable or not named_data(state.spec_of(waiting), 1):
            return
        if not would_fit(self.survey, place, waiting.revision, node, ()):
            why = f"no node takes {key.name}, because its new named volume ties it to {home}"
            yield place.service, why

    def _has_other_ties(self, service: Service) -> bool:
        """Whether it has a volume, or joins a service, that it did not before."""
        old, new = self.before.get(service.key.service), service.spec.task
        if old is None:
            return True
        has_volumes = {*new.local_volumes} <= {*old.task.local_volumes}
        has_joined = joined_by(new.container).keys() <= joined_by(old.task.container).keys()
        return not (has_volumes and has_joined)

    def _waiting_with(self, key: ReplicaKey) -> Iterator[tuple[ReplicaKey, TaskSpec]]:
        """The others that must be on its node and wait too, with the specs of their tasks."""
        state = self.survey.state
        for other in colocation.group(state, key):
            wanted = [task for task in state.tasks_in(other) if task.wanted]
            if other != key and wanted and not any(task.node for task in wanted):
                yield other, state.spec_of(wanted[-1])

    def _when_its_node_returns(self, place: Place, served: Task) -> Iterator[Taken]:
        """A global service whose node went away during the release, if only the older revision fits
        beside all that wait for the node."""
        survey, service, home = self.survey, place.service, place.replica.home
        if home is None or home not in survey.state.nodes or is_over(place, survey.now):
            return
        if served.revision == service.revision or (served.ended and served.since < service.since):
            return
        node = survey.state.nodes[home]
        if not survey.belongs_on(service, home):
            return
        former = self._former(served)
        if needs_no_more(service.spec.task, survey.state.specs[service.key, former]):
            return
        old, new = (list(self._returning(place, node, is_new=each)) for each in (False, True))
        if would_fit(survey, place, service.revision, node, (), *new):
            return
        if would_fit(survey, place, former, node, (), *old):
            why = f"the new {place.replica.key.name} will have no place when {home} returns"
            yield service, why

    def _returning(self, place: Place, node: Node, *, is_new: bool) -> Iterator[Planned]:
        """The others that return with the node, as they were or as they are now."""
        state = self.survey.state
        mine = colocation.priority(state, place.service.key)
        for key, old, new in chain(self._waiting_for(node), self._global_on(node)):
            spec = new if is_new else old
            is_rival = colocation.priority(state, key.owner) >= mine
            if spec is not None and is_rival and key.owner != place.service.key:
                yield Planned(node.name, key, spec)

    def _waiting_for(self, node: Node) -> Iterator[_Returning]:
        """The replicas that were on the node and have found no other."""
        state = self.survey.state
        for other in between_tasks(self.survey, node.name):
            served = last_served(state, other.replica.key)
            if served is not None and other.wanted and not other.service.spec.is_global:
                yield other.replica.key, state.spec_of(served), state.spec_of(other.wanted[-1])

    def _global_on(self, node: Node) -> Iterator[_Returning]:
        """The global services that lack a task on the node. A drain leaves no replica of them."""
        for service in missing_globals(self.survey, node.name):
            key, new = ReplicaKey(*service.key, 1), service.spec.task
            yield key, self._had(key) if service.key.owner == self.app else new, new
