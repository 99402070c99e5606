"""Follows a release to its end, and reports the result, its reason, log lines and next steps."""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Final

import click

from cli.displaced import warn_of_displaced
from cli.early_lines import EarlyLines
from cli.formatting import listed, now, plain, repeats
from cli.last_lines import failed_replica_name, last_log_lines
from cli.older_servers import paused_by
from cli.outages import LAST_LOOK_S
from cli.progress import News, block, summary, troubles
from cli.queries import AppliedRelease, Failed, Paused, StillGoing, Unreachable, View
from cli.release_state import ReleaseState, only_other_steps, outcome, with_views
from cli.rollbacks import remedy_for_failure, warn_of_spared
from cli.scope import finish, lost_contact
from cli.screen import Screen, note
from cli.untried import warn_of_outdated, warn_of_unjudged, warn_of_unserved, warn_of_untried
from orb.errors import Conflict, NotFound, OrbError, Unavailable

if TYPE_CHECKING:
    from cli.client import Client


LOOK_AGAIN_S: Final = 1.0
"""How often the state is updated even without changes, in seconds: some states depend on time."""
LOOKS_WAITING_MAX: Final = 16
"""Queued answers of watches; at the limit the watches wait."""
_KINDS: Final = ("releases", "services", "replicas", "rollouts")


async def follow(
    client: Client,
    known: ReleaseState,
    screen: Screen,
    is_over: Callable[[ReleaseState], object] = outcome,
) -> ReleaseState:
    """Show the progress until the release is over; returns the last state. Raises OrbError."""
    looks: asyncio.Queue[tuple[str, tuple[View, ...]]] = asyncio.Queue(LOOKS_WAITING_MAX)
    news = News()

    async def feed(kind: str) -> None:
        async for views in client.watch(known.query(kind)):
            await looks.put((kind, views))

    async with asyncio.TaskGroup() as group:
        feeds = [group.create_task(feed(kind)) for kind in _KINDS]
        early = EarlyLines(client, group)
        try:
            while not is_over(known):
                known = await _next_state(looks, known, screen)
                early.note(known)
                _show(known, screen, news)
            if outcome(known) == "failed":
                await early.finish()
        finally:
            early.cancel()
            for task in feeds:
                task.cancel()
    last = await refreshed(client, known)  # the watches may be at different states
    if not is_over(last):  # a replica has failed since, but the result was already final
        last = known
    if screen.live or outcome(last) == "done":
        _show(last, screen, news)
    screen.keep()
    return replace(last, early_lines=early.by_service)


async def follow_until_timeout(
    client: Client, known: ReleaseState, screen: Screen, seconds: float
) -> ReleaseState:
    """Follow the release; returns the last state. Raises StillGoing after the timeout."""
    what = f"release {known.number} of {known.app}"
    verb = f"orbctl rollout status {known.app}"
    try:
        return await finish(follow(client, known, screen), seconds, what, verb)
    except StillGoing:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LAST_LOOK_S):
                known = await refreshed(client, known)
        for line in block(known, bars=screen.live):
            screen.say(line)
        raise


async def _next_state(
    looks: asyncio.Queue[tuple[str, tuple[View, ...]]], known: ReleaseState, screen: Screen
) -> ReleaseState:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(LOOK_AGAIN_S):
            known = with_views(known, *await looks.get())
    known = replace(known, now=now())
    while screen.live and not looks.empty():
        known = with_views(known, *looks.get_nowait())
    return known


async def current_state(client: Client, environment: str, applied: AppliedRelease) -> ReleaseState:
    """The current state of a release."""
    known = ReleaseState(
        environment=environment,
        app=applied.app,
        number=applied.release,
        changed=applied.changed,
    )
    return await refreshed(client, known)


look_at = current_state  # the former name


async def refreshed(client: Client, known: ReleaseState) -> ReleaseState:
    """The state after new queries; if no server answers, it keeps the old data."""
    with contextlib.suppress(Unavailable, Unreachable):
        for kind in _KINDS:
            known = with_views(known, kind, await client.get(known.query(kind)))
    return replace(known, now=now())


