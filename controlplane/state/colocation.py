"""Which replicas and tasks must be on the same node, derived from the ties of an app."""

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final

from controlplane.state.finishing import is_meant_to_end
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.tables import State, Task
from orb.colocation import VOLUMES_FROM, Numbered, joined_by
from orb.ids import NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired, TaskState

OWN_JOINS_RULES: Final = 2
"""Since these rules, a task of an older revision joins the containers that it names itself."""
JOINS_KEPT_TASKS_RULES: Final = 3
"""Since these rules, a task prefers to join a task that itself joins only tasks that stay."""
NO_CIRCLES_RULES: Final = 3
"""Since these rules, a task joins none that has joined another task of its own replica."""
SCALED_DOWN_RULES: Final = 3
"""Since these rules, a replica also starts beside the data of a service that was scaled to 0."""


def leaders(state: State, key: ReplicaKey) -> tuple[ReplicaKey, ...]:
    """The replicas whose containers those of *key* join."""
    ties = state.ties.get(key.owner.owner)
    if ties is None or key.service not in ties.follows:
        return ()
    if not state.services[key.owner].spec.is_global:
        return _keys(key, ties.leaders(key.service, key.number))
    others = (ServiceKey(*key.owner.owner, name) for name in ties.follows[key.service])
    return tuple(_on_the_same_node(state, key, others))


def all_leaders(state: State, key: ReplicaKey) -> list[ReplicaKey]:
    """The replicas that *key* follows, directly or not; the nearest first."""
    found = list(leaders(state, key))
    for leader in found:
        found += [one for one in leaders(state, leader) if one not in found]
    return found


def firsts(state: State, key: ReplicaKey) -> list[ReplicaKey]:
    """The replicas at the start of the chain that a replica follows."""
    return sorted(one for one in all_leaders(state, key) if not leaders(state, one))


def joins_as_before(state: State, task: Task) -> bool:
    """Whether a task of an older revision joins other containers than the current one, or none."""
    service = state.services.get(task.replica.owner)
    if service is None or task.revision == service.revision or state.rules < OWN_JOINS_RULES:
        return False
    mine = joined_by(state.spec_of(task).container)
    return mine.keys() != joined_by(service.spec.task.container).keys()


def leaders_of(state: State, task: Task) -> tuple[ReplicaKey, ...]:
    """The replicas whose containers the task joins, by its own revision."""
    if not joins_as_before(state, task):
        return leaders(state, task.replica)
    key = task.replica
    found: list[ReplicaKey] = []
    for name in joined_by(state.spec_of(task).container):
        other = state.services.get(ServiceKey(*key.owner.owner, name))
        if other is not None and other.spec.is_global and state.services[key.owner].spec.is_global:
            found += _on_the_same_node(state, key, [other.key])
            continue
        count = 0 if other is None or other.spec.is_global else other.spec.replicas
        number = (key.number - 1) % count + 1 if count else 1
        found.append(ReplicaKey(*key.owner.owner, name, number))
    return tuple(found)


def joins_other_replica(state: State, task: Task) -> bool:
    """Whether scaling has paired its replica with another one than that which it has joined."""
    key = task.replica
    ties = state.ties.get(key.owner.owner) if task.beside else None
    if ties is None:
        return False
    joined = (state.tasks[each].replica for each in task.beside if each in state.tasks)
    others = [one for one in joined if ties.counts.get(one.service)]  # not global, not off
    numbers = dict(ties.leaders(key.service, key.number)) if others else {}
    is_other = any(numbers.get(one.service, one.number) != one.number for one in others)
    return is_other and not joins_as_before(state, task)


def followers(state: State, key: ReplicaKey) -> tuple[ReplicaKey, ...]:
    """The replicas whose containers join those of *key*."""
    ties = state.ties.get(key.owner.owner)
    if ties is None or key.service not in ties.followers:
        return ()
    if not state.services[key.owner].spec.is_global:
        return _keys(key, ties.followed_by(key.service, key.number))
    others = (ServiceKey(*key.owner.owner, name) for name in ties.followers[key.service])
    return tuple(_on_the_same_node(state, key, others))


def all_followers(state: State, heads: Iterable[ReplicaKey]) -> dict[ReplicaKey, None]:
    """The replicas that follow these, directly or not."""
    found: dict[ReplicaKey, None] = {}
    waiting = list(heads)
    while waiting:
        for key in followers(state, waiting.pop()):
            if key not in found:
                found[key] = None
                waiting.append(key)
    return found


