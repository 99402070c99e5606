"""Finds the data that deleted replicas and former versions have left on nodes."""

from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.state.tables import Node, State
from orb.ids import AppKey, NodeName, ReplicaKey
from orb.spec import TaskSpec

OTHERS_KEEP_NODES_RULES: Final = 3
"""Since these rules, a replica without recorded data does not get the node of another replica."""
FOLDERS: Final = "bound:"
"""Begins the record of a bound folder: `bound:default.shop.web/1 /srv/data`."""
WHOLE_SERVICE: Final = 0
"""The number in the records that list all folders of a service, also those that nodes share."""


def nodes_with(state: State, data: str) -> list[NodeName]:
    """The nodes with such data of deleted replicas."""
    return sorted(state.left_on.get(data, ()))


def nodes_of_others(state: State, key: ReplicaKey, volumes: Sequence[str]) -> list[NodeName]:
    """The nodes to which the other replicas of the service return for these volumes."""
    if state.rules < OTHERS_KEEP_NODES_RULES:
        return []
    numbers = range(1, state.services[key.owner].spec.replicas + 1)
    data = (
        f"{volume}/{number}" for volume in volumes for number in numbers if number != key.number
    )
    return [node for one in data for node in nodes_with(state, one)]


def node_with_external(state: State, key: ReplicaKey) -> NodeName | None:
    """The node where a deleted replica left the `external` volumes that it gets again. Their last
    uses are not recorded, as those of other volumes are."""
    spec = state.services[key.owner].spec
    mounts = () if spec.is_global else spec.task.container.mounts
    names = (m.source for m in mounts if m.is_local and m.volume and m.volume.external)
    data = (f"{key.environment}.{key.app}.{name}/{key.number}" for name in names)
    nodes = [node for one in data for node in nodes_with(state, one)]
    return max(nodes, key=nodes.count, default=None)


def creates_named_volume(spec: TaskSpec) -> bool:
    """Whether it has a local volume with the same name in all apps, which a node that lacks it
    creates empty. Without an `external` one, the task fails instead."""
    mounts = (mount for mount in spec.container.mounts if mount.is_local and mount.own_name)
    return any(not (mount.volume and mount.volume.external) for mount in mounts)


def unnamed_left(state: State, key: ReplicaKey) -> tuple[NodeName | None, tuple[str, ...]]:
    """Where a deleted replica left unnamed volumes, and their folders."""
    replica = f"{'.'.join(key.owner)}/{key.number}"
    for name in nodes_with(state, replica):
        found = (one.partition(" ") for one in state.nodes[name].left)
        folders = tuple(folder for data, _, folder in found if data == replica and folder)
        if folders:
            return name, folders
    return None, ()


def node_with_unnamed(state: State, key: ReplicaKey, folders: tuple[str, ...]) -> NodeName | None:
    """The node where a replica left unnamed volumes at these folders."""
    replica = f"{'.'.join(key.owner)}/{key.number}"
    wanted = {f"{replica} {folder}" for folder in folders}
    there = nodes_with(state, replica)
    return next((name for name in there if wanted <= {*state.nodes[name].left}), None)


def folders_key(key: ReplicaKey) -> str:
    """The first word in the records of a replica's bound folders."""
    return f"{FOLDERS}{'.'.join(key.owner)}/{key.number}"


def copies_of_app(state: State, app: AppKey) -> Iterator[tuple[ReplicaKey, NodeName, str]]:
    """The own copies of bound folders that replicas had when the app was deleted."""
    prefix = f"{FOLDERS}{app.environment}.{app.app}."
    for word in (one for one in state.left_on if one.startswith(prefix)):
        service, _, number = word.removeprefix(prefix).rpartition("/")
        key = ReplicaKey(*app, service, int(number))
        for name in nodes_with(state, word) if key.number != WHOLE_SERVICE else ():
            yield from ((key, name, path) for path in _paths_on(state, name, word))


def folders_on(node: Node) -> Iterator[tuple[ReplicaKey, str]]:
    """The own copies of bound folders that removed replicas have left on the node."""
    for word, _, path in (one.partition(" ") for one in node.left if one.startswith(FOLDERS)):
        name, _, number = word.removeprefix(FOLDERS).rpartition("/")
        environment, app, service = name.split(".", 2)
        if int(number) != WHOLE_SERVICE:
            yield ReplicaKey(environment, app, service, int(number)), path


def folders_left(state: State, key: ReplicaKey) -> tuple[NodeName | None, tuple[str, ...]]:
    """Where the replica had its own copies of bound folders when it was removed, and the paths."""
    word = folders_key(key)
    for name in nodes_with(state, word):
        return name, _paths_on(state, name, word)
    return None, ()


def _paths_on(state: State, node: NodeName, word: str) -> tuple[str, ...]:
    found = (one.partition(" ") for one in state.nodes[node].left)
    return tuple(path for data, _, path in found if data == word)
