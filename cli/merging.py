"""Merges concurrent changes of an app, unless both changed the same part."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from orb.combined_specs import aligned, by_name, files_of, missing, volumes_of
from orb.container import NetworkSpec
from orb.contents import FileKind
from orb.equivalent_specs import (
    means_the_same,
    with_old_devices,
    with_old_folders,
    with_old_modes,
    with_old_reservation,
)
from orb.second_writers import is_likely_renamed, may_be_renamed, second_writers, with_replicas
from orb.spec import AppSpec, ServiceSpec

PARTS: Final[Mapping[str, str]] = {
    "services": "",
    "volumes": "volume ",
    "configs": "config ",
    "secrets": "secret ",
}
"""The parts of an app, with the prefix of their names in the changes of a release."""


def merged(
    base: AppSpec, mine: AppSpec, theirs: AppSpec, reserving: Collection[str] = ()
) -> AppSpec:
    """*base* with the changes of *mine* and *theirs*; *mine* wins where both changed something.
    *reserving* names the services of *mine* with explicit CPU reservations."""
    base, mine, theirs = map(as_declared, (base, mine, theirs))
    mine = _with_stored_reservations(mine, base, reserving)
    parts: dict[str, Any] = {}
    for part in PARTS:
        versions = _Versions(*(getattr(spec, part) for spec in (base, mine, theirs)))
        parts[part] = versions.merged(_names_in_use(part, parts.get("services", ())))
    whole = replace(mine, **parts)
    names = {one.name for one in whole.services}
    heeded = replace(whole, services=_newest_last(whole.services, base.services))
    services = tuple(aligned(one, heeded, names) for one in whole.services)
    return replace(whole, services=services)


def clashes(
    base: AppSpec,
    mine: AppSpec,
    theirs: AppSpec,
    since: Collection[str] = (),
    reserving: Collection[str] = (),
) -> Sequence[str]:
    """The parts that both changed differently. *since* has all parts that were changed meanwhile,
    including reverted ones, so that a reverted change is not applied again. Data counts if both
    gave it a new writer, as when each renames a database, or scales another one up."""
    mine = _with_stored_reservations(as_declared(mine), as_declared(base), reserving)
    changed = touched(base, theirs).union(since)
    both = touched(base, mine, reserving) & touched(mine, theirs) & changed
    whole = merged(base, mine, theirs, reserving)
    chosen = _Versions(*(as_declared(one).services for one in (base, mine, theirs))).merged(())
    both = both.union(*(_lost_needs(one, whole) for one in chosen if one.name not in both))
    writers = second_writers(whole, theirs, mine)
    is_rename = may_be_renamed if missing(base.services, mine.services) else is_likely_renamed
    turns = second_writers(whole, with_replicas(theirs), with_replicas(mine))
    doubled = (*filter(is_rename, writers), *filter(is_likely_renamed, turns))
    return sorted(both.union(f"who writes to {one.data}" for one in doubled))


def _lost_needs(service: ServiceSpec, whole: AppSpec) -> Iterator[str]:
    """What one side has given a service, and the other has removed or changed. A new content may
    not be meant for it: equal files of two binds share a name, such as `a/.env` and `b/.env`."""
    services = by_name(whole.services)
    if any(one.required and one.service not in services for one in service.depends_on):
        yield f"what {service.name} depends on"
    mounts = (one.task.container.mounts for one in (service, services[service.name]))
    for wanted, got in zip(*mounts, strict=True):
        if wanted.own_name != got.own_name:
            yield f"the volume at {wanted.target} of {service.name}"
    files = services[service.name].task.container.files
    lost = (one for one in service.task.container.files if one not in files)
    yield from (f"{one.target} of {service.name}" for one in lost)


def touched(old: AppSpec, new: AppSpec, reserving: Collection[str] = ()) -> frozenset[str]:
    """The parts that differ, named as in releases: `web`, `volume data`."""
    old = as_declared(old)
    new = _with_stored_reservations(as_declared(new), old, reserving)
    found: list[str] = []
    for part, word in PARTS.items():
        before, after = by_name(getattr(old, part)), by_name(getattr(new, part))
        names = {**before, **after}
        found += [f"{word}{name}" for name in names if before.get(name) != after.get(name)]
    return frozenset(found)


def with_held_defaults(
    new: AppSpec,
    old: AppSpec,
    reserving: Collection[str],
    stated_modes: Collection[tuple[str, str]] = (),
    run_by_all: Collection[str] = (),
) -> AppSpec:
    """*new*, in which services whose tasks stay keep the former defaults of their CPU reservation,
    their files and their sent folders. The new defaults would replace all these tasks.

    *stated_modes* has the service and the path of each file with explicit permissions,
    and *run_by_all* the digests of the scripts that all users may execute.
    """
    new, known = with_old_devices(new, old), by_name(as_declared(old).services)
    stored = {one.name for one in new.secrets if one.external}
    stated: dict[str, list[str]] = {}
    for name, path in stated_modes:
        stated.setdefault(name, []).append(path)

    def held(service: ServiceSpec) -> ServiceSpec:
        before = known.get(service.name)
        if before is None:
            return service
        kept = service if service.name in reserving else with_old_reservation(service, before)
        kept = with_old_modes(kept, before, stated.get(service.name, ()), run_by_all)
        kept = with_old_folders(kept, before, stated.get(service.name, ()))
        task = _without_stored(kept, stored).task
        if before.task.healthcheck_times is None:  # these servers do not store them
            task = replace(task, healthcheck_times=None)
        return kept if task.runs_as(before.task) else service

    return replace(new, services=tuple(map(held, new.services)))


class _Versions(NamedTuple):
    """Three versions of one part: the original, and those of two people."""

    base: Sequence[Any]
    mine: Sequence[Any]
    theirs: Sequence[Any]

    def merged(self, needed: Collection[str]) -> tuple[Any, ...]:
        """The merged items, by name; items that services still need are not removed."""
        base, mine, theirs = map(by_name, self)
        wanted = {
            name: theirs.get(name) if mine.get(name) == base.get(name) else mine.get(name)
            for name in {**mine, **theirs}
        }
        wanted |= {
            name: mine.get(name) or theirs.get(name)
            for name, one in wanted.items()
            if one is None and name in needed
        }
        return tuple(one for _, one in sorted(wanted.items()) if one is not None)


def _names_in_use(part: str, services: Sequence[ServiceSpec]) -> Collection[str]:
    """The names of the items that the services use."""
    if part == "services":
        return ()
    named_by = volumes_of if part == "volumes" else files_of
    return {name for service in services for name in named_by(service)}


def _newest_last(
    services: Sequence[ServiceSpec], base: Sequence[ServiceSpec]
) -> tuple[ServiceSpec, ...]:
    """The services; those that change a network come last, so that `aligned` uses their version."""
    before = _networks_of(base)
    return tuple(
        sorted(
            services,
            key=lambda one: any(
                before.get(name, said) != said for name, said in _networks_of([one]).items()
            ),
        )
    )


def _networks_of(services: Iterable[ServiceSpec]) -> dict[str, NetworkSpec | None]:
    """The networks of the services; None for one without settings."""
    return {
        name: next((one for one in container.networking.networks if one.name == name), None)
        for container in (service.task.container for service in services)
        for name in container.networks or ("default",)
    }


def _with_stored_reservations(new: AppSpec, old: AppSpec, reserving: Collection[str]) -> AppSpec:
    """*new* as the servers store it: unchanged services keep their reservations."""
    known = by_name(old.services)

    def held(service: ServiceSpec) -> ServiceSpec:
        before = known.get(service.name)
        kept = service if service.name in reserving else with_old_reservation(service, before)
        return before if before is not None and means_the_same(before, kept) else service

    return replace(new, services=tuple(map(held, new.services)))


def as_declared(spec: AppSpec) -> AppSpec:
    """The spec without the digests of external secrets, which the servers add."""
    stored = {one.name for one in spec.secrets if one.external}
    if not stored:
        return spec
    return replace(
        spec,
        secrets=tuple(replace(one, digest="") if one.external else one for one in spec.secrets),
        services=tuple(_without_stored(one, stored) for one in spec.services),
    )


def _without_stored(service: ServiceSpec, stored: set[str]) -> ServiceSpec:
    container = service.task.container
    files = tuple(
        replace(one, digest="") if one.kind is FileKind.SECRET and one.name in stored else one
        for one in container.files
    )
    return replace(service, task=replace(service.task, container=replace(container, files=files)))
