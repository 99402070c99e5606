"""`orbctl undo`: restores an app to an earlier release, and waits for it."""

from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Final, cast

import click

from cli.apply import release_option, report_and_wait
from cli.apply_release import wait_for_paused_release
from cli.completion import complete_name
from cli.failed_applies import just_failed, place_of
from cli.fetching import fetch_images, no_fetch_option
from cli.formatting import plain
from cli.naming import COUNT_MAX, find_app, is_number, split_release
from cli.older_servers import changed_parts, is_outdated
from cli.plan import show
from cli.queries import Query, Unsupported
from cli.reasons import reason_option
from cli.rollout import check_expected
from cli.scope import Scope, confirm, timeout_option, with_scope
from cli.screen import note
from cli.side_effects import (
    ask_or_warn_of,
    sees_questions,
    what_is_scaled_back,
    what_resumes,
    what_runs_again,
)
from cli.undo_questions import Target, ask_or_warn, refuse_after_failed_apply, target_of
from orb.errors import Conflict, InvalidInput, NotFound, OrbError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from cli.client import Client
    from orb.cluster import PlanView, ReleaseView

NOT_YET: Final = "nothing is undone until the images are there, and Ctrl-C cancels the undo"


@click.command()
@click.argument(
    "words", nargs=-1, metavar="[APP] [SERVICE]... [RELEASE]", shell_complete=complete_name
)
@reason_option
@click.option(
    "-d", "--detach", is_flag=True, help="Return as soon as the servers have accepted the change."
)
@click.option("--plan", "only_plan", is_flag=True, help="Show the changes without making them.")
@click.option(
    "--with-secrets", is_flag=True, help="Also restore the old content of stored secrets."
)
@click.option(
    "--expect",
    "expected",
    type=click.IntRange(min=1, max=COUNT_MAX),
    metavar="RELEASE",
    help="Only if this is the current release, the one to undo.",
)
@click.option(
    "-y",
    "--yes",
    is_flag=True,
    help=(
        "Do not ask. Undo asks only right after an undo, an automatic rollback or a changed "
        "secret, before it stops a database that a rollback has kept, reverts a move or an earlier "
        "upgrade of one, repeats finished work that was scaled to 0, or takes the name of a "
        "service for its whole app."
    ),
)
@no_fetch_option
@release_option
@timeout_option
@with_scope
def undo(
    scope: Scope,
    *,
    words: tuple[str, ...],
    reason: str,
    detach: bool,
    only_plan: bool,
    with_secrets: bool,
    expected: int | None,
    yes: bool,
    no_fetch: bool,
    output: str,
    timeout: float,
) -> None:
    """Return an app to an earlier release: `undo`, `undo shop`, `undo shop 3`.

    Without a number it returns to the last good release that differs from the current one. So after
    a `restart` it reverts the change before that; right after an undo it reverts that undo. It
    creates a new release with all services and configs of the old one; you can undo that release
    too. Stored secrets keep their current content. `orbctl rollout history` lists the releases.
    Without a name it uses the app of the manifest in this folder, or the only app.

    `undo shop web` returns only the service web to its previous version, even if other services
    were released later; `undo shop web 3` returns it to release 3. The number of replicas stays.
    """
    failed = just_failed()  # before any wait for servers
    names, number = _unambiguous_arguments(scope, words)
    environment = scope.environment
    if only_plan:
        plan = partial(_plan, environment, names, number, expected, with_secrets=with_secrets)
        show(scope.run(plan), output)
        return
    target = scope.run(
        lambda client: _target(client, environment, names, number, secrets=with_secrets)
    )
    if expected is not None and target.current:
        check_expected(target.current, expected)
    elif number is None:
        refuse_after_failed_apply(target, failed, place_of(scope))
    _ask(scope, target, names, number, yes=yes, with_secrets=with_secrets)

    async def work(client: Client) -> None:
        seconds = None if detach else timeout
        await _mind_other_services(client, environment, target, seconds, yes=yes)
        await _mind_finished_work(client, scope, target, number, secrets=with_secrets, yes=yes)
        late = not no_fetch and await _fetch(client, scope, target, number, secrets=with_secrets)
        seen = target.current.number if target.current and (number is None or late) else expected
        with _too_old_for(target.services), _explain_overtaken(target):
            applied = await client.undo(
                environment,
                target.app,
                number,
                reason,
                seen,
                with_secrets=with_secrets,
                services=target.services,
            )
        await report_and_wait(client, environment, [applied], seconds, output)

    scope.run(work)


