"""`orbctl rollout`: shows the progress of a release and controls it."""

from contextlib import suppress
from itertools import takewhile
from typing import TYPE_CHECKING, Final, cast

import click

from cli.apply import release_option, report_and_wait, wait_for_release
from cli.apply_release import wait_for_paused_release
from cli.columns import view_table
from cli.completion import complete_name
from cli.finished_tools import followers
from cli.formatting import coloured, local_time, now, plain
from cli.idle_restarts import declared_app, warnings_of_restart
from cli.namesakes import note_restart_of_namesake
from cli.naming import COUNT_MAX, find_app, of_container_name, split_release
from cli.older_servers import failed_replica
from cli.output import document_option, listing, print_document, print_views, single
from cli.queries import KEPT_MAX, AppliedRelease, Query
from cli.reasons import reason_option
from cli.restarted_services import (
    more_than_named,
    note_left_out,
    repeated_by_restart,
    restarted_in,
    waiting_for_failed,
)
from cli.rollbacks import warn_of_rollback
from cli.safe_output import outlast_readers
from cli.scope import Scope, timeout_option, with_scope, yes_option
from cli.screen import note
from cli.side_effects import ask_or_warn_of, what_resumes
from cli.suggestions import in_scope
from orb.cluster import ReleaseView
from orb.errors import Conflict, InvalidInput, NotFound, OrbError
from orb.passwords import discreet

if TYPE_CHECKING:
    from collections.abc import Collection

    from cli.client import Client
    from orb.cluster import RolloutView

RELEASES_ASKED: Final = 5
"""Among so many of the last releases, `pause` looks for a rollback."""

app_argument = click.argument("name", metavar="[APP]", default="", shell_complete=complete_name)


@click.group()
def rollout() -> None:
    """Watch, pause, resume, promote or restart a rollout, and list releases.

    Without a name it uses the app of the manifest in this folder, or the only app.
    """


@rollout.command()
@app_argument
@click.option("--once", is_flag=True, help="Print the state once and exit.")
@document_option
@timeout_option
@with_scope
def status(scope: Scope, *, name: str, once: bool, output: str, timeout: float) -> None:
    """Show the progress of the current release until it is done.

    Exits with 0 when it is done and the app runs, 1 when it failed, and 3 after the timeout or when
    it is paused. With --once, json and yaml it does not wait; 3 then means that it is in
    progress.
    """
    environment = scope.environment

    async def work(client: Client) -> None:
        app = (await find_app(client, environment, name)).app
        views = await client.get(Query(kind="rollouts", environment=environment, app=app))
        if output != "table":
            print_document(listing("rollouts", views), output)
        else:
            for line in view_table("rollouts", views, now()):
                click.echo(in_scope(line))
        release = await _current(client, environment, app)
        warn_of_rollback(release)
        applied = AppliedRelease(app=app, release=release.number, changed=False)
        if once or output != "table":
            from cli.following import check_current_state, current_state

            await check_current_state(client, await current_state(client, environment, applied))
        else:
            await wait_for_release(client, environment, applied, timeout)

    scope.run(work)


async def _current(client: Client, environment: str, app: str) -> ReleaseView:
    found = await _releases(client, environment, app, limit=1)
    if not found:
        raise NotFound(f"{app} has just been deleted")
    return found[0]


async def _releases(
    client: Client, environment: str, app: str, *, number: str = "", limit: int = 0
) -> tuple[ReleaseView, ...]:
    query = Query(kind="releases", environment=environment, app=app, name=number, limit=limit)
    return cast("tuple[ReleaseView, ...]", await client.get(query))


@rollout.command()
@app_argument
@with_scope
def pause(scope: Scope, *, name: str) -> None:
    """Keep the old and the new version as they are until you resume the rollout."""
    _change_rollout(scope, name, "pause", "is paused", "is already paused")


@rollout.command()
@app_argument
@click.option(
    "-d", "--detach", is_flag=True, help="Return as soon as the servers have accepted the change."
)
@timeout_option
@with_scope
def resume(scope: Scope, *, name: str, detach: bool, timeout: float) -> None:
    """Continue a paused rollout, or retry a failed one."""
    applied = _change_rollout(scope, name, "resume", "continues", "is already in progress")
    if not detach:
        scope.run(lambda client: wait_for_release(client, scope.environment, applied, timeout))


