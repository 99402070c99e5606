"""The nodes that a new task avoids, because earlier tasks of its replica could not run there."""

from collections.abc import Iterator
from typing import Final

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.state import bound_paths, colocation
from controlplane.state.replicas import LACKING_NODES_MAX
from controlplane.state.tables import FAILURES_PER_REPLICA_MAX
from orb.ids import Millis, NodeName
from orb.lifecycle import NodeStatus, TaskState

FAILURES_BEFORE_MOVE: Final = 5
"""Failures within MOVE_WINDOW_MS after which another node is preferred."""
MOVE_WINDOW_MS: Final = Millis(5 * 60_000)

assert FAILURES_BEFORE_MOVE <= FAILURES_PER_REPLICA_MAX  # noqa: S101 - what is counted is kept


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


def lacked_only_a_path(survey: Survey, place: Place, avoid: tuple[NodeName, ...]) -> bool:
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