def _ask(
    scope: Scope,
    target: Target,
    names: tuple[str, ...],
    number: int | None,
    *,
    yes: bool,
    with_secrets: bool,
) -> None:
    """Ask if a service stands for its whole app, and about what has just happened."""
    if (
        len(names) == 1
        and names[0] != target.app
        and sees_questions()
        and _has_others(scope, target)
    ):
        confirm(f"This undoes all of {target.app}, not only {names[0]}.", yes=yes)
    ask_or_warn(target, number, yes=yes, with_secrets=with_secrets)


def _has_others(scope: Scope, target: Target) -> bool:
    """Whether the app has several services."""
    query = Query(kind="services", environment=scope.environment, app=target.app)
    return len(scope.run(lambda client: client.services(query))) > 1


async def _mind_finished_work(
    client: Client, scope: Scope, target: Target, number: int | None, *, secrets: bool, yes: bool
) -> None:
    """Ask if finished work gets its replicas back. An undo of some services keeps their numbers."""
    if not target.services:
        environment, app = scope.environment, target.app
        said = await what_is_scaled_back(client, environment, app, number, with_secrets=secrets)
        ask_or_warn_of(said, yes=yes)


async def _mind_other_services(
    client: Client, environment: str, target: Target, seconds: float | None, *, yes: bool
) -> None:
    """If only some services are undone, wait for the others, and say what happens to them."""
    await wait_for_paused_release(client, environment, target.app, target.services, seconds)
    for effect in (what_resumes, what_runs_again) if target.services else ():
        ask_or_warn_of(await effect(client, environment, target.app, target.services), yes=yes)


async def _plan(
    environment: str,
    names: tuple[str, ...],
    number: int | None,
    expected: int | None,
    client: Client,
    *,
    with_secrets: bool,
) -> PlanView:
    """What the undo would change. Raises NotFound, InvalidInput, Conflict."""
    app, services = await _find_app_and_services(client, environment, names)
    if expected is not None:
        query = Query(kind="releases", environment=environment, app=app, limit=1)
        if found := await client.get(query):
            check_expected(cast("ReleaseView", found[0]), expected)
    with _too_old_for(services):
        return await client.plan_undo(
            environment, app, number, with_secrets=with_secrets, services=services
        )


async def _target(
    client: Client, environment: str, names: tuple[str, ...], number: int | None, *, secrets: bool
) -> Target:
    """Resolve the arguments. Raises NotFound, InvalidInput."""
    app, services = await _find_app_and_services(client, environment, names)
    return await target_of(client, environment, app, services, number, with_secrets=secrets)


async def _fetch(
    client: Client, scope: Scope, target: Target, number: int | None, *, secrets: bool
) -> bool:
    """Have nodes get the former images; return whether that took time. The undo must then not
    replace a repair that somebody has released meanwhile. Raises Failed, Conflict."""
    from cli.requests import undo_request
    from orb.v1.control_pb2 import FetchImagesRequest

    app, services = target.app, target.services
    asked = undo_request(scope.environment, app, number, services, with_secrets=secrets)

    async def before_wait() -> list[str]:
        advice = []
        try:
            advice += await _pause(client, target)
        except OrbError as error:
            advice.append(f"warning: the release may go on meanwhile: {plain(error.message)}")
        with suppress(OrbError):
            query = Query(kind="services", environment=scope.environment, app=app)
            if len(services) != 1 and len(await client.services(query)) > 1:
                advice.append(
                    f"`orbctl undo {app} SERVICE` undoes another service now, and ends a pause; "
                    "then undo the rest by name too, because a plain undo would revert it"
                )
        note("\n  ".join((NOT_YET, *advice)))
        return advice

    return await fetch_images(client, FetchImagesRequest(undo=asked), before_wait)