def sharing(state: State, key: ReplicaKey) -> tuple[ReplicaKey, ...]:
    """The replicas of other services with the same data."""
    ties = state.ties.get(key.owner.owner)
    if ties is None or key.service not in ties.shares:
        return ()
    return _keys(key, ties.sharing(key.service, key.number))


def group(state: State, key: ReplicaKey) -> tuple[ReplicaKey, ...]:
    """All replicas that must be on the same node as *key*. Services that a release removes follow
    the others, which may go elsewhere."""
    ties = state.ties.get(key.owner.owner)
    if ties is None or key.service not in ties:
        return ()
    if state.services[key.owner].spec.is_global:
        return ()
    removed = () if is_outgoing(state, key.owner) else state.apps[key.owner.owner].outgoing
    members = _keys(key, ties.group(key.service, key.number, removed))
    return tuple(each for each in members if each != key)


def closest(state: State, key: ReplicaKey) -> tuple[ReplicaKey, ...]:
    """The members of its group whose data counts first for a replica that shares none: those that
    joined containers connect with it. The others may have theirs on another node, while a release
    that makes them share a volume waits."""
    ties = state.ties.get(key.owner.owner)
    if ties is None or not ties.shares or key.service not in ties or key.service in ties.shares:
        return ()
    return joined(state, key)


def joined(state: State, key: ReplicaKey) -> tuple[ReplicaKey, ...]:
    """The members of its group that joined containers connect with it."""
    members = group(state, key)
    if not members:
        return ()
    connected = set(_keys(key, state.ties[key.owner.owner].joined(key.service, key.number)))
    return tuple(each for each in members if each in connected)


def priority(state: State, key: ServiceKey) -> int:
    """The priority of a service: the highest of those that must be with it, because none works
    without the others. 0 if a release removes it."""
    if is_outgoing(state, key):
        return 0
    ties = state.ties.get(key.owner)
    if ties is None or key.service not in ties:
        return state.services[key].spec.priority
    related = [ServiceKey(*key.owner, name) for name in ties.related_services(key.service)]
    return max(
        state.services[each].spec.priority for each in related if not is_outgoing(state, each)
    )


def shared_home(
    state: State, key: ReplicaKey, unsettled: Collection[ReplicaKey] = ()
) -> NodeName | None:
    """The node with the data that the replica shares with others, if known. Replicas that are
    *unsettled* still have the homes of their former data."""
    others = (*sharing(state, key), *scaled_down(state, key))
    known = (state.replicas.get(other) for other in others if other not in unsettled)
    return next((each.home for each in known if each is not None and each.home is not None), None)


def scaled_down(state: State, key: ReplicaKey) -> Iterator[ReplicaKey]:
    """The replicas that other services with the same data had before they were scaled down."""
    ties = state.ties.get(key.owner.owner)
    if ties is None or state.rules < SCALED_DOWN_RULES:
        return
    for name in ties.shares.get(key.service, ()):
        other = ReplicaKey(*key.owner.owner, name, key.number)
        replica = state.replicas.get(other)
        if ties.counts[name] < key.number and replica is not None and replica.home in state.nodes:
            yield other


def leading(
    state: State, leader: ReplicaKey, follower: Task, may_be_on: Callable[[NodeName], bool]
) -> Task | None:
    """The task of *leader* that *follower* should join, on an allowed node: the one for which it
    was created, else the one that `handover` will keep, else the last one if it has completed."""
    tasks = [each for each in state.tasks_in(leader) if each.node and may_be_on(each.node)]
    wanted = [task for task in tasks if task.wanted]
    if wanted:
        known: dict[TaskId, bool] = {}
        return max(
            (task for task in wanted if not _closes_circle(state, follower, task)),
            key=lambda each: (each.id in follower.beside, _keeping_rank(state, each, known)),
            default=None,
        )
    done = [task for task in tasks if _is_done(state, task)]
    return max(done, key=lambda task: task.id, default=None)


def _closes_circle(state: State, follower: Task, leader: Task) -> bool:
    """Whether *leader* has joined the replica of *follower*, directly or not, as when a release
    reverses who joins whom. Each would then replace its task to follow the other, without end."""
    is_joined = leader.replica.service in joined_by(state.spec_of(follower).container)
    return is_joined and is_barred_for(state, leader, follower.replica)


