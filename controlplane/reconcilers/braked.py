"""Finds replicas whose update waits for the brake or an engine, and how long the brake has held."""

from controlplane.reconcilers.replica_tasks import Place, stops_first
from controlplane.reconcilers.silent_nodes import should_brake
from controlplane.reconcilers.survey import Survey
from controlplane.state.colocation import all_leaders
from controlplane.state.kept_databases import stays_with_database
from controlplane.state.nodes import BRAKED_RULES
from controlplane.state.tables import Release, Task
from orb.ids import Millis
from orb.lifecycle import NodeStatus


def is_braked(survey: Survey, place: Place) -> bool:
    """Whether a task must end before the replica's next one starts, but its node is silent and is
    not given up. Telling it to stop would only take away its requests, which it may still serve."""
    if survey.state.brake_since is None or not survey.may_start(place.service, place.replica):
        return False
    is_silent = any(task.node in survey.silent for task in (*place.wanted, *place.stopping))
    return is_silent and stops_first(survey.state, place)


def cannot_stop(survey: Survey, place: Place) -> bool:
    """Whether a ready task must stop first, but its engine does not answer; or it belongs to a
    database whose agent does not. Replacing it would only take away its requests."""
    ready = [task for task in place.wanted if task.ready]
    if any(is_kept_serving(survey, one) for one in ready):
        return True
    nodes = map(survey.node_of, ready)
    return any(node and node.facts.trouble for node in nodes) and stops_first(survey.state, place)


def is_kept_serving(survey: Survey, task: Task) -> bool:
    """Whether the task is ready and belongs to a database whose agent does not answer."""
    return task.ready and task.node in survey.silent and stays_with_database(survey.state, task)


def keeps_its_turn(survey: Survey, place: Place) -> bool:
    """Whether the replica is braked, cannot stop, or has data on a silent node. If
    another one stopped in its place, a database could lose its majority."""
    if any(task.node in survey.silent for task in place.wanted) and place.service.is_stateful:
        return survey.may_start(place.service, place.replica)
    return is_braked(survey, place) or cannot_stop(survey, place)


def joins_braked(survey: Survey, task: Task) -> bool:
    """Whether the task waits to join a container on a silent node that is not given up."""
    state = survey.state
    if state.brake_since is None or task.node is not None:
        return False
    joined = (one for key in all_leaders(state, task.replica) for one in state.tasks_in(key))
    return any(one.wanted and one.node in survey.silent for one in joined)


def without_brake(survey: Survey, release: Release, last: Millis) -> Millis:
    """The time of the *last* progress, moved on by as long as the brake has held, at most to its
    end. Until then, only the silence of nodes that have returned counts, at most to the last
    return. So a node that comes and goes delays the deadline, but does not prevent it. The result
    is already shifted by what the clock has skipped."""
    total, until, since = release.braked_ms, release.braked_at, survey.state.brake_since
    if since is not None:
        held = survey.now - max(since, release.status_since)
        if should_brake(survey):
            is_noted = survey.state.rules >= BRAKED_RULES
            held = min(held, release.silent_ms) if is_noted else held
            until = max(until, _last_return(survey))
        else:  # it ends in this pass
            until = max(until, survey.now)
        total += held
    last, until = map(survey.view.jumps.shifted, (last, until))
    return Millis(max(last, min(last + total, until)))


def _last_return(survey: Survey) -> Millis:
    ready = (node for node in survey.state.nodes.values() if node.status is NodeStatus.READY)
    return max((node.status_since for node in ready), default=Millis(0))
