"""Finds services that would get other data because two versions of an app are combined.

An app declares each key of a volume once. If the key stands for different volumes in the two
versions, the services of one version get the volume of the other.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from controlplane.state.tables import Release
from controlplane.state.upgraded_databases import has_same_image
from orb.combined_specs import by_name, missing
from orb.data_folders import database_volumes
from orb.spec import AppSpec, Mount, MountKind, ServiceSpec, VolumeSpec


class Swap(NamedTuple):
    """A *service* as its own version has it, whose *mount* leads to other data."""

    service: ServiceSpec
    mount: Mount


def swaps(combined: AppSpec, own: AppSpec, names: Collection[str]) -> Iterator[Swap]:
    """The volumes of these services that are other ones in *combined* than in their *own* app."""
    after = by_name(combined.services)
    for service in (one for one in own.services if one.name in names and one.name in after):
        gets = {(one.source, one.target): one for one in _volumes(after[service.name])}
        for mount in _volumes(service):
            if _may_differ(mount, gets.get((mount.source, mount.target), mount)):
                yield Swap(service, mount)


def moves_staying(combined: AppSpec, now: AppSpec, back: AppSpec) -> bool:
    """Whether a service gets a volume in *combined* that it has neither *now* nor in *back*."""
    had = by_name(back.services)
    for service, mount in swaps(combined, now, by_name(now.services)):
        former = _volumes(had[service.name]) if service.name in had else ()
        if all(one.source != mount.source for one in former):
            return True
    return False


def of_upgraded(combined: AppSpec, now: AppSpec, names: Collection[str]) -> str:
    """Why a rollback must not happen: one of these databases would keep the image that it has
    *now*, but get its former volume. Empty if none would."""
    gets = by_name(combined.services)
    for service, mount in swaps(combined, now, names):
        is_kept = has_same_image(gets[service.name].task, service.task)
        if is_kept and mount in database_volumes(service.task):
            others = ", ".join(one for one in _users(combined, mount.source) if one != service.name)
            return (
                f"the new image of {service.name} may have converted its data, but it shares the "
                f"volume {mount.source} with {others}, and the release has changed that volume; "
                "apply a corrected manifest, or `undo` if the old image can read the former volume"
            )
    return ""


def of_undo(
    combined: AppSpec, now: AppSpec, targets: Mapping[str, Release]
) -> tuple[str | None, list[str]]:
    """Why services cannot return alone to their *targets*, or else warnings. A database needs its
    own files, and no service may get the volume of one that has taken its key."""
    needed = {one.name for one in missing(combined.services, now.services)} - targets.keys()
    warnings: dict[str, None] = {}
    for name, then in targets.items():
        for service, mount in swaps(combined, then.spec, {name, *needed}):
            key, number = mount.source, then.number
            others = [one for one in _users(combined, key) if one != service.name]
            what = (
                f"{service.name} cannot get its volume of release {number}: "
                f"the key {key} now stands for another one, that of {', '.join(others)}"
            )
            shared = _users(then.spec, key)
            names = dict.fromkeys((*targets, *others)) if {*others} <= {*shared} else ()
            command = " ".join(("orbctl undo", now.name, *names, str(number)))
            how = f"`{command}` returns {'them together' if names else 'the whole app'}"
            has_passed = service.name not in _users(now, key) and {*others}.isdisjoint(shared)
            if has_passed or mount in database_volumes(service.task):
                return f"{what}; {how}, or apply a manifest with what you want", []
            warnings[f"warning: {what}, so it gets that; {how}"] = None
    return None, list(warnings)


def _users(app: AppSpec, key: str) -> list[str]:
    return [one.name for one in app.services if key in one.task.named_volumes]


def _volumes(service: ServiceSpec) -> list[Mount]:
    return [one for one in service.task.container.mounts if one.kind is MountKind.VOLUME]


def _may_differ(own: Mount, gets: Mount) -> bool:
    """Whether the volume that a service gets under the key of its *own* may have other data. One
    with a name and no further settings is that which the engine has."""
    if own.own_name != gets.own_name:
        return True
    return _place(own) != _place(gets) and bool(not own.own_name or _place(gets))


def _place(mount: Mount) -> tuple[str, ...]:
    """The settings that say where the data is. Other options of a plugin, folder, disk or share may
    only hold a new password."""
    volume = mount.volume or VolumeSpec(name=mount.source)
    if (driver := volume.driver.removesuffix(":latest")) not in {"", "local"}:
        return (driver,)
    if device := volume.driver_opts.get("device", "").rstrip("/"):
        options = volume.driver_opts.get("o", "").split(",")
        return device, *(one for one in options if one.startswith("addr="))
    return tuple(f"{key}={value}" for key, value in sorted(volume.driver_opts.items()))
