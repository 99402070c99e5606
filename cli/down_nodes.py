"""Warns that tasks on a node that is down count as ended, although nothing has stopped them."""

from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, cast

from cli.formatting import listed
from cli.queries import Query
from cli.screen import note
from orb.cluster import NodeView
from orb.errors import OrbError

if TYPE_CHECKING:
    from cli.client import Client


async def warn_of_unreached_nodes(client: "Client", environment: str, apps: Iterable[str]) -> None:
    """Warn after a stop in these apps. The servers leave out nodes that surely have nothing."""
    with suppress(OrbError):  # the work is done, even if this is not known
        views: dict[str, NodeView] = {}
        for app in apps:
            query = Query(kind="nodes", environment=environment, app=app, unreached=True)
            found = cast("tuple[NodeView, ...]", await client.get(query))
            views.update((view.name, view) for view in found)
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
