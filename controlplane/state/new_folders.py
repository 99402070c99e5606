"""Warns of newly bound folders that may be empty, another copy, or that of two databases."""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from controlplane.state import bound_paths, diffs, left_folders, renamed_folders
from controlplane.state.left_data import copies_of_app
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Replica, State
from orb.colocation import joined_by
from orb.data_folders import database_folders, database_volumes
from orb.host_paths import is_a_file, is_everywhere
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.same_storage import respelled
from orb.spec import AppSpec, Mount, ServiceSpec

NAMED_MAX: Final = 3
"""Replicas that one warning names."""
_UNASKED: Final = "the node where it has run creates a missing folder without asking the others"


def told(state: State, app: AppKey, spec: AppSpec, earlier: AppSpec | None) -> Iterator[str]:
    """A warning for each service with such folders."""
    if state.rules < bound_paths.ASKS_ALL_RULES:
        return
    before = {} if earlier is None else diffs.by_name(earlier)
    nodes = Suitability(state.nodes)
    for service in spec.services:
        old = before.get(service.name)
        for folder in sorted(_shared_by_replicas(service) - _shared_by_replicas(old)):
            yield (
                f"warning: replicas of {service.name} on one node would both write to {folder}, "
                "which destroys a database: set `max_replicas_per_node: 1` in `placement`, or put "
                "{{.Task.Slot}} into the path"
            )
        for volume in sorted(_shared_volumes(service) - _shared_volumes(old)):
            yield (
                f"warning: replicas of {service.name} can write to the volume {volume} at the same "
                "time, which destroys a database: run a single replica, or give each one a service "
                "and a volume of its own"
            )
        new = _folders(service) - _folders(old) - _had_as_volumes(old, service)
        if not new or service.is_global:
            continue
        who = _who_creates(state, app, service, nodes)
        if not who and nodes.count(service.task.placement, 2) > 1:
            new &= left_folders.added(state, ServiceKey(*app, service.name), service.task)
            who = _UNASKED if new else ""
        if who:
            yield (
                f"warning: {service.name} may start with an empty {', '.join(sorted(new))}: {who}. "
                "If another node has the data, name that node in `placement`, or copy the data"
            )


def _shared_by_replicas(service: ServiceSpec | None) -> set[str]:
    """The folders of a database that several of its replicas may have on one node."""
    if service is None or not _may_meet(service):
        return set()
    return {folder for folder in database_folders(service.task) if ".Task." not in folder}


def _shared_volumes(service: ServiceSpec | None) -> set[str]:
    """The same for volumes. All nodes reach that of a file server."""
    if service is None or not _has_several(service):
        return set()
    return {
        one.source
        for one in database_volumes(service.task)
        if _may_meet(service) or _is_one_for_all_nodes(one)
    }


def _is_one_for_all_nodes(mount: Mount) -> bool:
    options = mount.volume.driver_opts.values() if mount.volume else ()
    is_of_one_node = any(".Node." in text for text in (mount.subpath, *options))
    return not (mount.is_local or mount.is_of_plugin or is_of_one_node)


def _has_several(service: ServiceSpec) -> bool:
    most = service.autoscale.bounded(2) if service.autoscale else service.replicas
    return not service.is_job and (service.is_global or most > 1)


def _may_meet(service: ServiceSpec) -> bool:
    """Whether two of its replicas can run on one node."""
    task = service.task
    is_apart = task.placement.max_replicas_per_node == 1 or bound_paths.host_ports(task)
    return _has_several(service) and not (service.is_global or is_apart)


def _folders(service: ServiceSpec | None) -> frozenset[str]:
    paths = bound_paths.created(service.task) if service else ()
    return frozenset(path for path in paths if not (is_a_file(path) or is_everywhere(path)))


def _had_as_volumes(old: ServiceSpec | None, new: ServiceSpec) -> set[str]:
    """The folders with which the service stays on its node (`same_folders`)."""
    if old is None or old.task.placement != new.task.placement:
        return set()
    return {gets.source for _, gets in respelled(old.task, new.task)}


