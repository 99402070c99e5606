"""Finds services that write to the same data only because two versions of an app were combined.

After a rename, one version has the old name and the other the new one. Together they look like
services that share the data, but two databases on the same files destroy them.
"""

from collections.abc import Iterator
from typing import NamedTuple

from orb.spec import AppSpec, Condition, MountKind, ServiceSpec
from orb.volumes import OF_THE_SYSTEM

_Data = tuple[str, str]
"""A volume or a path of the node, and the folder in it."""


class SecondWriter(NamedTuple):
    """A service that would start to write to *data* beside one that stays."""

    coming: ServiceSpec
    staying: ServiceSpec
    data: str


def second_writers(combined: AppSpec, now: AppSpec, other: AppSpec) -> Iterator[SecondWriter]:
    """The writers in *combined* that share data neither *now* nor in the *other* version."""
    present, declared = _writers(now), _writers(other)
    for data, writers in _writers(_lasting(combined)).items():
        has, wants = present.get(data, {}), declared.get(data, {})
        coming = [one for name, one in writers.items() if name not in has]
        staying = [one for name, one in writers.items() if name in has and name not in wants]
        yield from (SecondWriter(new, old, data[0]) for new in coming for old in staying)


def _lasting(spec: AppSpec) -> AppSpec:
    """The app without services that are known to end, or have no replicas."""
    needs = (each for one in spec.services for each in one.depends_on)
    awaited = {each.service for each in needs if each.condition is Condition.COMPLETED}
    running = (one for one in spec.services if one.is_global or one.replicas or one.autoscale)
    services = tuple(one for one in running if not one.is_job and one.name not in awaited)
    return AppSpec(name=spec.name, services=services)


def _writers(spec: AppSpec) -> dict[_Data, dict[str, ServiceSpec]]:
    found: dict[_Data, dict[str, ServiceSpec]] = {}
    for service in spec.services:
        for mount in service.task.container.mounts:
            is_path = mount.kind is MountKind.BIND
            is_data = is_path and not f"{mount.source}/".startswith(OF_THE_SYSTEM)
            if (is_data or mount.kind is MountKind.VOLUME) and not mount.read_only:
                data = mount.own_name or mount.source, mount.subpath
                found.setdefault(data, {})[service.name] = service
    return found
