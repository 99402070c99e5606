"""Warns of a `container_name` that leads to several services, as after a service was copied."""

from orb.container import DEFAULT_NETWORK
from orb.manifest.context import Context
from orb.mentions import plain
from orb.spec import AppSpec, ServiceSpec


def warn_of_shared_names(app: AppSpec, context: Context) -> None:
    """Compose refuses two containers of one name. Here, calls are shared out between them."""
    owners: dict[tuple[str, str], str] = {
        (plain(one.name), network): one.name for one in app.services for network in _networks(one)
    }
    for service in app.services:
        name = service.task.container.container_name
        keys = ((plain(name), network) for network in _networks(service) if name)
        others = sorted({owners.setdefault(key, service.name) for key in keys} - {service.name})
        if others:
            context.problems.warn(
                context.place(("services", service.name, "container_name")),
                f"the name {name} leads to {others[0]} and to {service.name}: while both run, "
                "each gets a part of the calls, and of the data that they write",
                "Give each service a `container_name` of its own, or remove it.",
            )


def _networks(service: ServiceSpec) -> tuple[str, ...]:
    container = service.task.container
    return () if container.networking.mode else container.networks or (DEFAULT_NETWORK,)
