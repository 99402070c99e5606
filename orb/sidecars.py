"""Finds the sidecars whose number of replicas follows that of a service that autoscales."""

from collections.abc import Iterable, Iterator, Mapping

from orb.colocation import VOLUMES_FROM, joined_by
from orb.spec import MountKind, RestartCondition, ServiceSpec
from orb.volumes import binds_data


def inside_of(sidecar: ServiceSpec) -> Iterator[tuple[str, str]]:
    """The services whose network, processes or memory it joins, each with the Compose key."""
    joined = joined_by(sidecar.task.container)
    return ((name, key) for name, key in joined.items() if key != VOLUMES_FROM)


def scaled_with(sidecar: ServiceSpec, services: Mapping[str, ServiceSpec]) -> ServiceSpec | None:
    """The autoscaling service of which each replica gets this sidecar; None if the sidecar keeps
    its own number. It may join that service through other such sidecars."""
    owners: dict[str, ServiceSpec] = {}
    seen, waiting = {sidecar.name}, [sidecar]
    while waiting:
        one = waiting.pop()
        names = [name for name, _ in inside_of(one)]
        if not names or not one.replicas or one.is_global or why_own_number(one):
            return None
        for name in names:
            other = services.get(name)
            if other is None:
                return None
            if other.autoscale is not None:
                owners[name] = other
            elif name not in seen:
                seen.add(name)
                waiting.append(other)
    return next(iter(owners.values())) if len(owners) == 1 else None


def owners_of(services: Iterable[ServiceSpec]) -> dict[str, str]:
    """For each sidecar that follows an autoscaling service, the name of that service."""
    named = {one.name: one for one in services}
    if not any(one.autoscale for one in named.values()):
        return {}
    found = ((name, scaled_with(one, named)) for name, one in named.items())
    return {name: owner.name for name, owner in found if owner is not None}


def is_autoscaled(service: ServiceSpec, services: Mapping[str, ServiceSpec]) -> bool:
    """Whether autoscaling decides its number of replicas, directly or as that of a sidecar."""
    return service.autoscale is not None or scaled_with(service, services) is not None


def why_own_number(sidecar: ServiceSpec) -> str:
    """Why copies of a sidecar are not added for it; empty if they may be."""
    restart = sidecar.restart
    if sidecar.autoscale is not None:
        return "it has its own `autoscale`"
    if sidecar.is_job or restart.condition is RestartCondition.NONE or restart.ends_if_lost:
        return "it runs only once"
    if written := next(_written(sidecar), ""):
        return f"its copies on one node would all write to {written}"
    return ""


def why_confining(sidecar: ServiceSpec, services: Mapping[str, ServiceSpec]) -> str:
    """Why a sidecar that follows autoscaling keeps the replicas of that service from nodes that
    they could use without it; empty if it does not."""
    owner = scaled_with(sidecar, services)
    if owner is None:
        return ""
    for constraint in sidecar.task.placement.constraints:
        if constraint not in owner.task.placement.constraints:
            return f"has the constraint `{constraint}`"
    volumes = [one for one in sidecar.task.local_volumes if one not in owner.task.local_volumes]
    for other in services.values():
        shared = next((one for one in volumes if one in other.task.local_volumes), "")
        if shared and not other.is_global and not is_autoscaled(other, services):
            return f"shares the volume {shared} with {other.name}"
    return ""


def outnumbered_by(sidecar: ServiceSpec, services: Mapping[str, ServiceSpec]) -> Iterator[str]:
    """The joined services with fewer replicas than a sidecar that has data. Its additional replicas
    have no container of their own, so they may find none on the node of their data."""
    has_own_number = not sidecar.is_global and scaled_with(sidecar, services) is None
    if sidecar.task.local_volumes and has_own_number and not sidecar.is_job:
        for name, _ in inside_of(sidecar):
            other = services.get(name)
            if other is not None and not other.is_global and 0 < other.replicas < sidecar.replicas:
                yield name


def _written(sidecar: ServiceSpec) -> Iterator[str]:
    container = sidecar.task.container
    for mount in container.mounts:
        is_data = mount.kind is MountKind.BIND and binds_data(mount.source, mount.target)
        if not mount.read_only and (is_data or mount.kind is MountKind.VOLUME):
            yield mount.target
    yield from (f"the volumes of {text}" for text in container.volumes_from if ":" not in text)
