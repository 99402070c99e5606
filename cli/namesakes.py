"""Apps with a service of the same name, as in a folder `nextcloud` with the service `nextcloud`."""

from contextlib import suppress
from typing import TYPE_CHECKING

from cli.queries import Query
from cli.screen import note
from orb.errors import NotFound

if TYPE_CHECKING:
    from cli.client import Client


async def beside_namesake(client: Client, environment: str, app: str) -> list[str]:
    """The services of the app, if one has its name. Servers take the name for that service."""
    if {".", "/"}.isdisjoint(app):
        with suppress(NotFound):
            views = await client.services(Query(kind="services", environment=environment, app=app))
            names = sorted(view.name for view in views if view.app == app)
            return names if app in names else []
    return []


async def note_restart_of_namesake(client: Client, environment: str, app: str) -> None:
    """In Compose, and for `logs` and `scale`, the name of the app would mean that service."""
    if len(await beside_namesake(client, environment, app)) > 1:
        note(f"this restarts all of {app}; `orbctl restart {app}.{app}` restarts only that service")


async def note_deletion_of_namesake(client: Client, environment: str, app: str) -> None:
    """The same for `down`."""
    if len(await beside_namesake(client, environment, app)) > 1:
        note(f"this deletes all of {app}; `orbctl scale {app}.{app}=0` stops only that service")
