"""Chooses the services that `restart` replaces in a whole app. One-time work is left out: an old
restore or seed would overwrite newer data."""

import re
from collections.abc import Collection, Mapping
from typing import Final

from cli.finished_tools import followers
from cli.formatting import listed
from cli.kept_services import finished_services
from cli.screen import note
from orb.cluster import ServiceView
from orb.data_folders import has_database, keeps_changes_in_memory, starts_memory_server
from orb.errors import InvalidInput
from orb.images import repository_of
from orb.one_time_work import awaited, is_asked_for_health
from orb.spec import AppSpec, Condition, Mount, ServiceSpec
from orb.volumes import DATABASE

_SERVERS: Final = frozenset(
    {"keydb-server", "mariadbd", "mongod", "mysqld", "postgres", "redis-server", "valkey-server"}
)
_SERVER_IMAGE: Final = re.compile(f"({DATABASE.pattern})(ql|db)?(-server)?")


def restarted_in(
    app: AppSpec, views: Mapping[str, ServiceView], named: Collection[str]
) -> list[str]:
    """The *named* services, and all others except one-time work. If nothing runs: the servers, and
    what has failed and may be a worker; without any of these, all except jobs. A service that has
    ended and shares the files of a database is chosen only if it is known to be their server."""
    services = [one for one in app.services if not one.is_job]
    ended = _ended(app, views)
    work = awaited(app.services, Condition.COMPLETED)
    failed = {name for name in ended if (has := views.get(name)) and has.desired > has.completed}
    servers = {one.name for one in services if one.name not in work and _serves(app, views, one)}
    sharers = {one.name for one in services if one.name in ended and _shares_files(app, one)}
    names = {one.name for one in services} - (sharers - servers)
    chosen = names - {*ended, *work}
    if chosen or named:
        chosen |= {*named, *(servers & failed)}
    else:
        tools = {one.name for one in services if one.name in work or _database_files(one)}
        chosen = servers | ((failed & names) - (tools if servers else set()))
        chosen = chosen or (names - work) & {one.name for one in services if _may_serve(one)}
    unknown = (sharers - work) & (failed if chosen else ended)
    for one in () if named else (one for one in services if one.name in unknown):
        rivals = [each.name for each in (one, *_rivals(app, one))]
        if _database_files(one) and rivals[1:] and {*servers, *chosen}.isdisjoint(rivals):
            raise _no_known_server(app, sorted(rivals))
    return [one.name for one in app.services if one.name in (chosen or names)]


def _ended(app: AppSpec, views: Mapping[str, ServiceView]) -> set[str]:
    """The services that do not restart by themselves. Those with the files of another's database
    and no sign of a server also count if they have used up their attempts."""
    names = {name for name, view in views.items() if view.failed and not view.running}
    failed = (one for one in app.services if one.name in names and not any(_signs(app, views, one)))
    sharers = (one.name for one in failed if _shares_files(app, one))
    return {*finished_services(app, views.values()), *sharers}


def _may_serve(service: ServiceSpec) -> bool:
    """Whether it has the files of a database, and is more likely its server than a seed."""
    is_usual = _runs_image_as_built(service) or keeps_changes_in_memory(service.task)
    return is_usual and bool(_database_files(service))


def _no_known_server(app: AppSpec, names: list[str]) -> InvalidInput:
    return InvalidInput(
        f"nothing was restarted: {listed(names)} have the files of one database, and the "
        "manifest does not show which is its server",
        remedy=f"name the server, as in `orbctl restart {app.name}.SERVICE`",
    )


def _serves(app: AppSpec, views: Mapping[str, ServiceView], service: ServiceSpec) -> bool:
    """Whether it is known to be a server. A restore may have the files of a database too, so a
    service with them needs stronger signs than each other one that writes them."""
    if not _database_files(service):
        return _is_called(app, service)
    own, rivals = _signs(app, views, service), _rivals(app, service)
    if rivals:
        return all(_signs(app, views, one) < own for one in rivals)
    is_needed = service.name in awaited(app.services, Condition.STARTED)
    has_completed = (view := views.get(service.name)) is not None and view.completed > 0
    return any(own) or is_needed or (_runs_image_as_built(service) and not has_completed)


def _signs(
    app: AppSpec, views: Mapping[str, ServiceView], service: ServiceSpec
) -> tuple[bool, ...]:
    """The signs that a service with the files of a database is its server, strongest first."""
    view, programs = views.get(service.name), _programs(service)
    is_known = any(word.rpartition("/")[2] in _SERVERS for word in programs)
    rivals, needed = _rivals(app, service), awaited(app.services, Condition.STARTED)
    is_known = is_known or (starts_memory_server(service.task) and not rivals)
    is_usual = _runs_image_as_built(service) and _has_image_of_server(service)
    if rivals and service.name not in needed:  # an option or a variable may select a restore
        own = {one.service for one in service.depends_on}
        is_usual = (
            is_usual and not programs and all(r.name not in needed or r.name in own for r in rivals)
        )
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


def _database_files(service: ServiceSpec) -> set[str]:
    """The volumes and folders in which it has the files of a known database."""
    task = service.task
    return {m.source for m in task.container.mounts if has_database(task, m.source, m.target)}


def _rivals(app: AppSpec, service: ServiceSpec) -> list[ServiceSpec]:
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


def _shares_files(app: AppSpec, service: ServiceSpec) -> bool:
    """Whether it has rivals, or writes the files of another service's database at any path."""
    written = {(m.source, m.subpath) for m in service.task.container.mounts if not m.read_only}
    work = awaited(app.services, Condition.COMPLETED)
    others = (one for one in app.services if one is not service and not one.is_job)
    theirs = (m for one in others if one.name not in work for m in _shared_mounts(one))
    is_guest = not _database_files(service) and any(
        (m.source, m.subpath) in written for m in theirs
    )
    return is_guest or bool(_rivals(app, service))


def _shared_mounts(service: ServiceSpec) -> list[Mount]:
    """Its mounts of database files, except anonymous volumes, which no other service has."""
    files = _database_files(service) - {""}
    return [one for one in service.task.container.mounts if one.source in files]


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
        return not any(_signs(app, views, service))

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


def waiting_for_failed(
    app: AppSpec, views: Mapping[str, ServiceView], started: Collection[str]
) -> str:
    """A message if one of the *started* services would wait for a failed one; else empty."""
    for service in (one for one in app.services if one.name in started):
        for name in (one.service for one in service.depends_on if one.required):
            view = views.get(name)
            if (
                name not in started
                and view
                and view.failed
                and not (view.running or view.completed)
            ):
                return (
                    f"{service.name} does not start again while {name} has failed; remove it from "
                    f"`depends_on` and apply, or name {name} too if it may run again"
                )
    return ""
