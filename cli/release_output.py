"""Prints the releases that a command has made, as JSON or YAML."""

from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING

from cli.outages import LAST_LOOK_S
from cli.queries import AppliedRelease, Query, Unreachable
from cli.scope import finish
from orb.errors import Unavailable

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from cli.client import Client


@asynccontextmanager
async def printing_releases(
    client: Client, environment: str, made: Sequence[AppliedRelease], output: str
) -> AsyncIterator[None]:
    """Print the releases at the end, also after an error. If no server answers, that error stays;
    without one it raises StillGoing, because the releases have not failed."""
    import asyncio

    try:
        yield
    except BaseException:
        with suppress(Unavailable, Unreachable, TimeoutError):
            async with asyncio.timeout(LAST_LOOK_S):
                await _print(client, environment, made, output)
        raise
    what = ", ".join(f"release {one.release} of {one.app}" for one in made)
    verb = f"orbctl wait {made[0].app} --release {made[0].release}"
    await finish(_print(client, environment, made, output), None, what, verb)


async def _print(
    client: Client, environment: str, made: Sequence[AppliedRelease], output: str
) -> None:
    if output == "table":
        return
    from cli.output import listing, print_document

    queries = [
        Query(kind="releases", environment=environment, app=one.app, name=str(one.release), limit=1)
        for one in made
    ]
    views = [view for query in queries for view in await client.get(query)]
    print_document(listing("releases", views), output)
