"""Network aliases that a release moves: they stay with their service until the new one is ready.

Services with data are left out. A step that prepares the new database must not reach the old one.
"""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from controlplane.state.former_revisions import data_of, last_done
from controlplane.state.tables import Service, State
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec


class Moves(NamedTuple):
    """The names that move in an app, by service."""

    left: dict[ServiceKey, set[str]]
    """Those in its spec that lead to another service."""
    kept: dict[ServiceKey, tuple[ServiceSpec, set[str]]]
    """Its spec in the last good release, and those of it that still lead to the service."""


def plain(name: str) -> str:
    """A name as it is looked up: a trailing dot only marks a fully qualified name."""
    return name.lower().rstrip(".")


def moves_in(state: State, key: AppKey, serves: Callable[[Service], bool]) -> Moves:
    """*serves* tells whether a replica of a service is ready."""
    moves = Moves({}, {})
    for name, before, old, new in _moving(state, key):
        if serves(new):
            moves.left.setdefault(old.key, set()).add(name)
        elif serves(old):
            moves.left.setdefault(new.key, set()).add(name)
            moves.kept.setdefault(old.key, (before, set()))[1].add(name)
    for service, (_, names) in moves.kept.items():  # another of several heirs is ready
        names.difference_update(moves.left.get(service, ()))
    return moves


def _moving(state: State, key: AppKey) -> Iterator[tuple[str, ServiceSpec, Service, Service]]:
    """Each name with the good spec of the service that loses it, that service, and its heir."""
    app = state.apps.get(key)
    if app is None or state.releases[key][app.release].status is ReleaseStatus.DONE:
        return
    good = last_done(state, key, app.release)
    losing: dict[str, list[tuple[ServiceSpec, Service]]] = {}
    had: dict[str, set[str]] = {}
    for before in () if good is None else good.spec.services:
        had[before.name] = _aliases(before)
        old = state.services.get(ServiceKey(*key, before.name))
        if old is not None and not data_of(before.task):
            is_removed = before.name in app.outgoing
            stay = set() if is_removed else {plain(before.name), *_aliases(old.spec)}
            for name in sorted({plain(before.name), *had[before.name]} - stay):
                losing.setdefault(name, []).append((before, old))
    for heir in state.services_of_app.get(key, ()) if losing else ():
        new = state.services[ServiceKey(*key, heir)]
        if heir not in app.outgoing and not data_of(new.spec.task):
            for name in sorted(_aliases(new.spec) - had.get(heir, set())):
                yield from ((name, before, old, new) for before, old in losing.get(name, ()))


def _aliases(spec: ServiceSpec) -> set[str]:
    container = spec.task.container
    aliases = (alias for each in container.networking.endpoints for alias in each.aliases)
    return set(map(plain, (*aliases, container.container_name))) - {""}
