"""The checksums of routes. Each target is an entry of its own, because a route may have thousands;
the rest of a route is another."""

from collections.abc import Mapping
from dataclasses import replace

from orb.checksums import Checksums, group_of, hash_of
from orb.ids import ServiceKey
from orb.route_encoding import encoded, encoded_target
from orb.routes import Route, Target


def group_of_route(service: ServiceKey) -> int:
    """The group of a route without its targets."""
    return group_of("/".join(service))


def group_of_target(target: Target) -> int:
    """The group of a target."""
    return group_of(str(target.task))


class RouteChecksums:
    """Follows a table of routes, and hashes only what has changed."""

    def __init__(self) -> None:
        self._sums = Checksums()
        self._counted: Mapping[ServiceKey, Route] = {}

    def of(self, routes: Mapping[ServiceKey, Route]) -> Checksums:
        """The checksums of these routes; valid until the next call."""
        for service in {**self._counted, **routes}:
            old, new = self._counted.get(service), routes.get(service)
            if old is not new:
                self._replace(service, old, new)
        self._counted = dict(routes)
        return self._sums

    def _replace(self, service: ServiceKey, old: Route | None, new: Route | None) -> None:
        targets: set[Target] = set()
        for route in filter(None, (old, new)):
            rest = encoded(replace(route, targets=())).SerializeToString()
            self._sums.toggle(group_of_route(service), hash_of(rest))
            targets ^= set(route.targets)
        name = "/".join(service).encode()
        for target in targets:
            hashed = hash_of(name, encoded_target(target).SerializeToString())
            self._sums.toggle(group_of_target(target), hashed)
