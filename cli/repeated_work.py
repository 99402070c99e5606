"""Finds finished work that a change runs again as a side effect, such as an old restore whose
database is scaled back or moved to another volume."""

from collections.abc import Iterable

from cli.formatting import listed
from orb.cluster import ServiceView
from orb.combined_specs import by_name
from orb.spec import AppSpec, MountKind, ServiceSpec


def repeated_by_apply(now: AppSpec | None, views: Iterable[ServiceView], spec: AppSpec) -> str:
    """A message if *spec* gives finished work its replicas back, or another volume; else empty."""
    before, after = by_name(now.services if now else ()), by_name(spec.services)
    again = [
        view.name
        for view in views
        if view.name in before
        and view.name in after
        and _is_repeated(view, before[view.name], after[view.name])
    ]
    return _message(again, "remove {} from the manifest")


def repeated_by_scale(started: Iterable[ServiceView]) -> str:
    """A message if finished work is among the services that get replicas; else empty."""
    again = {(view.app, view.name): view.name for view in started if view.ran_before}
    return _message([*again.values()], "leave {} at 0")


def _is_repeated(view: ServiceView, old: ServiceSpec, new: ServiceSpec) -> bool:
    if not (new.replicas or new.is_global):
        return False
    has_completed = bool(view.completed) and not view.running
    return view.ran_before or (has_completed and _gets_other_volume(old, new))


def _gets_other_volume(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Whether it can write to a volume that it did not have."""
    had = {mount.own_name or mount.source for mount in old.task.container.mounts}
    return any(
        (mount.own_name or mount.source) not in had
        for mount in new.task.container.mounts
        if mount.kind is MountKind.VOLUME and not mount.read_only
    )


def _message(names: list[str], remedy: str) -> str:
    if not names:
        return ""
    has, them = ("has", "it") if len(names) == 1 else ("have", "them")
    return (
        f"{listed(names)} {has} run before, and this runs {them} again. An old restore or seed "
        f"would overwrite newer data: in that case, {remedy.format(them)}"
    )
