"""A task that would replace that of a replica, and why a node would not take it."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from controlplane.reconcilers.growing import (
    between_tasks,
    bound_to,
    claims,
    grows,
    joiners_between_tasks,
)
from controlplane.reconcilers.named_data import (
    next_home,
    own_data_elsewhere,
    why_leader_is_elsewhere,
)
from controlplane.reconcilers.recovery_wait import why_recovery_holds
from controlplane.reconcilers.replica_tasks import Place, place_of
from controlplane.reconcilers.sidecar_versions import could_follow
from controlplane.reconcilers.split_data import (
    why_data_is_apart,
    why_it_cannot_join,
    why_it_cannot_leave,
)
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import has_served, tasks_joining
from controlplane.scheduler.own_data import is_spared
from controlplane.scheduler.process_nodes import lacks_engine, missing_on, remote_volumes
from controlplane.state import bound_paths, colocation, database_copies
from controlplane.state.cordons import keeps_data_users, takes
from controlplane.state.ended_lenders import ended_lenders
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import data_home, has_local_data, home_of
from controlplane.state.tables import Node, Task
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.lifecycle import Desired
from orb.resources import Resources
from orb.spec import PublishMode, TaskSpec


class Planned(NamedTuple):
    """A new task with its planned node."""

    node: NodeName
    replica: ReplicaKey
    spec: TaskSpec


def tasks_of(places: Iterable[Place]) -> dict[TaskId, None]:
    """The tasks that will have ended once these replicas have stopped."""
    return {task.id: None for each in places for task in (*each.wanted, *each.stopping)}


def _former_home(survey: Survey, place: Place, revision: int) -> NodeName | None:
    """The node with the data of an older revision; the newest one may have other data, or none."""
    tasks = (*place.wanted, *(place.ended if place.stays_at else ()))
    old = (task for task in tasks if task.revision == revision != place.service.revision)
    return next((home_of(survey.state, task) for task in old), None)


@dataclass(frozen=True)
class Successor:
    """A task that would replace that of a replica."""

    survey: Survey
    place: Place
    revision: int
    going: Mapping[TaskId, None]
    """The tasks that will have stopped: those of this replica, and of those that stop with it."""
    planned: tuple[Planned, ...] = ()
    """The new tasks of the group that already have a planned node."""
    is_patient: bool = False
    """Whether it may wait until its only allowed node takes tasks again."""
    is_repair: bool = False
    """Whether it may take the room of replicas that are down: their failed versions claim that."""

    @cached_property
    def spec(self) -> TaskSpec:
        """The spec of the new task."""
        return self.survey.state.specs[self.place.service.key, self.revision]

    @cached_property
    def home(self) -> NodeName | None:
        """The only allowed node, because of data, a global service, or containers that it joins;
        None if there are several."""
        if self.place.service.spec.is_global:
            return self.place.replica.home
        state, former = self.survey.state, _former_home(self.survey, self.place, self.revision)
        service = self.place.service  # the home is for the data of its newest revision
        is_tied = self.revision == service.revision or self.spec.local_volumes or service.keeps
        own = former or (data_home(state, self.key) if is_tied else None)
        leaders = colocation.leaders(state, self.key)
        joined = {task.node for key in leaders for task in state.tasks_in(key) if task.wanted}
        if not joined and any(task.node for task in self.place.wanted):
            joined = {*ended_lenders(state, self.spec, leaders).values()}
        node = next(iter(joined)) if len(joined) == 1 else None
        if node is not None and own in {None, node}:  # the data of others may be elsewhere
            return node
        home = former or (self.survey.data_home(self.key) if is_tied else None)
        return home or bound_paths.own_node(state, self.key, self.spec)

    @cached_property
    def next_home(self) -> NodeName | None:
        """The node with a named volume of another app, if the replica has no home yet."""
        is_newest = self.revision == self.place.service.revision
        return next_home(self.survey, self.place) if is_newest and self.home is None else None

    @cached_property
    def destination(self) -> NodeName | None:
        """Its next home, or the node with its own data if it runs on another one."""
        is_newest = self.revision == self.place.service.revision
        own = own_data_elsewhere(self.survey, self.place) if is_newest else None
        return self.next_home or own

    @property
    def only_node(self) -> NodeName | None:
        """Its present or next home; None if several nodes are allowed."""
        return self.home or self.next_home

    @cached_property
    def expected(self) -> tuple[Planned, ...]:
        """The planned tasks, and those of other replicas that are between two tasks at its
        destination: they may get their port or place there again before this one has stopped.
        `displaces` counts their room."""
        survey, home = self.survey, self.destination
        if home is None or home not in survey.state.nodes:
            return self.planned
        node, ports = survey.state.nodes[home], host_ports(self.spec).keys()
        known = {self.key, *(each.replica for each in self.planned)}
        returning = (
            Planned(home, other.replica.key, other.service.spec.task)
            for other in (between_tasks if self.next_home else bound_to)(survey, home)
            if other.service.key == self.key.owner
            or (ports and not ports.isdisjoint(host_ports(other.service.spec.task)))
            if other.replica.key not in known
            if survey.suitability.suits(other.service.spec.task.placement, home)
            if (other.replica.home or next_home(survey, other)) in {None, home}
            if takes(survey.state, node, other.replica.key) or next_home(survey, other) == home
        )
        return (*self.planned, *returning)

    @property
    def key(self) -> ReplicaKey:
        """Its replica."""
        return self.place.replica.key

    @property
    def nodes(self) -> Iterator[Node]:
        """The allowed nodes."""
        nodes, only = self.survey.state.nodes, self.only_node
        if only is None:
            return iter(nodes.values())
        return iter([nodes[only]] if only in nodes else [])

    def is_held_up_by(self, place: Place) -> bool:
        """Whether a task of *place* is on a node that would suit this one."""
        there = {task.node: None for task in place.wanted}
        placement, suitability = self.spec.placement, self.survey.suitability
        return any(n.name in there and suitability.suits(placement, n.name) for n in self.nodes)

    def fits_without(self, place: Place) -> bool:
        """Whether it fits on a node of *place* once that has stopped too."""
        there = {task.node: None for task in place.wanted}
        then = replace(self, going={**self.going, **tasks_of([place])})
        return any(node.name in there and not then.of_node(node) for node in self.nodes)

    @cached_property
    def why_data_is_apart(self) -> str:
        """Why no node has the data of all its volumes; empty if one has."""
        is_newest = self.revision == self.place.service.revision
        if is_newest and (why := why_leader_is_elsewhere(self.survey, self.place)):
            return why
        home = self.only_node
        if home is None or self.place.service.spec.is_global:
            return ""
        why = why_it_cannot_join(self.survey.state, self.place, self.revision)
        why = why or why_data_is_apart(self.survey, self.place, self.revision, home)
        return why or why_it_cannot_leave(self.survey.state, self.place, home)

    @property
    def why_leader_stays(self) -> str:
        """Why the container that a sidecar joins cannot move to its new data; empty if it can, or
        need not. The sidecar's new data is there too, so its task could not start before."""
        state, service = self.survey.state, self.place.service
        here = {task.node for task in self.place.wanted if task.revision != self.revision} - {None}
        if not here or self.revision != service.revision or service.spec.is_global:
            return ""
        if not has_local_data(state, service) or data_home(state, self.key) in here:
            return ""
        for key in colocation.firsts(state, self.key):
            leader = place_of(state, state.services[key.owner], key)
            nodes = {task.node for task in leader.wanted if task.node} if leader else set()
            if leader and nodes and self.survey.data_home(key) not in {None, *nodes}:
                others = (one for one in self.going if state.tasks[one].replica != self.key)
                going = {**dict.fromkeys(others), **tasks_of([leader])}
                if why := Successor(self.survey, leader, leader.service.revision, going).objection:
                    return f"{self.key.name} waits for {key.name}, which it joins: {why}"
        return ""

    @property
    def why_leader_waits(self) -> str:
        """Why a serving sidecar could neither run beside the old task of its service, nor get a new
        one to join, even if both stopped; empty if it could."""
        state, is_newest = self.survey.state, self.revision == self.place.service.revision
        old = [task for task in self.place.wanted if task.ready and task.revision != self.revision]
        node = self.survey.node_of(old[-1]) if old and is_newest else None
        if node is None or not old[-1].beside or self.survey.could_run(self.spec, node):
            return ""
        for key in colocation.firsts(state, self.key):
            leader = place_of(state, state.services[key.owner], key)
            if leader and {task.node for task in leader.wanted} == {node.name, None}:
                going = {**self.going, **tasks_of([leader])}
                if why := Successor(self.survey, leader, leader.service.revision, going).objection:
                    return f"{self.key.name} waits for {key.name}, which it joins: {why}"
        return ""

    @property
    def objection(self) -> str:
        """Why no allowed node takes the task, by the last one's reason; empty if one does."""
        key, home = self.key, self.only_node
        held = self.why_data_is_apart or why_recovery_holds(self.survey, self.place, self.revision)
        if held or (held := self.why_leader_stays or self.why_leader_waits):
            return held
        why = "the cluster has no node" if home is None else "it is not in the cluster"
        for node in self.nodes:
            why = self.of_node(node)
            if not why:
                return ""
        where = "no node has a" if home is None else f"{home}, where its data lies, has no"
        return f"{where} place for the new {key.name}, so the old one stays: {why}"

    def of_node(self, node: Node) -> str:
        """Why the node does not take the task; empty if it does."""
        spec = self.spec
        may_wait = self.is_patient and self.only_node is not None
        if not may_wait and not self.may_use(node):
            return f"{node.name} takes no tasks now"
        if not may_wait and node.facts.disk_full:
            return f"the disk of {node.name} is {node.facts.disk_fault}"
        if why := self.why_unsuitable(node) or self.why_no_sidecar_follows(node):
            return why
        if not spec.reservations.fits(node.facts.capacity):
            return f"it reserves more than {node.name} has"
        if not self.has_room(node) or self.displaces(node):
            return f"{node.name} has too little room left"
        if taken := next(self.taken_ports(node), None):
            return f"port {taken} of {node.name} is taken"
        most = spec.placement.max_replicas_per_node
        if most and self.neighbours(node) >= most:
            return f"{node.name} has {most} of {self.place.service.key.service}, the most allowed"
        return ""

    def may_use(self, node: Node) -> bool:
        """Whether the node takes tasks of the replica. A closed one does if it has their data,
        unless it would refuse a sidecar that comes along."""
        state = self.survey.state
        if not node.schedulable and node.name == self.next_home and keeps_data_users(state, node):
            coming = (task.replica for task, _ in self.followers if task.node != node.name)
            if all(self.survey.named_homes.is_given(key, node.name) for key in (self.key, *coming)):
                return True
        return takes(state, node, self.key, self.going)

    @cached_property
    def sibling_folders(self) -> Sequence[database_copies.Taken]:
        """Where other replicas have the files of their database."""
        return [*database_copies.taken(self.survey.state, self.key, self.spec, self.survey.copies)]

    def why_unsuitable(self, node: Node) -> str:
        """Why the node could not run the task even without others; empty if it could."""
        if not self.survey.suitability.suits(self.spec.placement, node.name):
            return f"{node.name} does not satisfy its constraints or platform"
        if lacks_engine(node, self.spec):
            return f"{node.name} runs processes, and the service has no command"
        if any(one.excludes(node.name) for one in self.sibling_folders):
            return f"the bound folder on {node.name} has the database of another replica"
        volume = missing_on(node, remote_volumes(self.key.owner, self.spec))
        return volume and f"{node.name} runs processes, and has no folder for the volume {volume}"

    @property
    def is_led_away(self) -> bool:
        """Whether a release takes the replica from a node where it serves to data on another one. A
        rollback or an undo is never held up."""
        survey, service = self.survey, self.place.service
        old = (task for task in self.place.wanted if task.revision != self.revision)
        if self.revision != service.revision or service.spec.is_global:
            return False
        if not any(t.ready and t.node != self.only_node and not survey.is_leaving(t) for t in old):
            return False
        release = survey.release_of(service)
        return release is not None and not release.restores

    def why_no_sidecar_follows(self, node: Node) -> str:
        """Which sidecar could not come along; empty if all could. The scheduler separates a
        task from those that have served only at its home: only an update can avoid that."""
        state = self.survey.state
        is_update = any(task.revision != self.revision for task in self.place.wanted)
        for task, _ in self.followers if not self.only_node or self.is_led_away else ():
            moves = task.node != node.name and has_served(state, task.replica)
            if moves and not could_follow(self.survey, task, node, is_update=is_update):
                return f"{node.name} does not suit {task.replica.name}, which joins it"
            service = state.services[task.replica.owner]
            spec, joined = service.spec.task, colocation.leaders(state, task.replica)
            if self.survey.is_held(service):
                spec, joined = state.spec_of(task), colocation.leaders_of(state, task)
            if moves and {*ended_lenders(state, spec, joined).values()} - {node.name}:
                return f"{task.replica.name}, which joins it, needs a container that has ended"
        return ""

    def others(self, node: Node) -> Iterator[Task]:
        """The tasks that would remain on the node."""
        for task in self.survey.state.tasks_at(node.name):
            if task.id not in self.going and task.desired is Desired.RUN:
                yield task

    def promised(self, node: Node) -> Resources:
        """The resources of planned tasks on the node, and of those that would follow it there."""
        there = (each.spec.reservations for each in self.planned if each.node == node.name)
        joining = (needs for task, needs in self.followers if task.node != node.name)
        return sum(chain(there, joining), Resources())

    @cached_property
    def followers(self) -> Sequence[tuple[Task, Resources]]:
        """A task of each replica that has joined its container and stays or returns, with the least
        that the next one reserves."""
        state, found = self.survey.state, {}
        names = tasks_joining(state, (task.id for task in self.place.wanted))
        down = joiners_between_tasks(self.survey, self.place)
        for task in chain(down, (state.tasks[name] for name in names)):
            owner = task.replica.owner
            if task.node and task.id not in self.going and not is_outgoing(state, owner):
                old, new = state.spec_of(task), state.services[owner].spec.task
                least = new if new.reservations.fits(old.reservations) else old
                found[task.replica] = task, least.reservations
        return [] if self.place.service.spec.is_global else list(found.values())

    def room_on(self, node: Node) -> Resources:
        """The free resources after the old task has stopped. Tasks of lower priority count as free
        only on a node that takes new tasks, where preemption works."""
        state, mine = self.survey.state, max((t.priority for t in self.place.wanted), default=0)
        held = self.promised(node)
        for task in self.others(node):
            stays = task.priority >= mine or is_spared(state, task.replica.owner, self.key.owner)
            if stays or not node.schedulable:
                held += state.spec_of(task).reservations
        return node.facts.capacity - held

    def has_room(self, node: Node) -> bool:
        """Whether the node has enough resources, now or after the old task has stopped."""
        needs, reserved = self.spec.reservations, self.survey.state.reserved[node.name]
        free = node.facts.capacity - reserved - self.promised(node)
        return needs.fits(free) or needs.fits(self.room_on(node))

    def displaces(self, node: Node) -> bool:
        """Whether it grows or moves into room that others need for their next task."""
        survey, here = self.survey, {task.node for task in self.place.wanted}
        is_update = any(task.node and task.revision < self.revision for task in self.place.wanted)
        goal = self.destination or (self.home if is_update else None)
        moves = node.name == goal and goal not in here
        is_larger = grows(survey, self.place, self.revision)
        if self.is_repair or not (moves or is_larger):
            return False
        # One that leaves the node of this data may have stopped to hand it over.
        there = (between_tasks if is_larger or self.next_home else bound_to)(survey, node.name)
        promised = {task.replica for task, _ in self.followers if task.node != node.name}
        others = (one for one in there if one.replica.key not in promised)
        room, counted = self.room_on(node), {node.name} if is_update else {None, node.name}
        own = (task for task in self.place.wanted if task.node in counted)
        now = room - sum((survey.state.spec_of(task).reservations for task in own), Resources())
        return not self.spec.reservations.fits(room - claims(survey, node, self.key, now, others))

    def taken_ports(self, node: Node) -> Iterator[int]:
        """The ports that the task needs on the node and others use."""
        wanted = host_ports(self.spec)
        planned = (each.spec for each in self.expected if each.node == node.name)
        specs = (self.survey.state.spec_of(task) for task in self.others(node))
        for spec in chain(planned, specs) if wanted else ():
            both = wanted.keys() & host_ports(spec).keys()
            yield from (number for number, _ in sorted(both))

    def neighbours(self, node: Node) -> int:
        """The number of other replicas of its service on the node."""
        key = self.place.replica.key
        planned = (each.replica for each in self.expected if each.node == node.name)
        there = chain(planned, (task.replica for task in self.others(node)))
        return len({each: None for each in there if each.owner == key.owner and each != key})


def host_ports(spec: TaskSpec) -> dict[tuple[int, int], None]:
    """The ports of its node that a task needs, with their protocols."""
    return {
        (port.published, int(port.protocol)): None
        for port in spec.ports
        if port.mode is PublishMode.HOST and port.published
    }
