"""A replica with its tasks as one pass sees them, and the rules for its next task.

The restart policy and its back-off determine the time. A command asks for exactly one more task
than the pass saw, for many replicas at once.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import Final

from controlplane.state.commands import CreateTasks, StopTasks
from controlplane.state.finishing import may_still_finish
from controlplane.state.former_folders import contents_of
from controlplane.state.last_tasks import (
    attempts,
    by_end,
    ended_by_itself,
    has_succeeded,
    has_worked,
    is_final,
    is_good_end,
    is_periodic,
    is_success,
    not_run_on,
    only_asked,
    runs_once,
    without_outlived,
)
from controlplane.state.records import Cause
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Replica, Service, State, Task
from orb.colocation import VOLUMES_FROM, joined_by
from orb.data_folders import runs_database
from orb.ids import Millis, NodeName, ReplicaKey, TaskId
from orb.lifecycle import RUN, TaskState
from orb.spec import Healthcheck, PublishMode, TaskSpec

FAILURES_OF_A_RELEASE_MAX: Final = 3
"""A replica has failed after this many failures."""
BACKOFF_DOUBLINGS_MAX: Final = 16
"""After this many doublings, the back-off does not grow any more."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """An existing replica with its tasks."""

    service: Service
    replica: Replica
    wanted: tuple[Task, ...] = ()
    """Tasks that have not ended and are not to stop, oldest first."""
    stopping: tuple[Task, ...] = ()
    """Tasks that are to stop but have not ended."""
    ended: tuple[Task, ...] = ()
    """Ended tasks, in the order in which they ended. For those that may complete their work, the
    order of creation: the end of an older task may be reported late, or with a wrong clock."""
    stays_at: int = 0
    """The older revision that this part of the replica keeps next to a newer one; 0 if none."""

    @property
    def revision(self) -> int:
        """The revision of the next task."""
        return self.stays_at or self.service.opened

    @property
    def number(self) -> int:
        """The replica's number."""
        return self.replica.key.number

    @property
    def last(self) -> Task | None:
        """The task that ended last, preferably of the next task's revision."""
        if not self.ended:
            return None
        same = [task for task in self.ended if task.revision == self.revision]
        return (same or self.ended)[-1]

    def has_left(self, revision: int) -> bool:
        """Whether the replica has been updated from the older *revision*: the newest one has been
        ready here, or the last task that was ready came with a release in between."""
        served = [task for task in (*self.wanted, *self.stopping, *self.ended) if task.served_since]
        if any(task.revision == self.service.revision for task in served):
            return True
        last = max(without_outlived(served), key=lambda task: task.id, default=None)
        return last is not None and last.revision > revision

    def count(self, revision: int) -> int:
        """The number of wanted tasks of that revision."""
        return sum(task.revision == revision for task in self.wanted)


def place(
    service: Service, replica: Replica, tasks: Sequence[Task], now: Millis | None = None
) -> Place:
    """The replica with its *tasks*, oldest first. See `by_end` for *now*."""
    wanted: list[Task] = []
    stopping: list[Task] = []
    ended: list[Task] = []
    for task in tasks:  # a single loop: it runs for each task of a rollout in every pass
        kind = ended if task.ended else wanted if task.desired is RUN else stopping
        kind.append(task)
    return Place(
        service=service,
        replica=replica,
        wanted=tuple(wanted),
        stopping=tuple(stopping),
        ended=tuple(by_end(service, ended, now)),
    )


def place_of(state: State, service: Service, key: ReplicaKey) -> Place | None:
    """The replica *key* of a service with its tasks; None if it does not exist yet."""
    replica = state.replicas.get(key)
    return None if replica is None else place(service, replica, state.tasks_in(key))


def repeats_work(service: Service) -> bool:
    """Whether a second task beside the first would repeat its work."""
    return runs_once(service.spec) or may_still_finish(service)


