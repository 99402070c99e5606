"""Names that a change gives to another service, while a part of the app stays as it runs.

A name applies to all services of a network. If two databases had it, writes would go to either.
"""

from collections.abc import Iterator, Mapping

from cli.screen import note
from orb.combined_specs import by_name
from orb.container import DEFAULT_NETWORK
from orb.errors import InvalidInput
from orb.spec import AppSpec, ServiceSpec

Links = Mapping[str, tuple[tuple[str, str], ...]]
"""For each unselected service, its linked services with their additional names."""


def links_to_keep(now: AppSpec, spec: AppSpec, links: Links) -> list[tuple[str, str]]:
    """The links whose names *spec* does not move. Those of services that no longer run count too:
    the linked service would be replaced for a lost name."""
    moved = {(former, name) for name, former, _ in _moves(now, spec, spec, links)}
    return sorted({each for some in links.values() for each in some} - moved)


def refuse_moved_links(now: AppSpec, whole: AppSpec, declared: AppSpec, links: Links) -> None:
    """Raise InvalidInput if *whole* moves the name that one of its kept services links."""
    for name, former, later in _moves(now, whole, declared, links):
        users = [one.name for one in whole.services if (former, name) in links.get(one.name, ())]
        if users:
            raise InvalidInput(
                f"the name {name} would lead to {later}, but {users[0]} of a disabled profile "
                f"links it to {former}",
                remedy=f"change the link of {users[0]} too, or use another name: names apply to "
                "all services of a network",
            )


def warn_of_names_left(now: AppSpec, whole: AppSpec, declared: AppSpec, links: Links) -> None:
    """Warn if a service of *whole* keeps a name that the *declared* app gives to another."""
    services = by_name(whole.services)
    for name, former, later in _moves(now, whole, declared, links):
        if former in services and name in _names(services[former]):
            note(f"warning: the name {name} leads to {later} and still to {former}: apply that too")
    linked = {each: user for user, some in links.items() if user in services for each in some}
    for (former, name), user in sorted(linked.items()):
        for other in _others_named(name, former, services, by_name(declared.services)):
            note(
                f"warning: the name {name} leads to {other}, and also to {former} because {user} "
                "links it: names apply to all services of a network"
            )


def _others_named(
    name: str, linked: str, services: Mapping[str, ServiceSpec], declared: Mapping[str, ServiceSpec]
) -> list[str]:
    """The *declared* services with a name that their neighbour has only because it is *linked*."""
    if linked not in services or linked not in declared or name in _names(declared[linked]):
        return []
    beside = (one for one in declared.values() if _networks(one) & _networks(services[linked]))
    has_it = name in _names(services[linked])
    return [one.name for one in beside if has_it and name in _names(one)]


def _moves(
    now: AppSpec, spec: AppSpec, declared: AppSpec, links: Links
) -> Iterator[tuple[str, str, str]]:
    """Each name that a service has *now*, and that *spec* gives to another; then the two services.
    Not if both are *declared* with it, or have had it on separate networks. One that is not
    declared, or has it by *links* of a deployed service, may share the name on purpose, so it only
    counts when the other gains that."""
    linked = {each for one in now.services for each in links.get(one.name, ())}
    had, wanted = ({one.name: _names(one) for one in app.services} for app in (now, declared))
    owners: dict[str, list[ServiceSpec]] = {}
    for one in (one for one in spec.services if one.name in wanted):
        for name in _names(one) & wanted[one.name]:
            owners.setdefault(name, []).append(one)
    for former in now.services:
        for name in sorted(had[former.name] - wanted.get(former.name, set())):
            is_left = former.name in wanted and (former.name, name) not in linked
            for later in owners.get(name, ()):
                is_beside = is_left and _networks(former) & _networks(later)
                if is_beside or name not in had.get(later.name, ()):
                    yield name, former.name, later.name


def _names(service: ServiceSpec) -> set[str]:
    endpoints = service.task.container.networking.endpoints
    return {service.name, *(alias for one in endpoints for alias in one.aliases)}


def _networks(service: ServiceSpec) -> set[str]:
    return set(service.task.container.networks or (DEFAULT_NETWORK,))
