"""Finds services that write to the same data by mistake, as when two versions are combined.

After a rename, one version has the old name and the other the new one. Together they look like
services that share the data, but two databases on the same files destroy them.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from itertools import takewhile
from typing import Final, NamedTuple

from orb.data_folders import database_mounts, is_beside_data
from orb.images import repository_of
from orb.same_storage import place_of
from orb.spec import AppSpec, Condition, Mount, MountKind, ServiceSpec
from orb.volumes import DATABASE, binds_data, is_for_database, keeps_data

_Data = tuple[str, str]
"""A volume or a path of the node, and the folder in it."""
_SERVER: Final = re.compile(
    r"(^|[;&\n]|\bexec |\.sh |sh( -\w+)* -\w*c |(gosu|su-exec) \S+ |numactl( -\S+)* )"
    r"[ \t]*+([^\s;&]*/)?"
    r"(postgres|mysqld(_safe)?|mariadbd|mongod|\w+-server)(\s|$)"
)
"""A database's server as a program of a command, also in a shell; not as in `psql -U postgres`."""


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


def doubled_databases(spec: AppSpec) -> Iterator[SecondWriter]:
    """The known databases with the program, the data and the constraints of an earlier service."""
    firsts: dict[object, ServiceSpec] = {}
    for service in _lasting(spec).services:
        task = service.task
        pgdata = task.container.environment.get("PGDATA", "")
        mounts = (one for one in database_mounts(task) if not is_beside_data(task, one.target))
        for data in map(_data, mounts):
            key = data, pgdata, _program(service), frozenset(task.placement.constraints)
            first = firsts.setdefault(key, service)
            has_placeholder = any("{{" in text for text in (*data, pgdata))
            if first is not service and not has_placeholder:
                yield SecondWriter(service, first, data[0])


def at_same_path(found: SecondWriter) -> bool:
    """Whether both have the data at one path, as after a rename, and not at one for sockets."""
    new, old = (_paths(one, found.data) for one in (found.coming, found.staying))
    return any(map(keeps_data, new & old))


def are_databases(found: SecondWriter) -> bool:
    """Whether both are known databases, by their images or by the paths of the data."""
    return all(
        any(map(DATABASE.search, (_program(one)[0], *_paths(one, found.data))))
        for one in (found.coming, found.staying)
    )


def have_own_databases(found: SecondWriter) -> bool:
    """Whether each has its database elsewhere, so that they share only a folder such as that for
    backups. A new service that has only that folder needs no database."""
    new, old = (
        {_data(mount) for mount in _written(one) if is_for_database(mount.target)}
        for one in (found.coming, found.staying)
    )
    is_extra = all(source != found.data for source, _ in new | old)
    is_backup = all("backup" in path for path in _paths(found.coming, found.data))
    return bool(old and (new or is_backup)) and is_extra and new.isdisjoint(old)


def run_same_program(found: SecondWriter) -> bool:
    """Whether both differ at most in the source and version of the image, and in added flags."""
    short, long = sorted(map(_program, (found.coming, found.staying)), key=len)
    added = long[len(short) :]
    return long[: len(short)] == short and (not added or added[0].startswith("-"))


def runs_server(service: ServiceSpec) -> bool:
    """Whether it runs the default program of its image or another server, with any arguments."""
    name, words = _image_and_words(service)
    first = words[0] if words else "-"
    is_usual = first.startswith("-") or first.endswith("-server") or first in _usual_programs(name)
    return is_usual or _SERVER.search(" ".join(words)) is not None


def differ_only_in_flags(found: SecondWriter) -> bool:
    """Whether both are equal up to their first flags, apart from source and version."""
    new, old = (
        list(takewhile(lambda word: not word.startswith("-"), " ".join(_program(one)).split()))
        for one in (found.coming, found.staying)
    )
    return new == old


def may_be_renamed(found: SecondWriter) -> bool:
    """Whether the two may be one service under two names."""
    return at_same_path(found) or run_same_program(found)


def is_likely_renamed(found: SecondWriter) -> bool:
    """Whether the two are so alike that a person must confirm that they share the data."""
    if are_databases(found):
        return may_be_renamed(found) and not have_own_databases(found)
    return _program(found.coming) == _program(found.staying)


def with_replicas(spec: AppSpec) -> AppSpec:
    """The app without the services that are scaled to 0."""
    running = (one for one in spec.services if one.replicas or one.is_global or one.autoscale)
    return replace(spec, services=tuple(running))


def _paths(service: ServiceSpec, data: str) -> set[str]:
    return {mount.target for mount in _written(service) if _data(mount)[0] == data}


def _program(service: ServiceSpec) -> tuple[str, ...]:
    """The last part of the image's name, and the words of the command. A first word such as
    `redis-server` for `redis` is what the image runs anyway, unlike a tool such as `redis-cli`."""
    name, words = _image_and_words(service)
    is_usual = bool(words) and words[0] in _usual_programs(name)
    return (name, *(words[1:] if is_usual else words))


def _image_and_words(service: ServiceSpec) -> tuple[str, tuple[str, ...]]:
    container = service.task.container
    name = repository_of(container.image).rpartition("/")[2]
    return name, (*(container.entrypoint or ()), *(container.command or ()))


def _usual_programs(image: str) -> set[str]:
    return {image, f"{image}d", f"{image}d_safe", f"{image}-server"}


def _lasting(spec: AppSpec) -> AppSpec:
    """The app without services that are known to end, or have no replicas."""
    needs = (each for one in spec.services for each in one.depends_on)
    awaited = {each.service for each in needs if each.condition is Condition.COMPLETED}
    running = with_replicas(spec).services
    services = tuple(one for one in running if not one.is_job and one.name not in awaited)
    return AppSpec(name=spec.name, services=services)


def _writers(spec: AppSpec) -> dict[_Data, dict[str, ServiceSpec]]:
    found: dict[_Data, dict[str, ServiceSpec]] = {}
    for service in spec.services:
        for mount in _written(service):
            found.setdefault(_data(mount), {})[service.name] = service
    return found


def _written(service: ServiceSpec) -> Iterator[Mount]:
    for mount in service.task.container.mounts:
        is_data = mount.kind is MountKind.BIND and binds_data(mount.source, mount.target)
        if (is_data or mount.kind is MountKind.VOLUME) and not mount.read_only:
            yield mount


def _data(mount: Mount) -> _Data:
    return mount.own_name or place_of(mount) or mount.source, mount.subpath
