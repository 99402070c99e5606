"""Asks before an undo that probably does something else than the user expects."""

import sys
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from cli.formatting import listed, plain
from cli.formatting import now as time_now
from cli.older_servers import changed_parts, paused_by
from cli.queries import Declined, Query
from cli.release_queue import takes_steps
from cli.scope import confirm
from cli.screen import note
from orb.errors import OrbError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from cli.client import Client
    from cli.failed_applies import Attempt
    from orb.cluster import EventView, ReleaseView

JUST_MS: Final = 120_000
"""A second undo within this time was probably meant as the first one."""

COMPARE_WITHIN_S: Final = 2.0
"""The timeout for checking whether somebody has already undone the release, in seconds."""


class Target(NamedTuple):
    """The requested undo."""

    app: str
    services: tuple[str, ...]
    """The services to restore; empty for the whole app."""
    current: ReleaseView | None
    """The current release, if there is one."""
    undone: int = 0
    """The release that the current one has just undone."""
    has_just_returned: bool = False
    """Whether the current one is an undo or a rollback that is under way or has just ended."""
    secret: str = ""
    """The stored secret whose change made the current one, if a plain undo goes back further."""
    risks: tuple[str, ...] = ()
    """What the undo does to databases, as the servers say it."""


async def target_of(
    client: Client,
    environment: str,
    app: str,
    services: tuple[str, ...],
    number: int | None,
    *,
    with_secrets: bool = False,
) -> Target:
    """Find out what has just happened to the app. Raises OrbError."""
    found = await client.get(Query(kind="releases", environment=environment, app=app, limit=1))
    if not found:
        return Target(app, services, None)
    current = cast("ReleaseView", found[0])
    target = Target(app, services, current)
    if number is None:
        target = await _with_recent(client, target, current, with_secrets=with_secrets)
    risks = await _risks(client, current, services, number, with_secrets=with_secrets)
    return target._replace(risks=risks)


async def _with_recent(
    client: Client, target: Target, current: ReleaseView, *, with_secrets: bool
) -> Target:
    """Add what makes an undo without a number go to an unexpected release."""
    services, environment = target.services, current.environment
    if current.automatic and not services:
        await _check_possible(client, current, with_secrets=with_secrets)
    if secret := await _skipped_secret(client, current, services):
        return target._replace(secret=secret)
    undone = 0 if services else await _undone_release(client, environment, current)
    has_returned = await _has_just_returned(client, current)
    if (undone or has_returned) and not (services or current.automatic):
        await _check_possible(client, current, with_secrets=with_secrets)
    return target._replace(undone=undone, has_just_returned=has_returned)


async def _risks(
    client: Client,
    current: ReleaseView,
    services: tuple[str, ...],
    number: int | None,
    *,
    with_secrets: bool,
) -> tuple[str, ...]:
    """What the undo does to databases. Somebody who names services knows which ones change."""
    import asyncio

    if services:
        return ()
    check = partial(client.plan_undo, with_secrets=with_secrets, checks_only=True)
    try:
        async with asyncio.timeout(COMPARE_WITHIN_S):
            return (await check(current.environment, current.app, number)).risks
    except TimeoutError:
        note("warning: the servers did not say in time what this undo does to databases")
    except OrbError:
        pass  # the undo itself reports why it is impossible
    return ()


async def _check_possible(client: Client, current: ReleaseView, *, with_secrets: bool) -> None:
    """Raise the error of an impossible undo before the confirmation prompt. It does not wait for
    a slow answer: the undo itself makes the same checks."""
    import asyncio

    with suppress(TimeoutError):
        async with asyncio.timeout(COMPARE_WITHIN_S):
            await client.plan_undo(
                current.environment, current.app, None, with_secrets=with_secrets, checks_only=True
            )


async def _skipped_secret(client: Client, current: ReleaseView, services: tuple[str, ...]) -> str:
    """The secret whose change has made *current*, if an undo reverts an earlier change instead.
    Servers of 0.1 restore the secret."""
    import asyncio

    check = partial(client.plan_undo, current.environment, current.app, checks_only=True)
    parts = (one.partition(" ") for one in sorted(changed_parts(current)))
    found = [name for kind, _, name in parts if kind == "secret" and name]
    if found and not current.restores:
        with suppress(OrbError, TimeoutError):
            async with asyncio.timeout(COMPARE_WITHIN_S):
                if services and changed_parts(current).isdisjoint(services):
                    restored = await check(current.number - 1, with_secrets=True, services=services)
                    if not restored.changed:  # it is not the certificate of their hosts either
                        return ""
                asked = await check(None, services=services)
                one_back = await check(current.number - 1)
                return found[0] if asked.changed and not one_back.changed else ""
    return ""


