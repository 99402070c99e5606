"""Decides when a replica has shown that it can use the copy of a volume that it has taken.

A task without a health check is ready at once, and may still fail with the data of another one.
"""

from collections.abc import Iterator
from typing import Final

from controlplane.reconcilers.survey import Survey
from controlplane.state import taken_copies
from controlplane.state.last_tasks import last_placed
from controlplane.state.own_commands import HandOverCopy
from controlplane.state.tables import State, Task
from orb.ids import Millis, NodeName

HAND_OVER_AFTER_MS: Final = 60_000


def copies(survey: Survey) -> Iterator[HandOverCopy]:
    """Hand over the copies whose new users have stayed ready while this leader heard their node."""
    state, view = survey.state, survey.view
    for node, task in _possible_takers(state) if state.taken_on else ():
        since = Millis(min(survey.now, view.heard.get(node, 0)) - HAND_OVER_AFTER_MS)
        if view.watching_since <= since and taken_copies.is_due(state, task, since):
            yield HandOverCopy(task=task.id, ready_since=since)


def _possible_takers(state: State) -> Iterator[tuple[NodeName, Task]]:
    """Also work that has ended: the other users may only start once its former owner has run."""
    for node in sorted(state.taken_on):
        yield from ((node, task) for task in state.tasks_at(node))
    waiting = (state.tasks[one].replica for one in state.unplaced)
    for service in sorted({key.owner for key in waiting if taken_copies.node_of(state, key)}):
        last = (last_placed(state, one.key) for one in state.replicas_in(service))
        yield from ((task.node, task) for task in last if task and task.node and task.ended)
