"""Volumes that are the same in all environments: external ones, and those of file servers."""

from collections.abc import Iterator
from posixpath import normpath

from controlplane.api.overlaps.sides import Overlap, Side
from controlplane.state.former_revisions import is_off
from controlplane.state.suitability import Suitability
from controlplane.state.written_volumes import may_share_node
from orb.data_folders import has_database
from orb.spec import Mount, ServiceSpec, VolumeSpec
from orb.volumes import is_on_one_node

_Place = tuple[str, str]
"""The name of a volume or the address of a share, and the folder in it."""


def shared_volumes(nodes: Suitability, mine: Side, other: Side) -> Iterator[Overlap]:
    """The volumes to which a service would write, as the service of that name does there.

    It is refused for a database, unless only one side calls the volume `external`: that declares
    it as shared."""
    theirs = _users(other)
    for name, service in _users(mine).items():
        if (twin := theirs.get(name)) is None:
            continue
        written = {place: volume for place, _, volume in _written(twin)}
        for place, mount, volume in _written(service):
            if (same := written.get(place)) is None or (_is_plain(volume) and _is_plain(same)):
                continue
            is_local = is_on_one_node(volume.driver, volume.driver_opts)
            if not is_local or may_share_node(nodes, service.task, twin.task):
                is_database = has_database(service.task, mount.source, mount.target)
                is_declared = volume.external != same.external
                yield _overlap(service, volume, other, is_refused=is_database and not is_declared)


def _users(side: Side) -> dict[str, ServiceSpec]:
    return {one.name: one for one in side.services if not is_off(one) or one.name in side.have_run}


def _is_plain(volume: VolumeSpec) -> bool:
    """Whether `controlplane.state.written_volumes` checks it."""
    return not (volume.external or volume.driver or volume.driver_opts)


def _overlap(service: ServiceSpec, volume: VolumeSpec, other: Side, *, is_refused: bool) -> Overlap:
    remedy = f"give it another `{'device' if _share(volume) else 'name'}` in each environment"
    if is_refused:
        remedy = (
            f"two databases on one volume destroy it: {remedy}. To take the data over, first "
            f"remove {service.name} from {other.key.environment}: the volume stays"
        )
    what = f"{service.name} shares the volume {volume.name} with {other.named(service)}"
    return Overlap(what, remedy, is_refused)


def _written(service: ServiceSpec) -> Iterator[tuple[_Place, Mount, VolumeSpec]]:
    """A value with placeholders may be another one in each environment."""
    for mount in service.task.container.mounts:
        if (volume := mount.volume) is None or mount.read_only:
            continue
        name = _share(volume) or volume.outside_name or (volume.name if volume.external else "")
        if name and "{{" not in name + mount.subpath:
            yield (name, normpath(mount.subpath)), mount, volume


def _share(volume: VolumeSpec) -> str:
    """The server and the path of a volume on a file server; empty for others."""
    options = volume.driver_opts
    if volume.external or is_on_one_node("", options) or not options.get("device"):
        return ""
    server = (one for one in options.get("o", "").split(",") if one.startswith("addr="))
    return f"{next(server, '')} {options['device'].rstrip('/')}"