async def _pause(client: Client, target: Target) -> list[str]:
    """Keep the release that is to be undone from reaching further replicas, and say so. It stays
    paused if the undo is given up: nobody has said that it is good. Raises OrbError."""
    seen = target.current
    if seen is None or seen.automatic:  # a rollback repairs the app
        return []
    if target.services and changed_parts(seen).isdisjoint(target.services):
        return []
    query = Query(kind="releases", environment=seen.environment, app=seen.app, limit=1)
    for now in cast("tuple[ReleaseView, ...]", await client.get(query)):
        # A pause by a failure holds only the services that fail.
        if now.number == seen.number and now.status in {"rolling", "paused"}:
            paused = await client.steer(now.environment, now.app, "pause")
            if paused.release != seen.number:  # it has just been made, and may be the rollback
                if paused.changed:
                    await client.steer(now.environment, now.app, "resume")
                return []
            stays = (
                f"release {paused.release} is paused, so it is not rolled back automatically, and "
                "stays so if nothing is undone"
            )
            return [f"{stays}; `orbctl rollout resume {now.app}` would continue it"]
    return []


async def _find_app_and_services(
    client: Client, environment: str, names: tuple[str, ...]
) -> tuple[str, tuple[str, ...]]:
    """The app, and its services that are named after it: `shop web api`, or `web api`. A single
    name means a whole app. Raises NotFound, InvalidInput."""
    name, remedy = names[0] if names else "", "write `{app} {service}` in its place for the service"
    first = await find_app(client, environment, name, changes=True, for_service=remedy)
    if len(names) < 2:
        if first.service:
            note(
                f"this undoes all of {first.app}; `orbctl undo {first.app} {first.service}` "
                f"undoes only {first.service}"
            )
        return first.app, ()
    services = [name.removeprefix(f"{first.app}.") for name in names[1:]]
    query = Query(kind="services", environment=environment, app=first.app)
    known = [view.name for view in await client.services(query)]
    if lacking := [name for name in services if name not in known]:  # an undo may bring it back
        note(f"{first.app} has no service {', '.join(lacking)} now, only {', '.join(known)}")
    return first.app, tuple(dict.fromkeys(filter(None, (first.service, *services))))


@contextmanager
def _too_old_for(services: tuple[str, ...]) -> Iterator[None]:
    """Explains the error of servers that cannot undo single services: they do not find the app of
    such a request. Raises Unsupported."""
    try:
        yield
    except NotFound as error:
        if not services:
            raise
        raise Unsupported(
            "the servers are too old to undo single services",
            remedy="upgrade them, or undo the whole app",
        ) from error


@contextmanager
def _explain_overtaken(target: Target) -> Iterator[None]:
    """Explains a refusal that another release has caused. The same command could now revert that
    one, so the remedy asks for a number. Raises Conflict."""
    try:
        yield
    except Conflict as error:
        if not is_outdated(error):
            raise
        named = " ".join((target.app, *target.services))
        raise type(error)(
            f"nothing was undone, because another release was made meanwhile: {error.message}",
            remedy=f"look at `orbctl rollout history {target.app}`; if you still want to go back, "
            f"name the release: `orbctl undo {named} RELEASE`",
        ) from None


def _unambiguous_arguments(
    scope: Scope, words: tuple[str, ...]
) -> tuple[tuple[str, ...], int | None]:
    """Like `_parse_arguments`, but refuses a single number that is the name of an app, such as the
    preview of a pull request: another app would return to the release with that number."""
    if len(words) == 1 and is_number(word := words[0]):
        query = Query(kind="services", environment=scope.environment, app=word)
        if scope.run(lambda client: client.services(query)):
            raise InvalidInput(
                f"{word!r} may be the app {word}, or release {word} of another app",
                remedy="name the app and the release: `orbctl undo APP RELEASE`",
            )
    return _parse_arguments(words)


def _parse_arguments(words: tuple[str, ...]) -> tuple[tuple[str, ...], int | None]:
    """The names and the release number in the arguments. Raises InvalidInput."""
    if not words:
        return (), None
    if len(words) > 1 and is_number(words[-1]):
        return words[:-1], int(words[-1])
    name, number = split_release(words[0])
    if not name and len(words) > 1:
        raise InvalidInput(
            "undo takes an app, services and a release", remedy="write `orbctl undo shop web 3`"
        )
    return (name, *words[1:]) if name else (), number
