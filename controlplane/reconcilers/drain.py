"""Moves tasks off nodes that are drained or no longer suit them; the new task starts first."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final

from controlplane.reconcilers.avoided_nodes import nodes_to_avoid
from controlplane.reconcilers.braked import cannot_stop
from controlplane.reconcilers.dependencies import starts_no_tasks
from controlplane.reconcilers.drain_plan import DrainPlan, Move
from controlplane.reconcilers.fitting import (
    updates_in_place,
    why_it_fits_nowhere,
    why_no_node_takes,
)
from controlplane.reconcilers.replica_tasks import (
    Place,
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
from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.state import colocation
from controlplane.state.commands import CreateTasks, StopTasks
from controlplane.state.last_tasks import (
    ended_by_itself,
    has_completed_work,
    runs_once,
    without_outlived,
)
from controlplane.state.records import Cause
from controlplane.state.tables import ENDED_TASKS_PER_REPLICA_MAX, Service, Task
from orb.ids import Millis, ReplicaKey, ServiceKey
from orb.lifecycle import Availability, TaskState

MOVES_DIVISOR: Final = 4
"""A quarter of a service's replicas, but at least one, may move at the same time."""
GETS_READY_MS: Final = Millis(60_000)
"""A replica that stops first waits this long for one that is not ready, unless its move is why."""
WAITS_IN_VAIN_MS: Final = Millis(15_000)
"""A new task that has waited for a node for this long no longer holds up other replicas."""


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
    until = node.jobs_until
    is_late = until is not None and survey.now >= max(until, informed_at(survey))
    return not (is_late and node.availability is Availability.DRAINING)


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
    return is_sidecar or plan.add(Move(place, _must_stop_first(survey, place)))


def _chosen(survey: Survey, plan: DrainPlan) -> Iterator[Place]:
    for key, kept in survey.kept.items():
        service = survey.state.services[key]
        if service.spec.is_global or not _may_have_to_move(survey, service):
            continue
        places = [part for place in kept for part in lasting_parts(survey, place)]
        leaving = [p for p in places if any(survey.is_leaving(task) for task in p.wanted)]
        if leaving and not starts_no_tasks(survey, service):
            down = [place for place in places if _is_down_after_move(survey, place)]
            room = _room(survey, places, service, down)
            if down and not room:
                leaving = [place for place in leaving if not _has_served(place)]
                room = _room(survey, places, service)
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
        return any(not (task.node or _holds_nobody_up(survey, task)) for task in place.wanted)
    return not (last.ended and _is_long_ago(survey, last.since))


def _follows_soon(survey: Survey, place: Place, sidecar: Task) -> bool:
    """Whether the container that it joins has a new node, and has just got it or is being followed.
    Until then the sidecar is part of that move."""
    leaders = colocation.firsts(survey.state, sidecar.replica)
    joined = (task for key in leaders for task in _joinable(survey, key))
    arrived = (task for task in joined if task.node != sidecar.node)
    return any(
        not (task.wanted and _holds_nobody_up(survey, task)) or _is_expected(survey, place, sidecar)
        for task in arrived
        if not survey.is_leaving(task)
    )


def _joinable(survey: Survey, key: ReplicaKey) -> Sequence[Task]:
    """The wanted tasks of the replica that have a node. Between two tasks the last one, because the
    next one is expected there."""
    placed = [task for task in without_outlived(survey.state.tasks_in(key)) if task.node]
    recent = [task for task in placed[-1:] if not (task.ended and _is_long_ago(survey, task.since))]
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
    for place in survey.parts(whole):
        if task in place.wanted and _must_stop_first(survey, place):
            return "" if _follows_later(survey, place) else why_no_node_takes(survey, place)
    return ""


def held_up(survey: Survey, key: ServiceKey) -> dict[ReplicaKey, ReplicaKey]:
    """The replicas that do not stop for a move, each with one that takes too long to serve."""
    parts = [part for one in survey.kept.get(key, ()) for part in lasting_parts(survey, one)]
    late = [one for one in parts if _is_down_after_move(survey, one) and _is_late(survey, one)]
    if not late or len(late) < _moves_max(late[0].service):
        return {}
    serving = (one for one in parts if _has_served(one) and not _follows_later(survey, one))
    return {one.replica.key: late[0].replica.key for one in serving}