@rollout.command()
@app_argument
@click.option("--all", "whole", is_flag=True, help="Also skip all later steps.")
@click.option(
    "--expect",
    "expected",
    type=click.IntRange(min=1, max=COUNT_MAX),
    metavar="RELEASE",
    help="Only if this is the current release: a later one may have replaced it.",
)
@yes_option
@with_scope
def promote(scope: Scope, *, name: str, whole: bool, expected: int | None, yes: bool) -> None:
    """Approve the current step; the next one starts at once."""
    said = name and scope.run(lambda client: _other_steps(client, scope.environment, name))
    ask_or_warn_of(said, yes=yes)
    wish = "finish" if whole else "promote"
    _change_rollout(scope, name, wish, "is promoted", "is already promoted", expected=expected)


def _change_rollout(
    scope: Scope, name: str, wish: str, done: str, already: str, *, expected: int | None = None
) -> AppliedRelease:
    async def work(client: Client) -> AppliedRelease:
        app, service = await find_app(client, scope.environment, name, changes=True)
        if service and wish == "resume":
            _note_whole_resume(await _current(client, scope.environment, app), service)
        if expected is not None:
            check_expected(await _current(client, scope.environment, app), expected)
        steered = await client.steer(scope.environment, app, wish, expected)
        if wish == "pause":
            await _warn_of_paused_rollback(client, scope.environment, steered)
        return steered

    applied = scope.run(work)
    outlast_readers()
    which = f": {', '.join(applied.changes)}" if applied.changes else ""
    how = done if applied.changed else already
    click.echo(f"release {applied.release} of {applied.app} {how}{which}")
    return applied


async def _warn_of_paused_rollback(
    client: Client, environment: str, paused: AppliedRelease
) -> None:
    """The release that a person wanted to stop may just have been replaced by its rollback."""
    with suppress(OrbError):  # the pause holds anyway
        found = await _releases(client, environment, paused.app, limit=RELEASES_ASKED)
        # A `scale` or a new secret takes the place of a rollback and continues it.
        unfinished = takewhile(lambda one: one.current or one.status == "superseded", found)
        if back := next((one for one in unfinished if one.automatic), None):
            note(
                f"warning: this pauses the automatic rollback {back.number}, so replicas of the "
                f"failed version may stay\n  → `orbctl rollout resume {paused.app}` continues"
            )


def check_expected(release: ReleaseView, expected: int) -> None:
    """Raises Conflict. The servers check that too, but a leader of 0.1 does not."""
    if release.number != expected:
        raise Conflict(
            f"{release.app} is at release {release.number}, not {expected}",
            remedy=f"see what has changed with `orbctl rollout history {release.app}`",
        )


def _note_whole_resume(release: ReleaseView, service: str) -> None:
    """Say that other services are resumed too, and name one of them that has failed."""
    failed, _, _ = failed_replica(release).partition("/")
    is_other = release.status in {"paused", "failed"} and failed not in {"", service}
    again = f"; {failed} has failed and is tried again" if is_other else ""
    note(f"this resumes all services of {release.app}, not only {service}{again}")


async def _other_steps(client: Client, environment: str, name: str) -> str:
    """A message if the name is a service, and promoting it approves the steps of others too."""
    app, service = await find_app(client, environment, name, changes=True)
    query = Query(kind="rollouts", environment=environment, app=app)
    views = cast("tuple[RolloutView, ...]", await client.get(query) if service else ())
    others = ", ".join(view.service for view in views if view.step and view.service != service)
    return others and f"{service} cannot be promoted alone: this also promotes {others}"


@rollout.command()
@click.argument("names", nargs=-1, metavar="APP|SERVICE…", shell_complete=complete_name)
@reason_option
@click.option(
    "-d", "--detach", is_flag=True, help="Return as soon as the servers have accepted the change."
)
@release_option
@timeout_option
@yes_option
@with_scope
def restart(
    scope: Scope,
    *,
    names: tuple[str, ...],
    reason: str,
    detach: bool,
    output: str,
    timeout: float,
    yes: bool,
) -> None:
    """Replace the tasks of services or of an app, as an update does.

    Finished one-time tasks, such as a job that fills a database, run again only if you name them,
    or if they depend on a restarted service with `restart: true`. In an app with nothing else,
    those that have failed run again, or else all; jobs never do. If it is unclear which of two
    ended services is a database and which is its restore, name the database.

    It also resumes a paused release. On a terminal, it asks first.
    """
    environment = scope.environment

    async def work(client: Client) -> None:
        meant = [await of_container_name(client, environment, one, changes=True) for one in names]
        found = [await find_app(client, environment, name, changes=True) for name in meant or ("",)]
        apps = {each.app for each in found}
        if len(apps) > 1:
            raise InvalidInput(f"these services belong to several apps: {', '.join(sorted(apps))}")
        whole = any(not each.service for each in found)
        services = tuple(each.service for each in found if each.service)
        if whole:
            if names:
                await note_restart_of_namesake(client, environment, found[0].app)
            services = await _without_one_time_work(
                client, environment, found[0].app, services, yes=yes
            )
        else:
            await wait_for_paused_release(
                client, environment, found[0].app, services, None if detach else timeout
            )
        await _warn_of_what_stays(client, scope, found[0].app, services)
        ask_or_warn_of(await what_resumes(client, environment, found[0].app), yes=yes)
        applied = await client.restart(environment, found[0].app, services, reason)
        await report_and_wait(client, environment, [applied], None if detach else timeout, output)

    scope.run(work)


