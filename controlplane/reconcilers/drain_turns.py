"""Decides how many replicas of a service may begin to move, and which ones the others wait for.

A replica that has moved keeps its turn until it works again, because the others would probably
fail too. So does one whose sidecar does not work.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple

from controlplane.reconcilers.replica_tasks import (
    Place,
    is_over,
    place_of,
    repeats_work,
    starts_within_ms,
    stops_first,
)
from controlplane.reconcilers.silent_nodes import informed_at
from controlplane.reconcilers.surplus_tasks import lasting_parts
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.state import colocation
from controlplane.state.last_tasks import ended_by_itself, has_completed_work, runs_once
from controlplane.state.lost_work import is_awaited, serves_without_port
from controlplane.state.tables import ENDED_TASKS_PER_REPLICA_MAX, Service, State, Task
from orb.ids import Millis, ServiceKey
from orb.lifecycle import Desired, TaskState
from orb.spec import ServiceSpec

MOVES_DIVISOR: Final = 4
"""A quarter of a service's replicas, but at least one, may move at the same time."""
GETS_READY_MS: Final = Millis(60_000)
"""A replica that stops first waits this long for one that is not ready, unless its move is why or
its health check allows a longer start."""
WATCH_MAX_MS: Final = Millis(60_000)
"""A move is watched for `monitor`, but no longer than this: a node may wait for its reboot."""
JUMP_MAX_MS: Final = Millis(24 * 3_600_000)
"""A time that seems longer than this before a new leader or a jump of the clock was really long."""
STARTS_MS: Final = Millis(5 * 60_000)
"""A replica that still stops or gets its image after this time is named as an obstacle."""
WAITS_IN_VAIN_MS: Final = Millis(15_000)
"""A new task that has waited for a node for this long no longer holds up other replicas."""


class Turns(NamedTuple):
    """How many more replicas of a service may begin to move."""

    serving: int
    """Of any kind."""
    others: int
    """Of those with nothing to lose, if *serving* is 0."""
    awaited: Sequence[Place]
    """The replicas and sidecars that have a turn."""
    first: Collection[int]
    """The numbers of those that have just arrived and must leave again. They go before the others,
    which have proven more."""

    def spares(self, place: Place) -> bool:
        """Whether the replica has something to lose by a move."""
        if any(one.replica == place.replica for one in self.awaited):
            return any(task.ready for task in place.wanted)
        return any(task.served_since is not None for task in place.wanted)


