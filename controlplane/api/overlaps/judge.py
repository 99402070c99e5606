"""Refuses new overlaps, or warns of them. Those that an app has already hold up no change."""

from collections.abc import Iterator
from typing import Final

from controlplane.api.overlaps.hosts import shared_hosts
from controlplane.api.overlaps.names import crossing_names, shared_networks
from controlplane.api.overlaps.sides import Overlap, Side, as_it_runs
from controlplane.api.overlaps.storage import shared_volumes
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.errors import Conflict
from orb.ids import AppKey
from orb.spec import AppSpec

WARNINGS_MAX: Final = 5


def check_overlaps(state: State, app: AppKey, spec: AppSpec, *, only_volumes: bool = False) -> None:
    """Raises Conflict if the app would reach the data or the requests of another environment. An
    undo or scale may end an outage, so *only_volumes* stop it."""
    for one in _new(state, app, spec, only_volumes=only_volumes):
        if one.is_refused:
            raise Conflict(one.what, remedy=one.remedy)


def notes_on_overlaps(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """Warnings of the overlaps that may be meant."""
    found = dict.fromkeys(f"warning: {one.what}; {one.remedy}" for one in _new(state, app, spec))
    return tuple(found)[:WARNINGS_MAX]


def _new(
    state: State, app: AppKey, spec: AppSpec, *, only_volumes: bool = False
) -> Iterator[Overlap]:
    nodes, now, then = Suitability(state.nodes), as_it_runs(state, app), Side(app, spec.services)
    yield from shared_volumes(state, nodes, then)
    if only_volumes:
        return
    hosts = {rule.host for one in spec.services for rule in one.ingress}
    neighbours = {key.owner for host in hosts for key in state.hosted.get(host, ())}
    is_on_shared = any(map(shared_networks, spec.services))
    for key in sorted(state.apps.keys() - {app}):
        if key in neighbours and key.environment != app.environment:
            yield from shared_hosts(now, then, as_it_runs(state, key))
        if is_on_shared:
            yield from crossing_names(nodes, now, then, as_it_runs(state, key))
