"""Keeps the records of the data on removed nodes, and gives them back to one that joins again.

While a node is removed, its records lead no new replica there: a person has given it up. Data that
is written elsewhere meanwhile is newer, and its records stay the only ones.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import takewhile
from typing import Final

from controlplane.state.last_uses import LAST_USES_RULES, OF, named
from controlplane.state.left_data import FOLDERS, WHOLE_SERVICE
from controlplane.state.rows import RemovedNode
from controlplane.state.tables import Node, State, Task
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.work import NodeFacts

REMOVED_MAX: Final = 1_000
"""Removed nodes whose records of data are kept; the one removed first is dropped first."""
_NAMED: Final = " name:"


def keep(state: State, node: Node) -> None:
    """Keep the records of a node that is removed."""
    if state.rules < LAST_USES_RULES or not (node.left or node.used or node.unused_folders):
        return
    state.removed_nodes[node.name] = RemovedNode(
        facts=node.facts, left=node.left, used=node.used, unused_folders=node.unused_folders
    )
    if len(state.removed_nodes) > REMOVED_MAX:
        del state.removed_nodes[next(iter(state.removed_nodes))]


def awaited_by(state: State, task: Task) -> NodeName | None:
    """The removed node for which a task of an older version still waits, after a release has given
    its replica other volumes. Elsewhere, that version would serve with empty ones."""
    keys = {data.key for data in named(task.replica, state.spec_of(task))}
    if any(key in state.used_on for key in keys):
        return None
    for one in reversed(state.tasks_in(task.replica)):
        old = state.removed_nodes.get(one.node) if one.node else None
        if old is not None and any(use.key in keys for use in old.used):
            return one.node
    return None


def with_records(state: State, node: Node) -> Node:
    """A node that joins, with those records from before its removal that still hold."""
    if node.name not in state.removed_nodes:
        return node
    later = takewhile(lambda name: name != node.name, reversed(state.removed_nodes))
    others: list[Node | RemovedNode] = [state.removed_nodes[name] for name in later]
    others += state.nodes.values()
    old = state.removed_nodes.pop(node.name)
    if not _has_same_disk(old.facts, node.facts):
        return node
    used = {key for other in others for use in other.used for key in _spellings(use.key)}
    left = {_subject(record) for other in others for record in other.left}
    deleted = {*old.facts.volumes}.difference(node.facts.volumes)

    def holds(record: str) -> bool:
        if record in used or record.partition(OF)[0] in used:
            return False
        if _is_of_replica(record):
            return not _has_moved(state, record, node.name)
        return record.partition("/")[0] not in deleted

    return replace(
        node,
        left=tuple(one for one in old.left if _subject(one) not in left and holds(one)),
        used=tuple(use for use in old.used if holds(use.key)),
        unused_folders=old.unused_folders,
    )


def _has_same_disk(old: NodeFacts, new: NodeFacts) -> bool:
    """Whether it still has one of its volumes; if it had none, the data folder of its agent."""
    if old.volumes:
        return not {*old.volumes}.isdisjoint(new.volumes)
    return old.machine.partition("-")[2] == new.machine.partition("-")[2]


def _spellings(key: str) -> Iterator[str]:
    """The key of a use, and the records in `Node.left` for the same volume."""
    yield key
    data, _, name = key.partition(OF)[0].partition(_NAMED)
    if name:
        yield data
        yield f"name:{name}/{data.rpartition('/')[2]}"


def _subject(record: str) -> str:
    """What only one node may have a record of. A replica has all its bound folders on one."""
    return record.partition(" ")[0] if record.startswith(FOLDERS) else record


def _is_of_replica(record: str) -> bool:
    """Whether it begins with a replica, not with a named volume."""
    return " " in record.partition(OF)[0].partition(_NAMED)[0]


def _has_moved(state: State, record: str, node: NodeName) -> bool:
    """Whether the replica of the record now has its data on another node. That is not recorded for
    bound folders, nor for the unnamed volumes of older agents."""
    name, _, number = record.partition(" ")[0].removeprefix(FOLDERS).rpartition("/")
    if not number.isdecimal():
        return False
    key = ReplicaKey(*ServiceKey(*name.split(".", 2)), max(int(number), WHOLE_SERVICE + 1))
    replica = state.replicas.get(key)
    if replica is None:
        return False
    return (replica.bound if record.startswith(FOLDERS) else replica.home) not in {None, node}