def turns(survey: Survey, service: Service, places: Sequence[Place]) -> Turns:
    """The turns of a service with these unsettled *places*."""
    most = max(1, service.spec.replicas // MOVES_DIVISOR)
    moving = [place for place in places if _is_moving(survey, place)]
    taken = {place.number: place for place in moving}
    failing = {one.number: one for one in places if _keeps_failing(survey, one)}
    spare = _spare(survey, service) if failing else most
    if failing and spare > 0:
        moving = [place for place in moving if place.number not in failing]
        taken = {place.number: place for place in moving}
    else:
        taken, spare = taken | failing, most
    taken |= _with_failed_sidecars(survey, service, places)
    unproven = list(_unproven(survey, service))
    taken |= {one.number: one for one in unproven if not _could_leave(survey, one)}
    first = {one.number for one in unproven if _could_leave(survey, one)}
    free = min(most - len(taken), spare)
    return Turns(max(0, free), max(0, most - len(moving)), [*taken.values()], first)


def _could_leave(survey: Survey, place: Place) -> bool:
    """Whether the replica serves only where it may not stay, so watching it there shows nothing."""
    tasks = place.wanted
    return bool(tasks) and all(survey.is_leaving(one) and survey.is_proven(one) for one in tasks)


def _spare(survey: Survey, service: Service) -> int:
    """How many replicas may stop beside those that keep failing. One must serve meanwhile, and a
    database could lose its majority."""
    replicas = () if service.is_stateful else survey.state.replicas_in(service.key)
    tasks = (survey.state.tasks_in(replica.key) for replica in replicas)
    return sum(any(one.wanted and _has_lasted(survey, one) for one in own) for own in tasks) - 1


def _keeps_failing(survey: Survey, place: Place) -> bool:
    """Whether none of the known tasks of a replica that stops first has worked, so that no move is
    the cause."""
    if len(place.ended) < ENDED_TASKS_PER_REPLICA_MAX or not _must_serve(survey, place):
        return False
    return must_stop_first(survey, place) and _last_that_worked(survey, place, PROVE_MS) is None


def _with_failed_sidecars(
    survey: Survey, service: Service, places: Sequence[Place]
) -> dict[int, Place]:
    """The sidecars that have not worked since their move or update, by the numbers of the replicas
    that they follow. Only of those services that further moves would take a serving task from."""
    state = survey.state
    leaving = {one.replica.key: one for one in places if any(map(survey.is_leaving, one.wanted))}
    tasks = (one for key in colocation.all_followers(state, leaving) for one in state.tasks_in(key))
    owners = {one.replica.owner: None for one in tasks if one.wanted and one.served_since}
    is_cut = bool(owners) and any(must_stop_first(survey, one) for one in leaving.values())
    return {
        leader.number: sidecar
        for owner in owners
        for sidecar in (
            *_unproven(survey, state.services[owner], is_cut=is_cut),
            *(_down_for_now(survey, owner) if is_cut else ()),
        )
        for leader in colocation.all_leaders(state, sidecar.replica.key)
        if leader.owner == service.key and leader not in leaving
    }


def _down_for_now(survey: Survey, key: ServiceKey) -> Iterator[Place]:
    """The replicas that Orb has stopped, as for an update, while the next task may get ready."""
    for place in survey.kept.get(key, ()):
        last = _last_that_worked(survey, place, 0)
        is_stopped = last is not None and last.desired is Desired.STOP
        if is_stopped and _must_serve(survey, place) and not is_late(survey, place):
            yield place


def _unproven(survey: Survey, service: Service, *, is_cut: bool = False) -> Iterator[Place]:
    """The replicas that have not worked since they moved. If the service has a lasting task that
    stays, being ready is enough. Otherwise the next moves could take its last ones.

    With *is_cut*, they are sidecars of a service that stops first, so they are down in a move too.
    """
    state = survey.state
    is_safe = _keeps_one(survey, service)
    if is_safe:
        places = survey.kept.get(service.key, ())
    else:
        replicas = state.replicas_in(service.key)
        found = filter(None, (place_of(state, service, one.key) for one in replicas))
        places = [place for place in found if survey.keeps(service, place.replica)]
    for part in (part for place in places for part in lasting_parts(survey, place)):
        if _must_serve(survey, part) and (is_cut or not is_safe or must_stop_first(survey, part)):
            last = _last_that_worked(survey, part, PROVE_MS if is_safe else _watch_ms(service))
            if last is not None and _has_moved(survey, part, last):
                yield part


def _keeps_one(survey: Survey, service: Service) -> bool:
    """Whether one of its tasks stays, and has lasted or is no younger than those that go."""
    tasks: list[Task] = []
    for replica in survey.state.replicas_in(service.key):
        for task in (one for one in survey.state.tasks_in(replica.key) if one.wanted):
            if _has_lasted(survey, task) and not _must_go(survey, task):
                return True
            tasks.append(task)
    going = {one.id: one.created_at for one in tasks if _must_go(survey, one)}
    oldest = min(going.values(), default=0)
    staying = (one for one in tasks if one.id not in going)
    return any(one.created_at <= oldest and survey.is_proven(one) for one in staying)


def unproven_move(survey: Survey, place: Place) -> Task | None:
    """The task that a move has stopped, until a later one has lasted."""
    last = _last_that_worked(survey, place, _watch_ms(place.service))
    return last if last is not None and _has_moved(survey, place, last) else None


def _has_moved(survey: Survey, place: Place, task: Task) -> bool:
    """Whether the task was stopped so that its replica leaves the node."""
    if task.drained or task.desired is Desired.RUN:
        return task.drained
    later = (one for one in (*place.ended, *place.wanted) if one.id > task.id and one.node)
    is_elsewhere = any(one.node != task.node and one.revision == task.revision for one in later)
    return is_elsewhere or _must_go(survey, task)


def _must_go(survey: Survey, task: Task) -> bool:
    """Whether the task must leave its node, or follow a container that must."""
    joined = filter(None, map(survey.state.tasks.get, task.beside))
    return survey.is_leaving(task) or any(_must_go(survey, one) for one in joined)


def _watch_ms(service: Service) -> int:
    return max(PROVE_MS, min(service.spec.update.monitor_ms, WATCH_MAX_MS))


def _has_lasted(survey: Survey, task: Task) -> bool:
    """Whether the task is ready, and has served for as long as a move is watched."""
    monitor_ms = survey.state.services[task.replica.owner].spec.update.monitor_ms
    return survey.is_proven(task) and _ready_ms(survey, task) >= min(monitor_ms, WATCH_MAX_MS)


def _ready_ms(survey: Survey, task: Task) -> int:
    """How long it has now been ready without a break, once the nodes have reported."""
    if task.ready_since is None:
        return 0
    is_known = survey.now >= informed_at(survey)
    return _watched_ms(survey, task.ready_since, survey.now) if is_known else PROVE_MS


def _was_ready_ms(survey: Survey, task: Task) -> int:
    """The longest of its past unbroken times of readiness."""
    if task.was_ready_since is not None:
        return _watched_ms(survey, task.was_ready_since, task.was_ready_since + task.was_ready_ms)
    if task.ready or task.served_since is None:
        return 0
    end = task.since if task.ended else survey.now  # older rules have recorded no breaks
    return _watched_ms(survey, task.served_since, end)


def _watched_ms(survey: Survey, began: int, end: int) -> int:
    """The length of a period. It begins anew if the leader has changed or its clock has jumped
    within it: its two times are then not of one clock, and nobody may have watched."""
    anew = survey.view.watching_since
    return end - (anew if anew - JUMP_MAX_MS < began < anew <= end else began)


def flaps(task: Task) -> bool:
    """Whether the task has become ready more than once."""
    if task.served_since is None or task.unready_since is None:
        return False
    return task.ready or task.was_ready_ms < task.unready_since - task.served_since


def _last_that_worked(survey: Survey, place: Place, enough_ms: int) -> Task | None:
    """The newest task that is ready for *enough_ms*, once was for a while, or served until Orb gave
    it up."""

    def has_worked(task: Task) -> bool:
        if task.served_since is None:
            return False
        if not (task.wanted or ended_by_itself(task)):
            return True
        return _ready_ms(survey, task) >= enough_ms or _was_ready_ms(survey, task) >= WATCH_MAX_MS

    worked = filter(has_worked, (*place.ended, *place.stopping, *place.wanted))
    return max(worked, key=lambda task: (task.wanted, task.id), default=None)


def _must_serve(survey: Survey, place: Place) -> bool:
    """Whether the replica is no work that ends."""
    spec = place.service.spec
    is_done = place.last is not None and has_completed_work(spec, place.last)
    return _is_server(spec) or not (is_done or is_work(survey.state, place.service))


def is_work(state: State, service: Service) -> bool:
    """Whether its tasks end by themselves, and nothing shows that they take requests."""
    if not runs_once(service.spec) or _is_server(service.spec):
        return False
    return not serves_without_port(state, service) or is_awaited(state, service)


def _is_server(spec: ServiceSpec) -> bool:
    """Whether the service takes requests, whatever its restart policy."""
    return not spec.is_job and bool(spec.task.ports or spec.ingress)


def must_stop_first(survey: Survey, place: Place) -> bool:
    """Whether the replica is down while it moves."""
    return stops_first(survey.state, place) or repeats_work(place.service)


def is_late(survey: Survey, place: Place) -> bool:
    """Whether the replica has had its turn for a while, or is down for good."""
    if not place.wanted and is_over(place, survey.now):
        return True
    tasks = (*place.ended, *place.stopping, *place.wanted)
    if not tasks or any(task.ready and survey.is_leaving(task) for task in place.wanted):
        return any(is_overdue(survey, place.service, task) for task in place.wanted[1:])
    last = _last_that_worked(survey, place, _watch_ms(place.service)) or tasks[0]
    is_starting = any(task.node and task.state is not TaskState.RUNNING for task in place.wanted)
    allowed_ms = STARTS_MS if is_starting or place.stopping else GETS_READY_MS
    return _watched_ms(survey, last.since, survey.now) > allowed_ms


def is_overdue(survey: Survey, service: Service, new: Task) -> bool:
    """Whether a new task has had the time for its image, or for the start that its health check
    allows."""
    if new.state is not TaskState.RUNNING:
        return survey.waited_ms(new.since) > STARTS_MS
    return survey.waited_ms(new.since) > max(GETS_READY_MS, starts_within_ms(service))


def holds_nobody_up(survey: Survey, task: Task) -> bool:
    """Whether a task has waited for a node for so long that others must not wait for it, or has
    served for so long that the old one must be staying for another reason."""
    if task.state is TaskState.NEW:
        return is_long_ago(survey, task.since)
    return task.ready and is_long_ago(survey, task.ready_since or survey.now)


def is_long_ago(survey: Survey, at: Millis) -> bool:
    """Only the time under this leader counts: without one, no move could go on."""
    return survey.now - max(at, survey.view.leading_since) > WAITS_IN_VAIN_MS


def _is_moving(survey: Survey, place: Place) -> bool:
    """Whether its new task is starting, next to the old one or after its end."""
    arriving = [task for task in place.wanted if not survey.is_leaving(task)]
    is_leaving = len(arriving) < len(place.wanted)
    if is_leaving or not stops_first(survey.state, place):
        return is_leaving and any(not holds_nobody_up(survey, task) for task in arriving)
    has_arrived = any(_serves_or_is_late(survey, task) for task in place.wanted)
    return not has_arrived and not is_over(place, survey.now)


def _serves_or_is_late(survey: Survey, task: Task) -> bool:
    """Whether the next replica may stop: this task is ready, or will perhaps never be."""
    if task.state is not TaskState.RUNNING:
        return False
    return task.ready or is_overdue(survey, survey.state.services[task.replica.owner], task)
