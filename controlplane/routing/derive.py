"""Derives the route of a service from the state: its ports, names and targets, with weights as
proxies use them."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from fractions import Fraction
from typing import Final

from controlplane.routing.detours import Detours, detours_of
from controlplane.routing.entry_points import EntryPoints, first_port
from controlplane.routing.host_certificates import awaits_certificate, certificate_of, named_for
from controlplane.routing.moved_entry_points import (
    Kept,
    MovedEntryPoints,
    is_reached,
    is_served,
)
from controlplane.routing.moved_names import Moves
from controlplane.routing.renumbered import Numbered, numbered_anew, renumbered, with_new_numbers
from controlplane.state import certificates, claims
from controlplane.state.former_revisions import app_spec_of, is_outgoing
from controlplane.state.indexes import may_serve
from controlplane.state.shares import is_in_steps, weights
from controlplane.state.sidecars import awaits_first_sidecar, missing_sidecar
from controlplane.state.tables import Service, State, Task
from orb.colocation import service_in
from orb.container import DEFAULT_NETWORK
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.mentions import plain
from orb.placeholders import in_names
from orb.routes import (
    LISTENS_PER_SERVICE_MAX,
    NAMES_PER_SERVICE_MAX,
    PROTOCOLS,
    RULES_PER_SERVICE_MAX,
    WEIGHT_FULL,
    Alias,
    Listen,
    Route,
    Rule,
    Target,
)
from orb.spec import AppSpec, Port, PublishMode, ServiceSpec
from orb.traffic import TLS_AUTO, Ingress, RolloutSpec
from orb.work import BoundPort

TARGETS_MAX: Final = 5_000
"""Targets of one service; beyond that, the newest tasks get no requests."""

_WILDCARDS: Final = frozenset({"", "0.0.0.0", "::"})  # noqa: S104 - what an agent may have bound to

WEIGHT_MAX: Final = 256
"""The largest weight that a proxy accepts."""


def route_of(state: State, key: ServiceKey, moved: MovedEntryPoints | None = None) -> Route | None:
    """The route of the service; None if it does not exist. To derive many routes of one state, pass
    the same *moved* each time, which has the entry points that releases move."""
    service = state.services.get(key)
    if service is None:
        return None
    moved = moved or MovedEntryPoints(state)
    targets = _targets(state, service, moved)
    left, kept = moved.left_by(service), moved.kept_by(service)
    detours = detours_of(state, service, targets)
    names, aliases = _names_in_use(service, moved.names_in(key.owner))
    return Route(
        service=key,
        place=service.place,
        names=names,
        networks=networks_of(service),
        aliases=aliases,
        on_node=_is_on_node(state, service),
        on_demand=service.spec.autoscale is not None and service.spec.autoscale.may_be_none,
        counts_requests=_counts_requests(service.spec),
        listens=_listens(state, service, left, kept, detours),
        rules=tuple(_rules(state, service, left, kept, detours)),
        targets=targets,
    )


def _names_in_use(service: Service, moves: Moves) -> tuple[tuple[str, ...], tuple[Alias, ...]]:
    """Its names and aliases, without those left to another service and with those that it keeps."""
    left = moves.left.get(service.key, ())
    names = dict.fromkeys(one for one in names_of(service) if one not in left)
    aliases = {one.name: one for one in aliases_of(service) if one.name not in left}
    if service.key in moves.kept:
        spec, kept = moves.kept[service.key]
        before = replace(service, spec=spec)
        names |= dict.fromkeys(one for one in names_of(before) if one in kept)
        aliases |= {one.name: one for one in aliases_of(before) if one.name in kept}
    return tuple(names)[:NAMES_PER_SERVICE_MAX], tuple(aliases.values())[:NAMES_PER_SERVICE_MAX]


def route_of_removed(state: State, task: Task) -> Route:
    """The route of a removed service, as far as one of its tasks knows it: only for other services,
    and without targets."""
    key, spec = task.replica.owner, state.spec_of(task)
    service = Service(
        key=key,
        spec=ServiceSpec(name=key.service, task=spec),
        release=task.revision,
        revision=task.revision,
        created_at=task.created_at,
    )
    bound = (port for port in task.ports if port.protocol in PROTOCOLS)
    listens = [Listen(target=port.container, protocol=port.protocol) for port in bound]
    listens += [_listen(port, None) for port in spec.ports]
    by_port = {(one.target, one.protocol): one for one in listens}
    return Route(
        service=key,
        place=task.place,
        names=names_of(service),
        networks=networks_of(service),
        aliases=aliases_of(service),
        on_node=_is_on_node(state, service),
        listens=tuple(by_port.values())[:LISTENS_PER_SERVICE_MAX],
    )


def target_of(state: State, task: Task) -> Target:
    """A task as a target, at its own ports."""
    return _target(state, task, {}, WEIGHT_FULL)


def _counts_requests(spec: ServiceSpec) -> bool:
    """Whether scaling, steps or a gate need its requests. A `deadline` alone does not: databases
    have one too, and a proxy would hide their callers and refuse them until they are healthy."""
    scaling, rollout = spec.autoscale, spec.rollout or RolloutSpec()
    is_scaled = scaling is not None and (scaling.requests or scaling.latency_ms) is not None
    has_gate = rollout.gate.errors is not None or rollout.gate.p99_ms is not None
    return is_scaled or has_gate or bool(rollout.steps)


def _is_on_node(state: State, service: Service) -> bool:
    """Whether its containers use their node's network, also through one that they join."""
    asked = {service.key.service: None}
    mode = service.spec.task.container.networking.mode
    while (leader := service_in(mode)) and leader not in asked:
        asked[leader] = None
        other = state.services.get(ServiceKey(*service.key.owner, leader))
        mode = "" if other is None else other.spec.task.container.networking.mode
    return mode == "host"


