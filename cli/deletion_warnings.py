"""Asks the servers what other apps lose if one is deleted."""

from typing import TYPE_CHECKING, Final

from cli.formatting import plain
from cli.screen import note
from orb.errors import InvalidInput, OrbError

if TYPE_CHECKING:
    from cli.client import Client

WAIT_SECONDS: Final = 10
"""A deletion does not wait longer for these warnings."""


async def warn_of_deletion(client: Client, environment: str, app: str) -> None:
    """Name the services of other apps that call it, or show its certificate."""
    import asyncio

    from orb.v1.control_pb2 import PlanRequest
    from orb.v1.types_pb2 import AppKey

    request = PlanRequest(delete=AppKey(environment=environment, app=app))
    try:
        async with asyncio.timeout(WAIT_SECONDS):
            reply = await client.channels.plan(request)
    except InvalidInput:  # older servers plan no deletion
        return
    except OrbError, TimeoutError:
        note(f"warning: it is not known whether other apps use {app}")
        return
    for line in reply.plan.notes:
        note(plain(line))
