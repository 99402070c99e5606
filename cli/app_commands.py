"""`orbctl scale`, `wait` and `delete`: commands for running apps."""

from typing import TYPE_CHECKING, cast

import click

from cli.app_here import app_of_this_folder
from cli.apply import announce, release_option, report_and_wait, wait_for_release
from cli.completion import complete_name
from cli.deletion_warnings import warn_of_deletion
from cli.down_nodes import warning_of_unreached_nodes
from cli.formatting import count
from cli.namesakes import note_deletion_of_namesake
from cli.naming import (
    find_app,
    find_service,
    from_here,
    refuse_other_project,
    refuse_service_of_here,
    split_scale,
)
from cli.other_tools import usual
from cli.outages import despite_outage
from cli.queries import KEPT_MAX, AppliedRelease, Failed, Paused, Query
from cli.reasons import reason_option
from cli.release_state import later_rollback, later_undo
from cli.repeated_work import repeated_by_scale
from cli.restores import check_applied_again
from cli.rollbacks import undos_that_also_scale, warn_of_rollback
from cli.safe_output import outlast_readers
from cli.scope import Scope, confirm, finish, timeout_option, with_scope, yes_option
from cli.screen import Screen, messages_to_stderr, note
from cli.side_effects import ask_or_warn_of, what_stops_serving
from orb.errors import NotFound, OrbError
from orb.volumes import own_data

if TYPE_CHECKING:
    from collections.abc import Mapping

    from cli.client import Client
    from orb.cluster import ReleaseView, ReplicaView, ServiceView


@click.command()
@click.argument(
    "counts", nargs=-1, required=True, metavar="SERVICE=COUNT…", shell_complete=complete_name
)
@reason_option
@click.option(
    "-d", "--detach", is_flag=True, help="Return as soon as the servers have accepted the change."
)
@yes_option
@release_option
@timeout_option
@with_scope
def scale(
    scope: Scope,
    *,
    counts: tuple[str, ...],
    reason: str,
    detach: bool,
    yes: bool,
    output: str,
    timeout: float,
) -> None:
    """Change the number of replicas: `scale web=5 api=2`.

    Waits until every replica is ready. With `db=0` it waits until db has stopped. It cannot stop
    containers on a node that is down: it then warns, and still exits with 0. If that node has
    returned, it waits for them.
    """
    wanted = [split_scale(word) for word in counts]
    environment = scope.environment

    async def work(client: Client) -> None:
        made: list[AppliedRelease] = []
        found = await _services_of(client, environment, wanted)
        apps = _by_app(found)
        final = [(view, apps[view.app][view.name]) for view, _ in found]
        await _ask_of_side_effects(client, final, yes=yes)
        try:
            for app, counts_of in apps.items():
                await _note_own_data(client, environment, app, counts_of)
                made.append(await client.scale(environment, app, counts_of, reason))
        except OrbError:  # the apps before this one are still scaled
            with messages_to_stderr(output):
                for applied in made:
                    announce(applied, environment)
            raise
        failure: OrbError | None = None
        try:
            await report_and_wait(client, environment, made, None if detach else timeout, output)
        except (Failed, Paused) as error:  # maybe of another service than the one that stops
            failure = error
        if not detach:
            with messages_to_stderr(output):
                await _wait_for_stops(client, environment, apps, timeout)
        if failure is not None:
            raise failure

    scope.run(work)


async def _ask_of_side_effects(
    client: Client, counts: list[tuple[ServiceView, int]], *, yes: bool
) -> None:
    """Ask if finished work would run again, or a service would stop serving. Raises Declined."""
    ask_or_warn_of(repeated_by_scale(view for view, number in counts if number), yes=yes)
    for view, number in counts:
        ask_or_warn_of(await what_stops_serving(client, view, number), yes=yes)


async def _wait_for_stops(
    client: Client, environment: str, apps: Mapping[str, Mapping[str, int]], seconds: float
) -> None:
    """Wait until services that were scaled to 0 have stopped. Raises StillGoing."""
    stopped = [app for app, counts in apps.items() if 0 in counts.values()]
    async with warning_of_unreached_nodes(client, environment, stopped, seconds):
        for app, counts in apps.items():
            if ended := frozenset(name for name, number in counts.items() if number == 0):
                verb = "is" if len(ended) == 1 else "are"
                what = f"{', '.join(sorted(ended))} of {app} {verb} stopping"
                await finish(_until_stopped(client, environment, app, ended), seconds, what)


async def _until_stopped(
    client: Client, environment: str, app: str, services: frozenset[str]
) -> None:
    """Wait for the last tasks of services without replicas: they may still write their data, as
    open connections delay their end."""
    screen, told = Screen(), 0
    async for views in client.watch(Query(kind="replicas", environment=environment, app=app)):
        found = cast("tuple[ReplicaView, ...]", views)
        left = sum(view.service in services and view.state == "stopping" for view in found)
        if left and left != told:
            screen.draw([f"  {count(left, 'replica')} still stopping"])
        elif not left:
            back = services.intersection(view.service for view in found if view.ready)
            if told and back:
                note(f"warning: scaled up or restored meanwhile: {', '.join(sorted(back))}")
            elif told:
                verb = "has" if len(services) == 1 else "have"
                screen.say(f"{', '.join(sorted(services))} {verb} stopped")
            return
        told = left


async def _note_own_data(
    client: Client, environment: str, app: str, counts: Mapping[str, int]
) -> None:
    """Print which services will have several copies of their data."""
    if max(counts.values()) < 2:
        return
    now = (await client.describe(environment, app, "app")).spec
    for service in now.services if now else ():
        if service.replicas < 2 <= counts.get(service.name, 0) and (said := own_data(service)):
            note(f"note: {said}")


