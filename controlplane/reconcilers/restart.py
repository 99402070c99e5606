"""Replaces the ended task of a replica, after a back-off and maybe on another node."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.data_in_use import is_old_data_in_use
from controlplane.reconcilers.dependencies import is_opening, starts_no_tasks
from controlplane.reconcilers.failing import gets_another_try
from controlplane.reconcilers.lost_room import lost_room
from controlplane.reconcilers.named_data import home_for, old_while_apart
from controlplane.reconcilers.replica_tasks import Place, creation, merged, next_try_at, stops_first
from controlplane.reconcilers.returning import has_ended_for_good
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.unready_leaders import directed
from controlplane.state import bound_paths, colocation
from controlplane.state.commands import CreateTasks, StopTasks
from controlplane.state.cordons import takes
from controlplane.state.last_tasks import ended_by_itself, has_succeeded
from controlplane.state.records import Cause
from controlplane.state.replicas import LACKING_NODES_MAX
from controlplane.state.sidecars import is_forbidden_copy
from controlplane.state.tables import FAILURES_PER_REPLICA_MAX, Task
from orb.ids import Millis, NodeName
from orb.lifecycle import NodeStatus, TaskState

FAILURES_BEFORE_MOVE: Final = 5
"""Failures within MOVE_WINDOW_MS after which another node is preferred."""
MOVE_WINDOW_MS: Final = Millis(5 * 60_000)
STUCK_AFTER_MS: Final = Millis(15_000)
"""How long a task may wait for a node other than those that it avoids."""

assert FAILURES_BEFORE_MOVE <= FAILURES_PER_REPLICA_MAX  # noqa: S101 - what is counted is kept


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
        if place.stopping and stops_first(survey.state, place):
            continue
        is_at_its_end = has_ended_for_good(survey.state, place, survey.now)
        if is_at_its_end and not gets_another_try(survey, place):
            continue
        avoid = nodes_to_avoid(survey, place)
        if survey.now < next_try_at(place) and not _lacked_only_a_path(survey, place, avoid):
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


def nodes_to_avoid(survey: Survey, place: Place) -> tuple[NodeName, ...]:
    """The nodes that the next task must avoid; empty if no other node is left.

    The task after one that was `_stuck` avoids none.
    """
    last = place.last
    if is_led(survey, place) or (last is not None and last.avoid and last.node is None):
        return ()
    if bound_paths.own_node(survey.state, place.replica.key, place.service.spec.task):
        return ()
    if names := _away_from_its_paths(survey, place):
        return names
    bad = {*_where_it_fails(place, survey.now), *_where_it_was_not_taken(survey, place)}
    lacks = place.replica.lacks
    # If no node is left, those that lacked a path take turns: one of them may have it again.
    turns = ({*lacks} - {each} for each in bound_paths.in_turn(place.replica))
    for most in ({*bad, *lacks}, {*lacks}, *turns):
        names = tuple(sorted(most))
        if names and survey.has_other_node(place.service, names):
            return names
    return ()


def _away_from_its_paths(survey: Survey, place: Place) -> tuple[NodeName, ...]:
    """The nodes without a path that another service of the app uses or will create, once the
    replica has looked for it elsewhere."""
    service, lacks = place.service, place.replica.lacks
    if not lacks:
        return ()
    key, spec = place.replica.key, service.spec.task
    nodes = bound_paths.nodes_with_paths(survey.state, key, spec, or_first=True)
    enough = bound_paths.nodes_tried_max(survey.state, len(survey.state.nodes))
    is_left = len(lacks) < enough and survey.has_other_node(service, (*lacks, *nodes))
    names = tuple(sorted(survey.state.nodes.keys() - nodes))
    return names if nodes and not is_left and survey.has_other_node(service, names) else ()


def _lacked_only_a_path(survey: Survey, place: Place, avoid: tuple[NodeName, ...]) -> bool:
    """Whether the last task only lacked a path on its node, and other nodes may have it."""
    last, lacks = place.last, place.replica.lacks
    if last is None or last.node not in lacks or last.node not in avoid:
        return False  # data may lead it to the same node again
    is_new = len(lacks) < LACKING_NODES_MAX and {*lacks} <= {*avoid}
    return is_new or last.node in _away_from_its_paths(survey, place)


def is_led(survey: Survey, place: Place) -> bool:
    """Whether data or another replica determines the node."""
    key = place.replica.key
    if place.service.spec.is_global or survey.data_home(key) is not None:
        return True
    return bool(colocation.leaders(survey.state, key))


def _where_it_fails(place: Place, now: Millis) -> tuple[NodeName, ...]:
    recent = [at for at in place.replica.failures if now - at <= MOVE_WINDOW_MS]
    if len(recent) < FAILURES_BEFORE_MOVE:
        return ()
    return place.replica.failed_on[-FAILURES_BEFORE_MOVE:]


def _where_it_was_not_taken(survey: Survey, place: Place) -> Iterator[NodeName]:
    for task in place.ended:
        node = survey.node_of(task)
        is_untaken = task.state is TaskState.LOST and not task.container_id
        if is_untaken and node is not None and node.status is NodeStatus.READY:
            yield node.name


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
