"""Finds finished work that a change runs again as a side effect, such as an old restore whose
database is scaled back or moved to another volume."""

from collections.abc import Hashable, Iterable

from cli.formatting import listed
from orb.cluster import ServiceView
from orb.combined_specs import by_name
from orb.spec import AppSpec, MountKind, ServiceSpec
from orb.work import written_paths


def repeated_by_apply(now: AppSpec | None, views: Iterable[ServiceView], spec: AppSpec) -> str:
    """A message if *spec* gives finished work its replicas back, or other data; else empty."""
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


def repeated_by_undo(started: Iterable[ServiceView]) -> str:
    """The same for an undo."""
    again = [view.name for view in started if view.ran_before]
    return _message(again, "name the services to undo, or use `orbctl scale`")


def _is_repeated(view: ServiceView, old: ServiceSpec, new: ServiceSpec) -> bool:
    if not (new.replicas or new.is_global):
        return False
    has_completed = bool(view.completed) and not view.running
    return view.ran_before or (has_completed and not _written(new) <= _written(old))


def _written(spec: ServiceSpec) -> set[Hashable]:
    """The volumes and bound folders with data that it can write to."""
    found: set[Hashable] = {*written_paths(spec.task)}
    for mount in spec.task.container.mounts:
        if mount.kind is MountKind.VOLUME and not mount.read_only:
            options = mount.volume.driver_opts if mount.volume else {}
            found.add((mount.own_name or mount.source, mount.subpath, *sorted(options.items())))
    return found


def _message(names: list[str], remedy: str) -> str:
    if not names:
        return ""
    has, them = ("has", "it") if len(names) == 1 else ("have", "them")
    return (
        f"{listed(names)} {has} run before, and this runs {them} again. An old restore or seed "
        f"would overwrite newer data: in that case, {remedy.format(them)}"
    )
