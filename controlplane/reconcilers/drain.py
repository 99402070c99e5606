"""Moves tasks off nodes that are drained or no longer suit them; the new task starts first."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final

from controlplane.clock_jumps import ClockJumps
from controlplane.reconcilers.avoided_nodes import nodes_to_avoid
from controlplane.reconcilers.braked import cannot_stop
from controlplane.reconcilers.dependencies import starts_no_tasks
from controlplane.reconcilers.drain_plan import DrainPlan, Move
from controlplane.reconcilers.drain_turns import (
    holds_nobody_up,
    is_late,
    is_long_ago,
    is_overdue,
    must_stop_first,
    turns,
)
from controlplane.reconcilers.fitting import (
    updates_in_place,
    why_it_fits_nowhere,
    why_no_node_takes,
)
from controlplane.reconcilers.replica_tasks import (
    Place,
    is_cut_off,
    is_over,
    needs_no_more,
    next_try_at,
    place_of,
    repeats_work,
    replacements,
    stops_first,
)
from controlplane.reconcilers.silent_nodes import informed_at
from controlplane.reconcilers.surplus_tasks import lasting_parts
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation
from controlplane.state.commands import CreateTasks, StopTasks
from controlplane.state.ended_lenders import ended_lenders
from controlplane.state.kept_databases import with_joined
from controlplane.state.last_tasks import (
    ended_by_itself,
    runs_once,
    without_outlived,
)
from controlplane.state.records import Cause
from controlplane.state.tables import Node, Service, Task
from orb.ids import Millis, ReplicaKey, ServiceKey
from orb.lifecycle import Availability, TaskState


def drain(survey: Survey) -> Iterator[CreateTasks | StopTasks]:
    """Move the replicas of every service off the nodes that they must leave, a few at a time."""
    chosen = [(one, f"drain of {one.wanted[0].node}") for one in _chosen(survey, _plan(survey))]
    movable = (each for each in chosen if not repeats_work(each[0].service))
    avoid = partial(nodes_to_avoid, survey)
    for command in replacements(survey.state, Cause.DRAIN, movable, avoid=avoid):
        yield replace(command, drained=True) if isinstance(command, StopTasks) else command
    for place, reason in chosen:
        if repeats_work(place.service):
            tasks = tuple(task.id for task in place.wanted)
            yield StopTasks(tasks=tasks, reason=reason, drained=True)


def is_awaited(survey: Survey, task: Task) -> bool:
    """Whether a drained node waits for this task: a running job with time left."""
    service, node = survey.state.services.get(task.replica.owner), survey.node_of(task)
    if service is None or node is None or task.state not in _AT_WORK or not task.wanted:
        return False
    if not runs_once(service.spec) or not survey.is_leaving(task):
        return False
    until = jobs_until(node, survey.view.jumps)
    is_due = until is not None and survey.now >= max(until, informed_at(survey))
    return not (is_due and node.availability is Availability.DRAINING)


def leaves_with_its_service(survey: Survey, task: Task) -> bool:
    """Whether the task has joined a container that leaves. A drain keeps none for a job: the other
    sidecars of that container could neither restart nor be updated meanwhile."""
    joined = filter(None, map(survey.state.tasks.get, task.beside))
    return is_cut_off(survey.state, task) or any(
        leaves_with_its_service(survey, one) if one.beside else not is_awaited(survey, one)
        for one in joined
        if not (one.ended or is_bound(survey, one))
    )


def jobs_until(node: Node, jumps: ClockJumps) -> Millis | None:
    """When a drain stops running jobs too. Time that the clock has skipped does not count."""
    if node.jobs_until is None or node.job_timeout_ms is None:
        return node.jobs_until
    began = Millis(node.jobs_until - node.job_timeout_ms)
    return Millis(jumps.shifted(began) + node.job_timeout_ms)


_AT_WORK: Final = frozenset({TaskState.STARTING, TaskState.RUNNING})


def beside_moves(survey: Survey, updates: Iterable[Place]) -> Iterator[Place]:
    """The *updates* without those that have to wait for moves, because they leave their nodes too
    or need more. A replica that then finds no room cannot return to the node that it has left."""
    plan: DrainPlan | None = None
    moved: set[ReplicaKey] = set()
    for place in updates:
        stays = _keeps_its_node(survey, place)
        if stays and not _stops_for_more(survey, place):
            yield place
            continue
        if not stays and _waits_for_its_service(survey, place):
            continue
        if plan is None:
            plan = _plan(survey)
            moved = {each.replica.key for each in _chosen(survey, plan)}
        if stays:
            if plan.add(Move(place, stops_first=False, returns_to=place.wanted[-1].node)):
                yield place
        elif place.replica.key in moved or _joins_plan(survey, place, plan):
            yield place


def after_moves(survey: Survey, updates: Iterable[Place]) -> Iterator[Place]:
    """The *updates* without those that would stop while a move stops another replica of their
    service in this pass. The next pass sees that move."""
    moved: dict[ServiceKey, set[int]] | None = None
    for place in updates:
        if stops_first(survey.state, place):
            if moved is None:
                moved = {}
                for one in _chosen(survey, _plan(survey)):
                    for key in _stopped_by_move(survey, one):
                        moved.setdefault(key.owner, set()).add(key.number)
            if place.number not in moved.get(place.service.key, {place.number}):
                continue
        yield place


def _stopped_by_move(survey: Survey, place: Place) -> Iterator[ReplicaKey]:
    """The replica, and those that share containers with it if it is down while it moves."""
    yield place.replica.key
    if must_stop_first(survey, place):
        yield from (one.replica for task in place.wanted for one in with_joined(survey.state, task))


def together_beside_moves(survey: Survey, group: Sequence[Place]) -> Sequence[Place]:
    """The *group* that has to stop as a whole; empty if one that needs more must wait for moves."""
    staying = [one for one in group if not all(map(survey.is_leaving, one.wanted))]
    growing = [one for one in staying if _stops_for_more(survey, one)]
    return group if len(list(beside_moves(survey, growing))) == len(growing) else ()


def why_it_does_not_grow(survey: Survey, places: Iterable[Place]) -> str:
    """Why the first outdated one of the *places* waits for moves; empty if it does not."""
    outdated = (one for one in places if one.wanted and not one.count(one.service.revision))
    place = next(outdated, None)
    if place is None or not place.service.is_open or not _stops_for_more(survey, place):
        return ""
    if not _keeps_its_node(survey, place) or any(beside_moves(survey, [place])):
        return ""
    name = place.replica.key.name
    return f"{name} needs more, and waits for replicas that stop to leave their node"


def _keeps_its_node(survey: Survey, place: Place) -> bool:
    return not all(map(survey.is_leaving, place.wanted)) or updates_in_place(survey, place)


def _stops_for_more(survey: Survey, place: Place) -> bool:
    """Whether the update stops a task for one that needs more. That one is then down, so the
    scheduler gives it room that is kept for others."""
    state, old = survey.state, place.wanted[-1]
    if old.node is None or not stops_first(state, place):
        return False
    return not needs_no_more(place.service.spec.task, state.spec_of(old))


def _waits_for_its_service(survey: Survey, place: Place) -> bool:
    joins_other = colocation.joins_as_before(survey.state, place.wanted[-1])
    return not joins_other and stops_first(survey.state, place) and _follows_later(survey, place)


def _plan(survey: Survey) -> DrainPlan:
    return DrainPlan(survey, lambda: _under_way(survey))


def _joins_plan(survey: Survey, place: Place, plan: DrainPlan) -> bool:
    """Whether the replica may move beside the others. A sidecar is part of another move."""
    is_sidecar = bool(colocation.leaders_of(survey.state, place.wanted[-1]))
    return is_sidecar or plan.add(Move(place, must_stop_first(survey, place)))


def _chosen(survey: Survey, plan: DrainPlan) -> Iterator[Place]:
    for key, kept in survey.kept.items():
        service = survey.state.services[key]
        if service.spec.is_global or not _may_have_to_move(survey, service):
            continue
        places = [part for place in kept for part in lasting_parts(survey, place)]
        leaving = [p for p in places if any(survey.is_leaving(task) for task in p.wanted)]
        if leaving and not starts_no_tasks(survey, service):
            free = turns(survey, service, places)
            if not free.serving:
                leaving = [place for place in leaving if not free.spares(place)]
            leaving.sort(key=lambda place: place.number not in free.first)
            room = free.serving or free.others
            yield from islice(_to_move(survey, leaving, plan), room)


def _under_way(survey: Survey) -> Iterator[Move]:
    """The replicas that will soon take room: on another node, or again on their own."""
    for place in _with_sidecars(survey):
        tasks = without_outlived(survey.state.tasks_in(place.replica.key))
        placed = [task for task in tasks if task.node]
        if placed and (place.wanted or not is_over(place, survey.now)):
            yield from filter(None, [_move_of(survey, place, placed[-1])])


def _with_sidecars(survey: Survey) -> Iterator[Place]:
    """The unsettled replicas and their sidecars, which look settled until they have to follow."""
    state = survey.state
    kept = {place.replica.key: place for places in survey.kept.values() for place in places}
    yield from kept.values()
    for key in colocation.all_followers(state, list(kept)):
        place = None if key in kept else place_of(state, state.services[key.owner], key)
        if place is not None and survey.keeps(place.service, place.replica):
            yield place


def _move_of(survey: Survey, place: Place, last: Task) -> Move | None:
    """What follows the *last* placed task of the replica; None if nothing does soon."""
    before = replace(place, wanted=(last,), stays_at=_old_revision(survey, place, last))
    follows = _follows_soon(survey, place, last)
    if not (survey.is_leaving(last) or follows):
        returns = _is_expected(survey, place, last) and not any(t.node for t in place.wanted)
        return Move(before, stops_first=False, returns_to=last.node) if returns else None
    if place.service.spec.is_global or is_bound(survey, last):
        return None
    if colocation.leaders_of(survey.state, last):
        return Move(before, stops_first=False) if follows else None
    return Move(before, stops_first=not last.wanted) if _is_expected(survey, place, last) else None


def _old_revision(survey: Survey, place: Place, last: Task) -> int:
    """The revision of the *last* task if the next one has it too, despite a release; else 0."""
    is_updated = last.successor or place.count(place.service.revision)
    stays = not is_updated and last.revision == survey.retained_revision(place.service)
    return last.revision if stays else 0


def _is_expected(survey: Survey, place: Place, last: Task) -> bool:
    """Whether the *last* placed task is about to get a successor."""
    if place.wanted:
        return any(not (task.node or holds_nobody_up(survey, task)) for task in place.wanted)
    return not (last.ended and is_long_ago(survey, last.since))


def _follows_soon(survey: Survey, place: Place, sidecar: Task) -> bool:
    """Whether the container that it joins has a new node, and has just got it or is being followed.
    Until then the sidecar is part of that move."""
    leaders = colocation.firsts(survey.state, sidecar.replica)
    joined = (task for key in leaders for task in _joinable(survey, key))
    arrived = (task for task in joined if task.node != sidecar.node)
    return any(
        not (task.wanted and holds_nobody_up(survey, task)) or _is_expected(survey, place, sidecar)
        for task in arrived
        if not survey.is_leaving(task)
    )


def _joinable(survey: Survey, key: ReplicaKey) -> Sequence[Task]:
    """The wanted tasks of the replica that have a node. Between two tasks the last one, because the
    next one is expected there."""
    placed = [task for task in without_outlived(survey.state.tasks_in(key)) if task.node]
    recent = [task for task in placed[-1:] if not (task.ended and is_long_ago(survey, task.since))]
    return [task for task in placed if task.wanted] or recent


def _may_have_to_move(survey: Survey, service: Service) -> bool:
    """Whether a node is being drained, or the service has constraints."""
    revisions = survey.state.revisions_of_service.get(service.key, ())
    placements = (survey.state.specs[service.key, each].placement for each in revisions)
    return survey.drains or any(each.constraints or each.platform for each in placements)


def is_bound(survey: Survey, task: Task) -> bool:
    """Whether the task must leave its node but cannot, because of its own or a group's data."""
    home = survey.data_home(task.replica)
    return home is not None and home == task.node and survey.is_leaving(task)


