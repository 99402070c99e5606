"""Tasks: creation, placement, stop, loss and deletion."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from controlplane.state import (
    colocation,
    events,
    first_release,
    homes,
    indexes,
    lost_work,
    replicas,
    taken_copies,
)
from controlplane.state.commands import (
    COPIES_MAX,
    TASKS_PER_COMMAND_MAX,
    Answer,
    Applied,
    AssignTasks,
    CreateTasks,
    LoseTasks,
    ReapTasks,
    Refused,
    StopTasks,
)
from controlplane.state.cordons import takes
from controlplane.state.drafts import changed
from controlplane.state.former_revisions import retained_revision
from controlplane.state.lone_databases import has_peers
from controlplane.state.stamp import Stamp
from controlplane.state.tables import TASKS_MAX, Node, Service, State, Task
from orb.combined_specs import needed_by
from orb.ids import AppKey, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Actor, Desired, TaskState, may_move
from orb.spec import REPLICAS_MAX, PublishMode, ServiceSpec, TaskSpec

NO_TASK: Final = TaskId(0)
NEEDS_RULES: Final = 2
"""Since these rules, tasks of a removed service store its dependencies."""
PLACE_RULES: Final = 3
"""Since these rules, they also store its mode, its address, and indirect dependencies."""
IDS_BY_TIME_RULES: Final = 3
"""Since these rules, ids of tasks grow with the time. Before, they followed from the log's index: a
server that continued with older data gave new tasks the ids of tasks that still ran."""
IDS_PER_SECOND: Final = 1_000_000
"""Ids for the tasks of a second; more tasks take those of the next."""


def create(state: State, stamp: Stamp, command: CreateTasks) -> Answer:
    """Create a task in each of these replicas that has too few of this revision."""
    service = state.services.get(command.service)
    if service is None:
        return Refused(f"there is no service {command.service.service}", missing=True)
    refused = _objection_to_create(state, stamp, service, command)
    if refused:
        return Refused(refused)
    made: list[Task] = []
    for number in command.numbers:
        key = ReplicaKey(*service.key, number)
        if _may_hold_more(state, service, key, command):
            replicas.occupy(state, key, command.home, is_restart=command.is_restart)
            made.append(_make(state, stamp, service, key, command))
            taken_copies.claim(state, made[-1])
    events.record_tasks(state, stamp, "task.created", made, f"made ({command.reason})")
    return Applied(number=len(made), changed=bool(made))


def _objection_to_create(
    state: State, stamp: Stamp, service: Service, command: CreateTasks
) -> str | None:
    count = len(command.numbers)
    if not _may_be_made(state, service, command.revision):
        return f"{service.key.service} is at revision {service.revision}, not {command.revision}"
    if count > TASKS_PER_COMMAND_MAX or not stamp.can_create(count):
        return f"more than {TASKS_PER_COMMAND_MAX} tasks in one command, or too many in one entry"
    if len(state.tasks) + count > TASKS_MAX:
        return f"the cluster would have more than {TASKS_MAX} tasks"
    if not 1 <= command.copies <= COPIES_MAX:
        return f"a replica has 1 to {COPIES_MAX} copies, not {command.copies}"
    if command.home is not None and command.home not in state.nodes:
        return f"there is no node {command.home}"
    if not all(1 <= number <= REPLICAS_MAX for number in command.numbers):
        return f"replicas are numbered from 1 to {REPLICAS_MAX}"
    return None


def _may_be_made(state: State, service: Service, revision: int) -> bool:
    if revision in {service.revision, service.opened}:
        return revision > 0
    return revision == retained_revision(state, service)


def _may_hold_more(state: State, service: Service, key: ReplicaKey, command: CreateTasks) -> bool:
    """Whether the replica is still wanted and has too few wanted tasks of that revision."""
    if not service.spec.is_global and key.number > service.spec.replicas:
        return False
    held = state.tasks_in(key)
    there = sum(task.wanted and task.revision == command.revision for task in held)
    return there < command.copies


def _make(
    state: State, stamp: Stamp, service: Service, key: ReplicaKey, command: CreateTasks
) -> Task:
    task = Task(
        id=_new_id(state, stamp),
        replica=key,
        revision=command.revision,
        priority=colocation.priority(state, service.key),
        desired=Desired.RUN,
        state=TaskState.NEW,
        since=stamp.now,
        created_at=stamp.now,
        avoid=command.avoid,
        reason=command.reason,
        cause=command.cause or first_release.cause_of(command.reason),
        beside=command.beside,
        trace=stamp.trace or ("" if command.is_restart else service.trace),
    )
    indexes.put_task(state, task)
    return task


def _new_id(state: State, stamp: Stamp) -> TaskId:
    """A higher id than that of any earlier task, even of one that this server has lost."""
    if state.rules < IDS_BY_TIME_RULES:
        return stamp.new_task_id()
    state.newest_task = TaskId(max(state.newest_task + 1, stamp.now // 1000 * IDS_PER_SECOND))
    return state.newest_task


def prioritise(state: State, app: AppKey) -> None:
    """Update the priorities of an app's tasks, also waiting ones, to those of their services."""
    for name in state.services_of_app.get(app, ()):
        key = ServiceKey(*app, name)
        priority = colocation.priority(state, key)
        for replica in state.replicas_in(key):
            for task in state.tasks_in(replica.key):
                if task.wanted and task.priority != priority:
                    indexes.put_task(state, changed(task, priority=priority))


