"""Places tasks that must be on one node, and reserves room for those that follow.

Pending tasks that must be together are one *unit*: a node must have room for all of them, and for
those that are created once these run. Each pass reserves room on the node of a unit for its missing
tasks, so that the last one finds the room that was planned for it.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import zip_longest

from controlplane.scheduler.amounts import listed
from controlplane.scheduler.data_nodes import (
    closest_data_node,
    closest_members,
    data_node,
    folder_of_sidecars,
    has_its_data,
    joined_by_sharers,
    left_for,
    node_of_old_sidecars,
    node_of_sharers,
    node_of_successor,
    shares_nothing_yet,
)
from controlplane.scheduler.named_homes import NamedHomes
from controlplane.scheduler.placement_request import Demands, HostPort, PlacementRequest
from controlplane.scheduler.waiting_joiners import display_name, why_it_waits, why_not_there
from controlplane.state import colocation
from controlplane.state.cordons import cordoned_home, takes
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.indexes import spec_key
from controlplane.state.last_tasks import gets_no_next_task, last_placed, without_outlived
from controlplane.state.tables import State, Task
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.lifecycle import Availability, NodeStatus


def is_tied(state: State, task: Task) -> bool:
    """Whether the task must be on the same node as others."""
    key = task.replica
    ties = state.ties.get(key.owner.owner)
    if ties is None or key.service not in ties or shares_nothing_yet(state, task):
        return colocation.joins_as_before(state, task)
    return not state.services[key.owner].spec.is_global


def depth(state: State, key: ReplicaKey) -> int:
    """The length of the chain of services that a replica follows; 0 if it follows none."""
    ties = state.ties.get(key.owner.owner)
    if ties is None:
        return 0
    level, count = {key.service: None}, 0
    while level := {other: None for each in level for other in ties.follows.get(each, ())}:
        count += 1
        if count > len(ties.counts):
            break  # a circle, which `orb.validate` refuses: it has no first member
    return count


@dataclass(slots=True)
class Units:
    """Groups pending tasks into units; tasks must be added after those that they follow."""

    state: State
    demands: Demands
    named: NamedHomes
    requests: list[PlacementRequest] = field(default_factory=list)
    """One for each unit, and for each task that must wait."""
    _unit_of: dict[ReplicaKey, PlacementRequest] = field(default_factory=dict)
    _next_tasks: dict[ReplicaKey, PlacementRequest] = field(default_factory=dict)

    def add(self, task: Task, request: PlacementRequest) -> None:
        """Add a pending task; *request* has its own requirements."""
        if colocation.joins_as_before(self.state, task):
            self._add_former(task, request)
            self.requests.append(request)
            return
        request.replica = task.replica
        if task.replica in self._unit_of:
            self._add_second(task, request)
        elif not request.blocked:
            self._add_to_unit(task, request)
            return
        self.requests.append(request)

    def _add_former(self, task: Task, request: PlacementRequest) -> None:
        """Add a task of an older revision that joins other containers than the current one, or
        none: it goes to their node, without a unit."""
        leaders = colocation.leaders_of(self.state, task)
        if (
            leaders
            and not request.blocked
            and not self._has_running_leaders(task, request, leaders)
        ):
            request.blocked = why_it_waits(self.state, task.replica, request.home, leaders[0])

    def _add_second(self, task: Task, request: PlacementRequest) -> None:
        """Add another task of a replica whose first one is pending too: it is placed separately,
        but only on a node with the tasks that it follows."""
        leaders = colocation.leaders(self.state, task.replica)
        if not leaders:
            self._begin_unit(task, request)
        elif not self._has_running_leaders(task, request, leaders):
            request.blocked = why_it_waits(self.state, task.replica, request.home, leaders[0])

    def _add_to_unit(self, task: Task, request: PlacementRequest) -> None:
        leaders = colocation.leaders(self.state, task.replica)
        unit = (
            self._unit_of_leaders(task, request, leaders)
            if leaders
            else self._unit_with_same_data(task, request)
        )
        self._unit_of[task.replica] = unit
        if unit is request:
            self.requests.append(request)
        elif why := _conflict_in_unit(unit, request):
            request.blocked = why
            self.requests.append(request)
        else:
            request.same_service_count = _same_service_count_in(unit, request)
            unit.companion_tasks.append(task.id)
            unit.companions.append(request)

    def _unit_of_leaders(
        self, task: Task, request: PlacementRequest, leaders: Sequence[ReplicaKey]
    ) -> PlacementRequest:
        """The unit of a task that follows others: theirs if pending, else a new one there."""
        if request.home is None and has_its_data(self.state, task):
            request.home = node_of_sharers(self.state, task.replica)
        is_first = request.home is None and has_its_data(self.state, task)
        if is_first:
            request.home = node_of_successor(self.state, task.replica)
        if self._has_running_leaders(task, request, leaders):
            if is_first and not request.blocked:
                request.blocked = why_not_there(self.state, task.replica, request.home)
            return request
        missing = next(each for each in leaders if self._joinable_task(task, request, each) is None)
        is_removed = is_outgoing(self.state, request.service)  # the others need no room for it
        is_extra = bool(request.sibling_folders) and missing.number != task.replica.number
        unit = None if is_removed or is_extra else self._unit_of.get(missing)  # it may fit nowhere
        if unit is not None and not unit.blocked and request.home in {None, unit.home}:
            return unit
        home = None if is_first else request.home
        request.blocked = why_it_waits(self.state, task.replica, home, missing)
        return request

    def _has_running_leaders(
        self, task: Task, request: PlacementRequest, leaders: Sequence[ReplicaKey]
    ) -> bool:
        """Whether all tasks that it follows are running. It then gets their node as its home, or
        waits until they are on one node."""
        found = [self._joinable_task(task, request, each) for each in leaders]
        nodes = dict.fromkeys(leader.node for leader in found if leader is not None)
        if None in found:
            return False
        names = listed([display_name(each) for each in leaders])
        (node, *others) = nodes
        request.home, request.home_reason = node, f"goes where {names} runs"
        if others:
            request.blocked = f"waits until {names} are on one node"
        return True

    def _joinable_task(
        self, task: Task, request: PlacementRequest, leader: ReplicaKey
    ) -> Task | None:
        nodes = self.state.nodes

        def may_be_on(name: NodeName) -> bool:
            node = nodes.get(name)
            is_open = node is not None and takes(self.state, node, task.replica)
            return is_open and name not in task.avoid and request.home in {None, name}

        meant = self._meant(task, leader)
        if meant is not None and not may_be_on(meant):
            return None  # beside another copy, it would be replaced at once
        return colocation.joinable(self.state, leader, task, may_be_on)

    def _meant(self, task: Task, leader: ReplicaKey) -> NodeName | None:
        """The node of the copy of *leader* for which the task was created, if that copy stays."""
        copies = [other for other in self.state.tasks_in(leader) if other.wanted and other.node]
        newest = max((other.revision for other in copies), default=0)
        for other in copies:
            node = self.state.nodes.get(other.node) if other.node else None
            if node is not None and other.id in task.beside and other.revision == newest:
                stays = node.availability is not Availability.DRAINING
                return node.name if stays and node.status is NodeStatus.READY else None
        return None

    def _unit_with_same_data(self, task: Task, request: PlacementRequest) -> PlacementRequest:
        """The unit of a task that follows none: that of a task with the same data, or a new one."""
        sharing = colocation.sharing(self.state, task.replica)
        tasks = (t for other in sharing if not request.home for t in self.state.tasks_in(other))
        if there := [t for t in tasks if t.node is not None and not t.ended]:
            first = max(there, key=lambda one: has_its_data(self.state, one))
            request.home = first.node
            verb = "is" if has_its_data(self.state, first) else "is to be"
            request.home_reason = f"its data {verb} with {display_name(first.replica)}"
            return request
        home = request.home or closest_data_node(self.state, task.replica)
        if home is None and (joined := joined_by_sharers(self.state, task.replica)) is not None:
            request.home = joined.node
            request.home_reason = f"its data is to be with {display_name(joined.replica)}"
            return request
        for other in dict.fromkeys((*sharing, *colocation.group(self.state, task.replica))):
            unit = self._unit_of.get(other)
            if unit is None or unit.blocked or home not in {None, unit.home}:
                continue
            if is_outgoing(self.state, request.service) == is_outgoing(self.state, unit.service):
                return unit
            if request.home is None:  # the other one must not wait for a task that is removed
                request.blocked = f"goes where {display_name(other)} runs, which has no node yet"
                return request
        self._begin_unit(task, request)
        return request

    def _begin_unit(self, task: Task, request: PlacementRequest) -> None:
        """Make the task the first of a unit, whose home is the node with the data of any member."""
        if request.home is not None:
            return
        key = task.replica
        for member in (*closest_members(self.state, key), *colocation.group(self.state, key)):
            home = data_node(self.state, member) or left_for(self.state, member)
            if home is not None:
                request.home, request.home_reason = (
                    home,
                    f"goes where the data of {display_name(member)} lies",
                )
                return
        sidecar, home = self.named.of_sidecars(key) or (None, None)
        if sidecar is not None and _updates_running_task(self.state, task):
            request.home, request.moves_as_a_whole = home, True
            request.home_reason = f"goes where the data of {display_name(sidecar)} lies"
        else:
            if home is None and not (request.returns or request.current_nodes):
                home = self.named.of_new_sidecars(key)
            home = node_of_old_sidecars(self.state, key) or home
            request.preferred_node = home or folder_of_sidecars(self.state, key)

    def finish(self) -> list[PlacementRequest]:
        """All requirements, including those of tasks that are still to come."""
        for request in self.requests:
            if request.replica is not None and not request.blocked:
                request.companions += self._missing_members(request, request.replica)
            if request.companions:
                each = (request.demand, *(other.demand for other in request.companions))
                request.own_demand, request.demand = request.demand, self.demands.sum(each)
            if request.replica is not None and not request.blocked:
                again = [other.demand for other in self._stopping_members(request, request.replica)]
                request.demand_after_stops = (
                    self.demands.sum((request.demand, *again)) if again else None
                )
        return self.requests

    def _missing_members(
        self, unit: PlacementRequest, head: ReplicaKey
    ) -> Iterator[PlacementRequest]:
        inside = {head, *(each.replica for each in unit.companions)}
        behind = colocation.all_followers(self.state, [head])
        for key in colocation.group(self.state, head):
            if key in inside or key.number > self.state.services[key.owner].spec.replicas:
                continue
            if _needs_room(self.state, key, unit.home, is_behind=key in behind):
                yield self._of_next_task(key)

    def _stopping_members(
        self, unit: PlacementRequest, head: ReplicaKey
    ) -> Iterator[PlacementRequest]:
        """Members that are stopping, whose successors need their room."""
        inside = {head, *(each.replica for each in unit.companions)}
        for key in colocation.group(self.state, head):
            living = [task for task in self.state.tasks_in(key) if not task.ended]
            is_kept = key.number <= self.state.services[key.owner].spec.replicas
            if living and is_kept and key not in inside and not any(t.wanted for t in living):
                yield self._of_next_task(key)

    def _of_next_task(self, key: ReplicaKey) -> PlacementRequest:
        if key not in self._next_tasks:
            self._next_tasks[key] = request_of_next_task(self.state, self.demands, key)
        return replace(self._next_tasks[key])


def _updates_running_task(state: State, task: Task) -> bool:
    """Whether a task of an older revision serves while this one waits."""
    others = state.tasks_in(task.replica)
    return any(one.wanted and one.ready and one.revision < task.revision for one in others)


def _conflict_in_unit(unit: PlacementRequest, request: PlacementRequest) -> str:
    """Why no node can take the task together with its unit; empty if one can."""
    if taken := [port.number for port in request.demand.ports if port in _ports_of(unit)]:
        return f"host port {taken[0]} is taken by what it must be with"
    most = request.demand.per_node_max
    if 0 < most <= _same_service_count_in(unit, request):
        return f"{most} of {request.service.service}, the most allowed on a node, go there already"
    return ""


def _same_service_count_in(unit: PlacementRequest, request: PlacementRequest) -> int:
    """The number of tasks of its service in the unit."""
    return sum(each.service == request.service for each in (unit, *unit.companions))


def _ports_of(unit: PlacementRequest) -> dict[HostPort, None]:
    return {port: None for each in (unit, *unit.companions) for port in each.demand.ports}


def request_of_next_task(state: State, demands: Demands, key: ReplicaKey) -> PlacementRequest:
    """The requirements of a replica's next task."""
    service = state.services[key.owner]
    demand = demands.of((service.key, service.revision), service.spec.task)
    worth, stays = colocation.priority(state, service.key), cordoned_home(state, key)
    now = tuple(t.node for t in state.tasks_in(key) if t.wanted and t.node is not None)
    request = PlacementRequest(
        service.key, worth, demand, replica=key, cordoned_node=stays, current_nodes=now
    )
    request.returns, request.was_preempted = has_served(state, key), was_preempted(state, key)
    return request


