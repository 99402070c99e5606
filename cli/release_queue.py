"""Lets a change wait for the unfinished release of other services."""

from typing import TYPE_CHECKING, cast

from cli.formatting import duration
from cli.older_servers import paused_by
from cli.queries import Failed, Query
from cli.screen import note
from cli.unfinished_releases import others_under_way, own_under_way

if TYPE_CHECKING:
    from collections.abc import Sequence

    from cli.client import Client
    from orb.cluster import ReleaseView, RolloutView


async def wait_for_others(
    client: Client, releases: Sequence[ReleaseView], mine: frozenset[str], seconds: float
) -> None:
    """Wait for a running or paused release that only changes parts other than *mine*, because a new
    release would continue it. Raises Failed after *seconds*: nothing continues then."""
    import asyncio

    newest = next((view for view in releases if view.current), None)
    if newest is None or not _is_under_way(newest):
        return
    theirs = others_under_way(releases, mine)
    if not mine or not theirs:
        return
    who = paused_by(newest) if newest.status == "paused" else ""
    if not who and await takes_steps(client, newest):
        return
    what = f"release {newest.number} of {newest.app}, which changes {', '.join(sorted(theirs))},"
    how = f"was paused by {who}" if who else "is under way"
    verb = "resume" if who else "status"
    remedy = f"{'resume' if who else 'follow'} it with `orbctl rollout {verb} {newest.app}` "
    remedy += "and repeat this command, or repeat it with -d"
    note(f"{what} {how}: this release starts after it (-d does not wait)")
    if own := ", ".join(sorted(own_under_way(releases, mine))):
        remedy = f"to replace the unfinished change of {own} at once, repeat this with -d"
        note(f"warning: that also continues the unfinished change of {own}; -d replaces it at once")
    try:
        async with asyncio.timeout(seconds):
            await _until_over(client, newest)
    except TimeoutError:
        waited = duration(round(seconds * 1000))
        raise Failed(
            f"{what} is still under way after {waited}: nothing was applied", remedy=remedy
        ) from None


def _is_under_way(release: ReleaseView) -> bool:
    return release.status == "rolling" or (release.status == "paused" and bool(paused_by(release)))


async def takes_steps(client: Client, release: ReleaseView) -> bool:
    """Whether the release has steps, so that it may take hours."""
    query = Query(kind="rollouts", environment=release.environment, app=release.app)
    views = cast("tuple[RolloutView, ...]", await client.get(query))
    return any(view.step for view in views)


async def _until_over(client: Client, release: ReleaseView) -> None:
    query = Query(kind="releases", environment=release.environment, app=release.app, limit=1)
    async for found in client.watch(query):
        views = cast("tuple[ReleaseView, ...]", found)
        if not any(view.number == release.number and _is_under_way(view) for view in views):
            return
