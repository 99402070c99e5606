"""Network aliases that a release moves: they stay with their service until the new one is ready.

Services with data are left out. A step that prepares the new database must not reach the old one.
So are releases that start other tasks: nginx looks a name up once, and would keep the old service.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from controlplane.routing.sleepers import wakes
from controlplane.state.former_revisions import data_of, last_done
from controlplane.state.tables import Service, State, Task
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.mentions import aliases_in, plain
from orb.spec import ServiceSpec


class Moves(NamedTuple):
    """The names that move in an app, by service."""

    left: dict[ServiceKey, set[str]]
    """Those in its spec that lead to another service."""
    kept: dict[ServiceKey, tuple[ServiceSpec, set[str]]]
    """Its spec in the last good release, and those of it that still lead to the service."""


def moves_in(state: State, key: AppKey, ready: Callable[[ServiceKey], Sequence[Task]]) -> Moves:
    """*ready* gives the ready tasks of a service."""
    moves = Moves({}, {})
    moving = list(_moving(state, key))
    changed = _changed(state, key) if moving else set()
    for name, before, old, new in moving:
        if any(task.revision == new.revision for task in ready(new.key)):
            moves.left.setdefault(old.key, set()).add(name)
        elif (ready(old.key) or wakes(state, old)) and changed <= {old.key, new.key}:
            moves.left.setdefault(new.key, set()).add(name)
            moves.kept.setdefault(old.key, (before, set()))[1].add(name)
    for service, (_, names) in moves.kept.items():  # another of several heirs is ready
        names.difference_update(moves.left.get(service, ()))
    return moves


def _changed(state: State, key: AppKey) -> set[ServiceKey]:
    """The services that have got new tasks since the last good release."""
    good = last_done(state, key, state.apps[key].release)
    keys = (ServiceKey(*key, name) for name in state.services_of_app[key])
    return {one for one in keys if good and state.services[one].revision > good.number}


def _moving(state: State, key: AppKey) -> Iterator[tuple[str, ServiceSpec, Service, Service]]:
    """Each name with the good spec of the service that loses it, that service, and its heir."""
    app = state.apps.get(key)
    if app is None or state.releases[key][app.release].status is ReleaseStatus.DONE:
        return
    good = last_done(state, key, app.release)
    losing: dict[str, list[tuple[ServiceSpec, Service]]] = {}
    had: dict[str, set[str]] = {}
    for before in () if good is None else good.spec.services:
        had[before.name] = aliases_in(before)
        old = state.services.get(ServiceKey(*key, before.name))
        if old is not None and not data_of(before.task):
            is_removed = before.name in app.outgoing
            stay = set() if is_removed else {plain(before.name), *aliases_in(old.spec)}
            for name in sorted({plain(before.name), *had[before.name]} - stay):
                losing.setdefault(name, []).append((before, old))
    for heir in state.services_of_app.get(key, ()) if losing else ():
        new = state.services[ServiceKey(*key, heir)]
        if heir not in app.outgoing and not data_of(new.spec.task):
            for name in sorted(aliases_in(new.spec) - had.get(heir, set())):
                yield from ((name, before, old, new) for before, old in losing.get(name, ()))
