"""Asks the servers what other apps lose if one is deleted."""

from typing import TYPE_CHECKING

from cli.formatting import plain
from cli.screen import note
from orb.errors import InvalidInput

if TYPE_CHECKING:
    from cli.client import Client


async def warn_of_deletion(client: Client, environment: str, app: str) -> None:
    """Name the services of other apps that call it, or show its certificate."""
    from orb.v1.control_pb2 import PlanRequest
    from orb.v1.types_pb2 import AppKey

    request = PlanRequest(delete=AppKey(environment=environment, app=app))
    try:
        reply = await client.channels.plan(request)
    except InvalidInput:  # older servers plan no deletion
        return
    for line in reply.plan.notes:
        note(plain(line))