def why_it_is_kept(survey: Survey, task: Task) -> str:
    """Why a task that must stop before its successor starts is not moved; empty if it will be, or
    if it only stays with others."""
    service = survey.state.services.get(task.replica.owner)
    whole = None if service is None else place_of(survey.state, service, task.replica)
    if whole is None or not survey.keeps(whole.service, whole.replica) or is_bound(survey, task):
        return ""
    if (lender := _lender_there(survey, task)) is not None:
        return f"it has the volumes of {lender.name}, which has ended there"
    for place in survey.parts(whole):
        if task in place.wanted and must_stop_first(survey, place):
            if _follows_later(survey, place):
                return ""
            return _why_update_is_first(survey, place) or why_no_node_takes(survey, place)
    return ""


def _lender_there(survey: Survey, task: Task) -> ReplicaKey | None:
    """A replica whose volumes the task has and that has ended for good on its node, if any."""
    state = survey.state
    joined = colocation.leaders_of(state, task) if task.beside else ()
    ended = ended_lenders(state, state.spec_of(task), joined)
    return next((key for key, node in ended.items() if node == task.node), None)


def _why_update_is_first(survey: Survey, place: Place) -> str:
    """Why an old task with volumes stays while a new one starts beside it; empty if it need not.
    The scheduler would give its next task no node, so nothing would serve."""
    state, service = survey.state, place.service
    if not place.stays_at or not state.specs[service.key, place.stays_at].named_volumes:
        return ""
    tasks = state.tasks_in(place.replica.key)
    new = [one for one in tasks if one.wanted and one.node and one.revision == service.revision]
    if not new or any(map(survey.is_proven, new)):
        return ""
    return "its new version is not ready, and the old one cannot start again beside that"