def is_barred_for(state: State, leader: Task, key: ReplicaKey) -> bool:
    """Whether no task of a replica may join *leader*, because that has joined the replica."""
    above = [leader.id] if state.rules >= NO_CIRCLES_RULES else []
    for task in (state.tasks[name] for name in above):
        if task.replica == key:
            return True
        names = joined_by(state.spec_of(task).container) if task.beside else ()
        joined = filter(None, map(state.tasks.get, task.beside))
        above += [one.id for one in joined if one.replica.service in names and one.id not in above]
    return False


def joinable(
    state: State, leader: ReplicaKey, follower: Task, may_be_on: Callable[[NodeName], bool]
) -> Task | None:
    """Like `leading`, for the choice of a node. Only the mounts of an ended container can be
    joined, so other followers wait until their leader runs again."""
    found = leading(state, leader, follower, may_be_on)
    if found is None or not found.ended:
        return found
    if _is_outdated(state, found, follower):
        return None
    keys = joined_by(state.spec_of(follower).container)
    return found if keys.get(leader.service, VOLUMES_FROM) == VOLUMES_FROM else None


def _is_outdated(state: State, done: Task, follower: Task) -> bool:
    """Whether another revision has replaced the completed task, so that its volumes may have old
    data. That does not count for a replica that has had these volumes last, or that returns to a
    revision that has."""
    if done.revision == state.services[done.replica.owner].revision:
        return False
    placed = [task for task in state.tasks_in(follower.replica) if task.node is not None]
    placed = [task for task in placed if task.revision == follower.revision] or placed
    if placed and done.id in placed[-1].beside:
        return False
    later = (task for task in state.tasks_in(done.replica) if task.id > done.id and task.node)
    return any(task.wanted or _is_done(state, task) for task in later)


def _keeping_rank(
    state: State, task: Task, known: dict[TaskId, bool]
) -> tuple[bool, bool, int, bool, int, int]:
    """The rank by which one of several tasks of a replica stays: ready, revision of the service
    (an older one after a rollback), newest revision, joins tasks that stay, ready for longest.
    *known* caches the fourth. It also ends the circle of a release that reverses who joins whom."""
    is_old_rule = state.rules < JOINS_KEPT_TASKS_RULES
    service = state.services.get(task.replica.owner)
    is_current = is_old_rule or service is None or task.revision == service.revision
    if task.id not in known:
        known[task.id] = True
        known[task.id] = is_old_rule or _joins_kept_tasks(state, task, known)
    return task.ready, is_current, task.revision, known[task.id], -(task.ready_since or 0), -task.id


def _joins_kept_tasks(state: State, task: Task, known: dict[TaskId, bool]) -> bool:
    """Whether all tasks that this one joins will stay."""
    for name in task.beside:
        leader = state.tasks.get(name)
        others = [] if leader is None else state.tasks_in(leader.replica)
        wanted = [each for each in others if each.wanted and each.node]
        if not wanted or max(wanted, key=lambda each: _keeping_rank(state, each, known)).id != name:
            return False
    return True


def beside(state: State, task: Task, node: NodeName) -> tuple[TaskId, ...] | None:
    """The tasks on *node* whose containers the task would join; None if one is missing."""
    found: list[TaskId] = []
    for leader in leaders_of(state, task):
        chosen = leading(state, leader, task, node.__eq__)
        if chosen is None:
            return None
        found.append(chosen.id)
    return tuple(found)


def _is_done(state: State, task: Task) -> bool:
    service = state.services.get(task.replica.owner)
    if service is None or task.state is not TaskState.STOPPED or task.desired is not Desired.RUN:
        return False
    return is_meant_to_end(service.spec, task) and bool(task.container_id)


def _keys(key: ReplicaKey, numbered: Iterable[Numbered]) -> tuple[ReplicaKey, ...]:
    return tuple(ReplicaKey(*key.owner.owner, service, number) for service, number in numbered)


def _on_the_same_node(
    state: State, key: ReplicaKey, others: Iterable[ServiceKey]
) -> Iterator[ReplicaKey]:
    """The replicas of global services on the node of a global replica."""
    replica = state.replicas.get(key)
    home = None if replica is None else replica.home
    for other in others:
        for each in state.replicas_in(other):
            if home is not None and each.home == home:
                yield each.key
