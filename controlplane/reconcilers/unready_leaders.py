"""Finds tasks that may become ready only when others have joined their containers.

Those that join a container usually move when its successor is ready. But a sidecar may serve the
port of that container, or answer its health check: then each would wait for the other. And
during steps both containers get requests, so each needs its own.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.failing import has_failed_with_newest
from controlplane.reconcilers.moving_sidecars import is_in_removed
from controlplane.reconcilers.replica_tasks import (
    Place,
    has_failed,
    is_over,
    place_of,
    repeats_work,
    stops_first,
)
from controlplane.reconcilers.surplus_tasks import (
    Rank,
    keeps_both,
    may_replace,
    rank_of,
    surplus_tasks,
)
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation
from controlplane.state.commands import CreateTasks, StopTasks
from controlplane.state.former_revisions import is_outgoing, last_done
from controlplane.state.last_tasks import ended_by_itself
from controlplane.state.tables import Service, Task
from orb.colocation import VOLUMES_FROM, joined_by
from orb.ids import Millis, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Condition, FailureAction, Healthcheck

COPY_AFTER_MS: Final = Millis(2_000)
"""How long a task may try to become ready alone, before copies of those that join it start."""
MOVE_AFTER_MS: Final = Millis(30_000)
"""The same for those that must stop first, if no health check is declared: the old task loses
them."""


def must_stop(survey: Survey, place: Place) -> bool:
    """Whether the replica cannot run beside two containers at once."""
    return stops_first(survey.state, place) or repeats_work(place.service)


def waiting_for(survey: Survey, place: Place, *, at_once: bool = False) -> tuple[TaskId, ...]:
    """The tasks that the replica should join although they are not ready; empty if none. With
    *at_once*, they need not have tried alone."""
    leaders = colocation.leaders(survey.state, place.replica.key)
    found = {key: task for key in leaders if (task := _waiting(survey, key)) is not None}
    due = [
        task
        for task in found.values()
        if _may_need(survey, place, task) and (at_once or _has_tried(survey, place, task))
    ]
    if not due:
        return ()
    chosen = (found.get(key) or _on_its_node(survey, key, due[0]) for key in leaders)
    beside = tuple(task.id for task in chosen if task is not None and task.node == due[0].node)
    return beside if len(beside) == len(leaders) else ()


def waits_for_renamed(survey: Survey, place: Place) -> bool:
    """Whether a sidecar that stops first must stay with a removed service, because the one that it
    joins next cannot take the requests yet."""
    if not place.service.stops_first or not any(is_in_removed(survey, t) for t in place.wanted):
        return False
    names = joined_by(place.service.spec.task.container)
    keys = (ServiceKey(*place.service.key.owner, name) for name in names)
    return any(
        survey.untried.get(key) or any(_is_starting(survey, p) for p in survey.kept.get(key, ()))
        for key in keys
    )


def _is_starting(survey: Survey, place: Place) -> bool:
    """Whether the replica may still become ready without its sidecars."""
    service = place.service
    if _is_given_up(survey, place):
        return False
    if not place.wanted:
        return survey.may_start(service, place.replica) and not is_over(place, survey.now)
    unchecked = (t for t in place.wanted if _declared_check(survey, t) is None)
    running = (task for task in unchecked if task.state is TaskState.RUNNING)
    has_tried = any(survey.waited_ms(t.since) >= _patience_ms(survey, service, t) for t in running)
    return not has_tried and not any(may_replace(survey, task) for task in place.wanted)


def _is_given_up(survey: Survey, place: Place) -> bool:
    """Whether the replica has failed, and its release may go on without it."""
    update, release = place.service.spec.update, survey.release_of(place.service)
    may_fail = update.max_failure_ratio or update.failure_action is FailureAction.CONTINUE
    return bool(may_fail and release and has_failed_with_newest(survey, release, place))


def waits_for_retry(survey: Survey, place: Place) -> bool:
    """Whether the update of a sidecar waits for the next attempt of a new version that it joins.
    It would start in the old container, and replace the task that serves there."""
    state, key = survey.state, place.replica.key
    inside = (_joins_more_than_mounts(survey, place, one) for one in colocation.leaders(state, key))
    if not any(inside) or stops_first(state, place):
        return False
    leaders = (_place(survey, one) for one in colocation.all_leaders(state, key))
    return any(_tries_again(survey, one) for one in leaders if one is not None)


def _tries_again(survey: Survey, place: Place) -> bool:
    """Whether its new version has failed, or was stopped with one that it had joined, and may be
    tried again, while only an old one runs."""
    service, last = place.service, place.last
    if last is None or last.revision != service.revision:
        return False
    if ended_by_itself(last) and not has_failed(place, last):
        return False  # it has completed
    running = {task.revision for task in place.wanted if task.state is TaskState.RUNNING}
    if not running or service.revision in running or _is_given_up(survey, place):
        return False
    goes_on = survey.status_for(service) in {ReleaseStatus.ROLLING, ReleaseStatus.PAUSED}
    return goes_on and survey.retained_revision(service) is not None


def serving_without(survey: Survey, place: Place) -> tuple[TaskId, ...]:
    """A task that has served and stays beside another of its replica, and that no task of *place*
    has joined; empty if none, or if *place* cannot run twice."""
    leaders = colocation.leaders(survey.state, place.replica.key)
    found = _place(survey, leaders[0]) if len(leaders) == 1 else None
    if found is None or len(found.wanted) < 2:
        return ()
    joined = {each for task in place.wanted for each in task.beside}
    if any(t.ready and t.id in joined for t in found.wanted) and not _keeps_both(survey, found):
        return ()  # one of them will stop soon
    if must_stop(survey, place) or not _joins_more_than_mounts(survey, place, found.replica.key):
        return ()
    alone = [t for t in _staying(survey, found) if t.served_since and t.id not in joined]
    if not place.count(place.service.revision):  # its update may be about to start there
        alone = [task for task in alone if not task.ready or may_replace(survey, task)]
    return tuple(task.id for task in alone if not survey.is_leaving(task))[-1:]


def _keeps_both(survey: Survey, place: Place) -> bool:
    """Whether old and new tasks stay next to each other, in the replica or one that it follows."""
    above = (_place(survey, key) for key in colocation.all_leaders(survey.state, place.replica.key))
    return any(keeps_both(survey, one) for one in (place, *above) if one)


def directed(
    survey: Survey, commands: Iterable[CreateTasks | StopTasks]
) -> Iterator[CreateTasks | StopTasks]:
    """The commands, whose new tasks join those that wait for them instead of the ready ones. A
    replica that can run twice first returns to the container that serves."""
    for command in commands:
        if isinstance(command, StopTasks) or command.service.owner not in survey.state.ties:
            yield command
            continue
        numbers: dict[tuple[TaskId, ...], list[int]] = {}
        for number in command.numbers:
            place = _place(survey, ReplicaKey(*command.service, number))
            beside = () if place is None else _for_next_task(survey, place, command.revision)
            numbers.setdefault(beside, []).append(number)
        for beside, some in numbers.items():
            yield replace(command, numbers=tuple(some), beside=beside)


def _for_next_task(survey: Survey, place: Place, revision: int) -> tuple[TaskId, ...]:
    place = place if revision == place.revision else replace(place, stays_at=revision)
    if place.wanted and not stops_first(survey.state, place):  # an update repeats no work
        return waiting_for(survey, place, at_once=True)
    return waiting_for(survey, place) if must_stop(survey, place) else ()


def _place(survey: Survey, key: ReplicaKey) -> Place | None:
    service = survey.state.services.get(key.owner)
    return None if service is None else place_of(survey.state, service, key)


def _staying(survey: Survey, place: Place) -> list[Task]:
    """Its tasks that run on nodes that answer, and are not surplus."""
    going = {task.id for task, _ in surplus_tasks(survey, place)}
    running = (task for task in place.wanted if task.state is TaskState.RUNNING)
    return [task for task in running if task.id not in going and task.node not in survey.silent]


def _waiting(survey: Survey, key: ReplicaKey) -> Task | None:
    """Of several tasks of a replica the one that should serve, while readiness does not decide
    between them; or the one that has joined such a task."""
    if key not in survey.to_join:
        survey.to_join[key] = _find_waiting(survey, key)
    return survey.to_join[key]


def _find_waiting(survey: Survey, key: ReplicaKey) -> Task | None:
    place = _place(survey, key)
    tasks = _staying(survey, place) if place is not None and len(place.wanted) > 1 else []
    if place is None or len(tasks) < 2:
        return None
    for leader in colocation.leaders(survey.state, key):
        above = _waiting(survey, leader)
        beside = [task for task in tasks if above is not None and above.id in task.beside]
        if beside:
            return beside[-1]
    *_, second, best = sorted(tasks, key=lambda task: _preference(survey, place, task))
    if _preference(survey, place, best) == _preference(survey, place, second):
        return None
    is_back = survey.is_held(place.service) and not second.ready
    return best if (is_back or not best.ready) and not survey.is_leaving(best) else None


def _preference(survey: Survey, place: Place, task: Task) -> tuple[bool, int, Rank]:
    """Its rank; after a failed release, first whether it is ready, then the oldest revision."""
    is_held = survey.is_held(place.service)
    return is_held and task.ready, -task.revision if is_held else 0, rank_of(survey, place, task)


def _on_its_node(survey: Survey, key: ReplicaKey, other: Task) -> Task | None:
    place = _place(survey, key)
    tasks = [] if place is None else _staying(survey, place)
    return next((task for task in reversed(tasks) if task.node == other.node), None)


def _may_need(survey: Survey, place: Place, leader: Task) -> bool:
    """Whether the readiness of *leader* may depend on the replica. Not on one that only has its
    mounts or starts when it is healthy; and one replica of a service is enough."""
    name, spec = leader.replica.service, place.service.spec
    if spec.is_job or not _joins_more_than_mounts(survey, place, leader.replica):
        return False
    if any(one.service == name and one.condition is Condition.HEALTHY for one in spec.depends_on):
        return False
    if _must_do_without(survey, place, leader):
        return False
    return spec.is_global or place.number == leader.replica.number


def _must_do_without(survey: Survey, place: Place, leader: Task) -> bool:
    """Whether *leader* is a new version, and the release removes the service of *place*. Its task
    would take the port of that version, or answer for one that never listens. Not if a new service
    joins *leader*, or one that a rollback has created again: it may be the same under another
    name."""
    state = survey.state
    others = (task for task in state.tasks_in(leader.replica) if task.wanted)
    is_newer = any(task.revision < leader.revision for task in others)
    if not is_newer or not is_outgoing(state, place.service.key):
        return False
    app = state.apps[place.service.key.owner]
    good = last_done(state, app.key, app.release)
    known = {*app.outgoing, *(one.name for one in (good.spec.services if good else ()))}
    since = state.services[leader.replica.owner].since
    joining = (state.services[key.owner] for key in colocation.followers(state, leader.replica))
    return all(one.key.service in known and one.created_at < since for one in joining)


def _joins_more_than_mounts(survey: Survey, place: Place, leader: ReplicaKey) -> bool:
    task = survey.state.specs.get((place.service.key, place.revision), place.service.spec.task)
    return joined_by(task.container).get(leader.service, VOLUMES_FROM) != VOLUMES_FROM


def _has_tried(survey: Survey, place: Place, leader: Task) -> bool:
    """Whether *leader* has run alone for long enough. In steps the old task may keep getting
    requests, and then nothing is taken from it."""
    service, age = survey.state.services[leader.replica.owner], survey.waited_ms(leader.since)
    if not must_stop(survey, place):
        return age >= min(COPY_AFTER_MS, _patience_ms(survey, service, leader))
    found = _place(survey, leader.replica)
    is_shared = found is not None and keeps_both(survey, found) and not survey.is_held(service)
    is_due = age >= _patience_ms(survey, service, leader)
    return is_due and not is_shared and not _is_probably_broken(survey, leader)


def _is_probably_broken(survey: Survey, leader: Task) -> bool:
    """Whether it fails a declared health check while another task of its replica serves. Such a
    check usually tests the container itself, and the move would stop what still works."""
    others = (task for task in survey.state.tasks_in(leader.replica) if task.id != leader.id)
    is_failing = _declared_check(survey, leader) is not None and not leader.ready
    return is_failing and any(task.wanted and task.ready for task in others)


def _declared_check(survey: Survey, task: Task) -> Healthcheck | None:
    check = survey.state.spec_of(task).healthcheck
    return None if check is None or check.test[:1] == ("NONE",) else check


def _patience_ms(survey: Survey, service: Service, leader: Task) -> int:
    """At most half of the time after which the task or its release is given up."""
    check = _declared_check(survey, leader)
    if check is None:
        return min(MOVE_AFTER_MS, allowed_ms(service) // 2)
    return min(check.start_period_ms + check.retries * check.interval_ms, allowed_ms(service)) // 2
