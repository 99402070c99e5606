"""Chooses the services that `restart` replaces in a whole app. One-time work is left out: an old
restore or seed would overwrite newer data."""

from collections.abc import Collection, Mapping

from cli.database_servers import (
    database_files,
    is_server,
    may_serve,
    rivals_of,
    shares_files,
    signs_of_server,
)
from cli.finished_tools import followers
from cli.formatting import listed
from cli.kept_services import finished_services
from cli.screen import note
from orb.cluster import ServiceView
from orb.errors import InvalidInput
from orb.one_time_work import awaited
from orb.spec import AppSpec, Condition, ServiceSpec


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
    servers = {one.name for one in services if one.name not in work and is_server(app, views, one)}
    sharers = {one.name for one in services if one.name in ended and shares_files(app, one)}
    names = {one.name for one in services} - (sharers - servers)
    chosen = names - {*ended, *work}
    if chosen or named:
        chosen |= {*named, *(servers & failed)}
    else:
        tools = {one.name for one in services if one.name in work or database_files(one)}
        chosen = servers | ((failed & names) - (tools if servers else set()))
        chosen = chosen or (names - work) & {one.name for one in services if may_serve(one)}
    unknown = (sharers - work) & (failed if chosen else ended)
    for one in () if named else (one for one in services if one.name in unknown):
        rivals = [each.name for each in (one, *rivals_of(app, one))]
        if database_files(one) and rivals[1:] and {*servers, *chosen}.isdisjoint(rivals):
            raise _no_known_server(app, sorted(rivals))
    return [one.name for one in app.services if one.name in (chosen or names)]


def _ended(app: AppSpec, views: Mapping[str, ServiceView]) -> set[str]:
    """The services that do not restart by themselves. Those that share the files of a database and
    are not its server also count if they have used up their attempts."""
    names = {name for name, view in views.items() if view.failed and not view.running}
    failed = (one for one in app.services if one.name in names and not is_server(app, views, one))
    sharers = (one.name for one in failed if shares_files(app, one))
    return {*finished_services(app, views.values()), *sharers}


def _no_known_server(app: AppSpec, names: list[str]) -> InvalidInput:
    return InvalidInput(
        f"nothing was restarted: {listed(names)} have the files of one database, and the "
        "manifest does not show which is its server",
        remedy=f"name the server, as in `orbctl restart {app.name}.SERVICE`",
    )


def more_than_named(
    app: AppSpec,
    views: Mapping[str, ServiceView],
    restarted: Collection[str],
    named: Collection[str],
) -> str:
    """A message for `restart shop web`, which restarts all of shop although `undo shop web` means
    only web; else empty. One-time work must be named beside its app to run again."""
    once = {*_ended(app, views), *awaited(app.services, Condition.COMPLETED)}
    once |= {one.name for one in app.services if one.is_job}
    if once.issuperset(named) or set(restarted) <= set(named):
        return ""
    only = " ".join(f"{app.name}.{name}" for name in named)
    return (
        f"this restarts all of {app.name}; `orbctl restart {only}` restarts only {listed([*named])}"
    )


def repeated_by_restart(
    app: AppSpec,
    views: Mapping[str, ServiceView],
    restarted: Collection[str],
    named: Collection[str],
) -> str:
    """A message if one of several services has ended, may be one-time work, and runs again unnamed;
    else empty."""

    def is_doubtful(service: ServiceSpec) -> bool:
        if not database_files(service):
            return views[service.name].completed > 0
        return not any(signs_of_server(app, views, service))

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
