"""Chooses the services that `restart` replaces in a whole app. One-time work is left out: an old
restore or seed would overwrite newer data."""

from collections.abc import Collection, Mapping
from typing import Final

from cli.finished_tools import followers
from cli.formatting import listed
from cli.kept_services import finished_services
from cli.screen import note
from orb.cluster import ServiceView
from orb.data_folders import has_database, is_database_image, keeps_changes_in_memory
from orb.one_time_work import awaited, is_asked_for_health
from orb.spec import AppSpec, Condition, Mount, ServiceSpec

_SERVERS: Final = frozenset(
    {"keydb-server", "mariadbd", "mongod", "mysqld", "postgres", "redis-server", "valkey-server"}
)
_STRONG_SIGNS: Final = 3
"""The first signs of `_likelihood`. The next one, no command, also fits the image of a restore."""


def restarted_in(
    app: AppSpec, views: Mapping[str, ServiceView], named: Collection[str]
) -> list[str]:
    """The *named* services, and all others except one-time work. If nothing runs: the servers, and
    what has failed and may be a worker; without any of these, all except jobs."""
    ended = finished_services(app, views.values())
    work = awaited(app.services, Condition.COMPLETED)
    failed = {name for name in ended if (one := views.get(name)) and one.desired > one.completed}
    services = [one for one in app.services if not one.is_job]
    servers = {one.name for one in services if one.name not in work and _serves(app, views, one)}
    names = [one.name for one in services]
    chosen = {name for name in names if name not in {*ended, *work}}
    if chosen or named:
        contested = {one.name for one in services if _is_contested(app, views, one)}
        chosen |= {*named, *((servers & failed) - contested)}
    else:
        tools = {one.name for one in services if one.name in work or _database_files(one)}
        chosen = servers | (failed.intersection(names) - (tools if servers else set()))
    return [one.name for one in app.services if one.name in chosen] or names


def _serves(app: AppSpec, views: Mapping[str, ServiceView], service: ServiceSpec) -> bool:
    """Whether the manifest shows that it is a server. A restore may have the files of a database
    too, so only the most likely service with them counts."""
    if not _database_files(service):
        return _is_called(app, service)
    own = _likelihood(app, views, service)
    return any(own[:-1]) and all(
        _likelihood(app, views, one) <= own for one in _rivals(app, service)
    )


def _likelihood(
    app: AppSpec, views: Mapping[str, ServiceView], service: ServiceSpec
) -> tuple[bool, ...]:
    """The signs that a service with the files of a database is its server, strongest first."""
    container, view = service.task.container, views.get(service.name)
    firsts = [words[0] for words in (container.entrypoint, container.command) if words]
    is_known = any(word.rpartition("/")[2] in _SERVERS for word in firsts)
    rivals = {one.name for one in _rivals(app, service)}
    return (
        view is not None and view.running > 0,
        _is_called(app, service),
        is_known or (bool(firsts) and keeps_changes_in_memory(service.task)),
        not firsts,
        service.name in awaited(app.services, Condition.STARTED),
        any(word.startswith("-") for word in firsts[:1]),
        rivals.isdisjoint(one.service for one in service.depends_on),
    )


def _is_called(app: AppSpec, service: ServiceSpec) -> bool:
    """Whether it has a port, a host name or a health check."""
    is_checked = service.name in awaited(app.services, Condition.HEALTHY)
    task = service.task
    return bool(task.ports or service.ingress or is_checked or is_asked_for_health(task))


def _database_files(service: ServiceSpec) -> set[str]:
    """The volumes and folders in which it has the files of a known database."""
    task = service.task
    return {m.source for m in task.container.mounts if has_database(task, m.source, m.target)}


def _rivals(app: AppSpec, service: ServiceSpec) -> list[ServiceSpec]:
    """The other services that write the same database files, unless they are known to end."""
    files = {(m.source, m.subpath) for m in _shared_mounts(service)}
    work = awaited(app.services, Condition.COMPLETED)
    others = (one for one in app.services if one is not service and one.name not in work)
    return [
        one
        for one in others
        if any((m.source, m.subpath) in files and not m.read_only for m in _shared_mounts(one))
    ]


def _shared_mounts(service: ServiceSpec) -> list[Mount]:
    """Its mounts of database files, except anonymous volumes, which no other service has."""
    files = _database_files(service) - {""}
    return [one for one in service.task.container.mounts if one.source in files]


def _is_contested(app: AppSpec, views: Mapping[str, ServiceView], service: ServiceSpec) -> bool:
    """Whether it has no strong sign of a server, and others depend on a rival instead."""
    needed = awaited(app.services, Condition.STARTED)
    if service.name in needed or any(_likelihood(app, views, service)[:_STRONG_SIGNS]):
        return False
    return any(one.name in needed for one in _rivals(app, service))


def repeated_by_restart(
    app: AppSpec,
    views: Mapping[str, ServiceView],
    restarted: Collection[str],
    named: Collection[str],
) -> str:
    """A message if one of several services has ended, may be one-time work, and runs again unnamed;
    else empty."""

    def is_doubtful(service: ServiceSpec) -> bool:
        if not _database_files(service):
            return views[service.name].completed > 0
        rivals = _rivals(app, service)
        is_unclear = rivals and not is_database_image(service.task.container.image)
        signs = _STRONG_SIGNS if is_unclear else _STRONG_SIGNS + 1
        is_sure = any(_likelihood(app, views, service)[:signs])
        return not is_sure or any(one.name in restarted for one in rivals)

    ended = {*finished_services(app, views.values())}.intersection(views, restarted)
    unnamed = (one for one in app.services if one.name in ended and one.name not in named)
    again = [one.name for one in unnamed if views[one.name].desired and is_doubtful(one)]
    if not again or len(app.services) == 1:
        return ""
    has, them = ("has", "it") if len(again) == 1 else ("have", "them")
    return f"{listed(again)} {has} ended, and this runs {them} again; name those that should run"


def note_left_out(app: AppSpec, restarted: Collection[str], retried: Collection[str]) -> None:
    """Say what happens to the other services. The release tries the *retried* ones again anyway."""
    once = [one.name for one in app.services if one.name not in restarted]
    again = followers(app.services, restarted)
    for name in (name for name in once if name in again):
        note(f"{name} runs again, because its `depends_on` has `restart: true`")
    left = [name for name in once if name not in again and name not in retried]
    if len(left) == 1:
        note(f"{left[0]} runs once and is not started again; name it to run it again")
    elif left:
        note(f"{', '.join(left)} run once and are not started again; name them to run them again")