def stops_first(state: State, place: Place) -> bool:
    """Whether the tasks of the replica must end before its next one starts. If that has the older
    revision, the data of this revision counts."""
    if any(task.fails_as for task in place.stopping):
        return True
    spec = state.specs.get((place.service.key, place.revision))
    service = place.service
    if service.stops_first or spec is None:
        return service.stops_first
    is_old = place.revision != service.revision
    has_data = is_old and (runs_database(spec) or _may_have_unnamed(state, service, spec))
    return bool(spec.named_volumes) or has_data


def _may_have_unnamed(state: State, service: Service, spec: TaskSpec) -> bool:
    """Whether an older version has unnamed volumes, or may write to those of a service that the
    newest one no longer joins."""
    written = {text for text in spec.container.volumes_from if not text.endswith(":ro")}
    is_dropped = not written <= {*service.spec.task.container.volumes_from}
    return is_dropped or bool(service.kept and service.kept.get(contents_of(spec, state.rules)))


def needs_no_more(new: TaskSpec, old: TaskSpec) -> bool:
    """Whether every node that takes a task of *old* also takes one of *new*."""
    ports = {(port.published, port.protocol) for port in old.ports if port.mode is PublishMode.HOST}
    return (
        new.reservations.fits(old.reservations)
        and new.placement == old.placement
        and all(
            port.mode is not PublishMode.HOST or (port.published, port.protocol) in ports
            for port in new.ports
        )
    )


def is_over(place: Place, now: Millis) -> bool:
    """Whether the replica has completed, or its restart policy allows no further attempt."""
    last = place.last
    if last is None or last.revision != place.revision:
        return False
    asked = not_run_on(place.replica, place.ended)
    return is_final(place.service.spec, last, _failures_in_window(place, now), asked)


def _failures_in_window(place: Place, now: Millis) -> int:
    window_ms = place.service.spec.restart.window_ms
    if place.stays_at:
        return sum(has_failed(place, t) and not has_only_asked(place, t) for t in _same(place))
    return sum(
        not window_ms or at >= now - window_ms for at in attempts(place.replica, place.ended)
    )


def has_only_asked(place: Place, task: Task) -> bool:
    """Whether the ended task was on a node without the paths that the replica had elsewhere."""
    return task.node in only_asked(place.replica, place.ended)


def has_used_up_attempts(place: Place, now: Millis) -> bool:
    """Whether it has failed more often than `max_attempts` allows, also if the tasks are gone."""
    return 0 < place.service.spec.restart.attempts_max < _failures_in_window(place, now)


def has_completed(place: Place, now: Millis) -> bool:
    """Whether the newest revision has completed here and is not restarted. After an undo, a task
    that still ran counts too."""
    last, service = place.last, place.service
    if last is None or last.revision != service.revision:
        return False
    if not (came_since(service, last, now) or last.since >= service.since):
        return False
    return is_good_end(service.spec, last) and is_over(place, now)


def is_between_runs(place: Place) -> bool:
    """Whether it is a periodic task whose last run had the newest revision, and has succeeded."""
    last, service = place.last, place.service
    if last is None or last.revision != service.revision or place.count(service.revision):
        return False
    return has_succeeded(last) and is_periodic(service.spec)


def came_since(service: Service, task: Task, now: Millis) -> bool:
    """Whether the task was created after the service got its newest revision. If that time is in
    the future, it comes from a leader with another clock; then assume so, to avoid repeating
    work."""
    return task.created_at >= service.since or service.since > now


def next_try_at(place: Place) -> Millis:
    """When a new task may be created: at once, or after the back-off if the last one failed."""
    last, policy = place.last, place.service.spec.restart
    if last is None or last.revision != place.revision or not ended_by_itself(last):
        return Millis(0)
    doublings = min(max(0, failures_of(place) - 1), BACKOFF_DOUBLINGS_MAX)
    wait = policy.delay_ms if has_worked(last) else policy.delay_ms << doublings
    if place.stays_at and has_only_asked(place, last):  # too few tasks are kept to count these
        wait = max(wait, last.since - _same(place)[0].since)
    elif place.stays_at and is_in_steps(place.service):  # a failed canary may serve for days
        unready = takewhile(lambda task: task.served_since is None, reversed(_same(place)))
        wait = max((wait, *(last.since - task.since for task in unready)))
    return Millis(last.since + min(wait, max(policy.delay_max_ms, policy.delay_ms)))


