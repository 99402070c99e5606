"""Tells a change that a restore of the servers has lost from one that somebody has reverted."""

from typing import TYPE_CHECKING, Final, cast

from cli.queries import KEPT_MAX, Failed, Query

if TYPE_CHECKING:
    from collections.abc import Callable

    from cli.client import Client
    from orb.cluster import EventView


_RECOVERED: Final = "cluster.recovered"
_DELETED: Final = "app.deleted"
_APPLIED: Final = "release.made"


async def check_not_restored(
    client: Client, change: str, is_command: Callable[[EventView], bool]
) -> None:
    """Raises Failed if no command since the last restore explains that the *change* is gone."""
    for event in reversed(await _events(client)):
        if is_command(event):
            return
        if event.kind == _RECOVERED:
            raise _lost(change)


async def check_applied_again(client: Client, environment: str, app: str) -> None:
    """Raises Failed if a deleted app exists because of a restore, not of a later `apply`."""
    events = await _events(client)
    restored = [at for at, event in enumerate(events) if event.kind == _RECOVERED]
    if not restored:
        return
    before, since = (
        [
            event.kind
            for event in part
            if event.kind in {_DELETED, _APPLIED}
            and (event.environment, event.app) == (environment, app)
        ]
        for part in (events[: restored[-1]], events[restored[-1] :])
    )
    was_absent = before[-1:] == [_DELETED]  # an earlier deletion is followed by a release
    if not (_DELETED in since or (was_absent and _APPLIED in since)):
        raise _lost(f"the deletion of {app}")


async def _events(client: Client) -> tuple[EventView, ...]:
    return cast("tuple[EventView, ...]", await client.get(Query(kind="events", limit=KEPT_MAX)))


def _lost(change: str) -> Failed:
    return Failed(
        f"the servers were restored to a state from before {change}",
        remedy="check `orbctl status`, then run the command again",
    )


async def fail_drain(client: Client, node: str, otherwise: str) -> None:
    """Raises Failed for a drain that has been ended; *otherwise* is the message for a command."""
    kinds = {"node.active", "node.cordoned"}
    await check_not_restored(
        client, f"the drain of {node}", lambda event: event.kind in kinds and event.node == node
    )
    raise Failed(otherwise, remedy="`orbctl events` shows who did it")
