"""Which bound folders of a task have its data."""

import re
from collections.abc import Collection, Iterator
from functools import lru_cache
from posixpath import normpath, splitext
from typing import Final

from orb.host_paths import is_a_file, is_everywhere
from orb.images import repository_of
from orb.same_storage import with_former_spelling
from orb.spec import Mount, MountKind, ServiceSpec, TaskSpec, UpdateOrder
from orb.volumes import DATABASE, binds_data, is_for_database, keeps_data

_OF_PACKAGES: Final = ("/bitnami/", "/usr/share/", "/var/lib/", "/var/opt/")
"""Where images have the files of a database in a folder with its name."""
_CALLED_DATA: Final = re.compile(r"/opt/.+/data|/etcd[-_]?data|/cockroach/cockroach-data")
"""The same for CouchDB, CockroachDB and etcd. `/opt/redis` may be a folder for settings."""
_DATA_OPTION: Final = re.compile(
    r"--(?:datadir|data-dir|dbpath|dir|store)[= ]['\"]?(/[^\s'\";&|,]*)"
)
"""How the command of MySQL, etcd, MongoDB, Redis or CockroachDB names the folder of its files."""
_ONLY_FOR_DATA: Final = frozenset({"/bitnami", "/data/db"})
"""Where other images have them. `/data` may also be a folder for imports."""
_OF_ONE_TASK: Final = re.compile(r"\.Task\.(ID|Name)\b")
_OF_POSTGRES: Final = re.compile(r"/var/lib/(postgresql|pgsql)(/\d+(/\w+)?)?(/data)?|.*/pgdata")
"""Where packages and images of PostgreSQL have its files."""
_BESIDE_DATA: Final = re.compile(
    r".*[-_/](files|backups?|dumps?|imports?|exports?|snapshots?|plugins|certs|keyring)"
    r"|/(backups?|dumps?|certs)/.*"
)
"""Folders beside the files of a database, even with its name: `/var/lib/mysql-files`."""
_POSTGRES: Final = re.compile("postgres|postgis|pgvector|timescale")
_IN_MEMORY: Final = frozenset({"redis", "valkey", "keydb", "dragonfly"})
_IN_MEMORY_SERVER: Final = re.compile(
    r"(?:^|[;&\n]|(?<!/)/|(?:-e?c|exec|--|entrypoint\.sh|(?:gosu|su-exec) \S+) ) *"
    r"(redis|valkey|keydb)(-stack)?-server(?![^\s;&])"
)
"""Its program in the place of a command: as an argument, it is a host name."""
_IN_MEMORY_CLIENT: Final = re.compile(r"\b(redis|valkey|keydb)-cli\b")
_OTHER_HOST: Final = re.compile(
    r"\s-[hu] ?(?! |\S*(localhost|127\.0\.0\.1|0\.0\.0\.0|::1|hostname))", re.IGNORECASE
)
"""The option with which that client calls another container."""
_OF_CLIENTS: Final = frozenset(
    {
        *("api", "app", "backend", "code", "commander", "consumer", "exporter", "express"),
        *("frontend", "html", "postgrest", "producer", "proxy", "src", "ui", "web", "worker"),
        "www",
    }
)
"""Last words in the names of their images, and names of their folders."""
_BINDS_CACHED: Final = 16_384


def written_folders(task: TaskSpec) -> set[str]:
    """The folders of the node to which it writes more than temporary files."""
    return {one.source for one in _written(task)}


def database_folders(task: TaskSpec) -> set[str]:
    """Those in which a known database has its files."""
    return {one.source for one in _written(task) if has_database(task, one.source, one.target)}


def main_folders(task: TaskSpec) -> set[str]:
    """Those of them at the path that is most usual for a database. Others may have its imports or
    backups."""
    mounts = [one for one in _written(task) if has_database(task, one.source, one.target)]
    main = main_paths(task, [one.target for one in mounts])
    return {one.source for one in mounts if one.target in main}


