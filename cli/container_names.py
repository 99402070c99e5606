"""Finds the services that have a `container_name`."""

from typing import TYPE_CHECKING

from cli.queries import Query

if TYPE_CHECKING:
    from cli.client import Client
    from orb.cluster import ServiceView


async def services_called(client: Client, environment: str, name: str) -> list[ServiceView]:
    """The services with this `container_name`; none if a service, an app or a node has the name.
    Network aliases do not count: many apps have a `db`. Raises OrbError."""
    app, _, service = name.rpartition(".")
    query = Query(kind="services", environment=environment, app=app, service=service)
    if any(view.name == service or view.app == name for view in await client.services(query)):
        return []
    if await client.nodes(name):  # before the list of all services, which may be long
        return []
    views = await client.services(Query(kind="services", environment=environment))
    if any(view.app == name for view in views):
        return []
    return [
        view
        for view in views
        if name.lower().rstrip(".") in view.names and await _is_called(client, view, name)
    ]


async def _is_called(client: Client, view: ServiceView, name: str) -> bool:
    spec = (await client.describe(view.environment, f"{view.app}.{view.name}", "service")).spec
    services = () if spec is None else spec.services
    return any(one.task.container.container_name == name for one in services)