looked = refreshed  # the former name


def _show(known: ReleaseState, screen: Screen, news: News) -> None:
    if screen.live:
        screen.draw(block(known))
    elif known.is_complete:
        for line in news.of(known):
            screen.say(line)


async def report_result(client: Client, known: ReleaseState, screen: Screen, until: float) -> None:
    """Report the result. Raises Failed with the reason and the last log lines of a failing replica,
    after waiting for the rollback until the time *until* of the event loop."""
    name = f"release {known.number} of {known.app}"
    match outcome(known):
        case "done":
            screen.say(click.style("done", fg="green") + f": {summary(known)}")
            for view in known.services or ():
                if view.keeps:
                    folders = plain(", ".join(view.keeps))
                    screen.say(f"{view.name} keeps data in volumes without a name: {folders}")
            await _tell_finished(client, known, screen)
            _warn_of_traffic(known)
            warn_of_untried(known)
            warn_of_unjudged(known)
            warn_of_outdated(known)
            warn_of_unserved(known)
            warn_of_displaced(known)
        case "superseded":
            raise _replaced(known, name)
        case "deleted":
            raise NotFound(f"{known.app} was deleted before release {known.number} was done")
        case "paused":
            raise await _paused(client, known)
        case "down":
            raise await _not_running(client, known)
        case _:
            why = _why(known) or "it did not get ready"
            lines = [f"{name} failed: {why}"]
            # During a rollback, replicas report what they wait for now, not what went wrong.
            said = troubles(known) if known.rollback is None else []
            lines += [trouble.line for trouble in said if not repeats(trouble.cause, why)]
            lines += await last_log_lines(client, known)
            lines += await _follow_rollback(client, known, screen, until)
            raise Failed(click.unstyle("\n  ".join(lines)), remedy=remedy_for_failure(known))


def _replaced(known: ReleaseState, name: str) -> Conflict:
    newest = max(view.number for view in known.releases or ())
    how = f"was replaced by release {newest} before it was done"
    if newest < known.number:
        how = "is gone: the servers were restored, or the app was deleted meanwhile"
    return Conflict(f"{name} {how}", remedy=f"see it with `orbctl get releases {known.app}`")


def _warn_of_traffic(known: ReleaseState) -> None:
    """Name services whose replicas run, but that do not answer as declared on some nodes, for
    example because another program has their port."""
    for view in known.services or ():
        if view.troubles:
            more = f" (and {len(view.troubles) - 1} more)" if len(view.troubles) > 1 else ""
            note(
                f"warning: {view.name}: {plain(view.troubles[0])}{more}\n"
                f"  `orbctl describe {known.app}.{view.name}` shows whether this is still so."
            )


async def _tell_finished(client: Client, known: ReleaseState, screen: Screen) -> None:
    """Name the services that this release has changed and that finished without a restart
    policy."""
    views = known.services or () if known.changed else ()
    ended = {view.name for view in views if view.completed and view.release == known.number}
    if not ended:
        return
    with contextlib.suppress(OrbError):  # the release is done, even if this is not known
        found = await client.describe(known.environment, known.app, "app")
        for service in () if found.spec is None else found.spec.services:
            if service.name in ended and service.may_finish:
                screen.say(
                    f"{service.name} ended with exit code 0 and counts as finished; "
                    "`restart: always` keeps it running"
                )


def _why(known: ReleaseState) -> str:
    return plain(known.release.message) if known.release is not None else ""