def main_paths(task: TaskSpec, targets: Collection[str]) -> set[str]:
    """Of the paths at which a database has volumes or binds, the one that its command names, or
    else those most usual for its files."""
    if stated := _stated_paths(task, targets):
        return stated
    own = {one for one in targets if not is_beside_data(task, one)}
    usual = (one for one in own if one.startswith(_OF_PACKAGES) or _CALLED_DATA.fullmatch(one))
    named = {one for one in usual if DATABASE.search(one)}
    chosen = {one for one in own if one in _ONLY_FOR_DATA or _has_pgdata(task, one)}
    return chosen | named or own & {"/data"} or own or {*targets}


def _stated_paths(task: TaskSpec, targets: Collection[str]) -> set[str]:
    """The innermost of the paths around each folder that its command names for its files."""
    around = (
        [one for one in targets if f"{folder}/".startswith(f"{one}/")]
        for folder in _DATA_OPTION.findall(_started(task))
    )
    return {max(paths, key=len) for paths in around if paths}


def _started(task: TaskSpec) -> str:
    return " ".join((*(task.container.entrypoint or ()), *(task.container.command or ())))


def is_beside_data(task: TaskSpec, target: str) -> bool:
    """Whether a database has only such files as imports or backups at this path."""
    return bool(_BESIDE_DATA.fullmatch(target)) and not _has_pgdata(task, target)


def path_of_files(task: TaskSpec, target: str) -> str:
    """Where a database with a mount at *target* has its files. Others than PostgreSQL may get its
    `PGDATA` from a common `env_file`."""
    container = task.container
    pgdata = container.environment.get("PGDATA", "")
    is_read = _has_pgdata(task, target) or _POSTGRES.search(f"{container.image} {target}")
    return normpath(pgdata) if pgdata and is_read else target


def _has_pgdata(task: TaskSpec, target: str) -> bool:
    return f"{task.container.environment.get('PGDATA', '')}/".startswith(f"{target}/")


def runs_alone(service: ServiceSpec) -> bool:
    """Whether its old task stops first by its `order`, or as a database with a bound folder."""
    return service.update.order is UpdateOrder.STOP_FIRST or runs_database(service.task)


def runs_database(task: TaskSpec) -> bool:
    """Whether it surely is a database whose next task gets the same bound folder. The lock of
    PostgreSQL holds only inside of one container, so two would run on its files."""
    return any(own_folders(task))


def database_volumes(task: TaskSpec) -> Iterator[Mount]:
    """The named volumes in which it surely has a database, unless each replica gets another."""
    for one in _of_server(task, MountKind.VOLUME):
        options = one.volume.driver_opts.values() if one.volume else ()
        pgdata = task.container.environment.get("PGDATA", "")
        if not any(".Task." in text for text in (one.own_name, one.subpath, pgdata, *options)):
            yield one


def database_mounts(task: TaskSpec) -> list[Mount]:
    """The volumes and binds in which it surely has a database."""
    return [*_of_server(task, MountKind.VOLUME), *_of_server(task, MountKind.BIND)]


def exchanged_storage(before: TaskSpec, after: TaskSpec) -> tuple[str, str] | None:
    """The volumes and folders that a database leaves, and those that it gets instead, in words."""
    had, has = _storage(before), _storage(with_former_spelling(before, after))
    left, gained = (", ".join(sorted(names)) for names in (had - has, has - had))
    return (left, gained) if left and gained else None


def _storage(task: TaskSpec) -> set[str]:
    return {
        f"the {'folder' if one.kind is MountKind.BIND else 'volume'} {one.own_name or one.source}"
        for one in database_mounts(task)
    }


def is_database_folder(task: TaskSpec, target: str) -> bool:
    """Whether it surely has a database in an unnamed volume at *target*."""
    container = task.container
    return _is_of_server(container.image, "volume", target, container.environment.get("PGDATA", ""))


def may_be_shared(mount: Mount) -> bool:
    """Whether several nodes may reach the data of a volume or a bind."""
    is_external = mount.volume is not None and mount.volume.external
    return mount.kind is MountKind.BIND or is_external or not mount.is_local


def share_database(one: TaskSpec, other: TaskSpec) -> bool:
    """Whether both surely are databases with the same bound folder."""
    return not {*own_folders(one)}.isdisjoint(own_folders(other))


def own_folders(task: TaskSpec) -> Iterator[str]:
    """The bound folders in which it surely has a database."""
    return (one.source for one in _of_server(task, MountKind.BIND))


