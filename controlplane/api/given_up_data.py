"""Warns if a replica returns while its data is on a removed node.

It does not wait for that node (controlplane.state.removed_nodes), so it starts without its data and
looks healthy.
"""

from collections.abc import Iterator, Mapping
from itertools import groupby
from typing import Final, NamedTuple

from controlplane.api.nodes import listed, natural
from controlplane.state import colocation, homes, last_uses
from controlplane.state.former_folders import not_replaced
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.left_data import FOLDERS
from controlplane.state.rows import RemovedNode
from controlplane.state.tables import Node, Service, State
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.spec import MountKind

_NAME: Final = "name:"


class Copy(NamedTuple):
    """The data of the replicas with one number."""

    kind: MountKind
    name: str
    """The key of a volume, its explicit name as in `name:pg`, or a folder."""
    number: int
    service: str = ""
    """The owner of an anonymous volume."""
    is_of_image: bool = False
    """Whether the image has declared that volume, so the manifest need not have it."""


_Use = tuple[ReplicaKey, Copy]


class GivenUp(NamedTuple):
    """The data of an app on removed nodes, with which no replica has gone on elsewhere."""

    app: AppKey
    nodes: Mapping[Copy, NodeName]
    known: frozenset[_Use]
    """The replicas that do without it already."""


def given_up(state: State, app: AppKey) -> GivenUp:
    """What `warnings_of_return` must know of the state before a change."""
    found = _copies(state, app, state.removed_nodes)
    present = _copies(state, app, state.nodes) if found else {}
    nodes = {
        copy: name
        for copy, name in found.items()
        if copy._replace(is_of_image=False) not in present
    }
    return GivenUp(app, nodes, frozenset(_without(state, app, nodes)))


def warnings_of_return(data: GivenUp, after: State) -> tuple[str, ...]:
    """A warning for each service with replicas that the change lets start without such *data*."""
    new = sorted({*_without(after, data.app, data.nodes)} - data.known)
    by_service = groupby(new, key=lambda use: use[0].service)
    return tuple(_warning(data.nodes, [*uses]) for _, uses in by_service)


def _warning(data: Mapping[Copy, NodeName], uses: list[_Use]) -> str:
    replicas = listed([*dict.fromkeys(key.name for key, _ in uses)])
    nodes = listed(sorted({data[copy] for _, copy in uses}, key=natural))
    what = listed(sorted({_words(copy) for _, copy in uses}))
    return (
        f"warning: {replicas} can start empty or with an older copy: `orbctl forget` has removed "
        f"{nodes} with the data in {what}. Orb uses that data only if its node joins again and "
        "reports it before the replica starts: see `Add and remove nodes` in docs/install.md"
    )


def _words(copy: Copy) -> str:
    if copy.kind is MountKind.VOLUME:
        return f"the volume {copy.name.removeprefix(_NAME)}"
    return f"the {'anonymous volume at' if copy.service else 'folder'} {copy.name}"


def _without(state: State, app: AppKey, data: Mapping[Copy, NodeName]) -> Iterator[_Use]:
    """The replicas that would use such data, and do not wait for its node."""
    for name in state.services_of_app.get(app, ()) if data else ():
        service = state.services[ServiceKey(*app, name)]
        for copy in () if service.spec.is_global else data:
            key = ReplicaKey(*service.key, copy.number)
            is_user = copy.number <= service.spec.replicas and _has(state, service, copy)
            if is_user and not _waits_for(state, key, data[copy]):
                yield key, copy


def _waits_for(state: State, key: ReplicaKey, node: NodeName) -> bool:
    sharing = (one for one in colocation.sharing(state, key) if not is_outgoing(state, one.owner))
    return any(homes.data_home(state, one) == node for one in (key, *sharing))


def _has(state: State, service: Service, copy: Copy) -> bool:
    task = service.spec.task
    mounts = (one for one in task.container.mounts if one.kind is copy.kind)
    if copy.service:
        declared = not_replaced(state, task, [copy.name]) if copy.is_of_image else ()
        folders = (*declared, *(one.target for one in mounts))
        return copy.service == service.key.service and copy.name in folders
    if copy.kind is MountKind.BIND:
        return any(one.source == copy.name for one in mounts)
    local = (one for one in mounts if one.is_local and not (one.volume and one.volume.external))
    names = (_NAME + one.own_name.replace(" ", "") if one.own_name else one.source for one in local)
    return copy.name in names


def _copies(
    state: State, app: AppKey, nodes: Mapping[NodeName, Node | RemovedNode]
) -> dict[Copy, NodeName]:
    """What these nodes have, each with the last such node."""
    found: dict[Copy, NodeName] = {}
    bound, prefix = _bound(state, app) if nodes else {}, f"{app.environment}.{app.app}."
    for name, node in nodes.items():
        records = (*node.left, *(use.key for use in node.used))
        read = (_read(one, prefix) for one in records if prefix in one or _NAME in one)
        copies = [*(one for one in read if one and one.number), *bound.get(name, ())]
        # The folders of a removed service have no numbers, and count for the first replica.
        paths = {one.path for one in node.unused_folders if (one.environment, one.app) == app}
        paths.difference_update(one.name for one in copies if one.kind is MountKind.BIND)
        copies += (Copy(MountKind.BIND, path, 1) for path in paths)
        declared = {one for use in node.used if use.key.startswith(prefix) for one in use.folders}
        copies += [one._replace(is_of_image=True) for one in copies if one.name in declared]
        found.update(dict.fromkeys(copies, name))
    return found


def _bound(state: State, app: AppKey) -> dict[NodeName | None, list[Copy]]:
    """The folders of existing replicas, of which nodes have no records."""
    found: dict[NodeName | None, list[Copy]] = {}
    for name in state.services_of_app.get(app, ()):
        for one in state.replicas_in(ServiceKey(*app, name)):
            copies = (Copy(MountKind.BIND, path, one.key.number) for path in one.local_paths)
            found.setdefault(one.bound, []).extend(copies)
    return found


def _read(record: str, prefix: str) -> Copy | None:
    """The data of a record in `Node.left` or `Node.used`, if the app of *prefix* can use it."""
    word, _, rest = record.partition(" ")
    name, _, number = word.rpartition("/")
    if rest.startswith(_NAME):
        name, rest = rest.partition(last_uses.OF)[0].replace(" ", ""), ""
    if not (number.isdecimal() and name.startswith((_NAME, prefix, FOLDERS + prefix))):
        return None
    if name.startswith(FOLDERS):
        return Copy(MountKind.BIND, rest, int(number))
    if rest.startswith("/"):
        return Copy(MountKind.ANONYMOUS, rest, int(number), name.removeprefix(prefix))
    return None if rest else Copy(MountKind.VOLUME, name.removeprefix(prefix), int(number))
