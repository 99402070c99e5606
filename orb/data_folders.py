"""Which bound folders of a task have its data."""

import re
from collections.abc import Iterator
from posixpath import splitext
from typing import Final

from orb.host_paths import is_a_file, is_everywhere
from orb.images import repository_of
from orb.spec import Mount, MountKind, TaskSpec
from orb.volumes import DATABASE, binds_data, is_for_database, keeps_data

_OF_PACKAGES: Final = ("/bitnami/", "/usr/share/", "/var/lib/", "/var/opt/")
"""Where images have the files of a database in a folder with its name."""
_USUAL: Final = frozenset({"/data", "/data/db"})
"""Where other images have them."""
_OF_ONE_TASK: Final = re.compile(r"\.Task\.(ID|Name)\b")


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
    named = (m for m in mounts if m.target.startswith(_OF_PACKAGES) and DATABASE.search(m.target))
    usual = (one for one in mounts if one.target in _USUAL)
    return {one.source for one in [*named] or [*usual] or mounts}


def runs_database(task: TaskSpec) -> bool:
    """Whether it surely is a database whose next task gets the same bound folder. A client may
    have a folder such as `/certs/kafka`."""
    lasting = (one for one in _written(task) if not _OF_ONE_TASK.search(one.source))
    return any(
        has_database(task, one.source, one.target)
        and (_has_known_image(task) or one.target.startswith(_OF_PACKAGES))
        for one in lasting
    )


def _has_known_image(task: TaskSpec) -> bool:
    return bool(DATABASE.search(repository_of(task.container.image).rpartition("/")[2]))


def has_database(task: TaskSpec, folder: str, target: str) -> bool:
    """Whether a known database has its files in the *folder*, which it has at *target*."""
    if splitext(target)[1][1:].isalpha():
        return False  # a file such as `elasticsearch.yml` or `mongo-init.js`
    is_known = _has_known_image(task) or DATABASE.search(target)
    return bool(is_known) and binds_data(folder, target) and is_for_database(target)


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