def names_of(service: Service) -> tuple[str, ...]:
    """The network aliases of the service, in lower case."""
    endpoints = service.spec.task.container.networking.endpoints
    aliases = (alias for each in endpoints for alias in each.aliases)
    names = dict.fromkeys(map(plain, (*aliases, *_names_everywhere(service))))
    for known in ("", service.key.service.lower()):
        names.pop(known, None)
    return tuple(names)[:NAMES_PER_SERVICE_MAX]


def aliases_of(service: Service) -> tuple[Alias, ...]:
    """The names that the service has on some of its networks only."""
    container = service.spec.task.container
    networks = dict(
        zip(container.networks or (DEFAULT_NETWORK,), networks_of(service), strict=False)
    )
    found: dict[str, dict[str, None]] = {}
    for endpoint in container.networking.endpoints:
        for alias in endpoint.aliases if endpoint.network in networks else ():
            found.setdefault(plain(alias), {})[networks[endpoint.network]] = None
    everywhere = {service.key.service.lower(), *map(plain, _names_everywhere(service))}
    return tuple(
        Alias(name=name, networks=tuple(where))
        for name, where in found.items()
        if name not in everywhere and len(where) < len(networks)
    )[:NAMES_PER_SERVICE_MAX]


def _names_everywhere(service: Service) -> tuple[str, str]:
    container = service.spec.task.container
    return container.container_name, in_names(container.hostname)


def networks_of(service: Service) -> tuple[str, ...]:
    """The networks of the service, in order. A network with an explicit name is shared by all that
    use it. With a `network_mode`, there are none, and nothing isolates the service."""
    return networks_in(service.spec)


def networks_in(spec: ServiceSpec) -> tuple[str, ...]:
    """Like `networks_of`, for a service of a manifest."""
    container = spec.task.container
    if container.networking.mode:
        return ()
    outside = {one.name: one.outside for one in container.networking.networks if one.outside}
    names = container.networks or (DEFAULT_NETWORK,)
    return tuple(f"/{outside[name]}" if name in outside else name for name in names)


