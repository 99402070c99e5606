"""Finds the nodes that are down and may still run containers of an app.

Lost tasks do not stay in the state, but each loss is an event.
"""

from controlplane.api.look import Filter
from controlplane.state.events import NODES_PER_EVENT_MAX
from controlplane.state.tables import EVENTS_MAX, Event, Node, State
from orb.ids import NodeName
from orb.lifecycle import NodeStatus


def unreached_nodes(state: State, wanted: Filter) -> list[NodeName]:
    """Those of the requested app. In doubt, a node that is down counts."""
    down = [node for node in state.nodes.values() if node.status is NodeStatus.DOWN]
    if not down:
        return []
    events = [one for one in state.events if wanted.takes(one.environment, one.app)]
    if any(map(_lacks_nodes, events)):
        return [node.name for node in down]
    named = {name for one in events for name in (one.node, *one.nodes)}
    return [node.name for node in down if node.name in named or _may_have(state, node, wanted)]


def _lacks_nodes(event: Event) -> bool:
    """Whether it tells of lost tasks without all of their nodes, as under earlier rules."""
    is_complete = bool(event.node) or 0 < len(event.nodes) < NODES_PER_EVENT_MAX
    return event.kind == "task.lost" and not is_complete


def _may_have(state: State, node: Node, wanted: Filter) -> bool:
    """Whether it has a task of the app, or the event about the loss of one may be dropped."""
    if len(state.events) == EVENTS_MAX and state.events[0].at >= node.status_since:
        return True
    return any(wanted.takes(*task.replica[:2]) for task in state.tasks_at(node.name))