async def _paused(client: Client, known: ReleaseState) -> OrbError:
    why, release = _why(known), known.release
    what = f"release {known.number} of {known.app} is paused"
    remedy = (
        f"continue with `orbctl rollout resume {known.app}`, or return to the previous "
        f"release with `orbctl undo {known.app}{_to_former_secrets(known)}`"
    )
    if release is not None and release.automatic:  # there may be none before the one it restores
        remedy = (
            f"continue with `orbctl rollout resume {known.app}`, or choose a release from `orbctl "
            f"rollout history {known.app}` for `orbctl undo {known.app} NUMBER`"
        )
    elif release is not None and release.only_restarts:
        remedy = f"correct the cause, and continue with `orbctl rollout resume {known.app}`"
    if release is not None and (person := paused_by(release)):
        return Paused(f"{what} by {plain(person)}", remedy=remedy)
    lines = [f"{what}: {why}", *await last_log_lines(client, known)]
    return Failed("\n  ".join(lines), remedy=remedy)


def _to_former_secrets(known: ReleaseState) -> str:
    """The arguments for `undo` if only stored secrets have changed since the last good release: a
    plain one keeps them."""
    good = known.release.before_secrets if known.release else 0
    return f" {good} --with-secrets" if good else ""


async def check_current_state(client: Client, known: ReleaseState) -> None:
    """Report if the app does not match its release. Raises Failed, StillGoing."""
    match outcome(known):
        case "done":
            return
        case "paused":
            raise await _paused(client, known)
        case "down":
            raise await _not_running(client, known)
        case "failed":
            why = _why(known) or "it did not get ready"
            what = f"release {known.number} of {known.app} failed: {why}"
            raise Failed(what, remedy=remedy_for_failure(known))
        case _:
            what = f"release {known.number} of {known.app} is still in progress"
            raise StillGoing(what, remedy=f"follow it with `orbctl rollout status {known.app}`")


async def _not_running(client: Client, known: ReleaseState) -> OrbError:
    """The error for a completed release in whose app a service does not run."""
    failing = [view for view in known.rollouts or () if view.failure]
    failures = [plain(view.failure) for view in failing]
    what = f"{known.app} does not run as declared in release {known.number}: {'; '.join(failures)}"
    lines = [what, *await last_log_lines(client, known)]
    again = " ".join(f"{known.app}.{view.service}" for view in failing)
    remedy = f"see `orbctl describe app {known.app}`; `orbctl restart {again}` tries again at once"
    undo, before = known.release, known.number - 1
    was_done = any(one.number == before and one.status == "done" for one in known.releases or ())
    if undo is not None and undo.current and undo.restores and not undo.automatic and was_done:
        remedy += f", `orbctl undo {known.app} {before}` reverts this undo"
    return Failed("\n  ".join(lines), remedy=remedy)


async def _follow_rollback(
    client: Client, known: ReleaseState, screen: Screen, until: float
) -> list[str]:
    """Wait for the rollback, and report its result."""
    back = known.rollback
    if back is None:
        return []
    screen.say(f"release {known.number} failed: returning to release {back.restores}")
    warn_of_spared(back)
    way = ReleaseState(environment=known.environment, app=known.app, number=back.number)
    try:
        async with asyncio.timeout_at(until):
            # One that has ended may be too old for the answers of a watch.
            ended = replace(known, number=back.number, brings=frozenset())
            way = await follow(client, way, screen, _is_back) if back.current else ended
    except TimeoutError:
        return [f"the return to release {back.restores} is still in progress"]
    except (OrbError, BaseExceptionGroup) as error:
        if lost_contact(error) is None:
            raise
        return [f"the servers no longer answer; they were returning to release {back.restores}"]
    done = f"rolled back to release {back.restores}, as release {back.number}"
    if outcome(way) == "done":
        return [done]
    if in_steps := only_other_steps(way):
        return [f"{done}, which goes on with the steps of {plain(listed(in_steps))}"]
    failures = "; ".join(plain(view.failure) for view in way.rollouts or () if view.failure)
    why = failures if outcome(way) == "down" else _why(way)
    name = f"release {back.number}, the return to release {back.restores}"
    logged = await last_log_lines(client, way) if failed_replica_name(way) else []
    return [f"{name}, is {outcome(way)}: {why}", *logged]


def _is_back(way: ReleaseState) -> bool:
    """Whether to stop waiting for a rollback. Steps of other services may take days."""
    return bool(outcome(way) or only_other_steps(way))
