"""Gives volumes with an explicit `name` other keys, in the specs of an app.

The name identifies such a volume. Its key in the cluster can differ from that in the manifest,
because the servers keep the first one (controlplane.api.renamed_volumes).
"""

from collections.abc import Container, Mapping
from dataclasses import replace
from hashlib import sha256

from orb.spec import NAME_LENGTH_MAX, AppSpec, Mount, MountKind, ServiceSpec, VolumeSpec
from orb.validate.app import VOLUME_NAME


def own_name(volume: VolumeSpec) -> str:
    """The volume's name in the engine if it does not depend on the key; else empty."""
    return volume.outside_name or (volume.name if volume.external else "")


def key_for(name: str, used: Container[str]) -> str:
    """A key that follows from the name of a volume: the name itself, unless that is no valid key or
    is *used*."""
    key = name
    while len(key) > NAME_LENGTH_MAX or not VOLUME_NAME.fullmatch(key) or key in used:
        key = f"volume-{sha256(key.encode()).hexdigest()[:12]}"
    return key


def with_keys_of(held: AppSpec, declared: AppSpec, *, only_clashes: bool = False) -> AppSpec:
    """The app as the cluster has *held* it, with the keys that its named volumes are *declared*
    with. With *only_clashes*, a key stays unless it is declared for another volume."""
    names = {one.name: own_name(one) for one in declared.volumes}
    wanted = {name: key for key, name in names.items() if name}
    moving = {
        one.name: name
        for one in held.volumes
        if (name := own_name(one)) and names.get(one.name) != name
        if _has_other_users(one.name, held, declared)
        or (name in wanted and (not only_clashes or _is_given_up(one.name, held, declared)))
    }
    staying = {one.name: own_name(one) for one in held.volumes if one.name not in moving}
    keys = {
        key: wanted[name]
        if name in wanted and staying.get(wanted[name], name) == name
        else key_for(name, {*staying, *names})
        for key, name in moving.items()
    }
    return with_keys(held, keys) if keys else held


def reused_keys(held: AppSpec, declared: AppSpec) -> list[str]:
    """The keys of *held* volumes that are *declared* for other volumes and other services. A volume
    without a name cannot get another key."""
    names = {one.name: own_name(one) for one in declared.volumes}
    others = (one.name for one in held.volumes if names.get(one.name, "") != own_name(one))
    return [key for key in others if _has_other_users(key, held, declared)]


def _has_other_users(key: str, held: AppSpec, declared: AppSpec) -> bool:
    """Whether the key has passed to other services: none of its former users is declared with it,
    or one has another key in its place. It then stands for another volume, and not for a new `name`
    that its former users must follow."""
    return bool(_users(key, declared) - _users(key, held)) and _is_given_up(key, held, declared)


def _is_given_up(key: str, held: AppSpec, declared: AppSpec) -> bool:
    """Whether the key is declared, but not for its former users. If they keep it, it has only got
    another `name`, also if the former volume stays beside it, as for an upgrade."""
    before, now = _keys_by_mount(held), _keys_by_mount(declared)
    has_left = any(one == key != now.get(place, key) for place, one in before.items())
    is_declared = any(one.name == key for one in declared.volumes)
    return is_declared and (has_left or _users(key, declared).isdisjoint(_users(key, held)))


def _users(key: str, app: AppSpec) -> set[str]:
    return {one.name for one in app.services if key in one.task.named_volumes}


def _keys_by_mount(app: AppSpec) -> Mapping[tuple[str, str], str]:
    """The keys of the volumes by service and path."""
    return {
        (one.name, mount.target): mount.source
        for one in app.services
        for mount in one.task.container.mounts
        if mount.kind is MountKind.VOLUME
    }


def with_keys(spec: AppSpec, keys: Mapping[str, str]) -> AppSpec:
    """The app in which each volume with one of the *keys* has the new one. Of two volumes that get
    the same key, the first stays."""
    renamed = (_with_key(one, keys.get(one.name, one.name)) for one in reversed(spec.volumes))
    volumes = {one.name: one for one in renamed}
    return replace(
        spec,
        services=tuple(_service(service, keys) for service in spec.services),
        volumes=tuple(volumes[name] for name in sorted(volumes)),
    )


def _service(service: ServiceSpec, keys: Mapping[str, str]) -> ServiceSpec:
    container = service.task.container
    mounts = tuple(_mount(mount, keys) for mount in container.mounts)
    return replace(service, task=replace(service.task, container=replace(container, mounts=mounts)))


def _mount(mount: Mount, keys: Mapping[str, str]) -> Mount:
    key = keys.get(mount.source, mount.source)
    if mount.kind is not MountKind.VOLUME or key == mount.source:
        return mount
    volume = None if mount.volume is None else _with_key(mount.volume, key)
    return replace(mount, source=key, volume=volume)


def _with_key(volume: VolumeSpec, key: str) -> VolumeSpec:
    if volume.name == key:
        return volume
    return replace(volume, name=key, outside_name=own_name(volume))
