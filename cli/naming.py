"""Resolves names that users type: `web`, `shop.web`, `web/3`, and finds their app."""

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from cli.app_here import APPS_SHOWN, if_readable, of_manifest, running_app_here
from cli.asked_app import asked_app
from cli.container_names import services_called
from cli.queries import Query
from cli.screen import note
from cli.side_effects import sees_questions
from orb.errors import Conflict, InvalidInput, NotFound, OrbError
from orb.spec import DEFAULT_ENVIRONMENT

if TYPE_CHECKING:
    from collections.abc import Sequence

    from cli.client import Client
    from cli.queries import View
    from orb.cluster import ServiceView
    from orb.manifest import Declared


_WITH_SLASHES: Final = frozenset({"configs", "secrets", "certificates"})
"""Kinds whose names do not consist of apps and services."""
COUNT_MAX: Final = 999_999_999
"""The largest accepted release, replica or count."""

_CONTAINER: Final = re.compile(r"[^/]+[-_][^/]+[-_.][0-9]+")
"""What the name of a container looks like in Compose and Swarm."""


def dotted(name: str) -> str:
    """`shop/web` and `shop/web/1` in our notation: `shop.web`, `shop.web/1`."""
    first, *rest = name.split("/")
    is_replica = len(rest) == 1 and (is_number(rest[0]) or not rest[0])
    if not first or "." in first or is_replica or len(rest) not in {1, 2}:
        return name
    return f"{first}.{'/'.join(rest)}"


def is_number(text: str) -> bool:
    """Whether `int` accepts the text as a whole number of limited length (`²` is a digit too)."""
    return text.isascii() and text.isdecimal() and len(text) <= len(str(COUNT_MAX))


def narrowed(query: Query, name: str) -> Query:
    """The query, limited to the objects that *name* selects for its kind. Raises InvalidInput."""
    name = name if query.kind in _WITH_SLASHES else dotted(name)
    if not name:
        return query
    match query.kind:
        case "nodes" | "environments" | "certificates":
            return replace(query, name=name)
        case "configs" | "secrets":
            return query  # `nginx.conf` is a complete name: see `files_named`
        case "releases":
            app, _, number = name.partition("@")
            return replace(query, app=app, name=number)
        case _:
            app, _, rest = name.rpartition(".")
            service, slash, number = rest.partition("/")
            if slash and not is_number(number):
                raise InvalidInput(f"{name!r} is not a replica", remedy="write it as web/3")
            return replace(query, app=app or query.app, service=service, name=number)


def files_named(name: str, views: Sequence[View]) -> tuple[View, ...]:
    """The configs and secrets that `site`, `nginx.conf` or `shop.nginx.conf` match, or all."""

    def names(view: View) -> set[str]:
        own, app = getattr(view, "name", ""), getattr(view, "app", "")
        return {"", own, f"{app}.{own}"}

    return tuple(view for view in views if name in names(view))


def split_scale(word: str) -> tuple[str, int]:
    """Read `web=5`. Raises InvalidInput."""
    name, equals, number = word.partition("=")
    if not equals or not name or not is_number(number):
        raise InvalidInput(f"{word!r} is not a service with a count", remedy="write it as web=5")
    return dotted(name), int(number)


class Target(NamedTuple):
    """An app, and the service in it if one was named; else empty."""

    app: str
    service: str = ""


def _with_whole_app(name: str) -> str:
    """Raises InvalidInput for `.web`, as after `"$APP.web"`: it would select any app."""
    if name.startswith("."):
        raise InvalidInput(f"{name!r} lacks the name of its app", remedy=f"write APP{name}")
    return dotted(name)


async def find_app(
    client: Client,
    environment: str,
    name: str,
    *,
    changes: bool = False,
    strict: bool = True,
    for_service: str = "write {} for the service",
) -> Target:
    """The app with that name, or with a service of that name. Raises NotFound, InvalidInput. With
    *changes* it raises Conflict for the app of another project, unless that app is named. A command
    that only shows the app, and whose exit code does not judge it, need not be *strict*.
    *for_service* is as in `refuse_service_of_here`."""
    name = _with_whole_app(name)
    views = await client.services(Query(kind="services", environment=environment))
    apps = sorted({view.app for view in views})
    if name in apps:
        is_strict = changes and sees_questions()  # scripts for 0.1 must go on
        await refuse_service_of_here(client, environment, name, for_service, strict=is_strict)
        return Target(name)
    if not name:
        here = running_app_here(apps, environment)
        if here is not None and changes:
            await _refuse_unless_copy(client, environment, here)
        return Target(_only_app(apps, environment, strict=strict) if here is None else here.app)
    app, _, service = name.rpartition(".")
    found = sorted({v.app for v in views if v.name == service and app in {"", v.app}})
    if found and (meant := app or _choose_app(found, service, environment, changes=strict)):
        if changes and not app:
            await _refuse_service_of_other_project(client, environment, Target(meant, service))
        return Target(meant, service)
    if found:
        names = ", ".join(f"{each}.{service}" for each in found)
        raise InvalidInput(f"{name!r} may be {names}", remedy=f"write {found[0]}.{service}")
    await client.describe(environment, name)  # its error names similar objects or places
    raise NotFound(
        f"there is no app or service {name!r} in the environment {environment!r}",
        remedy="`orbctl get services` lists them all",
    )


