"""Tells the server of a database from a restore or seed that has the same files, by the manifest
and by what runs."""

import re
from collections.abc import Mapping
from typing import Final

from orb.cluster import ServiceView
from orb.data_folders import has_database, keeps_changes_in_memory, starts_memory_server
from orb.images import repository_of
from orb.one_time_work import awaited, is_asked_for_health
from orb.spec import AppSpec, Condition, Mount, ServiceSpec
from orb.volumes import DATABASE

_SERVERS: Final = frozenset(
    {"keydb-server", "mariadbd", "mongod", "mysqld", "postgres", "redis-server", "valkey-server"}
)
_SERVER_IMAGE: Final = re.compile(f"({DATABASE.pattern})(ql|db)?(-server)?")


def is_server(app: AppSpec, views: Mapping[str, ServiceView], service: ServiceSpec) -> bool:
    """Whether it is known to be a server. A restore may have the files of a database too, so a
    service with them needs stronger signs than each other one that writes them."""
    if not database_files(service):
        return _is_called(app, service)
    own, rivals = signs_of_server(app, views, service), rivals_of(app, service)
    if rivals:
        is_best = all(signs_of_server(app, views, one) < own for one in rivals)
        return is_best and (any(own[:-1]) or not _may_be_restore(app, service))
    is_needed = service.name in awaited(app.services, Condition.STARTED)
    has_completed = (view := views.get(service.name)) is not None and view.completed > 0
    return any(own) or is_needed or (_runs_image_as_built(service) and not has_completed)


def _may_be_restore(app: AppSpec, service: ServiceSpec) -> bool:
    """Whether an option or a variable may make the image of a server run a restore: it has options
    and nothing depends on it, or others depend on a rival instead."""
    needed = awaited(app.services, Condition.STARTED)
    if service.name in needed or not _runs_image_as_built(service):
        return False
    own = {one.service for one in service.depends_on}
    rivals = {one.name for one in rivals_of(app, service)} - own
    return bool(_programs(service)) or not rivals.isdisjoint(needed)


def signs_of_server(
    app: AppSpec, views: Mapping[str, ServiceView], service: ServiceSpec
) -> tuple[bool, ...]:
    """The signs that a service with the files of a database is its server, strongest first."""
    view, programs = views.get(service.name), _programs(service)
    is_known = any(word.rpartition("/")[2] in _SERVERS for word in programs)
    is_known = is_known or (starts_memory_server(service.task) and not rivals_of(app, service))
    is_usual = _runs_image_as_built(service) and _has_image_of_server(service)
    return view is not None and view.running > 0, _is_called(app, service), is_known or is_usual


def _programs(service: ServiceSpec) -> list[str]:
    """The first words of its entrypoint and its command."""
    container = service.task.container
    return [words[0] for words in (container.entrypoint, container.command) if words]


def _runs_image_as_built(service: ServiceSpec) -> bool:
    """Whether it runs the program of its image, at most with other options."""
    return all(word.startswith("-") for word in _programs(service))


def _has_image_of_server(service: ServiceSpec) -> bool:
    """Whether its image is named only after a database, unlike `postgres-restore`."""
    name = repository_of(service.task.container.image).rpartition("/")[2]
    return bool(_SERVER_IMAGE.fullmatch(name))


def _is_called(app: AppSpec, service: ServiceSpec) -> bool:
    """Whether it has a port, a host name or a health check."""
    is_checked = service.name in awaited(app.services, Condition.HEALTHY)
    task = service.task
    return bool(task.ports or service.ingress or is_checked or is_asked_for_health(task))


def database_files(service: ServiceSpec) -> set[str]:
    """The volumes and folders in which it has the files of a known database."""
    task = service.task
    return {m.source for m in task.container.mounts if has_database(task, m.source, m.target)}


def rivals_of(app: AppSpec, service: ServiceSpec) -> list[ServiceSpec]:
    """The other services that write the same database files, unless they are known to end."""
    files = {(m.source, m.subpath) for m in _shared_mounts(service)}
    work = awaited(app.services, Condition.COMPLETED)
    lasting = (one for one in app.services if not one.is_job and one.name not in work)
    others = (one for one in lasting if one is not service)
    return [
        one
        for one in others
        if any((m.source, m.subpath) in files and not m.read_only for m in _shared_mounts(one))
    ]


def shares_files(app: AppSpec, service: ServiceSpec) -> bool:
    """Whether it has rivals, or writes the files of another service's database at any path."""
    written = {(m.source, m.subpath) for m in service.task.container.mounts if not m.read_only}
    work = awaited(app.services, Condition.COMPLETED)
    others = (one for one in app.services if one is not service and not one.is_job)
    theirs = (m for one in others if one.name not in work for m in _shared_mounts(one))
    is_guest = not database_files(service) and any((m.source, m.subpath) in written for m in theirs)
    return is_guest or bool(rivals_of(app, service))


def _shared_mounts(service: ServiceSpec) -> list[Mount]:
    """Its mounts of database files, except anonymous volumes, which no other service has."""
    files = database_files(service) - {""}
    return [one for one in service.task.container.mounts if one.source in files]


def may_serve(service: ServiceSpec) -> bool:
    """Whether it has the files of a database, and is more likely its server than a seed."""
    is_usual = _runs_image_as_built(service) or keeps_changes_in_memory(service.task)
    return is_usual and bool(database_files(service))
