"""Finds replicas that have stopped on a draining node, and have started on no other one yet.

The draining node may have the only copy of their image, so it must not be switched off.
"""

from collections.abc import Iterator
from typing import NamedTuple

from controlplane.reconcilers.replica_tasks import Place, has_failed, is_over
from controlplane.reconcilers.survey import Survey
from controlplane.state.last_tasks import runs_once
from controlplane.state.tables import ENDED_TASKS_PER_REPLICA_MAX, Task
from orb.ids import NodeName, ReplicaKey
from orb.lifecycle import Availability, Desired, NodeStatus, TaskState


class Arrival(NamedTuple):
    """A replica that is down on its way to another node."""

    replica: ReplicaKey
    origin: NodeName
    failure: str
    """Why it cannot start; empty while a further node may still succeed."""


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
        failed = [one for one in place.ended if one.id > last.id and has_failed(place, one)]
        is_given_up = is_over(place, survey.now)
        if failed and (is_given_up or len(failed) >= enough):
            yield Arrival(key, node.name, failed[-1].message or "it has failed")
        elif not is_given_up:
            yield Arrival(key, node.name, "")


def drained_task(survey: Survey, place: Place) -> Task | None:
    """The last task that has run, if Orb has stopped it on a draining node and the replica waits
    for the same version again."""
    spec = place.service.spec
    if spec.is_global or runs_once(spec) or any(map(_has_run, (*place.wanted, *place.stopping))):
        return None
    last = max(filter(_has_run, place.ended), key=lambda task: task.id, default=None)
    if last is None or last.desired is Desired.RUN or last.revision != place.revision:
        return None
    node = survey.node_of(last)
    return last if node is not None and node.availability is Availability.DRAINING else None


def _has_run(task: Task) -> bool:
    return task.state is TaskState.RUNNING or bool(task.started_at or task.served_since)