async def refuse_other_project(
    client: Client, environment: str, here: Declared, service: str = ""
) -> None:
    """Raises Conflict if the app belongs to another project whose folder has the same name."""
    from cli.origin import is_of_other_project

    if await is_of_other_project(client, environment, here):
        name = f"{here.app}.{service}" if service else here.app
        raise Conflict(
            f"{here.app} was applied from another project, whose folder has the same name",
            remedy=f"if you mean that app, repeat the command with its name: {name}",
        )


async def _refuse_service_of_other_project(client: Client, environment: str, meant: Target) -> None:
    """Raises Conflict if only the name of this folder leads to the app of the service, and
    NotFound if COMPOSE_PROJECT_NAME names another one, or if the app here has the service's name.
    Says so if the service is not of the app here."""
    here, full = of_manifest(environment), ".".join(meant)
    if here is not None and here.app == meant.app:
        await _refuse_unless_copy(client, environment, here, meant.service)
        return
    asked_app([meant.app], environment, meant.service)
    if here is not None and here.app == meant.service:
        raise NotFound(
            f"{here.app!r} is the app of the manifest here, but would mean {full} in the "
            f"environment {environment!r}",
            remedy=f"another environment is -e ENV; write {full} for the service of {meant.app}",
        )
    if here is not None:
        note(f"this concerns {full}: {here.app}, whose manifest is here, has no such service")


async def _refuse_unless_copy(
    client: Client, environment: str, here: Declared, service: str = ""
) -> None:
    """Like `refuse_other_project`, but a manifest with all services of the app counts as a copy of
    its project, such as one on a server from which a script makes backups."""
    views = await client.services(Query(kind="services", environment=environment, app=here.app))
    if not here.services.issuperset(view.name for view in views):
        await refuse_other_project(client, environment, here, service)


async def find_service(client: Client, environment: str, name: str) -> ServiceView:
    """The service with a name such as `web` or `shop.web`. Raises NotFound, InvalidInput."""
    app, dot, service = name.rpartition(".")
    query = Query(kind="services", environment=environment, app=app, service=service)
    found = [view for view in await client.services(query) if view.name == service]
    if len(found) == 1:
        return found[0]
    if found:
        names = ", ".join(f"{view.app}.{view.name}" for view in found)
        raise InvalidInput(f"{name!r} may be {names}", remedy=f"add the app: {found[0].app}.{name}")
    await client.describe(environment, name, "service")  # its error names similar objects
    where = f"app {app!r}" if dot else f"environment {environment!r}"
    raise NotFound(
        f"there is no service {service!r} in the {where}",
        remedy="`orbctl get services` lists them all",
    )


async def refuse_service_of_here(
    client: Client, environment: str, name: str, for_service: str, *, strict: bool = True
) -> None:
    """Raises InvalidInput if the name is both an app and a service of the manifest here: the whole
    app would be restarted, undone or deleted. *for_service* is the remedy, with `{}` for its full
    name, or `{app}` and `{service}`. The manifest may also run only under that name, after
    `apply -p`. Unless *strict*, it only warns if the app of the manifest does not run."""
    try:
        here = of_manifest(environment)
    except OrbError:  # without a readable manifest, the name means the app
        return
    if here is None or here.app == name or name not in here.services:
        return
    views = await client.services(Query(kind="services", environment=environment))
    is_alike = here.services == {view.name for view in views if view.app == name}
    runs = any(view.app == here.app for view in views)
    if not (is_alike or runs or strict):
        note(f"warning: this concerns the app {name}, not the service {name} of the manifest here")
    elif runs or not is_alike:
        raise InvalidInput(
            f"{name!r} may be the app {name}, or the service {name} of {here.app}, whose manifest "
            "is here",
            remedy=for_service.format(f"{here.app}.{name}", app=here.app, service=name)
            + "; for the app, leave this folder",
        )


async def from_here(client: Client, environment: str, name: str, *, changes: bool = False) -> str:
    """The name with its app, such as `shop.web` for `web`, if several apps have such a service and
    the manifest in this folder is that of shop. Raises NotFound if the manifest here declares the
    service, but only other apps in the cluster have it. With *changes*, an unreadable manifest
    raises InvalidInput, and the app of another project Conflict."""
    name = await of_container_name(client, environment, name, changes=changes)
    if _CONTAINER.fullmatch(name):
        name = await _replica_of_container(client, environment, name)
    name = _with_whole_app(name) if changes else dotted(name)
    service = name.partition("/")[0]
    if "." in service:
        return name
    query = Query(kind="services", environment=environment, service=service)
    apps = sorted({view.app for view in await client.services(query) if view.name == service})
    meant = _choose_app(apps, service, environment, changes=changes) if apps else ""
    if meant and changes:
        await _refuse_service_of_other_project(client, environment, Target(meant, service))
    return f"{meant}.{name}" if meant and len(apps) > 1 else name


