"""Lets a replica wait if a volume would take it back to a node that was removed for a while, though
it has gone on with other data elsewhere. That node still has the older copies of that data."""

from collections.abc import Iterator

from controlplane.state import bound_paths, last_uses, removed_nodes
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.ids import NodeName, ReplicaKey
from orb.spec import TaskSpec


def why_it_waits(state: State, key: ReplicaKey, spec: TaskSpec, home: NodeName) -> str:
    """Which data is newer on another node than at *home*, and what helps; empty if none is."""
    own = last_uses.named(key, spec)
    back = (data.name for data in own if removed_nodes.not_resumed(state, key, data))
    nodes = {one: last_uses.nodes_of_volume(state, key, spec, one) for one in back}
    volumes = ", ".join(volume for volume, there in nodes.items() if home in there)
    for what, node in _last_used(state, key, spec) if volumes else ():
        if node != home and Suitability(state.nodes).suits(spec.placement, node):
            return (
                f"its {what} was last used on {node}, but its volume {volumes} is on {home}. Use "
                f"another key for {volumes}, which is then empty, or the constraint "
                f"`node.hostname == {home}` to go on with the data there"
            )
    return ""


def _last_used(state: State, key: ReplicaKey, spec: TaskSpec) -> Iterator[tuple[str, NodeName]]:
    """Its data that `last_uses` does not know, each with its node."""
    replica = state.replicas[key]
    node = bound_paths.node_with_copies(state, replica)
    if node is not None and node in state.nodes:
        for path in sorted(bound_paths.own_paths(state, replica, spec)):
            yield f"folder {path}", node
    for data in last_uses.named(key, spec):
        yield from ((data.words, one) for one in removed_nodes.left_under_other_key(state, data))
