"""Warns if a change gives a service other storage than that with its data.

Nothing is deleted, but the service starts without its data and looks healthy.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from posixpath import join, normpath
from typing import Final

from controlplane.api.nodes import listed
from controlplane.state.former_folders import contents_of, covered, without_name
from controlplane.state.tables import Service, State
from orb.data_folders import database_folders, database_mounts, written_folders
from orb.ids import AppKey, ServiceKey
from orb.images import full_name
from orb.same_storage import is_in_memory, is_same_storage
from orb.spec import AppSpec, Mount, MountKind, ServiceSpec, TaskSpec
from orb.volumes import keeps_data

_STAYS: Final = "Orb does not copy it, and it stays where it is"
_DATA_STAYS: Final = "Its data stays in the former one"
_MADE_BY_ORB: Final = re.compile(r"orb-[0-9a-f]{6}-")
_POSTGRES: Final = re.compile(r"(?:(?:^|/)(?:postgres|postgis):|[-:]pg)(\d{1,3})")
_REDIS: Final = re.compile(r"(^|[/-])(redis|valkey)$")
_DIR: Final = re.compile(r"--dir ['\"]?([^\s'\";&|]+)")
_OWN_FOLDER_SINCE: Final = 18
_OLDER_PGDATA: Final = "/var/lib/postgresql/data"


def notes_on_replaced_data(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """A warning for each such folder of the services that exist now."""
    specs = {one.name: one for one in spec.services}
    names = state.services_of_app.get(app, ())
    added = [name for name in specs if name not in names]
    found: list[str] = []
    removed: list[Service] = []
    for name in sorted(names):
        service = state.services[ServiceKey(*app, name)]
        if name in specs:
            found += _replaced(state, service, specs[name].task, name)
            found += _left_by_mode(state, service, specs[name])
            continue
        removed.append(service)
        if added and without_name(service):
            found.append(
                f"warning: if {name} is renamed, the new service does not get its data in volumes "
                f"without a name: {listed([*without_name(service)])}. {_STAYS}"
            )
    for old, new in _renamed_databases(removed, [specs[name] for name in added]):
        prefix = f"warning: if {old.key.service} is renamed, "
        lines = _replaced(state, old, new.task, new.name)
        found += (prefix + one.removeprefix("warning: ") for one in lines)
    return tuple(found)


def _renamed_databases(
    removed: Sequence[Service], added: Sequence[ServiceSpec]
) -> Iterator[tuple[Service, ServiceSpec]]:
    """Each removed database with the new service that is most like it: one with a database on the
    same storage, or at the same path, or else with the same image. One with the same command
    comes first: a backup may have both too. Each is taken only once."""
    left = [one for one in removed if database_mounts(one.spec.task)]
    taken: set[str] = set()
    for likeness in _LIKENESSES if left else ():
        new: dict[str, list[ServiceSpec]] = {}
        for spec in added:
            for mark in likeness(spec.task):
                new.setdefault(mark, []).append(spec)
        for old in [*left]:
            like = (one for mark in likeness(old.spec.task) for one in new.get(mark, ()))
            if heir := next((one for one in like if one.name not in taken), None):
                taken.add(heir.name)
                left.remove(old)
                yield old, heir


def _storage_and_paths(task: TaskSpec) -> list[str]:
    return [f"{one.own_name or one.source}:{one.target}" for one in database_mounts(task)]


def _storage(task: TaskSpec) -> list[str]:
    return [one.own_name or one.source for one in database_mounts(task)]


def _paths(task: TaskSpec) -> list[str]:
    return [one.target for one in database_mounts(task)]


def _image(task: TaskSpec) -> list[str]:
    """None for a client of the database: it mounts nothing, or only reads."""
    writes = any(not one.read_only for one in task.container.mounts)
    return [full_name(task.container.image)] if writes else []


def _with_command(marks: Callable[[TaskSpec], list[str]]) -> Callable[[TaskSpec], list[str]]:
    return lambda task: [repr((one, _program(task))) for one in marks(task)]


def _program(task: TaskSpec) -> tuple[object, ...]:
    """Its image and what it runs. Options such as `postgres -c fsync=on` do not count."""
    container, image = task.container, full_name(task.container.image)
    words = container.command or ()
    is_server = not words or words[0].startswith(("-", image.rpartition("/")[2]))
    return image, container.entrypoint, () if is_server else words


_LIKENESSES: Final = (
    _with_command(lambda task: [f"{one} {_pgdata(task)}" for one in _storage_and_paths(task)]),
    *map(_with_command, (_storage_and_paths, _storage, _paths)),
    *(_storage_and_paths, _storage, _paths, _image),
    _with_command(lambda task: [full_name(task.container.image)]),
)


def _other_pgdata(service: Service, task: TaskSpec, name: str) -> Iterator[str]:
    """PostgreSQL keeps its storage, but starts empty if it looks at another folder."""
    old = service.spec.task
    are_known = all(_POSTGRES.search(one.container.image) for one in (old, task))
    if not are_known and len({one.container.environment.get("PGDATA") for one in (old, task)}) == 1:
        return
    before, after = _pgdata(old), _pgdata(task)
    unnamed = (one.target for one in old.container.mounts if one.kind is MountKind.ANONYMOUS)
    folders = (*_paths(old), *unnamed, *without_name(service))
    has_files = any(f"{one}/".startswith(f"{top}/") for one in (before, after) for top in folders)
    if has_files and before != after:
        yield (
            f"warning: {name} gets another PGDATA. If its files are not at {after}, it starts "
            f"without its data. {_STAYS}"
        )


def _pgdata(task: TaskSpec) -> str:
    """The folder of PostgreSQL. Its official image has another default since version 18."""
    if own := task.container.environment.get("PGDATA"):
        return normpath(own)
    found = _POSTGRES.search(task.container.image)
    if found and int(found[1]) >= _OWN_FOLDER_SINCE:
        return f"/var/lib/postgresql/{found[1]}/docker"
    is_older = found or any(one.target == _OLDER_PGDATA for one in task.container.mounts)
    return _OLDER_PGDATA if is_older or not database_mounts(task) else "the default path"


def _other_redis_folder(old: TaskSpec, task: TaskSpec, name: str) -> Iterator[str]:
    """Redis keeps its files in its working directory, unless `--dir` or its config file says so."""
    before, after = _redis_folder(old), _redis_folder(task)
    mounts = (one.target for one in task.container.mounts)
    has_files = any(f"{before}/".startswith(f"{top}/") for top in mounts)
    if before and after and before != after and has_files:
        yield (
            f"warning: {name} looks for its files at {after}, no longer at {before}, so it may "
            f"start without its data. {_STAYS}"
        )


def _redis_folder(task: TaskSpec) -> str:
    """Empty for another program, or if a config file or a variable may name the folder."""
    container = task.container
    command = " ".join((*(container.entrypoint or ()), *(container.command or ())))
    named = _DIR.findall(command)
    if not _REDIS.search(full_name(container.image)) or (".conf" in command and not named):
        return ""
    if "$" in "".join(named) or ("-cli" in command and "-server" not in command):
        return ""
    return normpath(join("/data", container.working_dir, *named[-1:]))


def _left_by_mode(state: State, service: Service, new: ServiceSpec) -> Iterator[str]:
    """A global service that becomes replicated keeps its lowest numbers, not its newest data."""
    task = service.spec.task
    if not service.spec.is_global or new.is_global or new.is_job:
        return
    has_volume = any(one.is_local and not one.read_only for one in task.container.mounts)
    if not (has_volume or service.keeps or database_folders(task)):
        return
    surplus = (one for one in state.replicas_in(service.key) if one.key.number > new.replicas)
    if left := [f"{one.key.name} on {one.home}" for one in surplus if one.home in state.nodes]:
        yield (
            f"warning: {new.name} is no longer global, and may go on without the data of "
            f"{listed(left)}, even if that is the newest. To choose a node, keep `mode: global` "
            "and add `constraints`"
        )


def _replaced(state: State, service: Service, task: TaskSpec, name: str) -> Iterator[str]:
    """The data of the service that *task* lacks; *name* is that of its service."""
    mounts = {one.target: one for one in task.container.mounts}
    others = {path for path, one in mounts.items() if one.kind is not MountKind.ANONYMOUS}
    if contents_of(service.spec.task, state.rules) != contents_of(task, state.rules):
        others |= covered(task, state.rules)  # older rules give up unnamed mounts with the image
    former = {
        folder: "a volume without a name"
        for folder in without_name(service)
        if folder in others and name == service.key.service  # a rename has its own warning
    }
    for old, what in _written(service.spec.task):
        paths = [path for path, one in mounts.items() if is_same_storage(old, one)]
        is_needed = old.target not in paths and keeps_data(old.target)
        if paths and is_needed:
            yield (
                f"warning: {name} gets {what} at {listed(paths)}, no longer at {old.target}. If it "
                "still uses that path, it starts without its data, and what it writes can be lost"
            )
        elif not paths and (
            old.target in {*mounts, *others} or (is_needed and not task.container.volumes_from)
        ):
            former[old.target] = what
    for folder, what in former.items():
        # The engine's name of a volume that Orb has made leads to the same data.
        if not (folder in mounts and _MADE_BY_ORB.match(mounts[folder].own_name)):
            yield f"warning: {name} no longer gets its data at {folder} from {what}. {_STAYS}"
    yield from _other_parts(service.spec.task, mounts, name)
    yield from _other_pgdata(service, task, name)
    yield from _other_redis_folder(service.spec.task, task, name)


def _other_parts(old: TaskSpec, mounts: Mapping[str, Mount], name: str) -> Iterator[str]:
    """The volumes with data of which it gets another part at the same path."""
    for had, what in _written(old):
        has = mounts.get(had.target)
        is_other = has is not None and normpath(has.subpath) != normpath(had.subpath)
        if has and is_other and is_same_storage(had, has) and keeps_data(had.target):
            yield f"warning: {name} gets another `subpath` of {what} at {had.target}. {_DATA_STAYS}"


def _written(task: TaskSpec) -> Iterator[tuple[Mount, str]]:
    """The named volumes and the bound folders with data that it writes to, each with its name."""
    folders = written_folders(task)
    for one in task.container.mounts:
        if one.kind is MountKind.VOLUME and not (one.read_only or is_in_memory(one)):
            yield one, f"the volume {one.own_name or one.source}"
        elif one.kind is MountKind.BIND and not one.read_only and one.source in folders:
            yield one, f"the folder {one.source}"


def notes_on_other_apps(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """Notes for a new app whose volumes have the keys of other apps' data, as after a rename."""
    if app in state.apps:
        return ()
    owners: dict[str, dict[str, None]] = {
        one.name: {} for one in spec.volumes if not (one.external or one.outside_name)
    }
    for node in state.nodes.values() if owners else ():
        for full in node.facts.volumes:
            environment, _, rest = full.partition(".")
            owner, _, volume = rest.partition(".")
            if environment == app.environment and volume in owners:
                owners[volume][owner] = None
    return tuple(
        f"if {app.app} is a renamed app, its volume {volume} does not get the data of "
        f"{listed(sorted(apps))}: each app has its own volumes"
        for volume, apps in owners.items()
        if apps and app.app not in apps
    )