def serving(state: State, service: Service, moved: MovedEntryPoints | None = None) -> list[Task]:
    """The tasks that get requests: ready and wanted, on nodes that answer. If none is ready, those
    that once were, because they may still answer. If all their nodes are silent, these tasks too:
    perhaps only the agents have stopped, as during an upgrade."""
    tasks = list(_tasks(state, service))
    found = [task for task in tasks if is_served(state, task)]
    moved = moved or MovedEntryPoints(state)
    found = moved.with_moving_sidecars(service, _with_sidecars(state, service, found))
    if not found:
        found = [task for task in tasks if may_serve(task)]
        found = [task for task in found if is_reached(state, task)] or found
    return sorted(found, key=lambda task: task.id)[:TARGETS_MAX]


def _with_sidecars(state: State, service: Service, tasks: list[Task]) -> list[Task]:
    """The tasks without those that wait for a sidecar while another task of the replica has it.
    Other replicas take their requests too, unless that could overload them. Replicas with data stay
    outside of steps: others may look them up by name. A replica that autoscaling adds waits in any
    other case: the others have had its requests so far."""
    ties = state.ties.get(service.key.owner)
    if ties is None or service.key.service not in ties.followers:
        return tasks
    if not service.is_stateful:
        tasks = [task for task in tasks if not awaits_first_sidecar(state, task)] or tasks
    complete = [task for task in tasks if missing_sidecar(state, task) is None]
    replicas = {task.replica for task in complete}
    others = [task for task in tasks if task.replica not in replicas]
    may_leave = is_in_steps(service) or not service.is_stateful
    are_enough = len(replicas) >= len({task.replica for task in others})
    return complete if may_leave and are_enough else complete + others


def _tasks(state: State, service: Service) -> Iterator[Task]:
    for number in state.replicas_of_service.get(service.key, ()):
        for task_id in state.tasks_of_replica.get(ReplicaKey(*service.key, number), ()):
            yield state.tasks[task_id]


def _targets(state: State, service: Service, moved: MovedEntryPoints) -> tuple[Target, ...]:
    tasks = serving(state, service, moved)
    revisions = dict.fromkeys(task.revision for task in tasks)
    shares = weights(state, service) if len(revisions) > 1 or is_in_steps(service) else {}
    weighed = target_weights(shares, [task.revision for task in tasks])
    numbers = {revision: renumbered(state, service, revision) for revision in revisions}
    return tuple(
        _target(
            state, task, numbers[task.revision], WEIGHT_FULL if weighed is None else weighed[at]
        )
        for at, task in enumerate(tasks)
    )


def _target(state: State, task: Task, numbers: Mapping[Numbered, Numbered], weight: int) -> Target:
    ports = state.spec_of(task).ports
    return Target(
        task=task.id,
        number=task.replica.number,
        revision=task.revision,
        node=task.node or NodeName(""),
        ports=tuple(_reached(state, task, numbers)),
        weight=weight,
        proxy_protocol=numbered_anew((p.target for p in ports if p.proxy_protocol), numbers),
        http2=numbered_anew((p.target for p in ports if p.http2), numbers),
    )


def _reached(state: State, task: Task, numbers: Mapping[Numbered, Numbered]) -> Iterator[BoundPort]:
    """The ports of a task as other nodes reach them; the node's address replaces a wildcard."""
    address = "" if task.node is None else state.nodes[task.node].facts.address
    for port in with_new_numbers(task.ports, numbers):
        if port.protocol not in PROTOCOLS:
            continue
        yield replace(port, address=address) if port.address in _WILDCARDS else port


def _listens(
    state: State, service: Service, left: EntryPoints, kept: Kept | None, detours: Detours
) -> tuple[Listen, ...]:
    """The ports in the spec, without those that are *left* to other services and with those that
    are *kept*; then other ports that its tasks have bound. Ended tasks count, so that the address
    and name stay while the next task starts."""
    found: dict[tuple[int, str, int | None, str], Listen] = {}
    for port in service.spec.task.ports:
        published = None
        if port.mode is PublishMode.INGRESS:
            published = claims.published_as(service, port)
        if published and claims.place_of(port, published) in left:
            published = None
        listen = _listen(port, published)
        if published and (own := detours.get(claims.place_of(port, published))):
            listen = replace(listen, detours=own)
        found[listen.target, listen.protocol, listen.published, listen.host_ip] = listen
    for port in () if kept is None else kept.spec.task.ports:
        if kept is not None and claims.place_of(port, port.published or 0) in kept.entry_points:
            listen = _listen(port, port.published)
            found[listen.target, listen.protocol, listen.published, listen.host_ip] = listen
    named = {(listen.target, listen.protocol) for listen in found.values()}
    tasks = (task for task in _tasks(state, service) if task.ready or task.served_since)
    bound = sorted({(port.container, port.protocol) for each in tasks for port in each.ports})
    others = (pair for pair in bound if pair not in named and pair[1] in PROTOCOLS)
    more = (Listen(target=port, protocol=kind) for port, kind in others)
    return (*found.values(), *more)[:LISTENS_PER_SERVICE_MAX]


