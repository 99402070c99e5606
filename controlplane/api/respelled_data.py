"""Refuses a release that passes data to another service, and mounts it there in another way.

The cluster knows data by the key or name of its volume, or by the path of its bind. It would start
the new service beside the old one, or on a node whose folder is empty.
"""

from collections.abc import Iterator

from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import is_off
from controlplane.state.tables import State
from orb.data_folders import runs_alone
from orb.errors import Conflict
from orb.ids import AppKey, ServiceKey
from orb.images import full_name
from orb.same_storage import place_of, respelled
from orb.spec import AppSpec, Mount, MountKind, ServiceSpec
from orb.volumes import keeps_data


def check_respelled_data(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if a service takes over a folder or share under another key or kind."""
    names = state.services_of_app.get(app, ())
    now = {name: state.services[ServiceKey(*app, name)].spec for name in names}
    wanted = by_name(spec)
    for old in now.values():
        left = _places(old) - _places(wanted.get(old.name))
        for new in spec.services if left and _needs_it_alone(old) else ():
            gained = left & _places(new) - _places(now.get(new.name))
            for had, gets in _taken(old, new) if gained else ():
                if place_of(gets) in gained:
                    raise _refusal(old.name, new.name, had, gets)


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


def _refusal(old: str, new: str, had: Mount, gets: Mount) -> Conflict:
    return Conflict(
        f"{new} takes over {place_of(had)} from {old}, but as {_spelling(gets)} instead of "
        f"{_spelling(had)}: it could start beside {old}, or on a node without the data",
        remedy=f"make two releases: first give {new} {_spelling(had)}, then change its mount",
    )


def _spelling(mount: Mount) -> str:
    name = f" with the name {mount.own_name}" if mount.own_name else ""
    return "a bind" if mount.kind is MountKind.BIND else f"the volume {mount.source}{name}"