async def _warn_of_what_stays(
    client: Client, scope: Scope, app: str, services: Collection[str]
) -> None:
    if (spec := (await client.describe(scope.environment, app, "app")).spec) is not None:
        declared = declared_app(scope.environment, here=scope.is_here)
        for warning in warnings_of_restart(spec, services, declared):
            note(f"warning: {warning}")


async def _without_one_time_work(
    client: Client, environment: str, app: str, named: Collection[str], *, yes: bool
) -> tuple[str, ...]:
    """The services to restart in a whole app; empty for all except jobs."""
    found = await client.describe(environment, app, "app")
    if found.spec is None:
        return ()
    views = {view.name: view for view in found.services}
    restarted = restarted_in(found.spec, views, named)
    ask_or_warn_of(more_than_named(found.spec, views, restarted, named), yes=yes)
    ask_or_warn_of(repeated_by_restart(found.spec, views, restarted, named), yes=yes)
    has_failed = any(one.current and one.status != "done" for one in found.releases)
    if restarted:
        retried = [name for name, view in views.items() if has_failed and view.failed]
        started = {*restarted, *retried, *followers(found.spec.services, restarted)}
        ask_or_warn_of(waiting_for_failed(found.spec, views, started), yes=yes)
        note_left_out(found.spec, restarted, retried)
    is_usual = restarted == [one.name for one in found.spec.services if not one.is_job]
    return () if is_usual else tuple(restarted)


@rollout.command()
@app_argument
@click.option("--limit", type=click.IntRange(0, 5_000), default=0, help="The newest this many.")
@document_option
@with_scope
def history(scope: Scope, *, name: str, limit: int, output: str) -> None:
    """List the kept releases of an app with their changes, newest first."""
    environment = scope.environment

    async def work(client: Client) -> tuple[ReleaseView, ...]:
        app = (await find_app(client, environment, name, strict=False)).app
        return await _releases(client, environment, app, limit=limit or KEPT_MAX)

    views = scope.run(work)
    if output != "table":
        print_views("releases", views, output)
        return
    for view in views:
        for line in release_lines(view):
            click.echo(in_scope(line))


def release_lines(view: ReleaseView) -> list[str]:
    """A release for people: a heading, and a line for each change."""
    now_is = " (current)" if view.current else ""
    head = f"{view.app}@{view.number}{now_is}  {coloured(view.status)}"
    why = f"  {plain(view.reason)}" if view.reason else ""
    lines = [f"{head}  {local_time(view.time)}  {plain(view.author)}{why}"]
    if view.restores:
        how = "the servers, because the previous release had failed" if view.automatic else "undo"
        lines.append(f"    returns to release {view.restores}, by {how}")
    if view.message:
        lines.append(f"    {plain(view.message)}")
    return lines + [f"    {discreet(plain(change))}" for change in view.changes]


def describe_release(scope: Scope, word: str, output: str) -> None:
    """Print a release. Raises NotFound, InvalidInput."""
    name, number = split_release(word)
    environment = scope.environment

    async def work(client: Client) -> ReleaseView:
        app = (await find_app(client, environment, name, strict=False)).app
        asked = "" if number is None else str(number)
        found = await _releases(client, environment, app, number=asked, limit=1)
        if not found:
            raise NotFound(
                f"{app} has no release {number}",
                remedy=f"`orbctl rollout history {app}` lists what is kept",
            )
        return found[0]

    view = scope.run(work)
    if output != "table":
        print_document(single("release", view), output)
        return
    for line in release_lines(view):
        click.echo(in_scope(line))