def assign(state: State, stamp: Stamp, command: AssignTasks) -> Answer:
    """Place tasks in order, each only if there is room for it at that point."""
    if len(command.tasks) != len(command.nodes):
        return Refused("as many nodes as tasks are needed")
    if len(command.tasks) > TASKS_PER_COMMAND_MAX:
        return Refused(f"more than {TASKS_PER_COMMAND_MAX} tasks in one command")
    placed: list[Task] = []
    assigned = TaskState.ASSIGNED
    for task_id, name in zip(command.tasks, command.nodes, strict=True):
        task, node = state.tasks.get(task_id), state.nodes.get(name)
        if task is None or node is None or not _may_go(state, task, node):
            continue
        beside = colocation.beside(state, task, name)
        if beside is None:
            continue
        moved = changed(
            task, node=name, state=assigned, since=stamp.now, placed=command.why, beside=beside
        )
        indexes.put_task(state, moved)
        taken_copies.claim(state, moved)
        placed.append(moved)
    events.record_placed(state, stamp, placed)
    return Applied(number=len(placed), changed=bool(placed))


_PLACEABLE: Final = tuple(
    old for old in TaskState if may_move(Actor.SCHEDULER, old, TaskState.ASSIGNED)
)


def _may_go(state: State, task: Task, node: Node) -> bool:
    """Whether the node is allowed and has enough resources. The scheduler decided on an older
    state."""
    if task.state not in _PLACEABLE or not takes(state, node, task.replica):
        return False
    home = homes.home_of(state, task)
    if node.name in task.avoid or (home is not None and home != node.name):
        return False
    spec = state.spec_of(task)
    return (
        spec.reservations.fits_beside(state.reserved[node.name], node.facts.capacity)
        and not (spec.ports and _port_taken(state, spec, node))
        and not (spec.container.mounts and spec.named_volumes and _runs_elsewhere(state, task))
    )


def _port_taken(state: State, spec: TaskSpec, node: Node) -> bool:
    """Whether another task on the node uses one of its fixed host ports."""
    wanted = _host_ports(spec)
    if not wanted:
        return False
    others = (state.spec_of(other) for other in state.tasks_at(node.name))
    return any(not wanted.isdisjoint(_host_ports(other)) for other in others)


def _host_ports(spec: TaskSpec) -> frozenset[tuple[int, str]]:
    return frozenset(
        (port.published, port.protocol.name)
        for port in spec.ports
        if port.published and port.mode is PublishMode.HOST
    )


def _runs_elsewhere(state: State, task: Task) -> bool:
    """Whether another task of a replica with data has a node: only one may."""
    others = state.tasks_in(task.replica)
    return any(other.node is not None and not other.ended for other in others)


def stop(state: State, stamp: Stamp, command: StopTasks) -> Answer:
    """Stop tasks; one without a node ends at once."""
    if len(command.tasks) > TASKS_PER_COMMAND_MAX:
        return Refused(f"more than {TASKS_PER_COMMAND_MAX} tasks in one command")
    known = _known(state, command.tasks)
    room_for = command.makes_room_for or first_release.makes_room_for(command.reason)
    if room_for:
        known = [lost_work.preempted(state, task, room_for) for task in known]
    if command.never_ready:
        known = [changed(task, never_ready=True) for task in known]
    if command.drained or first_release.is_drain(command.reason):
        known = [changed(task, drained=True) for task in known]
    told = stop_these(state, stamp, known, command.reason, command.successor, room_for)
    return Applied(number=told, changed=told > 0)


def stop_these(
    state: State,
    stamp: Stamp,
    tasks: Iterable[Task],
    reason: str,
    successor: int = 0,
    makes_room_for: TaskId = NO_TASK,
) -> int:
    """Stop those of these tasks that are still wanted; returns their number."""
    told: list[Task] = []
    for task in tasks:
        if state.tasks[task.id].wanted:
            stopped = changed(
                task,
                desired=Desired.STOP,
                stop_reason=reason,
                successor=successor,
                makes_room_for=makes_room_for,
            )
            told.append(_ended_if_unplaced(stopped, stamp))
            indexes.put_task(state, told[-1])
    events.record_tasks(state, stamp, "task.stop", told, f"told to stop: {reason}")
    return len(told)


