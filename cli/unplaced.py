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


async def warn_of_unplaced(client: "Client") -> None:
    """Name the replicas that wait for a node, for whatever reason."""
    names: list[str] = []
    with suppress(OrbError):  # the work is done, even if this is not known
        services = await client.services(Query(kind="services"))
        short = ((one.environment, one.app) for one in services if one.ready < one.desired)
        for environment, app in dict.fromkeys(short):
            where = "" if environment == DEFAULT_ENVIRONMENT else f" in {environment}"
            found = await client.replicas(Query(kind="replicas", environment=environment, app=app))
            names += [f"{app}.{one.name}{where}" for one in found if one.state == "pending"]
    if names:
        note(f"warning: these replicas are down and wait for a node: {plain(listed(names))}")
