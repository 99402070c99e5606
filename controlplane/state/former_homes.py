"""Returns a replica to its named volumes from a home that only has data of another version.

A version inherits the folders of unnamed volumes until it runs, because its image may declare them.
If its named volumes are on another node, it can start nowhere. But if the same image has already
run there with the same mounts, that node has all its data.

Later images no longer inherit the folders that it leaves, and may start without their data. So it
only leaves the home of a version that has failed or was replaced already.
"""

from dataclasses import replace

from controlplane.state import colocation, homes, indexes, last_uses
from controlplane.state.former_folders import contents_of, has_good_contents
from controlplane.state.former_revisions import in_last_done, is_off
from controlplane.state.tables import Replica, Service, State
from controlplane.state.used_volumes import with_volumes
from orb.ids import NodeName, ServiceKey, TaskId
from orb.spec import Mount, MountKind


def restore(state: State, key: ServiceKey) -> None:
    """Move the home of such a replica, and record the data that it leaves. It must be the only one:
    all replicas of a service have the same folders."""
    service = state.services.get(key)
    if service is None or not _has_only_inherited(state, service):
        return
    replicas = state.replicas_in(key)
    if len(replicas) == 1 and (node := _former_home(state, service, replicas[0])) is not None:
        homes.remember(state, with_volumes(service, lambda _: False))
        indexes.put_service(state, replace(service, keeps=()))
        indexes.put_replica(state, replace(replicas[0], home=node, home_since=TaskId(0)))


def _has_only_inherited(state: State, service: Service) -> bool:
    """Whether it has folders, but nothing says that its newest version uses them."""
    spec = service.spec
    if not service.keeps or spec.is_global or spec.replicas > 1:
        return False
    return (
        state.rules >= last_uses.LAST_USES_RULES
        and contents_of(spec.task, state.rules) not in service.kept
        and all(map(_is_recorded, spec.task.container.mounts))
    )


def _is_recorded(mount: Mount) -> bool:
    """Whether it is a named volume whose last use is known, or has no data of the replica."""
    if mount.is_local:
        return not (mount.is_of_plugin or (mount.volume and mount.volume.external))
    return mount.kind is MountKind.TMPFS or (mount.kind is MountKind.BIND and mount.read_only)


def _former_home(state: State, service: Service, replica: Replica) -> NodeName | None:
    """The node where it has served with the same image and mounts, and last used all volumes."""
    key, spec, home = replica.key, service.spec.task, replica.home
    volumes = [*last_uses.named(key, spec)]
    node = last_uses.node_of(state, key, spec) if volumes else None
    if node is None or home is None or node == home or colocation.group(state, key):
        return None
    if any(last_uses.missing_at(state, key, spec, node)) or any(
        last_uses.nodes_of_volume(state, key, spec, data.name) != [node]
        or last_uses.has_copy(state, key, data, home)
        for data in volumes
    ):
        return None
    return node if _may_return(state, service, replica, node) else None


def _may_return(state: State, service: Service, replica: Replica, node: NodeName) -> bool:
    """Whether this version serves on *node*, or has done so and is the last good one."""
    spec = service.spec.task
    served = [one for one in state.tasks_in(replica.key) if one.served_since]
    if any(one.wanted and one.ready and one.node != node for one in served):
        return False
    good = in_last_done(state, service)
    is_good = good is not None and not is_off(good) and has_good_contents(state, service)
    there = (one for one in served if one.node == node and (is_good or one.wanted))
    return any(
        old.container.mounts == spec.container.mounts
        and contents_of(old, state.rules) == contents_of(spec, state.rules)
        for old in map(state.spec_of, there)
    )
