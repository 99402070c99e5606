"""Replaces and moves tasks together with the containers that they have joined."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from itertools import chain
from typing import Final

from controlplane.reconcilers.braked import cannot_stop
from controlplane.reconcilers.dependencies import starts_no_tasks
from controlplane.reconcilers.fitting import takes_all, why_it_fits_nowhere
from controlplane.reconcilers.replica_tasks import (
    Place,
    creation,
    has_failed,
    is_cut_off,
    next_try_at,
    place_of,
    replacements,
    stops_first,
)
from controlplane.reconcilers.replicas import FINDS_ROOM_MS
from controlplane.reconcilers.reversed_joins import closes_circle
from controlplane.reconcilers.scaled_leaders import may_switch, should_switch
from controlplane.reconcilers.split_data import cannot_follow
from controlplane.reconcilers.stranded_sidecars import moves_to_sidecars
from controlplane.reconcilers.surplus_tasks import follows, may_replace, surplus_tasks
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.unready_leaders import must_stop, serving_without, waiting_for
from controlplane.scheduler.affinity import tasks_joining
from controlplane.scheduler.data_nodes import folder_of_sidecars
from controlplane.state import bound_paths, colocation
from controlplane.state.commands import CreateTasks, StopTasks
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.records import Cause
from controlplane.state.tables import Node, Replica, Service, State, Task
from orb.colocation import joined_by
from orb.data_folders import runs_database
from orb.ids import Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired, TaskState

REGROUP_AFTER_MS: Final = Millis(15_000)
"""How long a task may find no room on its required node, before all tasks that must be together are
moved to a node with enough room."""
ARRIVE_MS: Final = Millis(30_000)
"""How long an update waits for a stopped replica to be ready before it stops the next one."""


def joiners(survey: Survey) -> Iterator[CreateTasks | StopTasks]:
    """Replace tasks that have joined a container that stops or has ended."""
    room: dict[ServiceKey, int] = {}
    for place, leaders in _places(survey, room):
        dead = [task for task in place.wanted if is_cut_off(survey.state, task)]
        if dead:
            ended = ", ".join(each.name for each in leaders)
            yield StopTasks(tasks=tuple(task.id for task in dead), reason=f"{ended} has ended")
        living = [task for task in place.wanted if task not in dead]
        if (stop := _making_room(survey, place, leaders[0], living)) is not None:
            yield stop
            continue
        found = _as_it_is(survey, place)
        waiting = _not_joined_yet(survey, found, living)
        if not waiting and (not living or _follows_already(survey, found, living)):
            continue
        if starts_no_tasks(survey, place.service):  # it gives up its data: what it joins may go
            reason = f"makes way for {', '.join(each.name for each in leaders)}"
            yield StopTasks(tasks=tuple(task.id for task in living), reason=reason)
            continue
        successors = [_successor(survey, leader) for leader in leaders]
        beside = waiting or tuple(task.id for task in successors if task is not None)
        is_bound = any(cannot_follow(survey.state, task, beside) for task in living)
        is_bound = is_bound or closes_circle(survey.state, place, beside)
        must_wait = survey.now < next_try_at(found) or cannot_stop(survey, found)
        if len(beside) < len(leaders) or is_bound or must_wait:
            continue
        stops = must_stop(survey, found)
        if not stops or _takes_its_turn(survey, place.service, room):
            yield _replaced(found, leaders, beside, stops=stops)
    yield from _regroup(survey)
    yield from _moves(survey, room)


def _moves(survey: Survey, room: dict[ServiceKey, int]) -> Iterator[CreateTasks | StopTasks]:
    """Move services to the data of their sidecars; those that stop first take turns."""
    for place, reason in moves_to_sidecars(survey):
        if not stops_first(survey.state, place) or _takes_its_turn(survey, place.service, room):
            yield from replacements(survey.state, Cause.FOLLOW, [(place, reason)])


def _places(
    survey: Survey, room: Mapping[ServiceKey, int]
) -> Iterator[tuple[Place, Sequence[ReplicaKey]]]:
    """The replicas whose tasks join others, with these others; skips those that need no change.
    *room* is that of `_takes_its_turn`, and shrinks while the caller goes through them."""
    state = survey.state
    movable = cache(lambda key: may_switch(state, state.services[key]))
    for service, replica in chain(_following(state), _following_as_before(survey)):
        resting = _task_at_rest(state, replica.key)
        if resting is not None:
            has_no_turn = room.get(service.key, 1) <= 0 and service.stops_first
            may_move = movable(service.key) and not has_no_turn
            if not may_move or not colocation.joins_other_replica(state, resting):
                continue
        if not survey.keeps(service, replica):
            continue
        found = place_of(state, service, replica.key)
        found = found and _joining_part(state, found)
        leaders = colocation.leaders_of(state, found.wanted[-1]) if found and found.wanted else ()
        if found is None or not leaders:
            continue
        if resting is None or should_switch(survey, _as_it_is(survey, found), resting):
            yield found, leaders


def _joining_part(state: State, place: Place) -> Place:
    """The replica; if its newest task joins nothing, only older ones whose container has ended."""
    if not place.wanted or colocation.leaders_of(state, place.wanted[-1]):
        return place
    return replace(place, wanted=tuple(task for task in place.wanted if is_cut_off(state, task)))


def _following(state: State) -> Iterator[tuple[Service, Replica]]:
    """The replicas of services that join others."""
    for app, ties in state.ties.items():
        for name in ties.follows:
            service = state.services[ServiceKey(*app, name)]
            yield from ((service, replica) for replica in state.replicas_in(service.key))


def _following_as_before(survey: Survey) -> Iterator[tuple[Service, Replica]]:
    """The replicas that joined others in an older revision, but not in the newest."""
    for key, places in survey.unsettled.items():
        ties = survey.state.ties.get(key.owner)
        if ties is None or key.service not in ties.follows:
            for place in places:
                if any(task.beside for task in place.wanted):
                    yield place.service, place.replica


def _task_at_rest(state: State, key: ReplicaKey) -> Task | None:
    """Its only task, if that has joined the only tasks of their replicas (the usual case)."""
    task = _only_wanted(state, key)
    if task is None or not task.beside:
        return None
    joined = (state.tasks.get(each) for each in task.beside)
    rests = all(each is not None and _only_wanted(state, each.replica) is each for each in joined)
    return task if rests else None


def _only_wanted(state: State, key: ReplicaKey) -> Task | None:
    wanted = [task for task in state.tasks_in(key) if task.wanted]
    return wanted[0] if len(wanted) == 1 else None


def _making_room(
    survey: Survey, place: Place, leader: ReplicaKey, living: Sequence[Task]
) -> StopTasks | None:
    """Stops the old tasks if the new one has waited for room beside *leader* for a while, or is
    about to be removed and has failed there."""
    reason = f"no room beside {leader.name}, and the release removes it"
    old = _without_room(survey, place, living)
    if not old:
        reason = f"fails beside the new {leader.name}, and the release removes it"
        old = _unable_to_follow(survey, place, living)
    if not old:
        reason = f"its successor beside {leader.name} has no room"
        old = _in_the_way(survey, place, living)
    return StopTasks(tasks=tuple(task.id for task in old), reason=reason) if old else None


def _without_room(survey: Survey, place: Place, living: Sequence[Task]) -> Sequence[Task]:
    """The old tasks of a service that the release removes, if its new task finds no node: the
    release must not wait for it."""
    if not is_outgoing(survey.state, place.service.key):
        return ()
    new = [task for task in living if task.state is TaskState.NEW]
    is_late = any(survey.now - task.since > FINDS_ROOM_MS for task in new)
    return [task for task in living if task not in new] if is_late else ()


def _unable_to_follow(survey: Survey, place: Place, living: Sequence[Task]) -> Sequence[Task]:
    """The old tasks of a service that the release removes, if its new task has failed or does not
    become ready. They would keep the containers that they have joined from stopping."""
    if not is_outgoing(survey.state, place.service.key):
        return ()
    unable = [t for t in living if not t.ready and survey.waited_ms(t.since) > ARRIVE_MS]
    if place.last is not None and has_failed(place, place.last):
        unable.append(place.last)
    if not any(task.beside and follows(survey, task) for task in unable):
        return ()
    return [task for task in living if task.beside and not follows(survey, task)]


def _in_the_way(survey: Survey, place: Place, living: Sequence[Task]) -> Sequence[Task]:
    """The old tasks, if only they leave no room for the one that follows the joined containers."""
    new = [task for task in living if task.state is TaskState.NEW]
    old = [task for task in living if task not in new]
    is_late = any(survey.now - task.since > FINDS_ROOM_MS for task in new)
    if not is_late or any(follows(survey, task) for task in old):
        return ()
    nodes = {task.node: None for task in old if task.node in survey.state.nodes}
    if not all(_is_full(survey.state, new[-1], node) for node in nodes):
        return ()
    return () if why_it_fits_nowhere(survey, place, new[-1].revision) else old


def _follows_already(survey: Survey, place: Place, living: Sequence[Task]) -> bool:
    """Whether a task is beside the containers that stay. An old one does not count once a new one
    replaces it: that would keep the containers that it has joined from stopping."""
    service = place.service
    new = [task for task in living if task.revision == service.revision]
    keeps_old = survey.has_both(service) or survey.is_held(service)
    is_replaced = not keeps_old and any(may_replace(survey, task) for task in new)
    return any(_needs_no_change(survey, place, task) for task in (new if is_replaced else living))


def _needs_no_change(survey: Survey, place: Place, task: Task) -> bool:
    has_joined = bool(task.beside) or not joined_by(survey.state.spec_of(task).container)
    if task.state is TaskState.NEW:
        return True
    return has_joined and follows(survey, task) and not should_switch(survey, place, task)


def _not_joined_yet(survey: Survey, place: Place, living: Sequence[Task]) -> tuple[TaskId, ...]:
    """The tasks that may need one of this replica to become ready or to serve, and have none."""
    if not living or any(task.state is TaskState.NEW for task in living):
        return ()
    if any(colocation.joins_as_before(survey.state, task) for task in living):
        return ()
    waiting = waiting_for(survey, place)
    if waiting and all(task.beside != waiting for task in living):
        return waiting
    return serving_without(survey, place)


def _successor(survey: Survey, leader: ReplicaKey) -> Task | None:
    """The running task of a leader that will stay, on a node where others may join it."""
    service = survey.state.services.get(leader.owner)
    found = None if service is None else place_of(survey.state, service, leader)
    if found is None:
        return None
    going = {task.id: None for task, _ in surplus_tasks(survey, found)}
    running = [task for task in found.wanted if task.state is TaskState.RUNNING]
    stays = [task for task in running if task.id not in going and not survey.is_leaving(task)]
    return stays[0] if stays else None


def _takes_its_turn(survey: Survey, service: Service, room: dict[ServiceKey, int]) -> bool:
    """Whether one more replica may stop: as many at a time as in an update, so that the others keep
    serving. *room* has the remaining number for this pass."""
    if service.key not in room:
        replicas = survey.state.replicas_in(service.key)
        most = service.spec.update.parallelism or len(replicas)
        room[service.key] = most - sum(_is_restarting(survey, each) for each in replicas)
    room[service.key] -= 1
    return room[service.key] >= 0


def _is_restarting(survey: Survey, replica: Replica) -> bool:
    """Whether the replica was stopped recently and should soon be ready again."""
    tasks = survey.state.tasks_in(replica.key)
    if replica.failures or not tasks or any(survey.is_proven(t) for t in tasks if t.wanted):
        return False
    if any(not task.wanted and not task.ended for task in tasks):
        return True
    return survey.waited_ms(max(task.since for task in tasks)) < ARRIVE_MS


def _as_it_is(survey: Survey, place: Place) -> Place:
    """The place; its next task keeps the current revision while a newer one is not proven."""
    stays = survey.retained_revision(place.service)
    is_new = stays is None or place.count(place.service.revision) > 0
    return place if is_new else replace(place, stays_at=stays or 0)


def _replaced(
    place: Place, leaders: Sequence[ReplicaKey], beside: tuple[TaskId, ...], *, stops: bool
) -> CreateTasks | StopTasks:
    """A new task that joins the successors of the containers that the old one joined."""
    reason = f"follows {', '.join(each.name for each in leaders)}"
    if stops:
        return StopTasks(tasks=tuple(task.id for task in place.wanted), reason=reason)
    return creation(place, Cause.FOLLOW, reason, beside=beside)


# --- room for the whole -------------------------------------------------------------------------
def _regroup(survey: Survey) -> Iterator[StopTasks]:
    """Stop tasks that others must join, if these find no room and another node has room for all.

    This is a last resort: room for all is reserved from the start, so it only happens if a release
    reserves more, or a machine has less.
    """
    stops: dict[str, dict[TaskId, None]] = {}
    for task_id in survey.state.unplaced:
        task = survey.state.tasks[task_id]
        if not survey.state.ties or is_outgoing(survey.state, task.replica.owner):
            continue
        if task.wanted and survey.now - task.since > REGROUP_AFTER_MS:
            for leader in _leaders_in_the_way(survey, task):
                stops.setdefault(f"moves with {task.replica.name}", {})[leader.id] = None
    for reason, tasks in stops.items():
        yield StopTasks(tasks=tuple(tasks), reason=reason)


def _leaders_in_the_way(survey: Survey, task: Task) -> list[Task]:
    """The tasks that this one must join, if all of them would fit on another node."""
    state, key = survey.state, task.replica
    first = colocation.firsts(state, key)
    if not first or survey.data_home(key) is not None:
        return []
    there = [each for lead in first for each in state.tasks_in(lead) if each.wanted]
    if any(map(survey.is_leaving, there)):
        return []  # `drain` moves them, and knows which room only looks free
    nodes = {each.node: None for each in there if each.node is not None}
    settled = all(survey.now - each.created_at > REGROUP_AFTER_MS for each in there)
    if len(nodes) != 1 or not settled or not all(_is_full(state, task, name) for name in nodes):
        return []
    if any(_stays_with_folder(state, each) for each in there):
        return []
    members = (key, *colocation.group(state, key))
    return there if any(takes_all(survey, members, node) for node in _others(state, nodes)) else []


def _stays_with_folder(state: State, task: Task) -> bool:
    """Whether its successor would return to its bound folder, or leave that of a database which
    joins it."""
    key = task.replica
    if bound_paths.own_node(state, key, state.services[key.owner].spec.task) == task.node:
        return True
    sidecars = (state.tasks[one] for one in tasks_joining(state, [task.id]))
    has_database = any(runs_database(state.spec_of(one)) for one in sidecars)
    return has_database and folder_of_sidecars(state, key) == task.node


def _is_full(state: State, task: Task, name: NodeName) -> bool:
    """Whether only lack of room keeps the task off the node, and no task there is stopping."""
    node, needed = state.nodes[name], state.spec_of(task).reservations
    if needed.fits(node.facts.capacity - state.reserved[name]):
        return False
    leaders = colocation.leaders(state, task.replica)
    is_led = all(any(t.wanted and t.node == name for t in state.tasks_in(k)) for k in leaders)
    return is_led and all(each.desired is Desired.RUN for each in state.tasks_at(name))


def _others(state: State, nodes: Mapping[NodeName, None]) -> Iterator[Node]:
    return (n for n in state.nodes.values() if n.schedulable and n.name not in nodes)