def has_served(state: State, key: ReplicaKey) -> bool:
    """Whether a task of the replica has been ready."""
    return last_served(state, key) is not None


def was_preempted(state: State, key: ReplicaKey) -> bool:
    """Whether the last placed task of the replica had to make room for a higher priority."""
    last = last_placed(state, key)
    return last is not None and bool(last.makes_room_for)


def last_served(state: State, key: ReplicaKey) -> Task | None:
    """The newest task of the replica that has been ready."""
    tasks = reversed(without_outlived(state.tasks_in(key)))
    return next((task for task in tasks if task.served_since is not None), None)


def as_it_served(state: State, demands: Demands, unit: PlacementRequest) -> PlacementRequest:
    """The unit with the room that its companions had when they served. The tasks of those that are
    new or have changed their needs stay behind."""
    former = replace(unit, companions=[], companion_tasks=[])
    for task, companion in zip_longest(unit.companion_tasks, unit.companions):
        served = None if companion.replica is None else last_served(state, companion.replica)
        if served is not None:
            had = demands.of(spec_key(served), state.spec_of(served))
            former.companions.append(replace(companion, demand=had))
            if task is not None and companion.demand is had:
                former.companion_tasks.append(task)
    own = unit.own_demand or unit.demand
    former.demand = demands.sum((own, *(each.demand for each in former.companions)))
    return former


