"""Warns that tasks on a node that is down count as ended, although nothing has stopped them."""

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, cast

from cli.formatting import listed
from cli.outages import LAST_LOOK_S
from cli.queries import Query, StillGoing
from cli.screen import note
from orb.cluster import NodeView
from orb.errors import OrbError

if TYPE_CHECKING:
    from cli.client import Client


@asynccontextmanager
async def warning_of_unreached_nodes(
    client: "Client", environment: str, apps: Iterable[str]
) -> AsyncIterator[None]:
    """Warn after the wait for a stop in these apps, also if it times out: a database on a node that
    is down can be the reason."""
    try:
        yield
    except StillGoing as error:
        if error.__cause__ is None:  # otherwise the servers no longer answer
            await _warn(client, environment, apps)
        raise
    await _warn(client, environment, apps)


async def _warn(client: "Client", environment: str, apps: Iterable[str]) -> None:
    """The servers leave out nodes that surely have nothing of the apps."""
    import asyncio

    views: dict[str, NodeView] = {}
    try:
        for app in apps:
            query = Query(kind="nodes", environment=environment, app=app, unreached=True)
            async with asyncio.timeout(LAST_LOOK_S):
                found = cast("tuple[NodeView, ...]", await client.get(query))
            views.update((view.name, view) for view in found)
    except (OrbError, TimeoutError):  # the work is done, even if this is not known
        note(
            "warning: the servers did not say which nodes are down, and nothing was stopped on "
            "those: see `orbctl get nodes`"
        )
    if warn_of_down_nodes(views.values()):
        note("  It is not known whether these services have any containers there.")


def warn_of_down_nodes(views: Iterable[NodeView]) -> bool:
    """Warn if one of these nodes is down; returns whether one is."""
    if down := [view.name for view in views if view.state == "down"]:
        note(
            f"warning: nothing was stopped on {listed(down)}: containers on a node that is down "
            "may still run and write their data, until its agent returns"
        )
    return bool(down)
