"""Names that a change gives to another service, while a part of the app stays as it runs.

A name applies to all services of a network. If two databases had it, writes would go to either.
"""

from collections.abc import Iterator, Mapping

from cli.screen import note
from orb.combined_specs import by_name
from orb.errors import InvalidInput
from orb.spec import AppSpec, ServiceSpec

Links = Mapping[str, tuple[tuple[str, str], ...]]
"""For each unselected service, its linked services with their additional names."""


def links_to_keep(now: AppSpec, spec: AppSpec, links: Links) -> list[tuple[str, str]]:
    """The links whose names *spec* does not move. Those of services that no longer run count too:
    the linked service would be replaced for a lost name."""
    moved = {(former, name) for name, former, _ in _moves(now, spec, spec)}
    return sorted({each for some in links.values() for each in some} - moved)


def refuse_moved_links(now: AppSpec, spec: AppSpec, whole: AppSpec, links: Links) -> None:
    """Raise InvalidInput if *spec* moves the name that a kept service of *whole* links."""
    for name, former, later in _moves(now, spec, spec):
        if users := [
            one.name for one in whole.services if (former, name) in links.get(one.name, ())
        ]:
            raise InvalidInput(
                f"the name {name} would lead to {later}, but {users[0]} of a disabled profile "
                f"links it to {former}",
                remedy=f"change the link of {users[0]} too, or use another name: names apply to "
                "all services of a network",
            )


def warn_of_names_left(now: AppSpec, whole: AppSpec, declared: AppSpec) -> None:
    """Warn if a service that *whole* keeps has a name that the *declared* app has moved."""
    services = by_name(whole.services)
    for name, former, later in _moves(now, whole, declared):
        if former in services and name in _names(services[former]):
            note(f"warning: the name {name} leads to {later} and still to {former}: apply that too")


def _moves(now: AppSpec, spec: AppSpec, declared: AppSpec) -> Iterator[tuple[str, str, str]]:
    """Each name that a service gains in *spec* and that another loses in *declared*; then the
    former and the later service."""
    had = {one.name: _names(one) for one in now.services}
    gained = {
        name: one.name for one in spec.services for name in _names(one) - had.get(one.name, set())
    }
    for one in declared.services:
        for name in sorted((had.get(one.name, set()) - _names(one)).intersection(gained)):
            yield name, one.name, gained[name]


def _names(service: ServiceSpec) -> set[str]:
    endpoints = service.task.container.networking.endpoints
    return {service.name, *(alias for one in endpoints for alias in one.aliases)}
