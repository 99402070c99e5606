"""Groups the pending tasks by their requirements."""

from collections.abc import Iterable, Mapping
from functools import cache, partial
from typing import Final

from controlplane.scheduler import affinity
from controlplane.scheduler.absent_globals import AbsentGlobals
from controlplane.scheduler.anonymous_data import AnonymousData, preferring
from controlplane.scheduler.awaited_paths import AwaitedPath, Users, awaited_path
from controlplane.scheduler.found_copies import FoundCopies
from controlplane.scheduler.found_data import FoundData
from controlplane.scheduler.moved_data import MovedData
from controlplane.scheduler.named_homes import NamedHomes
from controlplane.scheduler.placement_request import Demands, PlacementRequest
from controlplane.scheduler.preempt import room_being_made
from controlplane.scheduler.sibling_volumes import SiblingVolumes
from controlplane.scheduler.split_volumes import why_it_waits
from controlplane.scheduler.waiting_joiners import replicas_by_home, why_global_waits
from controlplane.state import (
    bound_paths,
    database_copies,
    found_volumes,
    homes,
    last_uses,
    taken_copies,
)
from controlplane.state.cordons import cordoned_home
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_tasks import last_placed
from controlplane.state.left_data import creates_named_volume
from controlplane.state.other_apps import OtherApps
from controlplane.state.records import Cause
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State, Task
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.lifecycle import Desired, NodeStatus, TaskState

Siblings = tuple[tuple[NodeName, ...], str]
"""The nodes of a replica's other wanted tasks, and why its new task must wait for them, if so."""
NO_SIBLINGS: Final[Siblings] = ((), "")


def placement_requests(state: State, demands: Demands) -> list[PlacementRequest]:
    """The pending tasks, grouped by equal requirements."""
    requests = _grouped(state, demands)
    MovedData(state).hold_back(requests)
    FoundData(state).lead(requests)
    SiblingVolumes(state).keep_away(requests)
    return requests


def _grouped(state: State, demands: Demands) -> list[PlacementRequest]:
    found: dict[object, PlacementRequest] = {}
    tied: list[tuple[Task, PlacementRequest]] = []
    made = room_being_made(state) if state.unplaced else {}
    absent, anonymous, copies = AbsentGlobals(state), AnonymousData(state), dict[ReplicaKey, int]()
    users = cache(partial(bound_paths.nodes_using, state))
    folders = cache(partial(database_copies.nodes_with_copies, state))
    by_home = cache(partial(replicas_by_home, state))
    named, newer = NamedHomes(state, Suitability(state.nodes)), FoundCopies(state)
    for name in sorted(state.unplaced):
        task = state.tasks[name]
        if task.wanted:
            spec, reserved_node = (task.replica.owner, task.revision), made.get(name)
            siblings, returns = NO_SIBLINGS, False
            if len(state.tasks_of_replica[task.replica]) > 1:
                siblings, returns = _siblings(state, task), affinity.has_served(state, task.replica)
                copies[task.replica] = copies.get(task.replica, 0) + 1
            home, stays = _home(state, task, named), cordoned_home(state, task.replica)
            gives_way = absent.why_it_waits(task, home) if home else ""
            is_split = why_it_waits(state, task, home, named.other_apps)
            if why := is_split or why_global_waits(state, task, by_home) or gives_way:
                siblings = siblings[0], why
            left, smaller, is_out = _way_back(state, task, siblings) if returns else (False,) * 3
            is_apart = reserved_node or _is_marked(state, task.replica)
            claims = (returns, left, is_out, smaller, is_apart and name, stays)
            volume = "" if home else anonymous.volume_of(task)
            own, awaited = _paths(state, task, home, users)
            home = home or (None if own else newer.take(task))
            taken = (*database_copies.taken(state, task.replica, state.specs[spec], folders),)
            key = (spec, task.priority, home, task.avoid, siblings, claims, volume, own, awaited)
            is_tied = affinity.is_tied(state, task)
            request = None if is_tied else found.get((key, taken))
            if request is None:
                demand = preferring(demands.of(spec, state.specs[spec]), volume)
                request = PlacementRequest(
                    spec[0],
                    task.priority,
                    demand,
                    home=home or own,
                    other_homes=newer.others.get(name),
                    avoid=task.avoid,
                    awaited_path=awaited,
                    sibling_folders=taken,
                    cordoned_node=stays,
                    returns=returns,
                    gives_way=bool(gives_way),
                    was_preempted=is_out,
                    has_left_room=left,
                    may_return_smaller=smaller,
                    reserved_node=reserved_node,
                    home_reason=f"its bound folder is on {own}" if own else "",
                )
                request.current_nodes, request.blocked = siblings
                if is_tied:
                    tied.append((task, request))
                else:
                    found[key, taken] = request
            request.tasks.append(name)
    _find_new_services(state, found.values(), copies)
    return [*found.values(), *(_units(state, demands, named, tied) if tied else ())]


def _is_marked(state: State, key: ReplicaKey) -> bool:
    """Whether a record of its own decides about its node, so that it needs its own request."""
    return bool(found_volumes.node_of(state, key) or taken_copies.node_of(state, key))


