"""Keeps the key of a volume that has an explicit `name` when the manifest changes the key.

The cluster identifies volumes by key: on which node the data is, and which task must stop before
another one may write to it. So a volume keeps the key that its app first gave it. If its key stands
for other data, it gets one that follows from its name, and never that of another volume.
"""

from collections import defaultdict
from collections.abc import Container, Iterator, Mapping
from dataclasses import replace

from controlplane.api.requests import app_named
from controlplane.state import releases
from controlplane.state.commands import ApplyApp
from controlplane.state.last_uses import OF
from controlplane.state.other_apps import nodes_by_outside_volume
from controlplane.state.tables import State
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec, VolumeSpec
from orb.volume_keys import key_for, own_name, with_keys


def with_known_keys(state: State, command: ApplyApp) -> ApplyApp:
    """The command, in which each explicitly named volume keeps its key from kept releases."""
    keys = _keys(state, app_named(command), command.spec)
    if all(old == new for old, new in keys.items()):
        return command
    return replace(command, spec=with_keys(command.spec, keys))


def _keys(state: State, app: AppKey, spec: AppSpec) -> Mapping[str, str]:
    """Maps the key that the manifest gives a volume to the key that the volume keeps."""
    if not any(node.facts.runtime == "docker" for node in state.nodes.values()):
        return {}  # processes find their volumes by key
    release = releases.current(state, app)
    now = () if release is None else release.spec.volumes
    had = {one.name: own_name(one) for one in now}
    # Volumes that already have a key keep it: two keys of one volume may be on different nodes.
    stay = [one for one in spec.volumes if had.get(one.name, "") == own_name(one)]
    chosen = {name: one.name for one in reversed(stay) if (name := own_name(one))}
    taken = {one.name for one in spec.volumes if not own_name(one)} | {one.name for one in stay}
    named = {own_name(one): one.name for one in reversed(spec.volumes) if one not in stay}
    named.pop("", None)
    for one in _former(state, app):
        name = own_name(one)
        if name in named and name not in chosen and one.name not in taken:
            chosen[name] = one.name
            taken.add(one.name)
    former = {one.name for one in _former(state, app)}
    uses = {} if chosen.keys() >= named.keys() else _names_by_key(state, app)
    for name, key in named.items():
        if name not in chosen:  # another volume may have its key now, or had it
            foreign = {one for one, names in uses.items() if name not in names}
            other = key_for(name, {*taken, *former, *named.values(), *foreign})
            is_moved = (
                _is_of_another_app(state, app, name) or _is_outside(state, app, key, name)
                if key in former
                else _is_left_elsewhere(state, app, key, other, name, is_foreign=key in foreign)
            )
            chosen[name] = other if key in taken or is_moved else key
            taken.add(chosen[name])
    kept = {one.name for one in stay}
    return {
        one.name: one.name if one.name in kept else chosen.get(own_name(one), one.name)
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


def _is_left_elsewhere(
    state: State, app: AppKey, key: str, other: str, name: str, *, is_foreign: bool
) -> bool:
    """Whether `down` has left other data under this *key*, and the named volume is only on other
    nodes. It may have had the *other* key before. *is_foreign*: the key is known to have stood
    only for other volumes."""
    left, moved = (state.left_on.get(f"{'.'.join((*app, one))}/1", {}) for one in (key, other))
    by_name = state.left_on.get(f"name:{name}/1", {})
    if not left or (by_name and not (moved or is_foreign)):
        return False  # the data under the key may be this app's copy of the named volume
    outside = () if by_name and moved else nodes_by_outside_volume(state, {name}).get(name, ())
    nodes = [*by_name, *outside]
    return bool(nodes) and left.keys().isdisjoint(nodes)


def _names_by_key(state: State, app: AppKey) -> Mapping[str, Container[str]]:
    """The names of the volumes that first replicas have used under each key; an empty one for a
    volume without a name. External volumes and older rules leave no such records."""
    prefix, found = f"{'.'.join(app)}.", defaultdict[str, set[str]](set)
    for use in (one for one in state.used_on if one.startswith(prefix)):
        data, _, name = use.removeprefix(prefix).partition(OF)[0].partition(" name:")
        if data.endswith("/1"):
            found[data.removesuffix("/1")].add(name)
    return found


def _former(state: State, app: AppKey) -> Iterator[VolumeSpec]:
    """The volumes of all kept releases, newest first."""
    for _, release in sorted(state.releases.get(app, {}).items(), reverse=True):
        yield from release.spec.volumes