def held_up(survey: Survey, key: ServiceKey) -> dict[ReplicaKey, Place]:
    """The replicas that do not move, each with one that takes too long to work."""
    parts = [part for one in survey.kept.get(key, ()) for part in lasting_parts(survey, one)]
    if not parts:
        return {}
    free = turns(survey, parts[0].service, parts)
    late = next((one for one in free.awaited if is_late(survey, one)), None)
    if late is None or free.serving:
        return {}
    staying = (one for one in parts if all(map(survey.is_leaving, one.wanted)))
    serving = (one for one in staying if free.spares(one) and not _follows_later(survey, one))
    return {one.replica.key: late for one in serving if one.replica != late.replica}


def why_successor_fails(survey: Survey, old: Task) -> str:
    """Why the tasks that start beside one that must leave do not replace it; empty if that is too
    early to say."""
    service = survey.state.services.get(old.replica.owner)
    if service is None:
        return ""
    revisions = (old.revision, service.revision)  # not undone ones
    tasks = [one for one in survey.state.tasks_in(old.replica) if one.revision in revisions]
    new = [one for one in tasks if one.id > old.id and one.node and not survey.is_leaving(one)]
    if any(map(survey.is_proven, new)):
        return ""
    if len(failed := [one for one in new if ended_by_itself(one)]) > 1:
        return failed[-1].message or "it has ended"
    for one in new:
        if one.wanted and is_overdue(survey, service, one):
            state = "is not ready" if one.state is TaskState.RUNNING else "is still being started"
            return f"it {state} on {one.node}"
    return ""


