"""Combines services of different versions of an app, with the volumes, networks, configs and
secrets that they need."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Protocol

from orb.colocation import joined_by
from orb.contents import FileKind, Grant
from orb.spec import AppSpec, ContainerSpec, Mount, MountKind, ServiceSpec, VolumeSpec


class _Named(Protocol):
    @property
    def name(self) -> str: ...


def with_services(now: AppSpec, then: AppSpec, names: Collection[str]) -> AppSpec:
    """*now* with these services as they are in *then*, or without those that *then* lacks. Missing
    parts that they need are restored too; parts that other services need stay."""
    has, had = by_name(now.services), by_name(then.services)
    back = [one for one in needed_by(names, had) if one in names or one not in has]
    staying = [name for name in has if name not in names]
    staying = [name for name in needed_by(staying, has) if name not in back]
    return beside(
        limited(then, [had[name] for name in sorted(back)]), now, [has[name] for name in staying]
    )


def beside(
    spec: AppSpec, now: AppSpec, kept: Sequence[ServiceSpec], *, all_parts: bool = False
) -> AppSpec:
    """*spec* plus the *kept* services of *now* and what they use; *all_parts*: plus all volumes,
    configs and secrets of *now*. Declarations in *spec* take precedence."""
    names = {one.name for one in (*spec.services, *kept)}
    staying = [aligned(one, spec, names) for one in kept]
    users = None if all_parts else staying
    return replace(
        spec,
        services=_sorted((*spec.services, *staying)),
        volumes=(*spec.volumes, *_used(now.volumes, spec.volumes, users, volumes_of)),
        configs=_sorted((*spec.configs, *_used(now.configs, spec.configs, users, files_of))),
        secrets=_sorted((*spec.secrets, *_used(now.secrets, spec.secrets, users, files_of))),
    )


def limited(app: AppSpec, services: Sequence[ServiceSpec]) -> AppSpec:
    """The app with only these services and what they use."""
    volumes = {name for one in services for name in volumes_of(one)}
    files = {name for one in services for name in files_of(one)}
    return replace(
        app,
        services=tuple(services),
        volumes=tuple(one for one in app.volumes if one.name in volumes),
        configs=tuple(one for one in app.configs if one.name in files),
        secrets=tuple(one for one in app.secrets if one.name in files),
    )


def needed_by(names: Iterable[str], known: Mapping[str, ServiceSpec]) -> Iterator[str]:
    """The *known* services among *names*, with their dependencies and the services whose containers
    they join."""
    seen: dict[str, None] = {}
    waiting = list(names)
    while waiting:
        name = waiting.pop()
        if name in seen or name not in known:
            continue
        seen[name] = None
        waiting += [one.service for one in known[name].depends_on]
        waiting += joined_by(known[name].task.container)
    return iter(seen)


def aligned(service: ServiceSpec, spec: AppSpec, names: Collection[str]) -> ServiceSpec:
    """The service, adapted to the declarations in *spec*."""
    container = service.task.container
    volumes = {one.name: one for one in spec.volumes}
    digests = {(FileKind.CONFIG, one.name): one.digest for one in spec.configs}
    digests |= {(FileKind.SECRET, one.name): one.digest for one in spec.secrets}
    container = replace(
        container,
        mounts=tuple(_mount(mount, volumes) for mount in container.mounts),
        files=tuple(_grant(grant, digests) for grant in container.files),
    )
    container = _on_networks_of(container, spec.services)
    waits = tuple(one for one in service.depends_on if one.service in names)
    return replace(service, task=replace(service.task, container=container), depends_on=waits)


def volumes_of(service: ServiceSpec) -> Collection[str]:
    """The named volumes of a service."""
    return service.task.named_volumes


def files_of(service: ServiceSpec) -> Collection[str]:
    """The configs and secrets of a service."""
    shown = (one.tls for one in service.ingress)
    return {*(grant.name for grant in service.task.container.files), *shown}


def by_name[T: _Named](things: Iterable[T]) -> dict[str, T]:
    """The items by name."""
    return {one.name: one for one in things}


def missing[T: _Named](old: Sequence[T], new: Sequence[T]) -> list[T]:
    """The old items whose names are missing in the new ones."""
    names = {one.name for one in new}
    return [one for one in old if one.name not in names]


def _mount(mount: Mount, volumes: Mapping[str, VolumeSpec]) -> Mount:
    declared = volumes.get(mount.source) if mount.kind is MountKind.VOLUME else None
    if declared is None:
        return mount
    return replace(mount, volume=None if declared == VolumeSpec(name=declared.name) else declared)


def _grant(grant: Grant, digests: Mapping[tuple[FileKind, str], str]) -> Grant:
    return replace(grant, digest=digests.get((grant.kind, grant.name), grant.digest))


def _on_networks_of(container: ContainerSpec, others: Iterable[ServiceSpec]) -> ContainerSpec:
    """All services on a network need the same definition of it: the newer one applies."""
    said = {
        name: {network.name: network for network in other.task.container.networking.networks}
        for other in others
        for name in other.task.container.networks or ("default",)
    }
    mine = {network.name: network for network in container.networking.networks}
    for name in container.networks or ("default",):
        if name in said:
            mine.pop(name, None)
            mine.update({name: said[name][name]} if name in said[name] else {})
    networks = tuple(network for _, network in sorted(mine.items()))
    return replace(container, networking=replace(container.networking, networks=networks))


def _used[T: _Named](
    now: Sequence[T],
    declared: Sequence[T],
    users: Sequence[ServiceSpec] | None,
    named_by: Callable[[ServiceSpec], Collection[str]],
) -> list[T]:
    """Parts of the app that *declared* lacks and one of *users* needs; None: any service."""
    needed = None if users is None else {name for user in users for name in named_by(user)}
    return [one for one in missing(now, declared) if needed is None or one.name in needed]


def _sorted(things: Iterable[Any]) -> tuple[Any, ...]:
    return tuple(sorted(things, key=lambda one: one.name))