def _way_back(state: State, task: Task, siblings: Siblings) -> tuple[bool, bool, bool]:
    """Whether a replica that has served has left its room, may return smaller, or has lost its
    room to others."""
    if not siblings[0] and _was_scaled_away(state, task):
        return False, False, True
    left = _has_left_room(state, task.replica)
    smaller = left and not siblings[0] and _may_return_smaller(state, task)
    return left, smaller, not left and affinity.was_preempted(state, task.replica)


def _was_scaled_away(state: State, task: Task) -> bool:
    """Whether the replica returns after it was stopped for good. Its room was free for others."""
    last = affinity.last_served(state, task.replica)
    if last is None or task.cause is not Cause.NEW or last.state is not TaskState.STOPPED:
        return False
    has_sequel = last.successor or last.drained or last.beside or last.never_ready
    return last.desired is Desired.STOP and not has_sequel


def _home(state: State, task: Task, named: NamedHomes) -> NodeName | None:
    home = homes.home_of(state, task)
    if home is None and state.used_on:
        home = last_uses.node_of(state, task.replica, state.spec_of(task))
    home = home or _former_home(state, task, named.other_apps) or named.of_waiting_task(task)
    if home is None and task.avoid:
        return bound_paths.node_to_return_to(state, task)
    return home


def _former_home(state: State, task: Task, others: OtherApps) -> NodeName | None:
    """The node where another app has data in a named volume of an older version. A rollback takes
    that home from the replica; its waiting task would then create an empty volume elsewhere."""
    key = task.replica
    is_old = task.revision != state.services[key.owner].revision
    if not is_old or state.rules < homes.OTHER_APPS_RULES:
        return None
    is_named = creates_named_volume(state.spec_of(task))
    return others.node_with_data((key.owner, task.revision), key.number) if is_named else None


def _paths(
    state: State, task: Task, home: NodeName | None, users: Users
) -> tuple[NodeName | None, AwaitedPath | None]:
    """The node with the own folder of a task without a home, or the path for which it waits."""
    if home is not None:
        return None, None
    if task.avoid:
        return None, awaited_path(state, task, users)
    return bound_paths.own_node(state, task.replica, state.spec_of(task)), None


def _units(
    state: State, demands: Demands, named: NamedHomes, tied: list[tuple[Task, PlacementRequest]]
) -> list[PlacementRequest]:
    """The units of pending tasks that must be with others; those that are followed come first, and
    those that a release removes last: the others must not wait for them. A replica that is down
    leads its unit, because the first task is the first to be placed alone. Otherwise one with
    the newest revision does: a rollout replaces the next outdated task only once that one runs.
    Then come those that are led to the data of another app: their sharers do not know that node.
    """
    units = affinity.Units(state, demands, named)

    def order(each: tuple[Task, PlacementRequest]) -> tuple[bool, int, bool, bool, bool, TaskId]:
        task, request = each
        key = task.replica
        return (
            is_outgoing(state, key.owner),
            affinity.depth(state, key),
            not request.is_down,
            not request.is_down and task.revision != state.services[key.owner].revision,
            task.id not in named.led,
            task.id,
        )

    tied.sort(key=order)
    for task, request in tied:
        request.blocked = request.blocked or _why_it_is_surplus(state, task)
        units.add(task, request)
    return units.finish()


def _why_it_is_surplus(state: State, task: Task) -> str:
    """Why a task with a volume is left until it is stopped, in the pass after a rollback. Its ties
    follow the lower number of replicas already, and would lead it to the copy of another one."""
    service = state.services[task.replica.owner].spec
    is_surplus = not service.is_global and task.replica.number > service.replicas
    return "it is scaled away" if is_surplus and state.spec_of(task).local_volumes else ""


def _find_new_services(
    state: State, groups: Iterable[PlacementRequest], copies: Mapping[ReplicaKey, int]
) -> None:
    """Mark groups of services without any placed task, which need no counting. *copies* has the
    number of pending tasks of replicas that may have several."""
    waiting = {key.owner: 0 for key in copies}
    for key, count in copies.items():
        waiting[key.owner] -= count - 1
    for request in groups:
        if not request.current_nodes:
            waiting[request.service] = waiting.get(request.service, 0) + len(request.tasks)
    for request in groups:
        request.alone = waiting.get(request.service) == len(
            state.replicas_of_service[request.service]
        )


def _has_left_room(state: State, key: ReplicaKey) -> bool:
    """Whether the last placed task of the replica was not preempted, and its node is there."""
    last = last_placed(state, key)
    if last is None or last.makes_room_for or last.node not in state.nodes:
        return False
    return state.nodes[last.node].status is NodeStatus.READY


def _may_return_smaller(state: State, task: Task) -> bool:
    """Whether the replica has served with a task that failed, and that needed less than *task*."""
    last = affinity.last_served(state, task.replica)
    if last is None or last.desired is not Desired.RUN or last.revision >= task.revision:
        return False
    return not state.spec_of(task).reservations.fits(state.spec_of(last).reservations)


def _siblings(state: State, task: Task) -> Siblings:
    """The nodes of other wanted tasks of the replica, and whether one of them must end first."""
    placed = [
        (other, other.node)
        for other in state.tasks_in(task.replica)
        if other.node is not None and not other.ended
    ]
    own = tuple(node for other, node in placed if other.wanted)
    if placed and state.spec_of(task).named_volumes:
        _, node = placed[0]
        return own, f"waits until its last task on {node} has ended: its data allows one at a time"
    return own, ""
