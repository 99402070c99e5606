"""Derives from the state what a node must run, and the difference to what it was told.

Compose creates a missing bind path. With several nodes, one that has the path is preferred: the
path is created only if no other suitable node has it, and never on another node than the one that
used it before. Services of an app that bind the same path get it on one node.
"""

from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass, field

from controlplane.dispatcher.paths_to_make import PathsToMake
from controlplane.routing.awaited_ports import NO_PORT, Awaited, awaited_by
from controlplane.state import borrowed_folders, environments, fillers, replicas, sole_writers
from controlplane.state.tables import State, Task
from orb.fillers import Filler
from orb.ids import Millis, NodeName, ServiceKey, TaskId
from orb.lifecycle import Desired, TaskState
from orb.work import Assignment, NodeFacts, Report

Wanted = Mapping[TaskId, Desired]
"""The tasks that a node must have and their desired state, the only part of a task that changes."""


@dataclass(frozen=True, slots=True)
class Difference:
    """The changes that a node must be told."""

    changed: tuple[TaskId, ...]
    """New tasks, and tasks whose desired state has changed."""
    removed: tuple[TaskId, ...]

    def __bool__(self) -> bool:
        return bool(self.changed or self.removed)


def at_once(_: Task) -> bool:
    """The default for *holds*: delays no stop."""
    return False


@dataclass(slots=True)
class Withheld:
    """Keeps tasks from a node while they must not start."""

    must_wait: Callable[[Task], bool] = at_once
    is_any: bool = False
    """Whether the last assignments lack such a task."""

    def remove_from(
        self, tasks: Wanted, state: State, held: Container[TaskId]
    ) -> dict[TaskId, Desired]:
        """The *tasks* without those that must wait. Those that the node has *held* stay."""
        left = {
            task: desired
            for task, desired in tasks.items()
            if task in held or desired is Desired.STOP or not self.must_wait(state.tasks[task])
        }
        self.is_any = len(left) < len(tasks)
        return left


@dataclass(slots=True)
class Awaiting:
    """The tasks of a node that wait for the port of an ingress, or for the images of other
    services. Both may change meanwhile."""

    told: dict[TaskId, Awaited] = field(default_factory=dict)
    images: dict[TaskId, tuple[Filler, ...]] = field(default_factory=dict)

    def changed(self, tasks: Wanted, state: State) -> list[TaskId]:
        """Those of the *tasks* that now wait for something else than at the last call."""
        now = {task: awaited_by(state, state.tasks[task]) for task in tasks}
        before, self.told = self.told, {task: one for task, one in now.items() if one.port}
        ports = [task for task, one in now.items() if one != before.get(task, NO_PORT)]
        return [*ports, *self._with_other_images(tasks, state)]

    def _with_other_images(self, tasks: Wanted, state: State) -> list[TaskId]:
        early = (task for task in tasks if state.tasks[task].state <= TaskState.PREPARING)
        now = {task: fillers.of_assignment(state, state.tasks[task]) for task in early}
        before, self.images = self.images, {task: some for task, some in now.items() if some}
        return [task for task, some in now.items() if some != before.get(task, some)]


def wanted(
    state: State, node: NodeName, held: Iterable[TaskId], holds: Callable[[Task], bool] = at_once
) -> dict[TaskId, Desired]:
    """The tasks that *node*, which holds the tasks *held*, must have, with their desired state.

    A task that is to stop keeps running while *holds* returns true: requests are still on their way
    to it. A task that ended on the node stays, stopped, until it is reaped, so its output can be
    read. A lost task is removed, because it has been replaced.
    """
    tasks = {
        task.id: Desired.RUN if task.desired is Desired.STOP and holds(task) else task.desired
        for task in state.tasks_at(node)
    }
    for task_id in held:
        task = state.tasks.get(task_id)
        if task is not None and _is_kept(task, node):
            tasks[task_id] = Desired.STOP
    return dict(sorted(tasks.items()))


