"""Tasks on a node that is down count as ended, although nothing has stopped them. Commands warn of
that, and wait for a node that has returned and stops them now."""

from collections.abc import AsyncIterator, Collection, Iterable
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, cast

from cli.formatting import listed
from cli.outages import LAST_LOOK_S
from cli.queries import Query, StillGoing
from cli.scope import finish
from cli.screen import note
from orb.cluster import NodeView
from orb.errors import OrbError

if TYPE_CHECKING:
    from cli.client import Client


@asynccontextmanager
async def warning_of_unreached_nodes(
    client: Client, environment: str, apps: Collection[str], seconds: float | None
) -> AsyncIterator[None]:
    """Warn after the wait for a stop in these apps, also if it times out: a database on a node that
    is down can be the reason. Wait these *seconds* for nodes that have returned; None: do not.
    Raises StillGoing."""
    try:
        yield
    except StillGoing as error:
        if error.__cause__ is None:  # otherwise the servers no longer answer
            await _warn(client, environment, apps)
        raise
    if (back := await _warn(client, environment, apps)) and seconds is not None:
        note(still_stopping(back))
        what = f"containers of lost tasks on {listed(back)} are stopping"
        await finish(_until_stopped(client, back), seconds, what)


def still_stopping(nodes: list[str]) -> str:
    """A line for nodes that have returned."""
    return f"  waiting until the containers of lost tasks have stopped on {listed(nodes)}"


def may_still_stop(view: NodeView) -> bool:
    """For a node that was stopping lost tasks. The leader knows nothing of that while the agent
    reconnects, and has no usage of it then."""
    return view.stops_lost_tasks or (view.used is None and view.state != "down")


async def _until_stopped(client: Client, nodes: Iterable[str]) -> None:
    for name in nodes:
        async for found in client.watch(Query(kind="nodes", name=name)):
            views = cast("tuple[NodeView, ...]", found)
            if not any(map(may_still_stop, views)):
                warn_of_down_nodes(views)
                break


async def _warn(client: Client, environment: str, apps: Iterable[str]) -> list[str]:
    """The servers leave out nodes that surely have nothing of the apps. Returns those that still
    stop lost tasks."""
    import asyncio

    views: dict[str, NodeView] = {}
    try:
        for app in apps:
            query = Query(kind="nodes", environment=environment, app=app, unreached=True)
            async with asyncio.timeout(LAST_LOOK_S):
                found = cast("tuple[NodeView, ...]", await client.get(query))
            views.update((view.name, view) for view in found)
    except OrbError, TimeoutError:  # the work is done, even if this is not known
        note(
            "warning: the servers did not say which nodes are down, and nothing was stopped on "
            "those: see `orbctl get nodes`"
        )
    if warn_of_down_nodes(views.values()):
        note("  It is not known whether these services have any containers there.")
    return [view.name for view in views.values() if view.stops_lost_tasks]


def warn_of_down_nodes(views: Iterable[NodeView]) -> bool:
    """Warn if one of these nodes is down; returns whether one is."""
    if down := [view.name for view in views if view.state == "down"]:
        note(
            f"warning: nothing was stopped on {listed(down)}: containers on a node that is down "
            "may still run and write their data, until its agent returns"
        )
    return bool(down)