def failures_of(place: Place) -> int:
    """The number of failures; the replica only stores those of its newest revision."""
    if place.stays_at:
        return sum(has_failed(place, task) for task in _same(place))
    return len(place.replica.failures)


def _same(place: Place) -> list[Task]:
    return [task for task in place.ended if task.revision == place.revision]


def starts_within_ms(service: Service) -> int:
    """How long a new task may take until its health check has failed; 0 if none is declared."""
    task = service.spec.task
    check = task.healthcheck or Healthcheck(test=()).timed(task.healthcheck_times)
    if not check.start_period_ms:
        return 0
    return check.start_period_ms + check.retries * (check.interval_ms + check.timeout_ms)


def has_failed(place: Place, task: Task) -> bool:
    """Whether the task ended by itself without completing its work."""
    return ended_by_itself(task) and not is_success(place.service.spec, task)


def creation(
    place: Place,
    cause: Cause,
    reason: str,
    *,
    avoid: tuple[NodeName, ...] = (),
    beside: tuple[TaskId, ...] = (),
    is_restart: bool = False,
) -> CreateTasks:
    """The command for one more task of this replica, of the open revision or the one that it keeps.

    It contains the resulting number of tasks, so repeating the decision does not create two.
    """
    return CreateTasks(
        service=place.service.key,
        revision=place.revision,
        numbers=(place.number,),
        cause=cause,
        reason=reason,
        copies=place.count(place.revision) + 1,
        avoid=avoid,
        beside=beside,
        is_restart=is_restart,
    )


def merged(commands: Iterable[CreateTasks]) -> Iterator[CreateTasks]:
    """The commands, merged where only the replica numbers differ."""
    numbers: dict[CreateTasks, list[int]] = {}
    for command in commands:
        numbers.setdefault(replace(command, numbers=()), []).extend(command.numbers)
    for command, chosen in numbers.items():
        yield replace(command, numbers=tuple(sorted(chosen)))


def replacements(
    state: State,
    cause: Cause,
    chosen: Iterable[tuple[Place, str]],
    *,
    names_successor: bool = False,
    avoid: Callable[[Place], tuple[NodeName, ...]] = lambda _: (),
) -> Iterator[CreateTasks | StopTasks]:
    """Replace the wanted tasks of each replica: create new ones next to them, or stop them first if
    necessary (`restart` then creates the new ones).

    With *names_successor*, the stopped tasks record the newest revision as their successor.
    """
    creations: list[CreateTasks] = []
    stops: dict[tuple[str, int], list[TaskId]] = {}
    for place, reason in chosen:
        if stops_first(state, place):
            successor = place.service.revision if names_successor else 0
            stops.setdefault((reason, successor), []).extend(task.id for task in place.wanted)
        else:
            creations.append(creation(place, cause, reason, avoid=avoid(place)))
    yield from merged(creations)
    yield from stopped(stops)


def stopped(stops: Mapping[tuple[str, int], Sequence[TaskId]]) -> Iterator[StopTasks]:
    """Commands that stop tasks, by reason and by the revision that replaces them (0 if none)."""
    for (reason, successor), tasks in stops.items():
        yield StopTasks(tasks=tuple(tasks), reason=reason, successor=successor)


def is_cut_off(state: State, task: Task) -> bool:
    """Whether the network, process namespace or shared memory that the task has joined is gone."""
    if not task.beside or task.state is TaskState.NEW:
        return False
    keys = joined_by(state.spec_of(task).container)
    for each in task.beside:
        other = state.tasks.get(each)
        if other is None:
            return True
        if other.ended and keys.get(other.replica.service, VOLUMES_FROM) != VOLUMES_FROM:
            return True
    return False
