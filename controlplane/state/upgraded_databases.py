"""Lets databases keep a new image when another service fails.

A new version may convert its data as soon as it starts. The old image then refuses or damages it.
"""

from collections.abc import Collection
from dataclasses import replace
from functools import partial
from posixpath import normpath
from typing import Final

from controlplane.state import diffs
from controlplane.state.tables import Release, State
from orb.colocation import joined_by
from orb.combined_specs import beside, limited
from orb.data_folders import (
    database_mounts,
    is_beside_data,
    is_database_folder,
    main_paths,
    path_of_files,
)
from orb.ids import AppKey, ServiceKey
from orb.images import full_name
from orb.same_storage import with_former_spelling
from orb.spec import AppSpec, ServiceSpec, TaskSpec, VolumeSpec

KEEPS_UPGRADES_RULES: Final = 3
"""Since these rules, a rollback can leave them as they are."""


def upgraded_since(state: State, app: AppKey, then: AppSpec, now: AppSpec) -> list[str]:
    """The databases that *now* run another version of their image on the same data."""
    had = diffs.by_name(then)
    return [
        one.name
        for one in now.services
        if one.name in had and _is_other_version(had[one.name], one)
        if _has_same_data(state, app, had[one.name], one)
    ]


def _has_same_data(state: State, app: AppKey, old: ServiceSpec, new: ServiceSpec) -> bool:
    """A folder for imports or backups may have changed. The volume of the image may be unused if
    the manifest has another one."""
    new = replace(new, task=with_former_spelling(old.task, new.task))
    files, mounts = database_files(state, app, old), database_mounts(old.task)
    declared = [one.target for one in mounts if not is_beside_data(old.task, one.target)]
    main = main_paths(old.task, declared or [target for target, *_ in files])
    data = {one for one in files if one[0] in main}
    replaced = main & replaced_volumes(old.task, new.task)
    return data <= database_files(state, app, new) and len(data) > len(replaced)


def upgraded_in(state: State, release: Release) -> tuple[str, ...]:
    """Those that *release* has kept, if it is an automatic rollback. An undo downgrades them."""
    then = state.releases.get(release.app, {}).get(release.restores)
    if then is None or not release.automatic:
        return ()
    return tuple(upgraded_since(state, release.app, then.spec, release.spec))


def with_upgraded(now: AppSpec, back: AppSpec, names: Collection[str]) -> AppSpec:
    """The app *back* after a rollback, but with these databases as they are *now*."""
    has = diffs.by_name(now)
    both = (one for one in back.services if one.name in names and one.name in has)
    staying = {old.name: _among_former(old, has[old.name]) for old in both}
    if not staying:
        return back
    others = limited(back, [one for one in back.services if one.name not in staying])
    spec = beside(others, now, [*staying.values()])
    return now if diffs.same(spec, now) else spec


def has_same_image(old: TaskSpec, new: TaskSpec) -> bool:
    """Whether nothing shows another image. A tag such as `latest` moves: only the pins differ."""
    before, after = old.container, new.container
    if before.image_digest and after.image_digest:
        return before.image_digest == after.image_digest
    return before.image == after.image


def _is_other_version(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Another repository may look for its files elsewhere, and then only the rollback helps."""
    before, after = old.task.container.image, new.task.container.image
    if has_same_image(old.task, new.task) or full_name(before) != full_name(after) or new.is_job:
        return False
    return old.mode is new.mode and _joins(old.task) == _joins(new.task)


def _joins(task: TaskSpec) -> set[str]:
    return {task.container.networking.mode, *joined_by(task.container)}


def database_files(state: State, app: AppKey, spec: ServiceSpec) -> set[tuple[str, ...]]:
    """Where it has the files of a database, also in unnamed volumes; the mount point first."""
    container, service = spec.task.container, state.services.get(ServiceKey(*app, spec.name))
    mounts, at = database_mounts(spec.task), partial(path_of_files, spec.task)
    mounted = {one.target for one in container.mounts if one.source}
    unnamed = (one for one in (service.keeps if service else ()) if one not in mounted)
    return {
        *((m.target, m.source, m.own_name, m.subpath, at(m.target)) for m in mounts),
        *((one, at(one)) for one in unnamed if is_database_folder(spec.task, one)),
    }


def replaced_volumes(old: TaskSpec, new: TaskSpec) -> set[str]:
    """The mount points at which the database surely has other volumes now, with the same keys."""
    gets = {one.target: one.volume for one in database_mounts(new)}
    unnamed = (one for one in database_mounts(old) if not one.own_name)
    return {one.target for one in unnamed if _is_other(one.volume, gets.get(one.target))}


def _is_other(old: VolumeSpec | None, new: VolumeSpec | None) -> bool:
    """The agent creates another volume for other options. But two plugins, disks or shares may
    lead to the same data."""
    if any(one and one.driver not in {"", "local"} for one in (old, new)):
        return False
    before, after = (one.driver_opts if one else {} for one in (old, new))
    if "device" not in before or "device" not in after:
        return before != after
    are_folders = all("bind" in one.get("o", "").split(",") for one in (before, after))
    return are_folders and normpath(before["device"]) != normpath(after["device"])


def _among_former(old: ServiceSpec, new: ServiceSpec) -> ServiceSpec:
    """The *new* version with its former relations to other services, because these return."""
    had = old.task.container
    container = replace(new.task.container, networks=had.networks, networking=had.networking)
    task = replace(new.task, container=container)
    return replace(new, task=task, replicas=old.replicas, depends_on=old.depends_on)