def _to_move(survey: Survey, leaving: Sequence[Place], plan: DrainPlan) -> Iterator[Place]:
    """The replicas whose tasks must all leave, can leave, and may be replaced now."""
    for place in leaving:
        has_to_stop_first = must_stop_first(survey, place)
        must_move = all(survey.is_leaving(task) for task in place.wanted)
        can_move = not any(is_bound(survey, t) or is_awaited(survey, t) for t in place.wanted)
        if not (must_move and can_move and survey.now >= next_try_at(place)):
            continue
        if has_to_stop_first and (plan.is_full or _follows_later(survey, place)):
            continue
        if cannot_stop(survey, place) or _why_update_is_first(survey, place):
            continue
        if _lender_there(survey, place.wanted[-1]):
            continue
        if has_to_stop_first and why_it_fits_nowhere(survey, place, place.revision):
            continue
        if _joins_plan(survey, place, plan):
            yield place


def _follows_later(survey: Survey, place: Place) -> bool:
    """Whether the task has joined a container that still runs here. It must not stop before the
    successor of that container runs; `joined_containers` moves it then."""
    leaders = colocation.leaders_of(survey.state, place.wanted[-1])
    beside = (task for leader in leaders for task in survey.state.tasks_in(leader) if task.wanted)
    return any(task.state is TaskState.RUNNING and survey.is_leaving(task) for task in beside)
