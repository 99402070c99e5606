"""Resolves what services share with each other: networks and other namespaces, and mounts."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from orb.colocation import SERVICE_PREFIX, joined_by, service_in
from orb.contents import FOLDER_OPTIONS
from orb.manifest.context import Context
from orb.manifest.diagnostics import Place, did_you_mean, excerpt
from orb.manifest.nodes import Entry
from orb.spec import ContainerSpec, Dependency, MountKind, ServiceSpec

CONTAINER_PREFIX: Final = "container:"
_RIGHTS: Final = ("ro", "rw")
_SHARED_KINDS: Final = (MountKind.VOLUME, MountKind.BIND)
"""Mounts with a name or a path; only the container knows the others that `volumes_from` shares."""
_JOINS: Final = {
    "network_mode": "it shares its network",
    "ipc": "it shares its memory",
    "pid": "it sees its processes",
    "volumes_from": "it has its mounts",
}

Services = Mapping[str, ServiceSpec]


def read_volumes_from(
    entries: Mapping[str, Entry], context: Context, service: str
) -> tuple[str, ...]:
    """The entries of `volumes_from`: services, or `container:` and a name, each with an optional
    `:ro`."""
    if "volumes_from" not in entries:
        return ()
    found: dict[str, str] = {}
    for text, place in context.values.texts(entries["volumes_from"].node, "`volumes_from`"):
        prefix = CONTAINER_PREFIX if text.startswith(CONTAINER_PREFIX) else ""
        name, colon, right = text.removeprefix(prefix).partition(":")
        if not name or (colon and right not in _RIGHTS):
            message = f"{excerpt(text)} is not a service with `:ro` or `:rw`"
            context.problems.error(place, message, did_you_mean(right, _RIGHTS))
            continue
        context.mark(place, "services", service, "volumes_from", prefix + name)
        found[prefix + name] = ":ro" if right == "ro" else ""
    return tuple(name + right for name, right in found.items())


def with_others(services: tuple[ServiceSpec, ...], context: Context) -> tuple[ServiceSpec, ...]:
    """The services with everything that they share with others, with dependencies on these. Missing
    ones are reported."""
    owners = dict(_container_names(services, context.app))
    named = {service.name: _naming_services(service, owners, context) for service in services}
    complete = [_complete(service, named, context) for service in named.values()]
    _note_shared_volumes(complete, context)
    return tuple(complete)


def _naming_services(
    service: ServiceSpec, owners: Mapping[str, str], context: Context
) -> ServiceSpec:
    """The services with `service:` references instead of the names of containers that the app
    *owns*."""
    container = service.task.container

    def mode(key: str, text: str) -> str:
        name = text.removeprefix(CONTAINER_PREFIX)
        if name == text:
            return text
        return SERVICE_PREFIX + owners[name] if name in owners else _unknown(key, name)

    def _unknown(key: str, name: str) -> str:
        place = context.place(("services", service.name, key))
        message = f"no service here has the container {excerpt(name)}"
        remedy = "A container of another app may be on any node: name a service of this one."
        context.problems.error(place, f"`{key}`: {message}", remedy)
        return ""

    security, networking = container.security, container.networking
    froms = []
    for text in container.volumes_from:
        name, colon, right = text.removeprefix(CONTAINER_PREFIX).partition(":")
        if text.startswith(CONTAINER_PREFIX):
            name = owners[name] if name in owners else _unknown("volumes_from", name)
        froms.append(name and name + colon + right)
    container = replace(
        container,
        networking=replace(networking, mode=mode("network_mode", networking.mode)),
        security=replace(security, ipc=mode("ipc", security.ipc), pid=mode("pid", security.pid)),
        volumes_from=tuple(dict.fromkeys(filter(None, froms))),
    )
    return _with(service, container=container)


def _container_names(services: tuple[ServiceSpec, ...], app: str) -> Iterator[tuple[str, str]]:
    """The container names that Compose would use; explicitly chosen ones take precedence."""
    for service in services:
        for separator in "-_":
            yield f"{app}{separator}{service.name}{separator}1", service.name
    for service in services:
        if service.task.container.container_name:
            yield service.task.container.container_name, service.name


def _with(service: ServiceSpec, **changes: object) -> ServiceSpec:
    return replace(service, task=replace(service.task, **changes))  # type: ignore[arg-type] # its own fields


def _complete(service: ServiceSpec, services: Services, context: Context) -> ServiceSpec:
    """Add the mounts of other services after a service's own, and remove settings that its shared
    network determines."""
    joined = joined_by(service.task.container)
    missing = [
        name for name, key in joined.items() if not _is_there(service, name, key, services, context)
    ]
    service = _without(service, missing)
    joined = joined_by(service.task.container)
    known = {dependency.service for dependency in service.depends_on}
    for name, key in joined.items():
        place = context.place(("services", service.name, key))
        context.marks.setdefault(("services", service.name, "depends_on", name), place)
        said = f"{service.name} runs on the node of {name}: {_JOINS[key]}"
        context.problems.note(place, said)
        _warn_of_more_nodes(service, services[name], place, context)
    more = tuple(Dependency(service=name) for name in joined if name not in known)
    both = sorted((*service.depends_on, *more), key=lambda each: each.service)
    service = replace(service, depends_on=tuple(both))
    container = service.task.container
    if service_in(container.networking.mode):
        service = _on_the_network_of(service, context)
        container = service.task.container
    _refuse_tmpfs_of_others(service, services, context)
    return _with(service, container=_with_inherited_mounts(service, services))


def _warn_of_more_nodes(
    service: ServiceSpec, joined: ServiceSpec, place: Place, context: Context
) -> None:
    """Report a global service that also starts on nodes without the one that it joins."""
    own, its = (one.task.placement.constraints for one in (service, joined))
    lacking = [one for one in its if one not in own]
    if lacking and service.is_global and joined.is_global:
        said = f"{service.name} fails on nodes without {joined.name}"
        message = f"{said}: it lacks the constraint {excerpt(lacking[0])}"
        remedy = f"Give {service.name} the constraints of {joined.name}."
        context.problems.warn(place, message, remedy)


def _without(service: ServiceSpec, missing: list[str]) -> ServiceSpec:
    """Remove references to missing services, which were already reported."""
    container = service.task.container
    security, networking = container.security, container.networking

    def mode(text: str) -> str:
        return "" if service_in(text) in missing and service_in(text) else text

    container = replace(
        container,
        networking=replace(networking, mode=mode(networking.mode)),
        security=replace(security, ipc=mode(security.ipc), pid=mode(security.pid)),
        volumes_from=tuple(
            text for text in container.volumes_from if text.partition(":")[0] not in missing
        ),
    )
    return _with(service, container=container) if missing else service


def _is_there(
    service: ServiceSpec, name: str, key: str, services: Services, context: Context
) -> bool:
    place = context.place(("services", service.name, key))
    if name == service.name:
        context.problems.error(place, f"`{key}`: {service.name} cannot join itself")
    elif name in context.disabled:
        message = f"`{key}`: its profiles leave the service {excerpt(name)} out"
        context.problems.error(place, message, "Enable its profile with --profile.")
    elif name not in services:
        message = f"`{key}`: {excerpt(name)} is not a service here"
        context.problems.error(place, message, did_you_mean(name, services))
    return name in services and name != service.name


def _on_the_network_of(service: ServiceSpec, context: Context) -> ServiceSpec:
    """Remove its names and addresses: those of the container with the shared network apply."""
    container = service.task.container
    networking = container.networking
    leader = service_in(networking.mode)
    said = {
        "hostname": container.hostname,
        "domainname": networking.domainname,
        "dns": networking.dns,
        "dns_search": networking.dns_search,
        "dns_opt": networking.dns_opt,
        "extra_hosts": networking.extra_hosts,
        "mac_address": networking.mac_address,
    }
    for key in (key for key, value in said.items() if value):
        place = context.place(("services", service.name, key))
        message = f"`{key}` has no effect: {service.name} uses the network of {leader}"
        context.problems.warn(place, message, f"Set it for {leader}.")
    plain = type(networking)(mode=networking.mode)
    return _with(service, container=replace(container, hostname="", networking=plain))


def _refuse_tmpfs_of_others(service: ServiceSpec, services: Services, context: Context) -> None:
    """Report a `tmpfs` under `volumes` of a service in `volumes_from`: no engine starts a container
    with it."""
    for other, _ in _others(service, services):
        for mount in other.mounts:
            if mount.kind is MountKind.TMPFS:
                place = context.place(("services", service.name, "volumes_from"))
                message = f"`volumes_from`: the engine cannot share the tmpfs at {mount.target}"
                remedy = f"Write `tmpfs: {mount.target}` in both services: each then has its own."
                context.problems.error(place, message, remedy)


def _with_inherited_mounts(service: ServiceSpec, services: Services) -> ContainerSpec:
    """Its container with the mounts and files of the services in `volumes_from` at other paths."""
    container = service.task.container
    taken = {mount.target for mount in container.mounts} | set(container.tmpfs)
    taken |= {grant.target for grant in container.files}
    mounts, files, folders = list(container.mounts), list(container.files), dict(container.tmpfs)
    for other, right in _others(service, services):
        for mount in other.mounts:
            if mount.kind in _SHARED_KINDS and mount.target not in taken:
                taken.add(mount.target)
                mounts.append(replace(mount, read_only=True) if right == "ro" else mount)
        new = {at: how for at, how in other.tmpfs.items() if at not in taken}
        folders |= {at: how for at, how in new.items() if how == FOLDER_OPTIONS}
        for grant in other.files:
            if grant.target not in taken:
                taken.add(grant.target)
                files.append(grant)
    files.sort(key=lambda grant: grant.kind)
    tmpfs = dict(sorted(folders.items()))
    return replace(container, mounts=tuple(mounts), files=tuple(files), tmpfs=tmpfs)


def _others(service: ServiceSpec, services: Services) -> Iterator[tuple[ContainerSpec, str]]:
    """The services whose mounts it shares, directly or through others, each with `ro` or not. Only
    the first path to a service counts; there may be millions."""
    seen = {service.name}
    waiting = [(text, "") for text in reversed(service.task.container.volumes_from)]
    while waiting:
        text, right = waiting.pop()
        name, _, own = text.partition(":")
        if name in services and name not in seen:
            seen.add(name)
            other, strict = services[name].task.container, right or ("ro" if own == "ro" else "")
            yield other, strict
            waiting += [(each, strict) for each in reversed(other.volumes_from)]


def _note_shared_volumes(services: list[ServiceSpec], context: Context) -> None:
    """Note that services which share a local volume must run on the same node."""
    users: dict[str, list[str]] = {}
    for service in services:
        local = service.task.local_volumes
        for volume in dict.fromkeys(local if not service.is_global else ()):
            users.setdefault(volume, []).append(service.name)
    counts = {service.name: service.replicas for service in services}
    for volume, names in users.items():
        if len(names) < 2:
            continue
        place = context.place(("volumes", volume))
        who = f"{', '.join(names[:-1])} and {names[-1]}"
        said = f"{who} run on one node: they share the volume {volume}"
        if min(counts[name] for name in names) > 1:
            said += ", each number its own"
        context.problems.note(place, said)