def idle_among(state: State, services: Iterable[Service]) -> Mapping[str, ServiceSpec]:
    """The specs of the services without a running task, such as a completed migration. After their
    removal, no task may be left to store their dependencies."""

    def runs(service: Service) -> bool:
        tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
        return any(task.state is TaskState.RUNNING for task in tasks)

    idle = (one for one in services if state.rules >= PLACE_RULES and not runs(one))
    return {one.key.service: one.spec for one in idle}


def note_removal(
    state: State, tasks: Sequence[Task], service: Service, idle: Mapping[str, ServiceSpec]
) -> None:
    """Store what a new leader must know of a removed service: its dependencies, which outlive its
    tasks, and its address. It also needs what the *idle* ones of its dependencies need."""
    needs = tuple(one.service for one in service.spec.depends_on)
    more = [one.service for name in needed_by(needs, idle) for one in idle[name].depends_on]
    needs += tuple(sorted(set(more).difference(needs)))
    place = service.place if state.rules >= PLACE_RULES else 0
    was_global = service.spec.is_global and state.rules >= PLACE_RULES
    for task in tasks if (needs or place or was_global) and state.rules >= NEEDS_RULES else ():
        now = state.tasks[task.id]
        if not now.ended:
            had_peers = now.had_peers or (was_global and has_peers(state, now, tasks))
            now = changed(now, needs=needs, place=place, was_global=was_global, had_peers=had_peers)
            indexes.put_task(state, now)


def note_return(state: State, services: Iterable[ServiceSpec], app: AppKey) -> None:
    """Prepare a release that may add removed *services* again. If these are replicated, their old
    tasks count as those of any replicated service, which cannot become global while they run."""
    keys = {ServiceKey(*app, one.name) for one in services if not one.is_global}
    back = {key for key in keys if key not in state.services and key in state.revisions_of_service}
    for task in list(state.tasks.values()) if back else ():
        if task.was_global and task.replica.owner in back and not task.ended:
            indexes.put_task(state, changed(task, was_global=False))


def _ended_if_unplaced(task: Task, stamp: Stamp) -> Task:
    if not may_move(Actor.RECONCILER, task.state, TaskState.STOPPED):
        return task
    return changed(task, state=TaskState.STOPPED, since=stamp.now, finished_at=stamp.now)


def lose(state: State, stamp: Stamp, command: LoseTasks) -> Answer:
    """Mark tasks as lost that no node can report on."""
    if len(command.tasks) > TASKS_PER_COMMAND_MAX:
        return Refused(f"more than {TASKS_PER_COMMAND_MAX} tasks in one command")
    lost = lose_these(state, stamp, _known(state, command.tasks), command.reason)
    return Applied(number=lost, changed=lost > 0)


def lose_these(state: State, stamp: Stamp, tasks: Iterable[Task], reason: str) -> int:
    """Mark those of these tasks as lost that may be on a node; returns their number. Those whose
    work must not be repeated fail instead."""
    lost: list[Task] = []
    failed: list[Task] = []
    for given in tasks:
        task = state.tasks[given.id]
        if may_move(Actor.RECONCILER, task.state, TaskState.LOST):
            after = changed(
                task,
                state=TaskState.LOST,
                since=stamp.now,
                ready=False,
                ready_since=None,
                message=reason,
                finished_at=stamp.now,
            )
            if lost_work.must_not_be_repeated(state, task):
                after = lost_work.abandoned(after)
            indexes.put_task(state, after)
            replicas.note(state, stamp, task, after)
            (failed if after.abandoned else lost).append(after)
    for task in failed:
        what = f"{task.replica.name} failed on {task.node}: {task.message}"
        events.record(state, stamp, "task.failed", what, events.of_task(task))
    events.record_tasks(state, stamp, "task.lost", lost, f"lost: {reason}")
    return len(lost) + len(failed)


def reap(state: State, command: ReapTasks) -> Answer:
    """Delete ended tasks."""
    if len(command.tasks) > TASKS_PER_COMMAND_MAX:
        return Refused(f"more than {TASKS_PER_COMMAND_MAX} tasks in one command")
    gone = 0
    for task_id in command.tasks:
        task = state.tasks.get(task_id)
        if task is not None and task.ended:
            indexes.drop_task(state, task)
            gone += 1
    return Applied(number=gone, changed=gone > 0)


def _known(state: State, ids: Iterable[TaskId]) -> list[Task]:
    return [state.tasks[task_id] for task_id in ids if task_id in state.tasks]