def binds_for_databases(task: TaskSpec) -> Iterator[str]:
    """The bound paths through which it may work on the files of a database, as its image or their
    place in the container suggest."""
    container = task.container
    for one in container.mounts:
        if one.kind is MountKind.BIND and _names_database(container.image, one.target):
            yield one.source


def databases_inside(tool: TaskSpec, database: TaskSpec) -> Iterator[str]:
    """The folders of the *database* that the *tool* reaches through these binds."""
    for top in binds_for_databases(tool):
        yield from (one for one in own_folders(database) if f"{one}/".startswith(f"{top}/"))


@lru_cache(maxsize=_BINDS_CACHED)
def _names_database(image: str, target: str) -> bool:
    return is_database_image(image) or bool(DATABASE.search(target))


def _of_server(task: TaskSpec, kind: MountKind) -> Iterator[Mount]:
    container = task.container
    pgdata = container.environment.get("PGDATA", "")
    for one in container.mounts:
        is_written = one.kind is kind and not one.read_only
        if is_written and _is_of_server(container.image, one.source, one.target, pgdata):
            yield one


@lru_cache(maxsize=_BINDS_CACHED)  # reconcilers ask for each replica
def _is_of_server(image: str, folder: str, target: str, pgdata: str) -> bool:
    """Whether a mount is that of a database itself. A client may have `/certs/kafka`, and an image
    that is built has the name of its project, as `fastapi-postgres-api`."""
    is_of_system = is_everywhere(folder) and not folder.startswith("/run/media/")
    if is_of_system or _OF_ONE_TASK.search(folder) or is_a_file(folder):
        return False
    parts = target.split("/")
    is_client = re.split("[-_/]", repository_of(image))[-1] in _OF_CLIENTS
    has_pgdata = not is_client and f"{pgdata}/".startswith(f"{target}/")
    if has_pgdata or "mnesia" in parts or _OF_POSTGRES.fullmatch(target):
        return True
    if not _may_have_database(folder, target):
        return False
    is_named = bool(DATABASE.search(target))
    if is_named and target.startswith(_OF_PACKAGES):
        return True
    return (
        is_database_image(image) and not is_client and (is_named or _OF_CLIENTS.isdisjoint(parts))
    )


def keeps_changes_in_memory(task: TaskSpec) -> bool:
    """Whether it is a database that saves confirmed changes only now and then, so that a kill loses
    them. Others write a log first. An image with another name shows it by its command or check."""
    words = re.split("[-_]", repository_of(task.container.image).rpartition("/")[2])
    if not _IN_MEMORY.isdisjoint(words) and words[-1] not in _OF_CLIENTS:
        return True
    check = " ".join(task.healthcheck.test) if task.healthcheck else ""
    asks_itself = _IN_MEMORY_CLIENT.search(check) and not _OTHER_HOST.search(check)
    return bool(asks_itself) or starts_memory_server(task)


def starts_memory_server(task: TaskSpec) -> bool:
    """Whether its command starts the server of such a database, also through a shell."""
    return bool(_IN_MEMORY_SERVER.search(_started(task)))


def is_database_image(image: str) -> bool:
    """Whether it has the name of a known database."""
    return bool(DATABASE.search(repository_of(image).rpartition("/")[2]))


def _may_have_database(folder: str, target: str) -> bool:
    if splitext(target)[1][1:].isalpha():
        return False  # a file such as `elasticsearch.yml` or `mongo-init.js`
    return binds_data(folder, target) and is_for_database(target)


def has_database(task: TaskSpec, folder: str, target: str) -> bool:
    """Whether a known database has its files in the *folder*, which it has at *target*."""
    return _names_database(task.container.image, target) and _may_have_database(folder, target)


def writes_mnesia(task: TaskSpec) -> bool:
    """Whether it mounts the folder in which RabbitMQ stores its data under its host name."""
    written = (mount for mount in task.container.mounts if not mount.read_only)
    return any("mnesia" in mount.target.split("/") for mount in written)


def _written(task: TaskSpec) -> Iterator[Mount]:
    for one in task.container.mounts:
        is_folder = one.kind is MountKind.BIND and not is_a_file(one.source)
        is_written = is_folder and not (one.read_only or is_everywhere(one.source))
        if is_written and binds_data(one.source, one.target) and keeps_data(one.target):
            yield one
