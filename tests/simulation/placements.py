"""Checks the distribution of tasks after the quiet period: no node has too many replicas of a
service while others have room.

Tasks that join containers of others, or share their data, must be on the same node.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain

from controlplane.scheduler.affinity import has_served
from controlplane.scheduler.coming_tasks import coming
from controlplane.scheduler.gains import is_moving
from controlplane.scheduler.placement_request import Demands
from controlplane.scheduler.spread import Crowd, Spread, Where, spread_over, where
from controlplane.state import colocation
from controlplane.state.finishing import may_still_finish
from controlplane.state.former_revisions import data_of, is_outgoing, own_name
from controlplane.state.last_tasks import runs_once
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, Service, State, Task
from orb.colocation import joined_by
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import NodeStatus, ReleaseStatus, TaskState
from orb.resources import Resources
from orb.spec import MountKind, PublishMode, ServiceSpec, TaskSpec
from tests.simulation.agents import Agent
from tests.simulation.features import ENDING, WORKING, kind_of, may_end
from tests.simulation.fitting import fits_nowhere, nodes_with_its_data
from tests.simulation.machines import Container

Possible = Callable[[State, Task, Iterable[NodeName]], Iterable[NodeName]]


def crowded(state: State, possible: Possible) -> Iterator[str]:
    """The replicas that would fit on a node with fewer of their service; *possible* returns the
    nodes with room for a task. Replicas that failed recently, were moved without success, or may be
    setup steps stay for longer than the quiet period."""
    for service in state.services.values():
        replicas = state.replicas_in(service.key)
        tasks = [task for replica in replicas for task in state.tasks_in(replica.key)]
        is_uneasy = any(each.failures for each in replicas) or any(map(_was_in_vain, tasks))
        is_uneasy |= may_still_finish(service)
        if _may_be_moved(state, service) and not is_uneasy:
            yield from _in_service(state, service, tasks, possible)


def _was_in_vain(task: Task) -> bool:
    return task.ended and is_moving(task)


def _in_service(
    state: State, service: Service, tasks: Sequence[Task], possible: Possible
) -> Iterator[str]:
    attributes = spread_over(service.spec.task.placement)
    places = {name: where(node, attributes) for name, node in state.nodes.items()}
    placed = [(task, places[task.node]) for task in tasks if task.wanted and task.node is not None]
    spread = Spread(place for _, place in placed)
    alike: dict[tuple[Where, Crowd], list[NodeName]] = {}
    suitability = Suitability(state.nodes)
    for name, place in places.items():
        if suitability.suits(service.spec.task.placement, name):
            alike.setdefault((place[:-1], spread.crowd(place, ())), []).append(name)
    for task, here in placed:
        now = spread.crowd(here, (here,))
        groups = (each for each in alike.values() if spread.crowd(places[each[0]], (here,)) < now)
        for name in possible(state, task, chain.from_iterable(groups)):
            if not _is_mistrusted(name, tasks):
                yield f"{task.replica.app}.{task.replica.name} would stand better on {name}"
                return


def _is_mistrusted(node: NodeName, tasks: Iterable[Task]) -> bool:
    """Whether the node was lost repeatedly with tasks of the service, and must be stable for
    longer."""
    lost = (task for task in tasks if task.state is TaskState.LOST and task.node == node)
    return len({task.since: None for task in lost}) > 1


def _may_be_moved(state: State, service: Service) -> bool:
    app = state.apps[service.key.owner]
    ties = state.ties.get(app.key, ())
    is_free = not service.spec.is_global and service.key.service not in ties
    is_free &= all(one.kind is not MountKind.BIND for one in service.spec.task.container.mounts)
    is_done = state.releases[app.key][app.release].status is ReleaseStatus.DONE
    return is_free and is_done and not (service.stops_first or runs_once(service.spec))


def apart(state: State) -> Iterator[str]:
    """Replicas of a group that are not on one node."""
    for task in state.tasks.values():
        for other in map(state.tasks.get, task.beside if task.node else ()):
            if other is not None and other.node != task.node:
                yield f"{_words(task)} joins {_words(other)}"
    if state.ties:
        yield from _split_data(state)


def _split_data(state: State) -> Iterator[str]:
    several = {one.key.owner for one in state.services.values() if _volumes(one.spec.task) > 1}
    for key, replica in state.replicas.items():
        if replica.home is None or key.number > 1 or key.owner.owner in several:
            continue  # the others are paired again on scaling; several volumes may lie apart
        for other in colocation.sharing(state, key):
            there = state.replicas.get(other)
            is_paired = there is not None and other.number == 1
            if there is None or not is_paired or there.home in {None, replica.home}:
                continue
            if _homes(state, key).isdisjoint(_homes(state, other)):
                yield f"the data of {key.name} is on {replica.home}, and also on {there.home}"


def _volumes(spec: TaskSpec) -> int:
    """The number of its volumes with data on one node; anonymous ones give a replica a home too."""
    return sum(one.is_local or one.kind is MountKind.ANONYMOUS for one in spec.container.mounts)


def _homes(state: State, key: ReplicaKey) -> set[NodeName | None]:
    """The homes of all replicas of a service: a new user of their data goes to the first one that
    is known, which is not always that of the first replica."""
    return {replica.home for replica in state.replicas_in(key.owner)} - {None}


def joined_in_vain(agents: Mapping[NodeName, Agent]) -> Iterator[str]:
    """Containers that were started without the one that they join."""
    for agent in agents.values():
        for container in agent.containers.values():
            if container.started and not container.assignment.beside.keys() >= _joins(container):
                yield f"{agent.name} started {container.assignment.task} alone"


def _joins(container: Container) -> set[str]:
    return set(joined_by(container.assignment.spec.container))


def is_joined(state: State, task: Task) -> bool:
    """Whether it must outlive its successor for a while: others still join its container."""
    return any(
        other.wanted and task.id in other.beside
        for key in colocation.followers(state, task.replica)
        for other in state.tasks_in(key)
    )


def is_awaited(state: State, task: Task) -> bool:
    """Whether it must stay, because others join it, directly or not, whose successors fit on no
    node."""
    return any(
        _has_one_that_waits(state, key) or is_awaited(state, other)
        for key in colocation.followers(state, task.replica)
        for other in state.tasks_in(key)
        if other.wanted and other.node and task.id in other.beside
    )


def is_moved(state: State, service: Service) -> bool:
    """Whether a drain moves tasks of the service: no work that runs once, and no second replica of
    a database while one waits for its data."""
    waiting = [state.tasks[task] for task in state.unplaced] if service.is_stateful else ()
    lacks_one = any(task.wanted and task.replica.owner == service.key for task in waiting)
    return not (lacks_one or runs_once(service.spec) or has_given_up_data(state, service))


def has_given_up_data(state: State, service: Service) -> bool:
    """Whether another service has been opened with data of the old version, while the new one waits
    for data: neither version may start, on any node."""
    app = service.key.owner
    others = (state.services[ServiceKey(*app, name)] for name in state.services_of_app[app])
    is_taken = any(one.is_open and _gives(state, service, one) for one in others)
    return not service.is_open and is_taken and waits_for_data(state, service)


def _has_one_that_waits(state: State, key: ReplicaKey) -> bool:
    return any(task.wanted and task.state is TaskState.NEW for task in state.tasks_in(key))


def waits_for_data(state: State, service: Service) -> bool:
    """Whether an older task of another service still has data of this one, and must stay: no node
    fits a new task of that service, it waits for something else, or its app removes it with a
    release that has not ended."""
    for other in state.services.values():
        if other.key == service.key or not _has_old_data(state, other, service):
            continue
        if other.key.owner != service.key.owner and is_outgoing(state, other.key):
            return True
        if other.opened != other.revision:
            both = ((one, task) for one in (service, other) for task in _living(state, one))
            if not _has_old_data(state, service, other) or any(_is_stuck(state, *o) for o in both):
                return True
        elif any(_is_stuck(state, other, task) for task in _living(state, other)):
            return True
    return _cannot_exchange(state, service)


def _cannot_exchange(state: State, service: Service) -> bool:
    """Whether the service gets data of another one, which may have no task left and waits for it in
    turn, and the successor of a task fits nowhere: then none begins. The task is of either, or of
    a third service that swaps data with the other one."""
    app = service.key.owner
    keys = (ServiceKey(*app, name) for name in state.services_of_app[app])
    others = [state.services[key] for key in keys if key != service.key]
    return any(
        _has_no_successor(state, one)
        for other in others
        if _gives(state, service, other) or _needs(other, service)
        if _gives(state, other, service)
        for one in (service, other, *(third for third in others if _swap(state, third, other)))
    )


def _has_no_successor(state: State, service: Service) -> bool:
    """Whether an old task fits nowhere with the new version, or has been lost with its data."""
    homes = (state.nodes.get(one.home) for one in state.replicas_in(service.key) if one.home)
    if service.is_stateful and any(one and one.status is NodeStatus.DOWN for one in homes):
        return True
    old = (task for task in _living(state, service) if task.revision != service.revision)
    return any(fits_nowhere(state, service, task) for task in old)


def _swap(state: State, one: Service, other: Service) -> bool:
    return _gives(state, one, other) and _gives(state, other, one)


def _needs(service: Service, other: Service) -> bool:
    return any(one.service == other.key.service for one in service.spec.depends_on)


def _gives(state: State, giver: Service, taker: Service) -> bool:
    """Whether data of the open revision of *giver*, or of its tasks, goes to the other service."""
    revisions = {giver.opened, *(task.revision for task in _living(state, giver))}
    specs = filter(None, (state.specs.get((giver.key, each)) for each in revisions))
    left = {data for spec in specs for data in data_of(spec)} - {*data_of(giver.spec.task)}
    return not left.isdisjoint(data_of(taker.spec.task))


def waiting_holders(state: State, service: Service) -> Iterator[Service]:
    """Services whose older tasks have data of this one, and whose new version is not open."""
    for other in state.services.values():
        is_waiting = other.key != service.key and other.opened != other.revision
        if is_waiting and _has_old_data(state, other, service):
            yield other


def _is_stuck(state: State, service: Service, task: Task) -> bool:
    is_old = task.revision != service.revision
    return task.state is TaskState.NEW or (is_old and fits_nowhere(state, service, task))


def _has_old_data(state: State, holder: Service, service: Service) -> bool:
    """Whether an older task of *holder* has data that the other service uses."""
    names = data_of if holder.key.owner == service.key.owner else _named_for_all
    data = set(names(service.spec.task))
    goes = is_outgoing(state, holder.key)
    older = (task for task in _living(state, holder) if goes or task.revision != holder.revision)
    return any(not data.isdisjoint(names(state.spec_of(task))) for task in older)


def _named_for_all(spec: TaskSpec) -> Iterable[str]:
    """The volumes that have the same name in all apps."""
    return filter(None, map(own_name, spec.container.mounts))


def _living(state: State, service: Service) -> list[Task]:
    held = (state.tasks_in(replica.key) for replica in state.replicas_in(service.key))
    return [task for tasks in held for task in tasks if not task.ended]


def bereft(state: State) -> Iterator[str]:
    """Tasks that still run although the container that they joined has been restarted. Where their
    successors find no room beside the new container, they serve until then."""
    for task in state.tasks.values():
        if not task.wanted or task.state is not TaskState.RUNNING:
            continue
        others = [state.tasks.get(other) for other in task.beside]
        is_alone = any(other is None or other.ended for other in others)
        leaders = colocation.leaders_of(state, task)
        if is_alone and _has_one_that_waits(state, task.replica):
            continue  # `unfinished` checks that it has no room
        if is_alone and leaders and all(_runs(state, leader) for leader in leaders):
            yield f"{_words(task)} joins what is gone"


def _runs(state: State, key: ReplicaKey) -> bool:
    return any(t.wanted and t.state is TaskState.RUNNING for t in state.tasks_in(key))


def may_go(state: State, task: Task, node: Node) -> bool:
    """Whether a waiting task fits on a node: on that of the tasks it follows, and only with room
    for all that follow it."""
    leaders = colocation.leaders_of(state, task)
    if leaders:

        def takes_tasks(name: NodeName) -> bool:
            return name in state.nodes and state.nodes[name].schedulable

        found = [colocation.joinable(state, each, task, takes_tasks) for each in leaders]
        is_there = all(leader is not None and leader.node == node.name for leader in found)
        return is_there and _leaves_room_to_return(state, task, node)
    members = colocation.group(state, task.replica)
    needed, suitability = Resources(), Suitability(state.nodes)
    for key in (task.replica, *members):
        service, replica = state.services[key.owner], state.replicas.get(key)
        home = None if replica is None or not service.is_stateful else replica.home
        suits = suitability.suits(service.spec.task.placement, node.name)
        at = {home} if home else nodes_with_its_data(state, key)
        if (at and node.name not in at) or not suits or _has_anonymous_data_apart(state, key, node):
            return False
        needed += service.spec.task.reservations
    is_too_much = _exceed_the_most(state, node, (task.replica, *members))
    if is_too_much or not needed.fits(node.facts.capacity - state.reserved[node.name]):
        return False
    for key, nodes in coming(state, Demands()).items():
        if node.name in nodes and key != task.replica and key not in members:
            needed += state.services[key.owner].spec.task.reservations
    return needed.fits(node.facts.capacity - state.reserved[node.name])


def _has_anonymous_data_apart(state: State, key: ReplicaKey, node: Node) -> bool:
    """Whether a named volume may lead it to the node, but it has left an anonymous one only on
    other nodes."""
    spec = state.services[key.owner].spec.task
    folders = (one.target for one in spec.container.mounts if one.kind is MountKind.ANONYMOUS)
    data = {f"{key.environment}.{key.app}.{key.name} {folder}" for folder in folders}
    left = {name for each in state.nodes.values() for name in data.intersection(each.left)}
    return bool(spec.local_volumes and left.difference(node.left))


def _leaves_room_to_return(state: State, task: Task, node: Node) -> bool:
    """Whether a replica that has never served fits beside those that have, and are down."""
    if has_served(state, task.replica):
        return True
    needed = state.spec_of(task).reservations
    for key, nodes in coming(state, Demands()).items():
        if node.name in nodes and nodes[node.name].is_down:
            needed += state.services[key.owner].spec.task.reservations
    return needed.fits(node.facts.capacity - state.reserved[node.name])


def _exceed_the_most(state: State, node: Node, group: Sequence[ReplicaKey]) -> bool:
    """Whether a node would have more replicas of a service than allowed, or two with one port of
    the node, if it took the group. Replicas count that must come there later."""
    here = {task.replica: None for task in state.tasks_at(node.name) if task.wanted}
    later = (key for key, nodes in coming(state, Demands()).items() if node.name in nodes)
    there = {**here, **dict.fromkeys(later), **dict.fromkeys(group)}
    for key, count in Counter(each.owner for each in there).items():
        service = state.services.get(key)
        is_new = any(each.owner == key for each in group)
        if is_new and service and 0 < service.spec.task.placement.max_replicas_per_node < count:
            return True
    services = (state.services.get(each.owner) for each in there)
    ports = (port for service in services if service for port in service.spec.task.ports)
    taken = [port.published for port in ports if port.mode is PublishMode.HOST]
    return len(set(taken)) < len(taken)


def maintained(state: State) -> Iterator[Service]:
    """The services that have to run. One that a release removes keeps its last image until the
    release is done; if that fails, nobody repairs it any more."""
    for service in state.services.values():
        is_kept = not is_outgoing(state, service.key) or kind_of(service.spec) in {WORKING, *ENDING}
        if is_kept and not ends_in_vain(state, service):
            yield service


def ends_in_vain(state: State, service: Service) -> bool:
    """Whether its program ends, and is always started again: an earlier good release had a worker
    of that name, or a rollback has restored one of the first release, which let none finish."""
    is_worker = service.spec.may_finish and not service.may_finish
    app = state.apps[service.key.owner]
    is_restored = state.releases[app.key][app.release].automatic and not may_end(service.spec)
    return (is_worker or is_restored) and kind_of(service.spec) in ENDING


def has_room(state: State, spec: ServiceSpec) -> bool:
    """Whether the free resources of the nodes are enough for all replicas of a new service."""
    suitability, needs, found = Suitability(state.nodes), spec.task.reservations, 0
    for node in state.nodes.values():
        if node.schedulable and suitability.suits(spec.task.placement, node.name):
            free = node.facts.capacity - state.reserved[node.name]
            while found < spec.replicas and needs.fits(free):
                free, found = free - needs, found + 1
    return found >= spec.replicas


def lacks_ports(state: State, spec: ServiceSpec) -> bool:
    """Whether a service has more replicas with a port of their node than suitable nodes."""
    suitability = Suitability(state.nodes)
    suits = [name for name in state.nodes if suitability.suits(spec.task.placement, name)]
    has_port = any(port.mode is PublishMode.HOST for port in spec.task.ports)
    return has_port and not spec.is_global and spec.replicas > len(suits)


def _words(task: Task) -> str:
    where = f" on {task.node}" if task.node else ""
    return f"{task.replica.app}.{task.replica.name} ({task.state.name}{where}, task {task.id})"
