"""Replaces the ended task of a replica, after a back-off and maybe on another node."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.avoided_nodes import lacked_only_a_path, nodes_to_avoid
from controlplane.reconcilers.data_in_use import is_old_data_in_use
from controlplane.reconcilers.dependencies import is_opening, starts_no_tasks
from controlplane.reconcilers.failing import gets_another_try
from controlplane.reconcilers.last_attempts import saves_last_attempt
from controlplane.reconcilers.lost_room import lost_room
from controlplane.reconcilers.named_data import home_for, old_while_apart
from controlplane.reconcilers.replica_tasks import Place, creation, merged, next_try_at, stops_first
from controlplane.reconcilers.returning import has_ended_for_good
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.unready_leaders import directed
from controlplane.state.commands import CreateTasks, StopTasks
from controlplane.state.cordons import takes
from controlplane.state.last_tasks import ended_by_itself, has_succeeded
from controlplane.state.records import Cause
from controlplane.state.sidecars import is_forbidden_copy
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import TaskState

STUCK_AFTER_MS: Final = Millis(15_000)
"""How long a task may wait for a node other than those that it avoids."""


def restart(survey: Survey) -> Iterator[CreateTasks | StopTasks]:
    """Replace ended tasks, each replica after its back-off."""
    yield from directed(survey, merged(_restarts(survey)))
    yield from directed(survey, lost_room(survey))
    stuck = tuple(task.id for task in _stuck(survey))
    if stuck:
        yield StopTasks(
            tasks=stuck, reason="no other node takes it: it returns to the node where it failed"
        )


def _restarts(survey: Survey) -> Iterator[CreateTasks]:
    for place in survey.kept_places():
        if place.wanted or not survey.may_start(place.service, place.replica):
            continue
        if is_opening(survey, place.service) or starts_no_tasks(survey, place.service):
            continue
        is_forbidden = is_forbidden_copy(survey.state, place.service, place.revision, place.number)
        if is_forbidden or is_old_data_in_use(survey, place.service, place.revision):
            continue
        awaits_stop = place.stopping and stops_first(survey.state, place)
        if awaits_stop or saves_last_attempt(survey, place):
            continue
        is_at_its_end = has_ended_for_good(survey.state, place, survey.now)
        if is_at_its_end and not gets_another_try(survey, place):
            continue
        avoid = nodes_to_avoid(survey, place)
        if survey.now < next_try_at(place) and not lacked_only_a_path(survey, place, avoid):
            continue
        part = old_while_apart(survey, place)
        made = creation(part, *_reason(part), avoid=avoid, is_restart=_is_restart(part))
        yield replace(made, home=home_for(survey, part))


def _is_restart(place: Place) -> bool:
    """Whether the next task counts as a restart; the run of a job for a new release does not."""
    last = place.last
    if last is None or (last.revision != place.revision and has_succeeded(last)):
        return False
    return ended_by_itself(last) or last.state is TaskState.LOST


def _stuck(survey: Survey) -> Iterator[Task]:
    """Tasks without a node that would have one if they avoided none."""
    for task_id in survey.state.unplaced:
        task = survey.state.tasks[task_id]
        if task.wanted and task.avoid and survey.now - task.since > STUCK_AFTER_MS:
            avoided = (survey.state.nodes.get(name) for name in task.avoid)
            if any(node and takes(survey.state, node, task.replica) for node in avoided):
                yield task


def _reason(place: Place) -> tuple[Cause, str]:
    last = place.last
    if last is None:
        return Cause.NEW, "new"
    if last.revision != place.revision:
        verb = "stays at" if place.stays_at else "update to"
        return Cause.UPDATE, f"{verb} release {place.revision}"
    if last.state is TaskState.LOST:
        return Cause.RESTART, f"lost with {last.node}"
    return (Cause.RESTART, "restart") if ended_by_itself(last) else (Cause.NEW, "new")
