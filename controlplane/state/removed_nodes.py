"""Keeps the records of the data on removed nodes, and gives them back to one that joins again.

While a node is removed, its records lead no new replica there: a person has given it up. Data that
is written elsewhere meanwhile is newer, and its records stay the only ones.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import takewhile
from typing import Final

from controlplane.state import indexes, left_folders, unused_folders
from controlplane.state.last_uses import LAST_USES_RULES, OF, Data, former_number, named, node_with
from controlplane.state.left_data import FOLDERS, WHOLE_SERVICE, nodes_with
from controlplane.state.record_limits import LEFT_MAX, newest_left
from controlplane.state.records import UnusedFolder
from controlplane.state.rows import RemovedNode
from controlplane.state.tables import Node, Replica, Service, State, Task
from orb.ids import NodeName, ReplicaKey, ServiceKey, TaskId
from orb.work import NodeFacts

REMOVED_MAX: Final = 1_000
"""Removed nodes whose records of data are kept; the one removed first is dropped first."""
_NAMED: Final = " name:"


def keep(state: State, node: Node) -> None:
    """Keep the records of a node that is removed."""
    if state.rules < LAST_USES_RULES:
        return
    unused_folders.note_given_up(state, node.name)
    left_folders.remember_removed(state, [*_kept_at_zero(state, node.name)])
    node = state.nodes[node.name]
    if not (node.left or node.used or node.unused_folders):
        return
    state.removed_nodes.pop(node.name, None)
    state.removed_nodes[node.name] = RemovedNode(
        facts=node.facts,
        left=node.left,
        used=node.used,
        unused_folders=node.unused_folders,
        other_copies=tuple(sorted(_other_copies(state, node, state.nodes.values()))),
    )
    if len(state.removed_nodes) > REMOVED_MAX:
        del state.removed_nodes[next(iter(state.removed_nodes))]


def _kept_at_zero(state: State, node: NodeName) -> Iterator[Replica]:
    """Idle replicas with bound folders there. They are deleted once the node is gone, and can then
    leave no record on it."""
    for key, one in state.replicas.items():
        if one.bound == node and state.services[key.owner].spec.replicas == 0:
            yield one


def awaited_by(state: State, task: Task) -> NodeName | None:
    """The removed node for which a task of an older version still waits, after a release has given
    its replica other volumes. Elsewhere, that version would serve with empty ones."""
    keys = [data.key for data in named(task.replica, state.spec_of(task))]
    if not keys or any(key in state.used_on for key in keys) or _is_added(state, task):
        return None
    return next(filter(None, map(volumes_away(state).get, keys)), None)


def _is_added(state: State, task: Task) -> bool:
    """Whether it is the first task of a replica that was added during the release. Scaling down has
    given up the data of its number."""
    is_first = len(state.tasks_of_replica.get(task.replica, ())) == 1
    is_waiting = is_first and task.node is None
    return is_waiting and task.created_at > state.services[task.replica.owner].since


def still_awaited(state: State, old: Service, replica: Replica) -> NodeName | None:
    """Its home, if that is a removed node with a volume that it keeps in a release. The task that
    had the volume may be forgotten by now. *old* is its service before the release."""
    home, key = replica.home, replica.key
    if home is None or home in state.nodes or home not in state.removed_nodes:
        return None
    kept = {*named(key, old.spec.task)} & {*named(key, state.services[old.key].spec.task)}
    keys = {data.key for data in kept if data.key not in state.used_on}
    return home if any(use.key in keys for use in state.removed_nodes[home].used) else None


def volumes_away(state: State) -> dict[str, NodeName]:
    """The keys of the last uses on removed nodes, each with its node."""
    away = (name for name in state.removed_nodes if name not in state.nodes)
    return {use.key: name for name in away for use in state.removed_nodes[name].used}


def volumes_awaited(state: State, services: Iterable[Service]) -> dict[str, NodeName]:
    """The same for the volumes for which replicas of these services wait."""
    return {
        data.key: replica.home
        for service in (services if state.removed_nodes else ())
        for replica in state.replicas_in(service.key)
        if not service.spec.is_global and replica.key.number <= service.spec.replicas
        if replica.home and replica.home in state.removed_nodes and replica.home not in state.nodes
        for data in named(replica.key, service.spec.task)
    }


def wait_for(state: State, services: Iterable[Service], nodes: Mapping[str, NodeName]) -> None:
    """Let replicas wait for the removed *nodes* with their volumes, unless they have gone on
    elsewhere. With a rename or an automatic rollback, nobody has asked for an empty start."""
    users = (one for one in services if one.spec.task.local_volumes and not one.spec.is_global)
    for service in users if nodes else ():
        for number in range(1, service.spec.replicas + 1):
            key = ReplicaKey(*service.key, number)
            keys = [data.key for data in named(key, service.spec.task)]
            home = next(filter(None, map(nodes.get, keys)), None)
            if home and state.used_on.keys().isdisjoint(keys) and not _is_placed(state, key):
                replica = state.replicas.get(key) or Replica(key=key)
                indexes.put_replica(state, replace(replica, home=home, home_since=TaskId(0)))


def _is_placed(state: State, key: ReplicaKey) -> bool:
    """Whether a task of the newest revision is on a node."""
    newest = state.services[key.owner].revision
    return any(one.wanted and one.node and one.revision == newest for one in state.tasks_in(key))


def outdated(state: State, key: ReplicaKey, nodes: Sequence[NodeName]) -> Iterator[NodeName]:
    """Those that have joined again without the record of an explicitly named volume of the replica,
    which was left on another node. A global service leaves no such record in any case."""
    back = (state.nodes[name] for name in nodes if name in state.forgotten)
    names = [node.name for node in back if former_number(node, key.owner) is None]
    for data in named(key, state.services[key.owner].spec.task):
        if holders := left_under_other_key(state, data):
            yield from (name for name in names if name not in holders)


def not_resumed(state: State, key: ReplicaKey, data: Data) -> bool:
    """Whether the volume has come back with a removed node, and the replica has not used it yet."""
    _, use = state.used_on.get(data.key, (None, None))
    return use is not None and use.resumed_by is not None and key.service not in use.resumed_by


def left_under_other_key(state: State, data: Data) -> list[NodeName]:
    """Where an explicitly named volume was left, if it has no last use under this key."""
    return [] if data.key in state.used_on else nodes_with(state, _on_disk(data.key))


def with_records(state: State, node: Node) -> Node:
    """A node that registers, with those records from before its removal that still hold. They stay
    aside while it lacks the data: its disk may be mounted later."""
    old = state.removed_nodes.get(node.name)
    if old is None or not _has_same_disk(old.facts, node.facts, is_late=node.name in state.nodes):
        return node
    later = takewhile(lambda name: name != node.name, reversed(state.removed_nodes))
    others: list[Node | RemovedNode] = [state.removed_nodes[name] for name in later]
    others += state.nodes.values()
    del state.removed_nodes[node.name]
    used = {use.key for other in others for use in other.used}
    used.update([key for one in used if _NAMED in one for key in _spellings(one)])
    copies = _other_copies(state, old, map(_without_numbered, others))
    newer = {name for _, name in copies.difference(old.other_copies)}
    used.update(key for one in _records(old) if _on_disk(one) in newer for key in _spellings(one))
    left = {_subject(record) for other in others for record in other.left}
    deleted = {*old.facts.volumes}.difference(node.facts.volumes)

    def holds(record: str) -> bool:
        if record in used or record.partition(OF)[0] in used:
            return False
        if _is_of_replica(record):
            return not _has_moved(state, record, node.name)
        return record.partition("/")[0] not in deleted

    uses = tuple(replace(use, resumed_by=()) for use in old.used if holds(use.key))
    # Other keys and apps find an explicit name only in `left`, which got no records meanwhile.
    names = (name for use in uses if (name := _on_disk(use.key)))
    records = dict.fromkeys((*old.left, *names))
    kept = [one for one in records if _subject(one) not in left and holds(one)]
    replaced = _replaced(state, old, deleted, used)
    unused = dict.fromkeys((*replaced, *old.unused_folders, *node.unused_folders))
    return replace(
        node,
        left=newest_left(state, (*_without_lone_lists(kept), *node.left)),
        used=(*uses, *node.used),
        unused_folders=tuple(unused)[-LEFT_MAX:],
    )


def _replaced(
    state: State, old: RemovedNode, deleted: set[str], used: set[str]
) -> Iterator[UnusedFolder]:
    """Its volumes that another node has *used* since, so that warnings still name them."""
    for use in old.used:
        is_replaced = use.key in used and node_with(state, use.key) != old.facts.name
        is_volume = not _is_of_replica(use.key) or " /" in use.key
        if is_replaced and is_volume and use.key.partition("/")[0] not in deleted:
            environment, app, _ = use.key.split(".", 2)
            yield UnusedFolder(environment=environment, app=app, path=use.key)


def _without_lone_lists(records: list[str]) -> tuple[str, ...]:
    """The list of all folders of a service only holds with a record of one of its replicas."""
    words = {one: one.partition(" ")[0].rpartition("/") for one in records}
    owners = {owner for owner, _, number in words.values() if number != str(WHOLE_SERVICE)}
    return tuple(one for one in records if words[one][0] in owners)


def _without_numbered(node: Node | RemovedNode) -> Node | RemovedNode:
    """The node without those unused folders of which `left` tells the replica. They would count
    for the first replica too, and replace its copy."""
    if not node.unused_folders:
        return node
    parts = (one.removeprefix(FOLDERS).partition(" ") for one in node.left if FOLDERS in one)
    known = {
        (*word.split(".")[:2], path)
        for word, _, path in parts
        if not word.endswith(f"/{WHOLE_SERVICE}")
    }
    rest = (one for one in node.unused_folders if (one.environment, one.app, one.path) not in known)
    return replace(node, unused_folders=tuple(rest))


def _other_copies(
    state: State, node: Node | RemovedNode, others: Iterable[Node | RemovedNode]
) -> set[tuple[NodeName, str]]:
    """Where else its data is that any service of any app can go on with."""
    names = {*map(_on_disk, _records(node))} - {""}
    places = {one.partition(" ")[2] for one in _records(node) if _on_disk(one)}
    copies = _copies(state, others, places) if names else ()
    return {(there, name) for there, name in copies if name in names and there != node.facts.name}


def _copies(
    state: State, nodes: Iterable[Node | RemovedNode], places: set[str]
) -> Iterator[tuple[NodeName, str]]:
    """Such data in these folders and names. Unused folders count for the first replica."""
    for node in nodes:
        for one in _records(node):
            if " " in one and one.partition(" ")[2] in places:
                yield node.facts.name, _on_disk(one)
        for folder in node.unused_folders:
            yield node.facts.name, f"{folder.path}/1"
    for key, replica in state.replicas.items():
        if replica.bound is not None and not places.isdisjoint(replica.local_paths):
            yield from ((replica.bound, f"{path}/{key.number}") for path in replica.local_paths)


def _records(node: Node | RemovedNode) -> tuple[str, ...]:
    return (*node.left, *(use.key for use in node.used))


def _on_disk(record: str) -> str:
    """The bound folder or explicit name of a record with the replica's number, as in `/srv/pg/1`
    and `name:pg/1`; empty for other data."""
    word, _, name = record.partition(" ")
    found = f"{name}/{word.rpartition('/')[2]}"
    if word.startswith(FOLDERS):
        return found
    return found.replace(" ", "") if name.startswith("name:") and OF not in name else ""


def _has_same_disk(old: NodeFacts, new: NodeFacts, *, is_late: bool) -> bool:
    """Whether it still has one of its volumes; if it had none, the data folder of its agent. Once
    it has joined, it needs all of these: its tasks may have created volumes of the same names."""
    if old.volumes and not is_late:
        return not {*old.volumes}.isdisjoint(new.volumes)
    if not is_late and bool(old.machine) != bool(new.machine):
        return old.address == new.address  # an agent of 0.1 does not identify its folder
    has_folder = old.machine.partition("-")[2] == new.machine.partition("-")[2]
    return has_folder and {*old.volumes} <= {*new.volumes}


def _spellings(key: str) -> Iterator[str]:
    """The key of a use, and the records in `Node.left` for the same volume."""
    yield key
    data, _, name = key.partition(OF)[0].partition(_NAMED)
    if name:
        yield data
        yield f"name:{name.replace(' ', '')}/{data.rpartition('/')[2]}"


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
    key = ReplicaKey(*ServiceKey(*name.split(".", 2)), int(number))
    replica = state.replicas.get(key)
    if replica is None:
        return False
    return (replica.bound if record.startswith(FOLDERS) else replica.home) not in {None, node}