def _listen(port: Port, published: int | None) -> Listen:
    return Listen(
        target=port.target,
        protocol=port.protocol.name.lower(),
        published=published,
        host_ip="" if published is None else port.host_ip,
        application=_application(port),
    )


def _application(port: Port) -> str:
    if port.application == "ws":
        return "http2+ws" if port.http2 else "http"
    return "http2" if port.http2 else port.application


def _rules(
    state: State, service: Service, left: EntryPoints, kept: Kept | None, detours: Detours
) -> Iterator[Rule]:
    """The rules in the spec, without those *left* to other services and with those *kept*."""
    mine = [one for one in service.spec.ingress if one.where not in left]
    if mine:
        rules = _rules_of(state, service.spec, mine, app_spec_of(state, service.key), detours)
        yield from _for_successor(state, rules) if is_outgoing(state, service.key) else rules
    if kept is not None:
        others = [one for one in kept.spec.ingress if one.where in kept.entry_points]
        room = RULES_PER_SERVICE_MAX - len(mine)  # nodes refuse a longer route
        rules = _rules_of(state, kept.spec, others[: max(0, room)], kept.release, {})
        yield from _for_successor(state, (_with_present_secret(state, one) for one in rules))


def _with_present_secret(state: State, rule: Rule) -> Rule:
    """A rule of an earlier release shows the secret that its host has now: it may be renewed."""
    named = named_for(state, rule.host) if rule.certificate else ""
    return replace(rule, certificate=named) if named else rule


def _for_successor(state: State, rules: Iterable[Rule]) -> Iterator[Rule]:
    """Rules that another service takes over also answer its challenges: the certificate is ordered
    before its own rule is in a route."""
    for rule in rules:
        if rule.challenge or not certificates.is_wanted(state, rule.host):
            yield rule
        else:
            yield replace(rule, challenge=certificates.thumbprint_for(state, rule.host))


def _rules_of(
    state: State,
    service: ServiceSpec,
    ingress: Iterable[Ingress],
    spec: AppSpec | None,
    detours: Detours,
) -> Iterator[Rule]:
    first = first_port(service)
    for one in ingress:
        target = one.port or first
        if target:
            certificate = certificate_of(state, spec, one)
            yield Rule(
                host=one.host,
                path=one.path,
                target=target,
                certificate=certificate,
                challenge=certificates.thumbprint_for(state, one.host)
                if one.tls == TLS_AUTO
                else "",
                sticky=one.sticky,
                strip=one.strip,
                awaits_certificate=awaits_certificate(state, one, certificate),
                detours=detours.get(one.where, ()),
            )


def target_weights(shares: Mapping[int, int], revisions: Sequence[int]) -> list[int] | None:
    """The weight of each target, given its revision; None if all are equal.

    The targets of a revision share its percentage. The largest weight is WEIGHT_MAX. If a share
    cannot be divided evenly, the first targets get one more, and a share above 0 never becomes 0.
    """
    counts = Counter(revisions)
    each = {one: Fraction(shares.get(one, 0), count) for one, count in counts.items()}
    most = max(each.values(), default=Fraction(0))
    if not shares or not most:
        return None
    left = {
        one: max(int(share * counts[one] * WEIGHT_MAX / most), int(share > 0))
        for one, share in each.items()
    }
    weights: list[int] = []
    for revision in revisions:
        weight = -(-left[revision] // counts[revision])
        weights.append(weight)
        left[revision] -= weight
        counts[revision] -= 1
    return weights
