"""Container ports that a release renumbers: tasks of other revisions use the old ones."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from controlplane.routing.entry_points import ByEntryPoint, EntryPoint, entry_points_of
from controlplane.routing.new_paths import above
from controlplane.state import externals
from controlplane.state.claims import is_chosen
from controlplane.state.tables import Service, State
from orb.spec import ServiceSpec, TaskSpec
from orb.work import BoundPort

Numbered = tuple[int, str]
"""A container port with its protocol."""


def renumbered(state: State, service: Service, revision: int) -> Mapping[Numbered, Numbered]:
    """Maps the current container ports to those of tasks of another *revision*, for example if
    `8080:8000` became `8080:9000`."""
    if revision == service.revision:
        return {}
    task = state.specs[service.key, revision]
    own = {(port.target, port.protocol.name.lower()) for port in task.ports}
    now = entry_points_of(service.spec)
    chosen = _of_chosen(task, service.spec.task, {*own, *now.values()})
    if own.issuperset(now.values()):
        return chosen
    former = entry_points_of(spec_at(state, service, revision))
    before = ByEntryPoint(former.items())
    new = {entry_point: port for entry_point, port in now.items() if port not in own}
    found = {port: known for at, port in new.items() if (known := before.get(at))}
    return {**dict(_of_narrower_rules(gone_ports(former, now), new)), **chosen, **found}


def _of_chosen(old: TaskSpec, new: TaskSpec, used: set[Numbered]) -> dict[Numbered, Numbered]:
    """The same for the port that has got the chosen number of another (`claims.choose`). Not if it
    is *used* otherwise, or has another address: that could publish a private port."""
    had, has = (
        {(p.target, p.protocol.name.lower(), p.host_ip) for p in spec.ports if is_chosen(p)}
        for spec in (old, new)
    )
    gone, added = sorted(had - has), sorted(has - had)
    is_pair = len(gone) == len(added) == 1 and gone[0][1:] == added[0][1:]
    return {added[0][:2]: gone[0][:2]} if is_pair and added[0][:2] not in used else {}


def gone_ports(
    former: Mapping[EntryPoint, Numbered], now: Mapping[EntryPoint, Numbered]
) -> Mapping[EntryPoint, Numbered | None]:
    """The *former* entry points with their ports; None if either is still in use."""
    used = set(now.values())
    return {at: None if at in now or port in used else port for at, port in former.items()}


def _of_narrower_rules(
    gone: Mapping[EntryPoint, Numbered | None], new: Mapping[EntryPoint, Numbered]
) -> Iterator[tuple[Numbered, Numbered]]:
    """The new and the former port, if that has had all requests that the new one gets. A wider rule
    would publish private pages of the former port, such as those beside `/metrics`."""
    had: dict[Numbered, set[Numbered | None]] = {}
    for where, port in new.items():
        had.setdefault(port, set()).add(port_of_wider_rule(where, gone))
    for port, (before, *others) in had.items():
        if before and not others:
            yield port, before


def port_of_wider_rule(
    where: EntryPoint, ports: Mapping[EntryPoint, Numbered | None]
) -> Numbered | None:
    """The port of the rule among *ports* that gets the requests for a host and path."""
    if not isinstance(where, str):
        return None
    host, _, path = where.partition("/")
    any_host = f"*.{host.partition('.')[2]}/{path}"
    rules = (*above(where), any_host, *above(any_host))
    return next((ports[one] for one in rules if one in ports), None)


def with_new_numbers(
    ports: tuple[BoundPort, ...], numbers: Mapping[Numbered, Numbered]
) -> Iterator[BoundPort]:
    """The ports of a task, plus a copy of each renumbered one with its new number."""
    yield from ports
    bound = {(port.container, port.protocol): port for port in ports}
    for now, before in numbers.items():
        if now not in bound and before in bound:
            yield replace(bound[before], container=now[0])


def numbered_anew(ports: Iterable[int], numbers: Mapping[Numbered, Numbered]) -> tuple[int, ...]:
    """TCP ports of a task, plus the new number of each renumbered one."""
    own = tuple(ports)
    return (*own, *(now[0] for now, before in numbers.items() if before[0] in own))


def spec_at(state: State, service: Service, revision: int) -> ServiceSpec:
    """The service's spec in the newest kept release with the tasks of that revision."""
    if revision == service.revision:
        return service.spec
    for spec in specs_at(state, service, revision):
        if spec.name == service.key.service:
            return spec
    return replace(service.spec, task=state.specs[service.key, revision])


def specs_at(state: State, service: Service, revision: int) -> tuple[ServiceSpec, ...]:
    """All services of the newest kept release with the tasks of that revision."""
    key = service.key, revision
    for number, release in sorted(state.releases.get(service.key.owner, {}).items(), reverse=True):
        for spec in release.spec.services:
            if spec.name == service.key.service and externals.declares(state, number, spec, key):
                return release.spec.services
    return ()
