"""Applies the reports of agents to tasks and their replicas."""

from typing import Final

from controlplane.state import (
    borrowed_folders,
    events,
    finishing,
    former_homes,
    indexes,
    last_uses,
    lost_work,
    path_reports,
    replicas,
    taken_copies,
)
from controlplane.state.commands import (
    TASKS_PER_COMMAND_MAX,
    Answer,
    Applied,
    Refused,
    ReportTasks,
)
from controlplane.state.drafts import changed
from controlplane.state.stamp import Stamp
from controlplane.state.tables import State, Task
from controlplane.state.tasks import lose_these
from orb.ids import Millis
from orb.lifecycle import TERMINAL, Actor, Desired, TaskState, may_move
from orb.work import MESSAGE_CHARACTERS_MAX, Report

STOPPED_SINCE_COPY: Final = "it was stopped before the servers were restored"
UNREADY_RULES: Final = 3
"""Since these rules, a task records when it stopped being ready, and how long it had been."""
STOP_MESSAGE_RULES: Final = 3
"""Since these rules, the event of a stop says what went wrong: a kill, or a failed `pre_stop`."""
STAYS_QUIET_RULES: Final = 3
"""Since these rules, a task that ends by itself still shows that it did not use its ports."""


def report(state: State, stamp: Stamp, command: ReportTasks) -> Answer:
    """Apply an agent's reports about its tasks; a task never returns to an earlier state."""
    if command.node not in state.nodes:
        return Refused(f"there is no node {command.node}", missing=True)
    if len(command.reports) > TASKS_PER_COMMAND_MAX:
        return Refused(f"more than {TASKS_PER_COMMAND_MAX} reports in one command")
    taken = 0
    ready: list[Task] = []
    for one in command.reports:
        before = state.tasks.get(one.task)
        if before is None or before.node != command.node or not _is_news(before, one):
            continue
        if one.gone or (one.told_to_stop and before.wanted):
            why = one.message[:MESSAGE_CHARACTERS_MAX] if one.gone else STOPPED_SINCE_COPY
            taken += lose_these(state, stamp, [before], why)
            continue
        after = finishing.judged(state, stamp, _seen(before, one, stamp), unseen=one.unseen)
        after = path_reports.explained(state, lost_work.after_preemption(before, after), one)
        has_folders = last_uses.shows_folders(state, after)
        is_noted = has_folders and borrowed_folders.note(state, after, one.keeps)
        taken_copies.note(state, after)
        last_uses.note(state, after, borrowed_folders.own(state, after, one.keeps))
        if after.state is before.state and after == before:
            taken += is_noted
            continue
        _store(state, stamp, before, after, one)
        taken += 1
        if after.ready and not before.ready:
            ready.append(after)
            former_homes.restore(state, after.replica.owner)
        else:
            _record(state, stamp, before, after)
    events.record_tasks(state, stamp, "task.ready", ready, f"ready on {command.node}", command.node)
    return Applied(number=taken, changed=taken > 0)


def _store(state: State, stamp: Stamp, before: Task, after: Task, seen: Report) -> None:
    """Store the changed task, and what it means for its replica."""
    if has_looked := replicas.has_only_looked(state, after, seen):
        after = changed(after, desired=Desired.STOP)  # so that no restart policy applies to it
    if before.ready_since is not None and not after.ready and state.rules >= UNREADY_RULES:
        after = _no_longer_ready(after, before.ready_since, stamp.now)
    if before.ports_unused and before.wanted and after.ended and state.rules >= STAYS_QUIET_RULES:
        after = changed(after, ports_unused=True)
    indexes.put_task(state, after)
    is_to_blame = not seen.unseen
    replicas.note(state, stamp, before, after, is_to_blame=is_to_blame, is_attempt=not has_looked)
    path_reports.note(state, stamp, after, seen)
    path_reports.tell(state, stamp, before, after, seen)


def _no_longer_ready(task: Task, since: Millis, now: Millis) -> Task:
    if task.was_ready_since is None or now - since > task.was_ready_ms:
        task = changed(task, was_ready_since=since, was_ready_ms=max(0, now - since))
    return task if task.ended else changed(task, unready_since=now)


def _is_news(task: Task, seen: Report) -> bool:
    if task.ended:
        return False
    return seen.state is task.state or may_move(Actor.AGENT, task.state, seen.state)


def _seen(task: Task, seen: Report, stamp: Stamp) -> Task:
    """The task with the changes in the report."""
    ended = seen.state in TERMINAL
    ready = seen.ready and seen.state is TaskState.RUNNING
    since = task.ready_since if task.ready else stamp.now
    finished = stamp.now if ended and seen.finished_at is None else seen.finished_at
    return changed(
        task,
        state=seen.state,
        since=task.since if seen.state is task.state else stamp.now,
        ready=ready,
        ready_since=since if ready else None,
        served_since=since if ready and task.served_since is None else task.served_since,
        message=seen.message[:MESSAGE_CHARACTERS_MAX],
        exit_code=seen.exit_code,
        oom_killed=seen.oom_killed,
        image_missing=seen.image_missing,
        container_id=seen.container_id or task.container_id,
        image_id=seen.image_id or task.image_id,
        ports=task.ports if ended and not seen.ports else seen.ports,
        ports_unused=seen.ports_unused,
        started_at=task.started_at if seen.started_at is None else seen.started_at,
        finished_at=finished,
    )


def _why_stopped(state: State, task: Task) -> str:
    """A faulty stop may have lost work, and only the event is left of a removed replica."""
    if state.rules >= STOP_MESSAGE_RULES and task.message:
        return f"{task.stop_reason}; {task.message}"
    return task.stop_reason


def _record(state: State, stamp: Stamp, before: Task, task: Task) -> None:
    """Store events for ended tasks, and for running ones that are not ready."""
    if task.state is before.state and task.ready == before.ready:
        return
    where, message = f"on {task.node}", f": {task.message}" if task.message else ""
    if task.state is TaskState.FAILED:
        kind, what = "task.failed", f"failed {where}{message}"
    elif task.state is TaskState.STOPPED:
        wished = task.desired is Desired.STOP
        why = f": {_why_stopped(state, task)}" if wished and task.stop_reason else message
        kind, what = "task.stopped", f"{'stopped' if wished else 'has completed'} {where}{why}"
    elif task.state is TaskState.RUNNING and task.wanted and task.message:
        how = "not ready any more" if before.ready else "runs and is not ready yet"
        kind, what = "task.unready", f"{how} {where}{message}"
    else:
        return
    events.record(state, stamp, kind, f"{task.replica.name} {what}", events.of_task(task))
