"""Chooses the services that `restart` replaces in a whole app. One-time work is left out: an old
restore or seed would overwrite newer data."""

from collections.abc import Collection, Mapping
from typing import Final

from cli.finished_tools import followers
from cli.formatting import listed
from cli.kept_services import finished_services
from cli.screen import note
from orb.cluster import ServiceView
from orb.data_folders import has_database
from orb.one_time_work import awaited, is_asked_for_health
from orb.spec import AppSpec, Condition, ServiceSpec

_SERVERS: Final = frozenset(
    {"keydb-server", "mariadbd", "mongod", "mysqld", "postgres", "redis-server", "valkey-server"}
)


def restarted_in(
    app: AppSpec, views: Mapping[str, ServiceView], named: Collection[str]
) -> list[str]:
    """The *named* services, and all others except one-time work. If nothing runs: the servers, and
    what has failed and may be a worker; without any of these, all except jobs."""
    ended = finished_services(app, views.values())
    work = awaited(app.services, Condition.COMPLETED)
    failed = {name for name in ended if (one := views.get(name)) and one.desired > one.completed}
    services = [one for one in app.services if not one.is_job]
    servers = {one.name for one in services if one.name not in work and _serves(app, one)}
    names = [one.name for one in services]
    chosen = {name for name in names if name not in {*ended, *work}}
    if chosen or named:
        chosen |= {*named, *(servers & failed)}
    else:
        tools = {one.name for one in services if one.name in work or _has_database(one)}
        chosen = servers | (failed.intersection(names) - (tools if servers else set()))
    return [one.name for one in app.services if one.name in chosen] or names


def _has_database(service: ServiceSpec) -> bool:
    task = service.task
    return any(has_database(task, one.source, one.target) for one in task.container.mounts)


def _serves(app: AppSpec, service: ServiceSpec) -> bool:
    """Whether the manifest shows that it is a server. A restore may have a database's volume too,
    but has another command, and no clients."""
    task, healthy = service.task, awaited(app.services, Condition.HEALTHY)
    if task.ports or service.ingress or is_asked_for_health(task) or service.name in healthy:
        return True
    is_needed = service.name in awaited(app.services, Condition.STARTED)
    return _is_database(service) or (_has_database(service) and is_needed)


def _is_database(service: ServiceSpec) -> bool:
    """Whether it has the files of a database, and runs the image's command or a known server."""
    container = service.task.container
    program = next(iter(container.entrypoint or container.command or ()), "-").rpartition("/")[2]
    return _has_database(service) and (program.startswith("-") or program in _SERVERS)


def repeated_by_restart(
    app: AppSpec,
    views: Mapping[str, ServiceView],
    restarted: Collection[str],
    named: Collection[str],
) -> str:
    """A message if one of several services has completed, may be one-time work, and runs again
    unnamed; else empty."""
    unnamed = (one for one in app.services if one.name in restarted and one.name not in named)
    ended = (views[one.name] for one in unnamed if one.name in views and not _is_database(one))
    again = [view.name for view in ended if view.completed and not view.running]
    if not again or len(app.services) == 1:
        return ""
    has, them = ("has", "it") if len(again) == 1 else ("have", "them")
    return f"{listed(again)} {has} finished, and this runs {them} again; name those that should run"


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
