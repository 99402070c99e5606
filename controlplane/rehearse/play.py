"""Simulates a change with the real reconcilers and scheduler, on a copy of the state.

Every task starts, becomes ready and stops at once, no node joins or fails, and no approval is
needed. So the result only has the effects of the change itself.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import Final

from controlplane.reconcilers import RECONCILERS
from controlplane.reconcilers.delay_reasons import awaited_engine, why_it_stays
from controlplane.reconcilers.reap import reap
from controlplane.reconcilers.silent_nodes import losses, node_health
from controlplane.reconcilers.survey import Survey, look
from controlplane.scheduler import Scheduler
from controlplane.state.apply import apply
from controlplane.state.commands import (
    Answer,
    Applied,
    Entry,
    Refused,
    ReportTasks,
    Single,
    Steering,
    SteerRollout,
)
from controlplane.state.last_tasks import runs_once
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Service, State, Task
from controlplane.state.view import View
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired, NodeStatus, ReleaseStatus, TaskState
from orb.resources import Resources
from orb.spec import Condition
from orb.work import Report

AUTHOR: Final = "rehearsal"
LEAP_MS: Final = Millis(2_500)
"""The step of simulated time when nothing happens; it doubles until something does."""
IDLE_MS_MAX: Final = Millis(240_000)
"""The simulation ends after this time without changes: between a back-off and a deadline."""
PASSES_MAX: Final = 2_000
"""Passes in one simulation; at the limit it ends with the result so far."""
ROUNDS_MAX: Final = 40
"""A rollout that would take more rounds is simulated with more replicas at a time."""

_PLAYED: Final[tuple[Callable[[Survey], Iterable[Single]], ...]] = tuple(
    each for each in RECONCILERS if each not in {node_health, losses, reap}
)
_STARTS: Final = frozenset({TaskState.ASSIGNED, TaskState.PREPARING, TaskState.STARTING})


@dataclass(slots=True)
class Course:
    """The observations of a simulation."""

    app: AppKey
    before: State
    """The original state, which must not change meanwhile: pass a `fork` of the live one."""
    after: State
    """The copy in its final state."""
    answer: Answer
    pending: Mapping[TaskId, str] = field(default_factory=dict)
    """Why each task without a node still waits at the end."""
    unserved: dict[ReplicaKey, None] = field(default_factory=dict)
    """Replicas that were ready and are wanted at the end, but were not ready in between."""
    down_at_once: dict[ServiceKey, int] = field(default_factory=dict)
    """The largest number of them at one time, for each service."""
    held_back: dict[ReplicaKey, str] = field(default_factory=dict)
    """Replicas whose old tasks stay because no node has room for the new ones, with the reason."""
    awaited_engines: dict[ReplicaKey, str] = field(default_factory=dict)
    """The same for those that stay until an engine answers."""
    outgoing: tuple[str, ...] = ()
    """Services that the change removes, and that are to serve until it is done."""
    stopped_early: dict[str, set[str]] = field(default_factory=dict)
    """Those of them that lose their last ready replica before, with the services ready then."""
    tasks_max: int = 0
    """The largest number of tasks of the app at one time; *held_max* has their reservations."""
    held_max: Resources = field(default_factory=Resources)
    is_cut: bool = False
    """Whether the simulation took too many passes, or too long."""
    is_coarse: bool = False
    """Whether more replicas at a time were replaced than in the real rollout."""


def play(
    state: State, command: Single, app: AppKey, now: Millis, is_late: Callable[[], bool] = bool
) -> Course:
    """Simulate a change of *app*, but not further once it *is_late*. *state* is not changed."""
    copy = fork(state)
    answer = _apply(copy, command, now)
    course = Course(app=app, before=state, after=copy, answer=answer)
    if isinstance(answer, Refused) or not answer.changed:
        return course
    if app in copy.apps:
        first = copy.apps[app].successors
        course.outgoing = tuple(name for name in copy.apps[app].outgoing if name not in first)
    declared = _services(copy, app)
    _shorten_waits(course)
    served = [key for key in _replicas(state, app) if _is_served(state, key)]
    scheduler, idle, leap, passes, did = Scheduler(), 0, LEAP_MS, 0, True
    while passes < PASSES_MAX and idle < IDLE_MS_MAX and (did or not _is_over(course)):
        if is_late():
            return replace(course, is_cut=True)
        passes += 1
        did, course.pending = _pass(copy, scheduler, now, lambda: _watch(course, served))
        did |= _promote(course, now)
        if not did and (work := _running_work(course)):
            ending = {task.replica: None for task in work}
            served[:] = [key for key in served if key not in ending]
            did = _apply_all(copy, [_success(task) for task in work], now)
        if did:
            idle, leap = 0, LEAP_MS
        else:
            now, idle, leap = Millis(now + leap), idle + leap, Millis(2 * leap)
    course.is_cut = passes >= PASSES_MAX
    _note_held_back(course, now)
    _clean(course)
    _count_as_declared(course, declared)
    return course


def answer_to(state: State, command: Single, now: Millis) -> Answer:
    """The answer that *command* would get. *state* is not changed."""
    return _apply(fork(state), command, now)


def _note_held_back(course: Course, now: Millis) -> None:
    survey = look(View(state=course.after), now)
    for service in _services(course.after, course.app):
        for place in survey.kept.get(service.key, ()):
            if why := awaited_engine(survey, place):
                course.awaited_engines[place.replica.key] = why
            elif why := why_it_stays(survey, place):
                course.held_back[place.replica.key] = why


def _apply(state: State, command: Single, now: Millis) -> Answer:
    return apply(state, Entry(command=command, now=now, author=AUTHOR), state.index + 1)


def _pass(
    state: State, scheduler: Scheduler, now: Millis, watch: Callable[[], None]
) -> tuple[bool, Mapping[TaskId, str]]:
    """Run the reconcilers, the scheduler and the simulated agents once. Returns whether anything
    changed, and why tasks wait."""
    survey = look(View(state=state, heard=dict.fromkeys(state.nodes, now)), now)
    decided = [command for reconcile in _PLAYED for command in reconcile(survey)]
    did = _apply_all(state, decided, now)
    watch()
    placement = scheduler.schedule(state, now)
    did |= _apply_all(state, placement.commands, now)
    did |= _apply_all(state, list(_agent_reports(state)), now)
    watch()
    return did, placement.pending


def _apply_all(state: State, commands: Sequence[Single], now: Millis) -> bool:
    answers = [_apply(state, command, now) for command in commands]
    return any(isinstance(answer, Applied) and answer.changed for answer in answers)


def _agent_reports(state: State) -> Iterable[ReportTasks]:
    """The reports of agents that do everything at once."""
    for name in list(state.tasks_on_node):
        if state.nodes[name].status is NodeStatus.READY:
            reports = tuple(filter(None, (_report(state, t) for t in state.tasks_at(name))))
            if reports:
                yield ReportTasks(node=NodeName(name), reports=reports)


def _report(state: State, task: Task) -> Report | None:
    if task.desired is Desired.STOP:
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    if task.state not in _STARTS:
        return None
    service = state.services.get(task.replica.owner)
    if service is not None and (service.spec.is_job or _must_complete(state, service)):
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="rehearsed")
    return Report(task=task.id, state=TaskState.RUNNING, ready=True, container_id="rehearsed")


def _running_work(course: Course) -> list[Task]:
    """The awaited migrations of the app that ran before the change, and that it lets run."""
    state = course.after
    return [
        task
        for service in _services(state, course.app)
        if _must_complete(state, service)
        for replica in state.replicas_in(service.key)
        for task in state.tasks_in(replica.key)
        if task.wanted and task.state is TaskState.RUNNING and task.revision == service.revision
    ]


def _success(task: Task) -> ReportTasks:
    report = Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    return ReportTasks(node=NodeName(task.node or ""), reports=(report,))


def _must_complete(state: State, service: Service) -> bool:
    """Whether other services depend on its completion, which is then assumed to succeed."""
    return runs_once(service.spec) and any(
        each.service == service.key.service and each.condition is Condition.COMPLETED
        for other in _services(state, service.key.owner)
        for each in other.spec.depends_on
    )


def _shorten_waits(course: Course) -> None:
    """Remove delays and monitoring periods, and limit the number of rounds. A short deadline goes
    too: the rollback would hide what the release waits for."""
    for service in _services(course.after, course.app):
        spec, rounds = service.spec, max(1, service.spec.replicas // ROUNDS_MAX)
        parallelism = spec.update.parallelism
        if parallelism and parallelism < rounds:
            old = course.before.services.get(service.key)
            course.is_coarse |= old is not None and old.revision != service.revision
            parallelism = rounds
        update = replace(
            spec.update, delay_ms=Millis(0), monitor_ms=Millis(0), parallelism=parallelism
        )
        rollout = spec.rollout and replace(spec.rollout, deadline_ms=Millis(0))
        eased = replace(service, spec=replace(spec, update=update, rollout=rollout))
        course.after.services[service.key] = eased


def _promote(course: Course, now: Millis) -> bool:
    if not any(
        is_in_steps(service) and service.rollout.approved <= service.rollout.step
        for service in _services(course.after, course.app)
    ):
        return False
    command = SteerRollout(app=course.app, wish=Steering.FINISH)
    return isinstance(_apply(course.after, command, now), Applied)


def _is_over(course: Course) -> bool:
    """Whether the release is done and no task of the app is stopping."""
    state = course.after
    app = state.apps.get(course.app)
    release = None if app is None else state.releases[course.app][app.release]
    if release is not None and release.status in {ReleaseStatus.ROLLING, ReleaseStatus.PAUSED}:
        return False  # a paused release can still be scaled
    tasks = (task for key in _replicas(state, course.app) for task in state.tasks_in(key))
    return not any(task.desired is Desired.STOP and not task.ended for task in tasks)


def _watch(course: Course, served: Sequence[ReplicaKey]) -> None:
    """Record replicas that are not ready now, and the resources of the app."""
    state = course.after
    down = [key for key in served if key in state.replicas and not _is_served(state, key)]
    course.unserved |= dict.fromkeys(down)
    _note_early_stops(course, {key.service for key in down})
    for service, count in Counter(key.owner for key in down if _is_wanted(state, key)).items():
        course.down_at_once[service] = max(count, course.down_at_once.get(service, 0))
    tasks, held = 0, Resources()
    for replica in _replicas(state, course.app):
        for task in state.tasks_in(replica):
            if task.wanted:  # stopping tasks need no new room
                tasks += 1
                held += state.spec_of(task).reservations
    if tasks > course.tasks_max:
        course.tasks_max, course.held_max = tasks, held


def _note_early_stops(course: Course, reduced: set[str]) -> None:
    """Record which of the outgoing services that have lost ready replicas have none left."""
    state = course.after
    if names := reduced.intersection(course.outgoing).difference(course.stopped_early):
        ready = {key.service for key in _replicas(state, course.app) if _is_served(state, key)}
        course.stopped_early |= dict.fromkeys(names - ready, ready)


def _clean(course: Course) -> None:
    """Ignore unwanted replicas."""
    wanted = {key: None for key in course.unserved if _is_wanted(course.after, key)}
    course.unserved = wanted


def _count_as_declared(course: Course, declared: Iterable[Service]) -> None:
    """Do not count replicas as down together only because the simulation took more at a time."""
    for service in declared:
        real, count = service.spec.update.parallelism, course.down_at_once.get(service.key, 0)
        if 0 < real < count <= service.spec.replicas // ROUNDS_MAX:
            course.down_at_once[service.key] = real


def _is_wanted(state: State, key: ReplicaKey) -> bool:
    service = state.services.get(key.owner)
    if service is None or service.spec.is_job:
        return False
    return service.spec.is_global or key.number <= service.spec.replicas


def _is_served(state: State, key: ReplicaKey) -> bool:
    return any(task.ready and task.wanted for task in state.tasks_in(key))


def _replicas(state: State, app: AppKey) -> list[ReplicaKey]:
    services = _services(state, app)
    return [replica.key for each in services for replica in state.replicas_in(each.key)]


def _services(state: State, app: AppKey) -> list[Service]:
    names = state.services_of_app.get(app, ())
    return [state.services[ServiceKey(*app, name)] for name in names]


def fork(state: State) -> State:
    """A copy of the state. Nested tables are copied too; records never change."""
    copy = State()
    for one in fields(State):
        setattr(copy, one.name, _copied(getattr(state, one.name)))
    return copy


def _copied(table: object) -> object:
    if isinstance(table, dict):
        return {key: row.copy() if isinstance(row, dict) else row for key, row in table.items()}
    copy = getattr(table, "copy", None)
    return table if copy is None else copy()
