"""Marks the replicas that have had anonymous volumes under servers whose data is lost.

Only the moment when a node first reports a volume tells that. Later it looks like the empty one
that a failed start has left. The mark is a record in `Node.used`, and ends when the replica runs.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controlplane.state import indexes, last_uses
from controlplane.state.records import Use, found_key
from controlplane.state.tables import Node, State
from orb.ids import NodeName, ReplicaKey
from orb.volumes import is_nameless
from orb.work import NodeFacts

_DIGITS_MAX: Final = 9
"""A name with a longer number is not that of a replica's volume."""


def note(state: State, old: Node | None, facts: NodeFacts) -> None:
    """Mark the replicas of which a node reports volumes that no task here has created. *old* is the
    node before; None if it has just joined."""
    is_first = old is None and facts.name not in state.forgotten
    if state.rules < last_uses.LAST_USES_RULES or not (is_first or state.recoveries):
        return
    new = {*filter(is_nameless, facts.volumes)}.difference(old.facts.volumes if old else ())
    if not state.recoveries:  # it may be a clone of another node, or have a new name
        new = {one for one in new if state.nodes_with_volume[one] == 1}
    if new:
        new.difference_update(*_explained(state, facts.name))
    keys = dict.fromkeys(filter(None, map(replica_of, sorted(new))))
    found = (key for key in keys if not _has_been_on(state, key, facts.name))
    last_uses.record(state, facts.name, [Use(key=found_key(key)) for key in found])


def note_known(state: State) -> None:
    """Record the named volumes that recovered data has: they are not newer than the copy."""
    for node in [*state.nodes.values()] if state.rules >= last_uses.LAST_USES_RULES else ():
        named = tuple(one for one in node.facts.volumes if not is_nameless(one))
        indexes.put_node(state, replace(node, volumes_at_recovery=named))


def _explained(state: State, name: NodeName) -> Iterator[tuple[str, ...]]:
    """The volumes that the node had before its removal. Without a recovery also those of all other
    removed nodes."""
    for other, removed in state.removed_nodes.items():
        if other == name or not state.recoveries:
            yield removed.facts.volumes


def _has_been_on(state: State, key: ReplicaKey, name: NodeName) -> bool:
    start = f"{'.'.join(key.owner)}/{key.number} "
    is_recorded = any(use.key.startswith(start) for use in state.nodes[name].used)
    return is_recorded or any(task.node == name for task in state.tasks_in(key))


def replica_of(volume: str) -> ReplicaKey | None:
    """The replica in the full name of an anonymous volume; None for any other name."""
    if not is_nameless(volume) or " " in volume or "/" in volume:  # these divide a `Use.key`
        return None
    service, number, _ = volume.rsplit(".", 2)
    match service.split(".", 2):
        case [environment, app, name] if len(number) <= _DIGITS_MAX:
            return ReplicaKey(environment, app, name, int(number))
        case _:
            return None


def node_of(state: State, key: ReplicaKey) -> NodeName | None:
    """The node with the mark of the replica. Others may have volumes of it too."""
    return last_uses.node_with(state, found_key(key)) if state.used_on else None


def in_order(state: State, key: ReplicaKey, nodes: list[NodeName]) -> list[NodeName]:
    """The *nodes* by name, but that with the replica's mark first, and those of its siblings last.
    The names of named volumes do not tell which replica has used them. Nor do two marks on one
    node: one of them may be left from a failed start."""
    numbers = {*range(1, state.services[key.owner].spec.replicas + 1)} - {key.number}
    marked = {node_of(state, ReplicaKey(*key.owner, number)) for number in numbers}
    own = node_of(state, key)
    return sorted(nodes, key=lambda name: ((name in marked) - (name == own), name))
