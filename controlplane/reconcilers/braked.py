"""Finds the replicas whose update must wait while the brake holds, and when it last held."""

from controlplane.reconcilers.replica_tasks import Place, stops_first
from controlplane.reconcilers.survey import Survey
from orb.ids import Millis
from orb.lifecycle import NodeStatus


def is_braked(survey: Survey, place: Place) -> bool:
    """Whether a task must end before the replica's next one starts, but its node is silent and is
    not given up. Telling it to stop would only take away its requests, which it may still serve."""
    if survey.state.brake_since is None or not survey.may_start(place.service, place.replica):
        return False
    is_silent = any(task.node in survey.silent for task in (*place.wanted, *place.stopping))
    return is_silent and stops_first(survey.state, place)


def half_answer_since(survey: Survey) -> Millis:
    """Since when half of the nodes that are not down have answered; 0 if they do not. That ends the
    brake, and a single node that comes and goes does not change it."""
    asked = [node for node in survey.state.nodes.values() if node.status is not NodeStatus.DOWN]
    times = sorted(node.status_since for node in asked if node.status is NodeStatus.READY)
    half = (len(asked) + 1) // 2
    return times[half - 1] if 0 < half <= len(times) else Millis(0)