async def _undone_release(client: Client, environment: str, current: ReleaseView) -> int:
    """The release before *current*, if *current* undid it; 0 if not, or if the check takes too
    long, because an undo is urgent."""
    import asyncio

    last = current.number - 1
    if last < 2 or current.restores or not _is_new(current):
        return 0
    check = partial(client.plan_undo, environment, current.app, checks_only=True)
    with suppress(OrbError, TimeoutError):
        async with asyncio.timeout(COMPARE_WITHIN_S):
            before = await check(last - 1)
            if not before.changed:
                between = await check(last)
                return last if between.changed else 0
    return 0


async def _has_just_returned(client: Client, current: ReleaseView) -> bool:
    """Whether the release is an undo or a rollback that is under way or has just ended. It may take
    minutes, and `apply` only exits after it."""
    import asyncio

    if not current.restores:
        return False
    if _is_new(current):
        return True
    with suppress(OrbError, TimeoutError):
        async with asyncio.timeout(COMPARE_WITHIN_S):
            if current.status == "rolling":  # with steps, it continues a canary that may be bad
                return not await takes_steps(client, current)
            query = Query(kind="events", environment=current.environment, app=current.app)
            events = cast("tuple[EventView, ...]", await client.get(query))
            return any(one.kind == f"release.{current.status}" and _is_new(one) for one in events)
    return False


def _is_new(view: ReleaseView | EventView) -> bool:
    return abs(time_now() - view.time) < JUST_MS


def refuse_after_failed_apply(target: Target, failed: Iterable[Attempt], place: str) -> None:
    """Keep `apply || undo` from reverting a release that is not the failed one. Pipelines pass -y
    by habit, so that does not count. Raises Declined."""
    now = target.current
    made = {one.release for one in failed if one.may_concern(place, target.app)}
    if now is None or not made or now.number in made:
        return
    has_failed = now.status == "failed" or (now.status == "paused" and not paused_by(now))
    if has_failed and not now.automatic:
        return
    why = (
        f"Orb has already rolled {now.app} back to release {now.restores}"
        if now.automatic
        else f"release {now.number} of {now.app} may be a good one from before"
    )
    raise Declined(
        f"nothing was undone: an `apply` has just failed, and {why}",
        remedy=f"to undo release {now.number} anyway, add `--expect {now.number}`",
    )


def ask_or_warn(target: Target, number: int | None, *, yes: bool, with_secrets: bool) -> None:
    """Say what the undo may do unexpectedly; ask if it names no release. Raises Declined."""
    if effect := _effect_on_databases(target, number):
        _say(effect, asks=number is None and not yes)
        return
    if target.current and target.secret and not with_secrets:
        # Without the number, it would also revert a release that the secret has interrupted.
        words = (target.app, *target.services, str(target.current.number - 1))
        how = f"orbctl undo {' '.join(words)} --with-secrets"
        others = "services" if target.services else "apps"
        said = (
            f"The last release of {target.app} only changed the secret {target.secret}; "
            f"`{how}` would revert that, but not for other {others} that use it. "
            "This keeps the new secret and reverts the change before it."
        )
        _say(said, asks=not yes and sys.stdin.isatty())
    elif number is None:
        _ask_if_just_undone(target, yes=yes)
    if target.risks:
        said = " ".join(map(plain, target.risks))
        _say(said, asks=number is None and not yes and sys.stdin.isatty())


def _effect_on_databases(target: Target, number: int | None) -> str:
    """What the undo does to databases that the current rollback has kept; empty if nothing."""
    back = target.current
    if back is None or target.services or number not in {None, back.restores}:
        return ""
    them = "it" if len(back.spared) == 1 else "them"
    stops = (
        f"This stops {listed([*back.spared])}: release {back.restores} of {back.app} did not run "
        f"{them}, and the rollback has kept {them}."
    )
    downgrades = (
        f"This gives {listed([*back.upgraded])} the image of release {back.restores} of "
        f"{back.app}. The rollback has kept the new one, which may have converted the data."
    )
    effects = {stops: back.spared, downgrades: back.upgraded}
    return " ".join(text for text, names in effects.items() if names)


def _ask_if_just_undone(target: Target, *, yes: bool) -> None:
    """Ask for confirmation after a recent undo: if two people undo a bad release, the second would
    restore it or go back too far. Raises Declined."""
    release, undone = target.current, target.undone
    if release is None or (target.services and not changed_parts(release) & set(target.services)):
        return  # the last undo was for other services
    if target.has_just_returned and release.automatic:
        said = (
            f"The previous release of {release.app} failed, and Orb has already returned to "
            f"release {release.restores}. This goes back further."
        )
    elif target.has_just_returned:
        said = (
            f"{release.author} has just returned {release.app} to release "
            f"{release.restores}. This reverts that."
        )
    elif undone:
        said = (
            f"{release.author} has just replaced release {undone} of {release.app} with the "
            f"version before it. This brings release {undone} back, or goes back further."
        )
    else:
        return
    # Scripts for 0.1 pass no -y. That version refused only after a rollback.
    _say(said, asks=not yes and (release.automatic or sys.stdin.isatty()))


def _say(said: str, *, asks: bool) -> None:
    if asks:
        confirm(said, yes=False)
    else:
        note(f"warning: {said}")
