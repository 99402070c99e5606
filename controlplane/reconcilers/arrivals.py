"""Finds replicas that have stopped on a draining node, and have started on no other one yet.

The draining node may have the only copy of their image, so it must not be switched off.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from controlplane.reconcilers.drain_turns import GETS_READY_MS, WAITS_IN_VAIN_MS, is_work
from controlplane.reconcilers.replica_tasks import Place, has_failed
from controlplane.reconcilers.returning import has_ended_for_good
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation
from controlplane.state.records import Cause
from controlplane.state.tables import ENDED_TASKS_PER_REPLICA_MAX, Task
from orb.ids import NodeName, ReplicaKey
from orb.lifecycle import Availability, Desired, NodeStatus, TaskState


class Arrival(NamedTuple):
    """A replica that is down on its way to another node."""

    replica: ReplicaKey
    origin: NodeName
    failure: str
    """Why it cannot start; empty while a further node may still succeed."""
    has_no_node: bool = False
    """Whether it has waited for a node for a while."""
    is_given_up: bool = False
    """Whether it has no attempts left."""


def arrivals(survey: Survey) -> Iterator[Arrival]:
    """Those of all draining nodes that answer."""
    enough = min(ENDED_TASKS_PER_REPLICA_MAX, max(1, len(survey.state.nodes) - 1))
    for place in (place for places in survey.kept.values() for place in places):
        last, key = drained_task(survey, place), place.replica.key
        node = None if last is None else survey.node_of(last)
        if last is None or node is None or node.status is not NodeStatus.READY:
            continue
        if survey.data_home(key) == node.name:
            continue
        has_no_node = _waits_in_vain(survey, place)
        if has_no_node and not last.drained and not _follows_drain(survey, last):
            continue  # it was preempted, or the container that it joins is gone
        later = place.ended[place.ended.index(last) + 1 :]
        failed = [one for one in later if one.revision == last.revision and has_failed(place, one)]
        part = place if last.revision == place.revision else replace(place, stays_at=last.revision)
        is_given_up = has_ended_for_good(survey.state, part, survey.now)
        if failed and (is_given_up or _has_tried(last, failed, enough)):
            why = failed[-1].message or "it has failed"
            yield Arrival(key, node.name, why, is_given_up=is_given_up)
        elif not is_given_up:
            yield Arrival(key, node.name, "", has_no_node)


def drained_task(survey: Survey, place: Place) -> Task | None:
    """The last task that has run, if Orb has stopped it on a draining node and the replica waits
    for the same version again."""
    if place.service.spec.is_global or any(map(_has_worked, place.stopping)):
        return None
    if any(_has_arrived(survey, task) for task in place.wanted):
        return None
    last = next(filter(_has_worked, reversed(place.ended)), None)
    if last is None or last.desired is Desired.RUN:
        return None
    node = survey.node_of(last)
    if node is None or node.availability is not Availability.DRAINING:
        return None
    if is_work(survey.state, place.service):
        return None
    return last if any(part.revision == last.revision for part in survey.parts(place)) else None


def _follows_drain(survey: Survey, last: Task) -> bool:
    """Whether a drain has moved a container that the task joined, and all are still wanted."""
    leaders = [*colocation.all_leaders(survey.state, last.replica)]
    wanted = [[task for task in survey.state.tasks_in(key) if task.wanted] for key in leaders]
    tasks = (task for key in leaders for task in survey.state.tasks_in(key))
    has_left = any(
        (task.drained and task.node == last.node)
        or (task.cause is Cause.DRAIN and task.id > last.id and not last.makes_room_for)
        for task in tasks
    )
    return has_left and all(wanted)


def _waits_in_vain(survey: Survey, place: Place) -> bool:
    """Whether its next task has no node, and nothing has lately happened to it or to the containers
    that it joins."""
    if not place.wanted or any(task.node is not None for task in place.wanted):
        return False
    leaders = colocation.leaders(survey.state, place.replica.key)
    joined = (task for key in leaders for task in survey.state.tasks_in(key) if task.wanted)
    return all(survey.waited_ms(task.since) > WAITS_IN_VAIN_MS for task in (*place.wanted, *joined))


def _has_arrived(survey: Survey, task: Task) -> bool:
    """Whether it has been ready, or runs and will perhaps never be."""
    is_late = task.state is TaskState.RUNNING and survey.waited_ms(task.since) > GETS_READY_MS
    return is_late or task.served_since is not None


def _has_worked(task: Task) -> bool:
    """Whether an ended task has been ready, or has run until Orb stopped it. One that was
    preempted before it was ready has not."""
    was_stopped = task.desired is not Desired.RUN and not task.makes_room_for
    return task.served_since is not None or (_has_run(task) and was_stopped)


def _has_tried(last: Task, failed: list[Task], enough: int) -> bool:
    """Whether *enough* starts have failed since the *last* task, or it has crashed for a while.
    Many programs crash at first while their database moves too."""
    if not _has_run(failed[-1]):
        return len(failed) >= enough
    return len(failed) > 1 and failed[-1].since - last.since > GETS_READY_MS


def _has_run(task: Task) -> bool:
    return task.state is TaskState.RUNNING or bool(task.started_at or task.served_since)