async def of_container_name(
    client: Client, environment: str, name: str, *, changes: bool = False
) -> str:
    """`shop.db` for the `container_name` of that service, also before `/1`; else *name*. Raises
    InvalidInput if it is ambiguous. With *changes* it raises like `from_here`, also for every app
    but that of the manifest here: this may declare the same name for a service that does not
    run."""
    own, slash, number = name.partition("/")
    may_be_one = own and (not slash or is_number(number))
    found = await services_called(client, environment, own) if may_be_one else []
    if not found:
        return name
    environment = environment or DEFAULT_ENVIRONMENT
    services = sorted({Target(view.app, view.name) for view in found})
    first = ".".join(services[0])
    if (here := if_readable(environment, own, first, changes=changes)) is not None:
        if mine := [one for one in services if one.app == here.app]:
            services = mine
        elif own in {here.app, *here.services}:
            return name  # the user means what is declared here, and that does not run
        elif changes:
            raise NotFound(
                f"{own!r} is the container_name of {first}, but the manifest here is that of "
                f"{here.app}",
                remedy=f"if you mean that service, write {first}",
            )
    names = [".".join(one) for one in services]
    if len(names) > 1:
        raise InvalidInput(f"{own!r} may be {', '.join(names)}", remedy=f"write {names[0]}")
    if changes:
        await _refuse_service_of_other_project(client, environment, services[0])
    return f"{names[0]}{slash}{number}"


async def with_container_name(client: Client, query: Query, name: str) -> Query:
    """The query that was `narrowed` to *name*, for its service if that is a `container_name`.
    The past of a removed service with that name takes precedence."""
    is_of_now = not (query.stale or query.at)
    if not (query.service and is_of_now) or query.app not in {"", name.rpartition(".")[0]}:
        return query
    full = await of_container_name(client, query.environment, name)
    if full == name or (query.kind == "events" and await client.get(query)):
        return query
    return narrowed(query, full)


async def _replica_of_container(client: Client, environment: str, name: str) -> str:
    """The replica whose container Compose (`shop-web-1`, `shop_web_1`) or Swarm (`shop_web.1`)
    would call so; else *name*. The name of a service takes precedence."""
    views = await client.services(Query(kind="services", environment=environment))
    if any(name in {view.name, f"{view.app}.{view.name}"} for view in views):
        return name
    for view in views:
        for form in ("{}-{}-", "{}_{}_", "{}_{}."):
            start = form.format(view.app, view.name)
            if name.startswith(start) and is_number(number := name.removeprefix(start)):
                return f"{view.app}.{view.name}/{number}"
    return name


def _choose_app(apps: list[str], service: str, environment: str, *, changes: bool) -> str:
    """The app of *apps* that is meant: that of the manifest here, else the only one; empty if
    ambiguous. Raises NotFound if the manifest declares the service in another app, so that a
    command does not affect the wrong one."""
    here = if_readable(environment, service, f"{apps[0]}.{service}", changes=changes)
    if here is None and (asked := asked_app(apps, environment, service, strict=changes)):
        return asked
    if here is not None and here.app in apps:
        return here.app
    if here is not None and service in here.services:
        if here.named_after and len(apps) == 1 and not changes:  # perhaps after `apply -p`
            note(f"this shows {apps[0]}.{service}: there is no app {here.app} of this folder")
            return apps[0]
        raise NotFound(
            f"{service!r} of {here.app!r}, whose manifest is here, is not in the environment "
            f"{environment!r}",
            remedy=(
                f"another environment is -e ENV; write {apps[0]}.{service} for the service of "
                f"{apps[0]}"
            ),
        )
    return apps[0] if len(apps) == 1 else ""


def _only_app(apps: list[str], environment: str, *, strict: bool) -> str:
    if asked := asked_app(apps, environment, strict=strict):
        return asked
    if len(apps) == 1:
        return apps[0]
    if not apps:
        raise NotFound(f"there is no app in the environment {environment!r}")
    raise InvalidInput(
        f"there are {len(apps)} apps: {', '.join(apps[:APPS_SHOWN])}",
        remedy="name one, or run this in the folder of its manifest",
    )


def split_release(word: str) -> tuple[str, int | None]:
    """Read `shop@3`, `shop` or `3`. Raises InvalidInput."""
    app, at, number = word.partition("@")
    if not at:
        return ("", int(word)) if is_number(word) else (word, None)
    if not is_number(number):
        raise InvalidInput(f"{word!r} is not a release", remedy="write it as shop@3")
    return app, int(number)
