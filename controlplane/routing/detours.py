"""Published ports and hosts that a release leads to another container port.

Tasks of other revisions get this traffic at the port that their own release has named. They may
have the new port too, and nobody knows whether it is closed, serves other callers or serves the
same. So calls by name keep the number that they ask for.
"""

from collections.abc import Iterator, Mapping, Sequence

from controlplane.routing.entry_points import ByEntryPoint, EntryPoint, entry_points_of
from controlplane.routing.renumbered import (
    Numbered,
    gone_ports,
    port_of_wider_rule,
    spec_at,
    specs_at,
)
from controlplane.state.former_revisions import has_been_good, is_off
from controlplane.state.tables import Service, State
from orb.colocation import service_in
from orb.ids import ServiceKey
from orb.routes import Detour, Target
from orb.spec import ServiceSpec

Detours = Mapping[EntryPoint, tuple[Detour, ...]]


def detours_of(state: State, service: Service, targets: Sequence[Target]) -> Detours:
    """The detours of each entry point, sorted by revision. There is none where the new number
    leads to the former port anyway (`renumbered`): agents of Orb 0.1 understand only that."""
    others: dict[int, list[Target]] = {}
    for target in targets:
        if target.revision != service.revision:
            others.setdefault(target.revision, []).append(target)
    now = entry_points_of(service.spec) if others else {}
    found: dict[EntryPoint, tuple[Detour, ...]] = {}
    for revision in sorted(others) if now else ():
        former = spec_at(state, service, revision)
        changed = dict(_changed(entry_points_of(former), now))
        if not changed or _is_undone(state, service, former):
            continue
        if _has_other_sidecars(state, service, revision):
            continue
        places = [_places(target) for target in others[revision]]
        for where, own in changed.items():
            if any(own in one and one[own] != one.get(now[where]) for one in places):
                found[where] = (*found.get(where, ()), Detour(revision=revision, port=own[0]))
    return found


def _changed(
    former: Mapping[EntryPoint, Numbered], now: Mapping[EntryPoint, Numbered]
) -> Iterator[tuple[EntryPoint, Numbered]]:
    """The entry points whose traffic went to another port, with that port."""
    before, gone = ByEntryPoint(former.items()), gone_ports(former, now)
    for where, port in now.items():
        own = before.get(where) or port_of_wider_rule(where, gone)
        if own and own[0] and port[0] and own != port:
            yield where, own


def _places(target: Target) -> Mapping[Numbered, tuple[str, int]]:
    """The first place of each port of a task."""
    ports = reversed(target.ports)
    return {(one.container, one.protocol): (one.address, one.host) for one in ports}


def _is_undone(state: State, service: Service, former: ServiceSpec) -> bool:
    """Whether the service returns to a good version with the same container. Then the *former*
    port was the mistake, and the good one is known to work."""
    is_same = former.task.container == service.spec.task.container
    return is_same and has_been_good(state, service.key, service.spec)


def _has_other_sidecars(state: State, service: Service, revision: int) -> bool:
    """Whether a sidecar has come, changed or left since that revision. It may be the one that
    listens, and old tasks get its new version or lose it too."""
    former = (one for one in specs_at(state, service, revision) if _joins(one, service))
    before = {one.name: one.task for one in former if not is_off(one)}
    now = {one.name: one.task for one in sharing_network(state, service) if not is_off(one)}
    return now.keys() != before.keys() or not all(now[name].runs_as(before[name]) for name in now)


def sharing_network(state: State, service: Service) -> Iterator[ServiceSpec]:
    """The sidecars that may listen at the ports of a service."""
    ties = state.ties.get(service.key.owner)
    for name in () if ties is None else ties.followers.get(service.key.service, ()):
        spec = state.services[ServiceKey(*service.key.owner, name)].spec
        if _joins(spec, service):
            yield spec


def _joins(spec: ServiceSpec, service: Service) -> bool:
    return service_in(spec.task.container.networking.mode) == service.key.service
