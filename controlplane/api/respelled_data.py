"""Refuses a release that mounts a folder or share in another way, if the cluster would lose it.

The cluster knows data by the key or name of its volume, or by the path of its bind. It would start
a renamed service beside the old one, or on a node whose folder is empty.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from controlplane.state import homes, same_folders
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import is_off
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.data_folders import runs_alone
from orb.errors import Conflict
from orb.ids import AppKey, ReplicaKey, ServiceKey
from orb.images import full_name
from orb.lifecycle import ReleaseStatus
from orb.same_storage import place_of, respelled
from orb.spec import AppSpec, Mount, MountKind, ServiceSpec, TaskSpec
from orb.volumes import keeps_data


def check_respelled_data(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if a service takes over a folder or share under another key or kind. Until a
    release is done, the services that it has removed may still run, or return in a rollback."""
    names = state.services_of_app.get(app, ())
    now = {name: state.services[ServiceKey(*app, name)].spec for name in names}
    _check_older_servers(state, now, spec)
    _check_common_volumes(state, app, spec)
    for one in _handovers(now, spec):
        raise Conflict(one.why, remedy=one.two_releases)
    for former in _may_return(state, app):
        for one in _handovers(by_name(former), spec):
            has = now.get(one.new)
            if has is None or any(new == one.gets for _, new in respelled(has.task, one.task)):
                remedy = f"wait until the release that has replaced {one.old} is done"
                raise Conflict(one.why, remedy=remedy if has else one.two_releases)


def _check_older_servers(state: State, now: Mapping[str, ServiceSpec], spec: AppSpec) -> None:
    """Raises Conflict if the cluster cannot yet keep such a service on its node."""
    for new in spec.services if state.rules < same_folders.SAME_FOLDERS_RULES else ():
        old = now.get(new.name)
        if old is None or new.is_global or not _needs_it_alone(old):
            continue
        places = {place_of(had) for had, _ in respelled(old.task, new.task)} & _places_on_nodes(old)
        if places and Suitability(state.nodes).count(new.task.placement, 2) > 1:
            raise Conflict(
                f"{new.name} mounts {min(places)} in another way, and could start on a node "
                "without the data while a server has an older version",
                remedy="upgrade all servers first, or name its node in `placement`",
            )


def _check_common_volumes(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if services with folders on different nodes would share a local volume."""
    now = [state.services[ServiceKey(*app, name)] for name in state.services_of_app.get(app, ())]
    stays = [one for one in same_folders.found(state, now, spec) if one.replica.number == 1]
    if not stays:
        return
    nodes = {one.key.service: homes.data_home(state, ReplicaKey(*one.key, 1)) for one in now}
    nodes |= {one.replica.service: None if one.may_follow else one.node for one in stays}
    wanted = by_name(spec)
    for own in (wanted[one.replica.service] for one in stays if not one.may_follow):
        for other in (one for one in spec.services if not one.is_global):
            here, there = nodes[own.name], nodes.get(other.name)
            common = sorted({*own.task.local_volumes} & {*other.task.local_volumes})
            if common and there not in {None, here}:
                raise Conflict(
                    f"{own.name} and {other.name} would share the volume {common[0]} and so run "
                    f"on one node, but their data is on {here} and {there}",
                    remedy=f"mount the folder of {common[0]} as a bind, or with one key for each",
                )


class _Handover(NamedTuple):
    """The service *new* with this *task* gets what *old* has had."""

    old: str
    new: str
    task: TaskSpec
    had: Mount
    gets: Mount

    @property
    def why(self) -> str:
        return (
            f"{self.new} takes over {place_of(self.had)} from {self.old}, but as "
            f"{_spelling(self.gets)} instead of {_spelling(self.had)}: it could start beside "
            f"{self.old}, or on a node without the data"
        )

    @property
    def two_releases(self) -> str:
        first = f"first give {self.new} {_spelling(self.had)}"
        return f"make two releases: {first}; when that is done, change its mount"


def _may_return(state: State, app: AppKey) -> Iterator[AppSpec]:
    """The last good release and the later ones, while the current one is not done."""
    kept = state.releases.get(app, {})
    for number in sorted(kept, reverse=True):
        if number != state.apps[app].release:
            yield kept[number].spec
        if kept[number].status is ReleaseStatus.DONE:
            return


def _handovers(before: Mapping[str, ServiceSpec], spec: AppSpec) -> Iterator[_Handover]:
    wanted = by_name(spec)
    for old in filter(_needs_it_alone, before.values()):
        left = (_places(old) | _places_on_nodes(old)) - _places(wanted.get(old.name))
        for new in (one for one in spec.services if one.name != old.name) if left else ():
            gained = left & _places(new) - _places(before.get(new.name))
            for had, gets in _taken(old, new) if gained else ():
                if place_of(gets) in gained:
                    yield _Handover(old.name, new.name, new.task, had, gets)


def _places_on_nodes(service: ServiceSpec) -> set[str]:
    """Those of its places that are only on one node; they count also if it has no replicas."""
    mounts = service.task.container.mounts
    local = (one for one in mounts if one.is_local or one.kind is MountKind.BIND)
    return {place_of(one) for one in local if not one.read_only} - {""}


def _places(service: ServiceSpec | None) -> set[str]:
    """The folders, shares and disks to which it writes if it has replicas."""
    mounts = () if service is None or is_off(service) else service.task.container.mounts
    return {place_of(one) for one in mounts if not one.read_only} - {""}


def _needs_it_alone(service: ServiceSpec) -> bool:
    return not service.is_job and (service.is_stateful or runs_alone(service))


def _taken(old: ServiceSpec, new: ServiceSpec) -> Iterator[tuple[Mount, Mount]]:
    """The mounts of both, if *new* looks like *old* under another name."""
    images = {full_name(one.task.container.image) for one in (old, new)}
    for had, gets in () if new.is_job else respelled(old.task, new.task):
        if keeps_data(had.target) and (had.target == gets.target or len(images) == 1):
            yield had, gets


def _spelling(mount: Mount) -> str:
    name = f" with the name {mount.own_name}" if mount.own_name else ""
    return "a bind" if mount.kind is MountKind.BIND else f"the volume {mount.source}{name}"
