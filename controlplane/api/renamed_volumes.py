"""Keeps the key of a volume that has an explicit `name` when the manifest changes the key.

The cluster identifies volumes by key: on which node the data is, and which task must stop before
another one may write to it. So a volume keeps the key that its app first gave it.
"""

from collections.abc import Container, Iterator, Mapping
from dataclasses import replace
from hashlib import sha256

from controlplane.api.requests import app_named
from controlplane.state import releases
from controlplane.state.commands import ApplyApp
from controlplane.state.other_apps import nodes_by_outside_volume
from controlplane.state.tables import State
from orb.ids import AppKey, ServiceKey
from orb.spec import NAME_LENGTH_MAX, AppSpec, Mount, MountKind, ServiceSpec, VolumeSpec
from orb.validate.app import VOLUME_NAME


def with_known_keys(state: State, command: ApplyApp) -> ApplyApp:
    """The command, in which each explicitly named volume keeps its key from kept releases."""
    keys = _keys(state, app_named(command), command.spec)
    if all(old == new for old, new in keys.items()):
        return command
    return replace(command, spec=_renamed(command.spec, keys))


def _keys(state: State, app: AppKey, spec: AppSpec) -> Mapping[str, str]:
    """Maps the key that the manifest gives a volume to the key that the volume keeps."""
    if not any(node.facts.runtime == "docker" for node in state.nodes.values()):
        return {}  # processes find their volumes by key
    release = releases.current(state, app)
    now = () if release is None else release.spec.volumes
    had = {one.name: _own_name(one) for one in now}
    # Volumes that already have a key keep it: two keys of one volume may be on different nodes.
    stay = [one for one in spec.volumes if had.get(one.name, "") == _own_name(one)]
    chosen = {name: one.name for one in reversed(stay) if (name := _own_name(one))}
    taken = {one.name for one in spec.volumes if not _own_name(one)} | {one.name for one in stay}
    named = {_own_name(one): one.name for one in reversed(spec.volumes) if one not in stay}
    named.pop("", None)
    for one in _former(state, app):
        name = _own_name(one)
        if name in named and name not in chosen and one.name not in taken:
            chosen[name] = one.name
            taken.add(one.name)
    former = {one.name for one in _former(state, app)}
    for name, key in named.items():
        if name not in chosen:  # another volume may have its key now, or had it
            free = [each for each in (key, *named.values(), name) if each not in taken]
            is_moved = (
                free[0] in former
                and _is_key(name)
                and (_is_of_another_app(state, app, name) or _is_outside(state, app, free[0], name))
            )
            new = (each for each in free if each not in former)
            used = {*taken, *former, *named.values()}
            other = "" if free[0] in former else _after_trial(state, app, free[0], name, used)
            chosen[name] = next(new, free[0]) if is_moved else other or free[0]
            taken.add(chosen[name])
    kept = {one.name for one in stay}
    return {
        one.name: one.name if one.name in kept else chosen.get(_own_name(one), one.name)
        for one in spec.volumes
    }


def _is_of_another_app(state: State, app: AppKey, name: str) -> bool:
    """Whether another app has or had data in the volume. The service must then go to its node, and
    not stay where its former data is."""
    if state.left_on.get(f"name:{name}/1"):
        return True
    others = (service for key, service in state.services.items() if key.owner != app)
    return any(m.own_name == name for one in others for m in one.spec.task.container.mounts)


def _is_outside(state: State, app: AppKey, key: str, name: str) -> bool:
    """The same for data that Compose has left, unless a replica with the *key* is on such a node
    already: a person may have copied its data there."""
    nodes = nodes_by_outside_volume(state, {name}).get(name, ())
    services = (state.services[ServiceKey(*app, one)] for one in state.services_of_app.get(app, ()))
    users = (one.key for one in services if key in one.spec.task.named_volumes)
    homes = {replica.home for user in users for replica in state.replicas_in(user)}
    return bool(nodes) and homes.isdisjoint(nodes)


def _after_trial(state: State, app: AppKey, key: str, name: str, used: Container[str]) -> str:
    """A key that is not *used*, if `down` has left data under this *key* and the named volume is
    only on other nodes; else empty. It follows from the name, so it is the same after each `down`.
    """
    is_free = _is_key(name) and name not in used
    other = name if is_free else f"volume-{sha256(name.encode()).hexdigest()[:12]}"
    left, moved = (state.left_on.get(f"{'.'.join((*app, one))}/1", {}) for one in (key, other))
    if not left or other in used or (not moved and state.left_on.get(f"name:{name}/1")):
        return ""  # the data under the key may be this app's copy of the named volume
    nodes = state.left_on.get(f"name:{name}/1") or nodes_by_outside_volume(state, {name}).get(name)
    return other if nodes and left.keys().isdisjoint(nodes) else ""


def _is_key(name: str) -> bool:
    return len(name) <= NAME_LENGTH_MAX and bool(VOLUME_NAME.fullmatch(name))


def _former(state: State, app: AppKey) -> Iterator[VolumeSpec]:
    """The volumes of all kept releases, newest first."""
    for _, release in sorted(state.releases.get(app, {}).items(), reverse=True):
        yield from release.spec.volumes


def _own_name(volume: VolumeSpec) -> str:
    """The volume's name in the engine if it does not depend on the key; else empty."""
    return volume.outside_name or (volume.name if volume.external else "")


def _renamed(spec: AppSpec, keys: Mapping[str, str]) -> AppSpec:
    volumes = {keys[one.name]: _with_key(one, keys[one.name]) for one in reversed(spec.volumes)}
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
    return (
        volume if volume.name == key else replace(volume, name=key, outside_name=_own_name(volume))
    )
