"""Finds the updates that a service with data awaits through other services.

Members of a database cluster may each name only the one before. If a release leaves out one of
them, those before and after it must still not stop together.
"""

from collections.abc import Callable, Iterable, Mapping
from graphlib import CycleError, TopologicalSorter

from controlplane.state.tables import Service
from orb.spec import Condition


def needed_healthy(service: Service) -> list[str]:
    """The services that it requires with `service_healthy`."""
    required = (one for one in service.spec.depends_on if one.required)
    return [one.service for one in required if one.condition is Condition.HEALTHY]


def updates_ahead(
    services: Iterable[Service], is_updating: Callable[[Service], bool]
) -> Mapping[str, str]:
    """For the *services* of an app by name: one with data that is being updated, and that they are
    or need healthy, perhaps through others. Empty if they depend on each other in a cycle."""
    by_name = {service.key.service: service for service in services}
    needs = {name: needed_healthy(service) for name, service in by_name.items()}
    try:
        order = [name for name in TopologicalSorter(needs).static_order() if name in by_name]
    except CycleError:
        return {}
    found: dict[str, str] = {}
    for name in order:
        if by_name[name].is_stateful and is_updating(by_name[name]):
            found[name] = name
        elif ahead := next((found[one] for one in needs[name] if one in found), None):
            found[name] = ahead
    return found