def one_by_one(state: State, unit: PlacementRequest) -> Iterator[PlacementRequest]:
    """The tasks that may go to the home of their unit without the others: the first one, and those
    of replicas that are down and follow none."""
    if not unit.moves_as_a_whole:
        own = unit.own_demand or unit.demand
        yield replace(unit, demand=own, companions=[], companion_tasks=[])
    for each in unit.companions:
        is_waiting = bool(each.tasks) and each.is_down
        if is_waiting and each.replica and not colocation.leaders(state, each.replica):
            yield replace(each, home=unit.home, home_reason=unit.home_reason)


def _needs_room(state: State, key: ReplicaKey, home: NodeName | None, *, is_behind: bool) -> bool:
    """Whether a member of a unit will need more room on its node. Followers do even while they run
    there, unless they stop first; others only if they have no node yet."""
    service = state.services[key.owner]
    living = [task for task in state.tasks_in(key) if not task.ended]
    if not living:
        return not gets_no_next_task(state, service, key)
    if not is_behind:
        return all(task.node is None for task in living)
    return not (service.stops_first and home and any(task.node == home for task in living))


def tasks_joining(state: State, tasks: Iterable[TaskId]) -> list[TaskId]:
    """The wanted tasks that have joined the containers of these, directly or not."""
    found = dict.fromkeys(tasks)
    given = len(found)
    waiting = list(found)
    while waiting and state.ties:
        task = state.tasks[waiting.pop()]
        for key in colocation.followers(state, task.replica):
            for other in state.tasks_in(key):
                if other.wanted and task.id in other.beside and other.id not in found:
                    found[other.id] = None
                    waiting.append(other.id)
    return list(found)[given:]
