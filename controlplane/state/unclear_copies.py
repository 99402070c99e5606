"""Warns of new services whose replicas have data on more than one node.

A replica runs on one of them, and only a person knows which data is meant.
"""

from collections.abc import Collection, Iterator

from controlplane.state import last_uses, own_copies, taken_over
from controlplane.state.tables import Release, State
from orb.ids import NodeName, ReplicaKey
from orb.spec import AppSpec, ServiceSpec


def warnings(state: State, release: Release, earlier: AppSpec | None) -> Iterator[str]:
    """A warning for each such service that the release adds, by the first replica concerned."""
    before = earlier.services if earlier else ()
    names = {one.name for one in before}
    in_use = {volume for one in before for volume in one.task.local_volumes}
    for new in release.spec.services if state.used_on else ():
        if new.name in names or new.is_global or not new.task.local_volumes:
            continue
        keys = (ReplicaKey(*release.app, new.name, n) for n in range(1, new.replicas + 1))
        found = [why for key in keys if (why := _why(state, release, key, new, in_use))]
        if found:
            more = f". Check {len(found) - 1} more of its replicas too" if found[1:] else ""
            yield f"warning: {found[0]}{more}"


def _why(
    state: State, release: Release, key: ReplicaKey, new: ServiceSpec, in_use: Collection[str]
) -> str:
    """What is unclear about the data of a replica, and what helps. Its own copy of a volume that is
    *in_use* is not in doubt: a rename passes on the present one."""
    own = {data.name: node for data, node in own_copies.of_replica(state, key, new.task)}
    last = {
        volume: node
        for volume in new.task.local_volumes
        for node in last_uses.nodes_of_volume(state, key, new.task, volume)
    }
    shared = dict(_shared(state, release, key, new))
    nodes = shared | last | own
    if len({*nodes.values()}) > 1:
        where = ", ".join(f"volume {volume} on {node}" for volume, node in nodes.items())
        home = next(iter(own.values()), None)
        apart = [volume for volume, node in nodes.items() if node != home]
        which = "" if home else ". Once it runs, it stays: then choose the volume on another node"
        return (
            f"{key.name} has data on several nodes: {where}. On one of them it waits, or gets "
            f"other data than this. Use another key for {(' and ' if home else ' or ').join(apart)}"
            f", which is then empty, and copy the data into it{which}"
        )
    for volume, home in own.items():
        node = last.get(volume, home)
        if node != home and volume not in in_use and not _is_for(state, release, key, volume, node):
            return (
                f"{key.name} returns to its own copy of volume {volume} on {home}, but another "
                f"service has since used the one on {node}. If {key.service} is to go on with that "
                f"data, as after a rename, stop it and copy the data from {node} to {home}"
            )
    for volume, home in () if own else shared.items():
        node = last.get(volume, home)
        if node != home and volume not in in_use and not taken_over.node_of(state, key, new.task):
            return (
                f"{key.name} shares volume {volume} on {home} with a service of fewer replicas, "
                f"but the last replica {key.number} had its own copy on {node}. That data "
                "stays there unused: after a rename, take from it what you need"
            )
    return ""


def _shared(
    state: State, release: Release, key: ReplicaKey, new: ServiceSpec
) -> Iterator[tuple[str, NodeName]]:
    """The volumes that the replica shares with one of a lower number, each with its node."""
    for volume in new.task.local_volumes:
        users = (one for one in release.spec.services if volume in one.task.local_volumes)
        count = min(one.replicas for one in users if one.replicas and not one.is_global)
        if count < key.number:
            other = ReplicaKey(*key.owner, (key.number - 1) % count + 1)
            for node in last_uses.nodes_of_volume(state, other, new.task, volume):
                yield volume, node


def _is_for(state: State, release: Release, key: ReplicaKey, volume: str, node: NodeName) -> bool:
    """Whether another service of the release goes on with the volume on the node."""
    for one in release.spec.services:
        if one.replicas >= key.number and volume in one.task.local_volumes:
            other = ReplicaKey(*release.app, one.name, key.number)
            if own_copies.node_of(state, other, one.task) in {None, node}:
                return True
    return False