def has_ended_for_good(state: State, held: Iterable[TaskId]) -> bool:
    """Whether one of these tasks has been reaped. This must be checked: reaping changes no node."""
    return any(task not in state.tasks for task in held)


def difference(told: Wanted, now: Wanted) -> Difference:
    """The changes from *told* to *now*."""
    return Difference(
        tuple(task for task, desired in now.items() if told.get(task) is not desired),
        tuple(task for task in told if task not in now),
    )


def assignment(state: State, task_id: TaskId, desired: Desired) -> Assignment:
    """The assignment of an existing task, as its node receives it."""
    task = state.tasks[task_id]
    spec = state.spec_of(task)
    allowed = environments.allowed(state, task.replica.environment)
    awaited = awaited_by(state, task)
    paths, others = PathsToMake.of(state, task), fillers.of_assignment(state, task)
    return Assignment(
        task=task.id,
        replica=task.replica,
        release=task.revision,
        desired=desired,
        spec=spec,
        trace=task.trace,
        beside=_beside(state, task) if task.beside else {},
        make_paths=paths.are_all,
        paths_to_make=paths.each,
        allowed=allowed if spec.container.mounts else None,
        reserved=_reserved(state, task),
        started=task.state >= TaskState.STARTING,
        starting=task.state is TaskState.STARTING,
        ingress_port=awaited.port,
        ingress_answers=awaited.answers,
        has_few_attempts=bool(spec.container.mounts) and replicas.has_few_attempts(state, task),
        database_on=sole_writers.database_node(state, task) or "",
        fillers=others,
        fillers_own=bool(others) and fillers.is_step(state, task),
    )


def _reserved(state: State, task: Task) -> tuple[str, ...]:
    """The fixed addresses of the task's app on networks with their own ranges: Docker must not give
    one of them to another container that starts earlier."""
    networking = state.spec_of(task).container.networking
    if not any(network.ipam.pools for network in networking.networks):
        return ()
    app = task.replica.owner.owner
    endpoints = (
        endpoint
        for name in state.services_of_app.get(app, ())
        for endpoint in state.services[
            ServiceKey(*app, name)
        ].spec.task.container.networking.endpoints
    )
    fixed = (each for one in endpoints for each in (one.ipv4_address, one.ipv6_address) if each)
    return tuple(sorted(dict.fromkeys(fixed)))


def _beside(state: State, task: Task) -> dict[str, TaskId]:
    """The tasks whose containers this one joins, by service; without those that were reaped."""
    known = (state.tasks.get(other) for other in task.beside)
    return {other.replica.service: other.id for other in known if other is not None}


def must_register(state: State, facts: NodeFacts, ends: Millis | None = None) -> bool:
    """Whether the facts about the agent's machine, or the time at which its certificate *ends*,
    differ from those in the state."""
    node = state.nodes.get(facts.name)
    return node is None or node.facts != facts or node.certificate_ends != ends


def is_news(state: State, node: NodeName, report: Report) -> bool:
    """Whether the report would change the state. Most reports of a reconnecting agent would not."""
    task = state.tasks.get(report.task)
    if task is None or task.node != node or task.ended:
        return False
    if report.state is TaskState.RUNNING and borrowed_folders.is_news(state, task, report.keeps):
        return True
    return not (
        task.state is report.state
        and task.ready == (report.ready and report.state is TaskState.RUNNING)
        and task.message == report.message
        and (task.ports, task.ports_unused) == (report.ports, report.ports_unused)
        and task.exit_code == report.exit_code
        and task.container_id == (report.container_id or task.container_id)
        and task.image_id == (report.image_id or task.image_id)
        and task.started_at == (task.started_at if report.started_at is None else report.started_at)
        and (task.oom_killed, task.image_missing) == (report.oom_killed, report.image_missing)
    )


def _is_kept(task: Task, node: NodeName) -> bool:
    return task.node == node and task.ended and task.state is not TaskState.LOST
