"""Tells a change that a restore of the servers has lost from one that somebody has reverted."""

from typing import TYPE_CHECKING, cast

from cli.queries import KEPT_MAX, Failed, Query

if TYPE_CHECKING:
    from collections.abc import Callable

    from cli.client import Client
    from orb.cluster import EventView


async def check_not_restored(
    client: "Client", change: str, is_command: "Callable[[EventView], bool]"
) -> None:
    """Raises Failed if no command since the last restore explains that the *change* is gone."""
    events = cast("tuple[EventView, ...]", await client.get(Query(kind="events", limit=KEPT_MAX)))
    for event in reversed(events):
        if is_command(event):
            return
        if event.kind == "cluster.recovered":
            raise Failed(
                f"the servers were restored to a state from before {change}",
                remedy="check `orbctl status`, then run the command again",
            )


async def fail_drain(client: "Client", node: str, otherwise: str) -> None:
    """Raises Failed for a drain that has been ended; *otherwise* is the message for a command."""
    kinds = {"node.active", "node.cordoned"}
    await check_not_restored(
        client, f"the drain of {node}", lambda event: event.kind in kinds and event.node == node
    )
    raise Failed(otherwise, remedy="`orbctl events` shows who did it")
