"""Warns of replicas without a node after a drain: those that it moved may have preempted others."""

from contextlib import suppress
from typing import TYPE_CHECKING

from cli.formatting import listed, plain
from cli.queries import Query
from cli.screen import note
from orb.errors import OrbError
from orb.spec import DEFAULT_ENVIRONMENT

if TYPE_CHECKING:
    from cli.client import Client

ASKS_S_MAX = 5.0
"""The longest wait for the names, in seconds."""


async def warn_of_unplaced(client: Client) -> None:
    """Name the replicas that wait for a node, for whatever reason."""
    import asyncio

    names: list[str] = []
    with suppress(OrbError, TimeoutError):  # the work is done, even if this is not known
        async with asyncio.timeout(ASKS_S_MAX):
            services = await client.services(Query(kind="services"))
            short = ((one.environment, one.app) for one in services if one.ready < one.desired)
            for environment, app in dict.fromkeys(short):
                names += await _unplaced(client, environment, app)
    if names:
        note(f"warning: these replicas are down and wait for a node: {plain(listed(names))}")


async def _unplaced(client: Client, environment: str, app: str) -> list[str]:
    where = "" if environment == DEFAULT_ENVIRONMENT else f" in {environment}"
    found = await client.replicas(Query(kind="replicas", environment=environment, app=app))
    return [f"{app}.{one.name}{where}" for one in found if one.state == "pending"]