async def _services_of(
    client: Client, environment: str, wanted: list[tuple[str, int]]
) -> list[tuple[ServiceView, int]]:
    """The named services, each with its count. Raises NotFound, InvalidInput."""
    found = []
    for name, number in wanted:
        full = await from_here(client, environment, name, changes=True)
        found.append((await find_service(client, environment, full), number))
    return found


def _by_app(found: list[tuple[ServiceView, int]]) -> dict[str, dict[str, int]]:
    """The requested counts by app and service."""
    apps: dict[str, dict[str, int]] = {}
    for view, number in found:
        counts = apps.setdefault(view.app, {})
        if (before := counts.get(view.name, number)) != number:
            note(f"warning: {view.name} has the counts {before} and {number}; the last one applies")
        counts[view.name] = number
    return apps


@click.command()
@click.argument("name", metavar="[APP]", default="", shell_complete=complete_name)
@click.option(
    "--release",
    "number",
    type=click.IntRange(min=1),
    metavar="NUMBER",
    help="Wait for this release, even if there is a newer one. `apply -d` prints its number.",
)
@timeout_option
@with_scope
def wait(scope: Scope, *, name: str, number: int | None, timeout: float) -> None:
    """Wait until the newest release of an app is done; exits as `apply` does.

    Without a name it uses the app of the manifest in this folder, or the only app.
    """
    environment = scope.environment

    async def work(client: Client) -> None:
        app = (await find_app(client, environment, name)).app
        query = Query(kind="releases", environment=environment, app=app, limit=KEPT_MAX)
        found = cast("tuple[ReleaseView, ...]", await client.get(query))
        if not found:
            raise NotFound(
                f"there is no app {app!r} in the environment {environment!r}",
                remedy="`orbctl get services` shows the apps",
            )
        is_done = any(view.number == number and view.status == "done" for view in found)
        ended = "completed" if is_done else "followed by another one"
        if number is None:
            warn_of_rollback(found[0])
        elif all(view.number != number for view in found):
            raise NotFound(
                f"{number} is not among the newest releases of {app}, {found[-1].number} to "
                f"{found[0].number}",
                remedy=f"`orbctl rollout history {app}` lists them",
            )
        elif back := later_rollback(found, number):
            raise Failed(
                f"release {number} of {app} was {ended}, but release {back.number} has rolled "
                "it back",
                remedy=f"`orbctl rollout history {app}` shows why",
            )
        elif undo := later_undo(found, number, await undos_that_also_scale(client, found, number)):
            raise Failed(
                f"release {number} of {app} was {ended}, but release {undo.number} has undone it",
                remedy=f"`orbctl rollout history {app}` shows who did that",
            )
        awaited = AppliedRelease(app=app, release=number or found[0].number, changed=False)
        await wait_for_release(client, environment, awaited, timeout)

    scope.run(work)


@click.command()
@click.argument("app", default="", metavar="[APP]", shell_complete=complete_name)
@yes_option
@click.option(
    "-d", "--detach", is_flag=True, help="Return as soon as the servers have accepted the change."
)
@usual("--remove-orphans")
@timeout_option
@with_scope
def delete(scope: Scope, *, app: str, yes: bool, detach: bool, timeout: float) -> None:
    """Stop and delete an app. Named volumes stay.

    Without a name it deletes the app of the manifest in this folder. Waits until everything has
    stopped.
    """
    environment = scope.environment
    if app:
        scope.run(lambda client: note_deletion_of_namesake(client, environment, app))
    else:
        here = app_of_this_folder(environment)
        scope.run(lambda client: refuse_other_project(client, environment, here))
        app = here.app
    services, replicas = scope.run(
        lambda client: _count_services_and_replicas(client, environment, app)
    )
    for_service = "`orbctl scale {}=0` stops the service"
    scope.run(lambda client: refuse_service_of_here(client, environment, app, for_service))
    scope.run(lambda client: warn_of_deletion(client, environment, app))
    confirm(
        f"This stops {app} in {environment}: {count(services, 'service')} with "
        f"{count(replicas, 'replica')}. It deletes the app's releases and keeps its named "
        "volumes.",
        yes=yes,
    )

    async def work(client: Client) -> None:
        tasks = await client.delete(environment, app)
        outlast_readers()  # the next command of a script counts on stopped replicas
        click.echo(f"{app} is deleted; {count(tasks, 'task')} told to stop")
        async with warning_of_unreached_nodes(
            client, environment, [app], None if detach else timeout
        ):
            if tasks and not detach:
                await finish(_until_gone(client, environment, app), timeout, f"{app} is stopping")

    scope.run(work)


async def _until_gone(client: Client, environment: str, app: str) -> None:
    screen, told = Screen(), -1
    services = Query(kind="services", environment=environment, app=app)
    async for views in client.watch(Query(kind="replicas", environment=environment, app=app)):
        if not views:
            screen.say("done: all replicas have stopped")
            return
        if await despite_outage(lambda: client.services(services)):
            await check_applied_again(client, environment, app)
            screen.say(f"done: but {app} was applied again meanwhile, and runs")
            return
        if len(views) != told:
            told = len(views)
            screen.draw([f"  {count(told, 'replica')} still stopping"])


async def _count_services_and_replicas(
    client: Client, environment: str, app: str
) -> tuple[int, int]:
    services = await client.services(Query(kind="services", environment=environment, app=app))
    if not services:
        raise NotFound(
            f"there is no app {app!r} in the environment {environment!r}",
            remedy="`orbctl get services` shows the apps, and `orbctl scale SERVICE=0` stops a "
            "service; another environment is -e ENV",
        )
    return len(services), sum(view.desired for view in services)