def _is_late(survey: Survey, place: Place) -> bool:
    """Whether the replica has been down for a while or for good, and not just for its image."""
    if not place.wanted and is_over(place, survey.now):
        return True
    since = (_last_that_worked(survey, place) or place.ended[0]).since
    is_starting = any(task.node and task.state is not TaskState.RUNNING for task in place.wanted)
    return survey.now - since > GETS_READY_MS and not (is_starting or place.stopping)


def _must_stop_first(survey: Survey, place: Place) -> bool:
    return stops_first(survey.state, place) or repeats_work(place.service)


def _to_move(survey: Survey, leaving: Sequence[Place], plan: DrainPlan) -> Iterator[Place]:
    """The replicas whose tasks must all leave, can leave, and may be replaced now."""
    for place in leaving:
        has_to_stop_first = _must_stop_first(survey, place)
        must_move = all(survey.is_leaving(task) for task in place.wanted)
        can_move = not any(is_bound(survey, t) or is_awaited(survey, t) for t in place.wanted)
        if not (must_move and can_move and survey.now >= next_try_at(place)):
            continue
        if has_to_stop_first and (plan.is_full or _follows_later(survey, place)):
            continue
        if cannot_stop(survey, place):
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


def _room(
    survey: Survey, places: Sequence[Place], service: Service, down: Sequence[Place] = ()
) -> int:
    """How many more replicas of the service may start to move, if those that are *down* count."""
    waiting = {place.number for place in down}
    moving = sum(place.number in waiting or _is_moving(survey, place) for place in places)
    return max(0, _moves_max(service) - moving)


def _moves_max(service: Service) -> int:
    return max(1, service.spec.replicas // MOVES_DIVISOR)


def _has_served(place: Place) -> bool:
    return any(task.served_since is not None for task in place.wanted)


def _is_down_after_move(survey: Survey, place: Place) -> bool:
    """Whether the replica has stopped for a move, and no task has worked since. It keeps its turn,
    because the others would probably fail too. After many failures its move is forgotten."""
    spec = place.service.spec
    if not _must_stop_first(survey, place):
        return False
    if spec.is_job or not (spec.task.ports or spec.ingress):
        is_done = place.last is not None and has_completed_work(spec, place.last)
        if is_done or runs_once(spec):
            return False
    last = _last_that_worked(survey, place)
    return len(place.ended) >= ENDED_TASKS_PER_REPLICA_MAX if last is None else last.drained


def _last_that_worked(survey: Survey, place: Place) -> Task | None:
    """The newest task that serves, has served for a while, or served until Orb gave it up."""

    def has_worked(task: Task) -> bool:
        if task.served_since is None:
            return False
        served_ms = (task.since if task.ended else survey.now) - task.served_since
        is_given_up = not (task.wanted or ended_by_itself(task))
        return is_given_up or served_ms >= (PROVE_MS if task.ready else GETS_READY_MS)

    worked = filter(has_worked, (*place.ended, *place.stopping, *place.wanted))
    return max(worked, key=lambda task: (task.wanted, task.id), default=None)


def _holds_nobody_up(survey: Survey, task: Task) -> bool:
    """Whether a task has waited for a node for so long that others must not wait for it, or has
    served for so long that the old one must be staying for another reason."""
    if task.state is TaskState.NEW:
        return _is_long_ago(survey, task.since)
    return task.ready and _is_long_ago(survey, task.ready_since or survey.now)


def _is_long_ago(survey: Survey, at: Millis) -> bool:
    """Only the time under this leader counts: without one, no move could go on."""
    return survey.now - max(at, survey.view.leading_since) > WAITS_IN_VAIN_MS


def _is_moving(survey: Survey, place: Place) -> bool:
    """Whether its new task is starting, next to the old one or after its end."""
    arriving = [task for task in place.wanted if not survey.is_leaving(task)]
    is_leaving = len(arriving) < len(place.wanted)
    if is_leaving or not stops_first(survey.state, place):
        return is_leaving and any(not _holds_nobody_up(survey, task) for task in arriving)
    has_arrived = any(_serves_or_is_late(survey, task) for task in place.wanted)
    return not has_arrived and not is_over(place, survey.now)


def _serves_or_is_late(survey: Survey, task: Task) -> bool:
    """Whether the next replica may stop: this task is ready, or will perhaps never be."""
    if task.state is not TaskState.RUNNING:
        return False
    return task.ready or survey.now - task.since > GETS_READY_MS