def _who_creates(state: State, app: AppKey, service: ServiceSpec, nodes: Suitability) -> str:
    """Which node creates a folder before all are asked; empty if none does."""
    placement, most = service.task.placement, bound_paths.NODES_MAX
    suiting = nodes.count(placement, most + 1)
    used = (one.bound or one.home for one in state.replicas_in(ServiceKey(*app, service.name)))
    if suiting > 1 and any(name and nodes.suits(placement, name) for name in used):
        return _UNASKED
    if suiting > most:
        asked = f"only {bound_paths.NODES_TRIED_MAX + 1} of more than {most} nodes are asked"
        return f"{asked} before one creates a missing folder"
    return ""


def of_renamed(state: State, app: AppKey, spec: AppSpec) -> Iterator[str]:
    """A warning for each new service that binds a folder of which a removed one has its own copy.
    The state must be that before the release, which drops the replicas that know their nodes."""
    names, wanted = state.services_of_app.get(app, ()), diffs.by_name(spec)
    added = [one for one in spec.services if one.name not in names and not one.is_global]
    nodes = Suitability(state.nodes)
    passed = renamed_folders.found(state, app, spec)
    led = {(one.old, one.new) for one in passed if state.nodes[one.node].schedulable}
    for name in (each for each in names if added and each not in wanted):
        old = state.services[ServiceKey(*app, name)].spec
        replicas = state.replicas_in(ServiceKey(*app, name))[: max(1, old.replicas)]
        tied = [one for one in replicas if one.local_paths and one.bound in state.nodes]
        paths = {path for one in tied for path in bound_paths.own_paths(state, one, old.task)}
        for new in added if paths else ():
            shared = paths.intersection(one.source for one in new.task.container.mounts)
            if all((one.key, new.name) in led for one in tied) and _is_sure(old, new, spec):
                shared -= database_folders(new.task)
            if shared and not _is_led(tied, old, new, nodes):
                yield _another_copy(new, shared, {one.key: one.bound for one in tied})
    if not names:
        yield from _of_deleted(state, app, spec, nodes)


def _is_sure(old: ServiceSpec, new: ServiceSpec, spec: AppSpec) -> bool:
    """Whether each replica of a renamed service has a predecessor, and no other service decides
    about its node. Even then, only a database refuses to start on another one."""
    is_joined = any(new.name in joined_by(one.task.container) for one in spec.services)
    return 0 < new.replicas <= max(1, old.replicas) and not (is_joined or new.autoscale)


def _of_deleted(state: State, app: AppKey, spec: AppSpec, nodes: Suitability) -> Iterator[str]:
    """The same for an app that returns without a service that had its own copies."""
    copies = sorted(copies_of_app(state, app))
    for name in sorted({key.service for key, _, _ in copies}.difference(diffs.by_name(spec))):
        its = [one for one in copies if one[0].service == name]
        for new in (one for one in spec.services if not one.is_global):
            sources = {one.source for one in new.task.container.mounts}
            shared = sources.intersection(path for _, _, path in its)
            had = {key: node for key, node, path in its if path in shared}
            had = {key: had[key] for key in [*had][: max(1, new.replicas)]}  # others are not used
            has_own = any(key.service == new.name and path in shared for key, _, path in copies)
            if shared and not has_own and not _is_pinned(new, had.values(), nodes):
                yield _another_copy(new, shared, had)


def _another_copy(
    new: ServiceSpec, paths: Collection[str], had: Mapping[ReplicaKey, NodeName | None]
) -> str:
    keys = [*had]
    used = ", ".join(f"{key.name} on {had[key]}" for key in keys[:NAMED_MAX])
    return (
        f"warning: {new.name} may start with another copy of {', '.join(sorted(paths))} than "
        f"{keys[0].service} had ({used}{', …' if keys[NAMED_MAX:] else ''}): name the node in "
        "`placement`"
    )


def _is_led(tied: list[Replica], old: ServiceSpec, new: ServiceSpec, nodes: Suitability) -> bool:
    """Whether a volume or its placement takes the *new* service to the nodes of these replicas."""
    if {*old.task.local_volumes}.intersection(new.task.local_volumes):
        return all(one.home == one.bound for one in tied)
    return _is_pinned(new, [one.bound for one in tied], nodes)


def _is_pinned(new: ServiceSpec, names: Collection[NodeName | None], nodes: Suitability) -> bool:
    placement = new.task.placement
    is_there = all(name and nodes.suits(placement, name) for name in names)
    return is_there and nodes.count(placement, 2) == 1
