"""Completes routes that came without the targets that this node has already."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from orb.errors import InvalidInput
from orb.ids import ServiceKey
from orb.route_checksums import group_of_route, group_of_target
from orb.routes import Route, Target


class Change(NamedTuple):
    """A route with only its new and changed targets, and the tasks that have left it."""

    route: Route
    left: frozenset[int]


def with_changes(known: Mapping[ServiceKey, Route], changes: Iterable[Change]) -> Iterator[Route]:
    """The changed routes. Raises InvalidInput if one is not *known*."""
    for route, left in changes:
        if route.service not in known:
            name = "/".join(route.service)[:200]
            raise InvalidInput(f"a change of the route of {name!r} came before that route")
        yield _joined(route, (one for one in known[route.service].targets if one.task not in left))


def with_groups(
    known: Mapping[ServiceKey, Route], groups: Collection[int], changes: Iterable[Change]
) -> Iterator[Route]:
    """All routes, after *changes* have replaced the entries in these *groups*."""
    sent = {change.route.service: change.route for change in changes}
    for service, old in known.items():
        kept = [one for one in old.targets if group_of_target(one) not in groups]
        if service in sent:
            yield _joined(sent.pop(service), kept)
        elif group_of_route(service) not in groups:
            yield old if len(kept) == len(old.targets) else replace(old, targets=tuple(kept))
    yield from sent.values()


def _joined(route: Route, kept: Iterable[Target]) -> Route:
    targets = {one.task: one for one in (*kept, *route.targets)}
    return replace(route, targets=tuple(targets[task] for task in sorted(targets)))
