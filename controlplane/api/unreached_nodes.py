"""Finds the nodes that are or were down, and may still run containers of an app.

Lost tasks do not stay in the state, but each loss is an event.
"""

from collections.abc import Container
from typing import Final

from controlplane.api.look import Filter
from controlplane.state.events import NODES_PER_EVENT_MAX
from controlplane.state.tables import EVENTS_MAX, Event, State
from orb.ids import NodeName
from orb.lifecycle import NodeStatus

_OF_STATUS: Final = frozenset(f"node.{status.name.lower()}" for status in NodeStatus)


def unreached_nodes(state: State, wanted: Filter, back: Container[str] = ()) -> list[NodeName]:
    """Those of the requested app. In doubt, a node counts if it is down, or is *back* with
    containers of lost tasks."""
    nodes = state.nodes.values()
    down = [one.name for one in nodes if one.status is NodeStatus.DOWN or one.name in back]
    if not down:
        return []
    events = [one for one in state.events if wanted.takes(one.environment, one.app)]
    if any(map(_lacks_nodes, events)):
        return down
    named = {name for one in events for name in (one.node, *one.nodes)}
    known = _with_known_losses(state)
    return [
        one for one in down if one in named or one not in known or _has_task(state, one, wanted)
    ]


def _lacks_nodes(event: Event) -> bool:
    """Whether it tells of lost tasks without all of their nodes, as under earlier rules."""
    is_complete = bool(event.node) or 0 < len(event.nodes) < NODES_PER_EVENT_MAX
    return event.kind == "task.lost" and not is_complete


def _with_known_losses(state: State) -> Container[str]:
    """The nodes for which no event about a loss can have been dropped. A node whose events begin
    with its return may have fallen silent again before it stopped what was lost."""
    if len(state.events) < EVENTS_MAX:
        return state.nodes
    first = {one.node: one.kind for one in reversed(state.events) if one.kind in _OF_STATUS}
    return {node for node, kind in first.items() if kind != "node.ready"}


def _has_task(state: State, node: NodeName, wanted: Filter) -> bool:
    return any(wanted.takes(*task.replica[:2]) for task in state.tasks_at(node))
