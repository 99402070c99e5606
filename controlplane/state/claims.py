"""The ports and host names that services use on every node."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

from controlplane.state.former_revisions import is_outgoing
from controlplane.state.tables import PortKey, Service, State
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec, Port, PublishMode, ServiceSpec
from orb.traffic import TLS_OFF, Ingress

CHOSEN_PORTS: Final = range(30_000, 32_768)
"""The range for published ports without a number; if none is left, the release is refused."""
COUNTS_NEW_PORTS_RULES: Final = 2
"""Since these rules, an already chosen port does not count as a new one."""
TAKES_NOTHING_BACK_RULES: Final = 2
"""Since these rules, a removed service takes back no port or host name that another app has now."""
COUNTS_REMOVED_RULES: Final = 3
"""Since these rules, a removed service takes back a chosen port only if enough are free."""
FOLLOWS_TARGET_RULES: Final = 3
"""Since these rules, a chosen number stays if only the port of the container changes."""
OWN_HOSTS_RULES: Final = 3
"""Since these rules, a port that the service's own host names need has its own remedy."""
HTTP_PORT: Final = 80
HTTPS_PORT: Final = 443
"""The port for requests by host and path on every node."""

_EVERYWHERE: Final = ("", "0.0.0.0", "::")  # noqa: S104 - as people write it


PortPlace = tuple[int, str, str]
"""A node port: number, protocol, and the only address that answers (empty: all of them)."""


@dataclass(frozen=True, slots=True)
class _Claim:
    """The use of a node port by a service."""

    name: str
    key: PortKey
    host_ip: str = ""
    on_its_node: bool = False
    """Whether the port is only used on nodes with its tasks; two such uses never conflict."""
    by_rules: bool = False
    """Whether the port is for requests by host and path, so that services can share it."""
    target: int = 0
    """The container port, if specified."""
    environment: str = ""
    """The environment of a service of another app."""
    free_after: int = 0
    """The release that removes the service; the port is free after it."""


def port_name(port: Port) -> str:
    """The container port with its protocol: `80/tcp`."""
    return f"{port.target}/{port.protocol.name.lower()}"


def published_as(service: Service, port: Port) -> int | None:
    """The node port for *port*, whether specified or chosen."""
    if is_chosen(port):
        return service.chosen.get(port_name(port))
    return port.published


def ports_of(service: Service) -> list[PortKey]:
    """The node ports of the service, without duplicates."""
    chosen = [(port, name.partition("/")[2]) for name, port in service.chosen.items()]
    return list(dict.fromkeys([*(claim.key for claim in _claims(service.spec)), *chosen]))


def places_of(service: Service) -> Iterator[PortPlace]:
    """The node ports of the service with their addresses."""
    yield from (_place(claim.key, claim.host_ip) for claim in _claims(service.spec))
    for port in service.spec.task.ports:
        if is_chosen(port) and (number := published_as(service, port)):
            yield place_of(port, number)


def place_of(port: Port, published: int) -> PortPlace:
    """Where *port* answers, if it is *published* with that number."""
    return _place((published, port.protocol.name.lower()), port.host_ip)


def _place(key: PortKey, host_ip: str) -> PortPlace:
    return (*key, "" if host_ip in _EVERYWHERE else host_ip)


def hosts_of(spec: ServiceSpec) -> list[str]:
    """The host names of the service, without duplicates."""
    return list(dict.fromkeys(one.host for one in spec.ingress))


def objection(state: State, app: AppKey, spec: AppSpec) -> str | None:
    """The conflict of this app with another service's port or host name; None if there is none."""
    taken: dict[PortKey, list[_Claim]] = {}
    named: dict[str, str] = {}
    for service in spec.services:
        for claim in _claims(service):
            others = [*taken.setdefault(claim.key, []), *_of_others(state, app, spec, claim)]
            for other in others:
                if _clash(claim, other):
                    remedy = _remedy(claim, other, app.environment, state.rules)
                    return f"{_conflict(claim, other)}: {remedy}"
            taken[claim.key].append(claim)
        for one in service.ingress:
            if holder := named.get(one.where) or _holder(state, app, one):
                told = f"{service.name}: requests for {one.where} go to {holder} already"
                return f"{told}: `x-orb.ingress` needs another host or path"
            named[one.where] = service.name
    return None


def staying(
    state: State, app: AppKey, spec: AppSpec, removed: Mapping[str, ServiceSpec]
) -> Mapping[str, ServiceSpec]:
    """The specs that serve until the release of *spec* is done, for the services that it removes.
    One stays as it is now if its spec in *removed* needs a port or host name that is not free."""
    together = replace(spec, services=(*spec.services, *removed.values()))
    is_short = removed and state.rules >= COUNTS_REMOVED_RULES and lack(state, app, together)
    found: dict[str, ServiceSpec] = {}
    for name, good in removed.items():
        is_taken = state.rules >= TAKES_NOTHING_BACK_RULES and objection(
            state, app, replace(spec, services=(good,))
        )
        found[name] = state.services[ServiceKey(*app, name)].spec if is_taken or is_short else good
    return found


def choose(state: State, service: Service, spec: AppSpec) -> Mapping[str, int]:
    """The ports for those published without a number: the previous ones, else the next free ones
    that no other service of the app specifies. There must be enough."""
    chosen = _renumbered(service, spec) if state.rules >= FOLLOWS_TARGET_RULES else {}
    free = _free_ports(state, spec)
    for port in service.spec.task.ports:
        if is_chosen(port):
            name = port_name(port)
            chosen[name] = chosen.get(name) or service.chosen.get(name) or next(free)
    return chosen


def _renumbered(service: Service, spec: AppSpec) -> dict[str, int]:
    """The number of the one port that has gone, for the one that takes its place. Clients keep it,
    also after a rollback."""
    names = {port_name(port) for port in service.spec.task.ports if is_chosen(port)}
    gone, new = sorted(service.chosen.keys() - names), sorted(names - service.chosen.keys())
    if len(gone) != 1 or len(new) != 1 or gone[0].partition("/")[2] != new[0].partition("/")[2]:
        return {}
    number = service.chosen[gone[0]]
    return {} if number in _asked(spec) else {new[0]: number}


def _asked(spec: AppSpec) -> set[int]:
    return {claim.key[0] for one in spec.services for claim in _claims(one)}


def _free_ports(state: State, spec: AppSpec) -> Iterator[int]:
    """The free ports of the range; a generator, because this reads all services."""
    asked = _asked(spec)
    yield from (port for port in CHOSEN_PORTS if port not in asked and not _is_taken(state, port))


def chosen_in(state: State, app: AppKey) -> Mapping[tuple[str, str], int]:
    """The ports chosen for the services of an app, by service and `port_name`."""
    return {
        (name, port): number
        for name in state.services_of_app.get(app, ())
        for port, number in state.services[ServiceKey(*app, name)].chosen.items()
    }


def lack(state: State, app: AppKey, spec: AppSpec) -> str | None:
    """The error if too few ports are left; None if there are enough."""
    asked: Collection[int] = ()
    if state.rules < COUNTS_NEW_PORTS_RULES:
        wanted = _wanted_without_number(spec)
    else:
        asked = _asked(spec)
        wanted = _to_be_chosen(state, app, spec)
    if wanted and wanted > _numbers_left(state, asked):  # few apps want one: counting takes 1 ms
        first, last = CHOSEN_PORTS[0], CHOSEN_PORTS[-1]
        return f"{wanted} ports are to be chosen, and too few of {first} to {last} are free"
    return None


def _to_be_chosen(state: State, app: AppKey, spec: AppSpec) -> int:
    """The number of ports for which a new one must be chosen."""
    wanted = 0
    for one in spec.services:
        service = state.services.get(ServiceKey(*app, one.name))
        had = {} if service is None else service.chosen
        names = {port_name(port) for port in one.task.ports if is_chosen(port)}
        wanted += len(names - had.keys())
    return wanted


def _wanted_without_number(spec: AppSpec) -> int:
    return sum(is_chosen(port) for service in spec.services for port in service.task.ports)


def is_chosen(port: Port) -> bool:
    """Whether the published port is chosen automatically."""
    return port.published == 0 and port.mode is PublishMode.INGRESS


def _numbers_left(state: State, asked: Collection[int]) -> int:
    return sum(port not in asked and not _is_taken(state, port) for port in CHOSEN_PORTS)


def _claims(spec: ServiceSpec) -> Iterator[_Claim]:
    for port in spec.task.ports:
        if port.published:
            key = (port.published, port.protocol.name.lower())
            is_own = port.mode is PublishMode.HOST
            yield _Claim(spec.name, key, port.host_ip, is_own, target=port.target)
    if spec.ingress:
        yield _Claim(spec.name, (HTTP_PORT, "tcp"), by_rules=True)
    if any(one.tls != TLS_OFF for one in spec.ingress):
        yield _Claim(spec.name, (HTTPS_PORT, "tcp"), by_rules=True)


def _of_others(state: State, app: AppKey, spec: AppSpec, mine: _Claim) -> Iterator[_Claim]:
    """The uses of that port by other apps, and ports that were chosen for services of this one."""
    for holder in sorted(state.published.get(mine.key, ())):
        service, name = state.services[holder], words(holder, app)
        if holder.owner != app:
            number = state.apps[holder.owner].release if is_outgoing(state, holder) else 0
            named = [claim for claim in _claims(service.spec) if claim.key == mine.key]
            for claim in named or [_Claim(name, mine.key)]:
                there = holder.environment
                yield replace(claim, name=name, environment=there, free_after=number)
        elif mine.key[0] in service.chosen.values() and _keeps_chosen(service, spec):
            yield _Claim(holder.service, mine.key)


def _keeps_chosen(service: Service, spec: AppSpec) -> bool:
    """Whether the new spec still publishes a port without a number for the service."""
    ports = [one.task.ports for one in spec.services if one.name == service.key.service]
    return any(port_name(port) in service.chosen and port.published == 0 for port in sum(ports, ()))


def _clash(one: _Claim, other: _Claim) -> bool:
    if (one.on_its_node and other.on_its_node) or (one.by_rules and other.by_rules):
        return False
    return (
        one.host_ip == other.host_ip or one.host_ip in _EVERYWHERE or other.host_ip in _EVERYWHERE
    )


def _conflict(claim: _Claim, other: _Claim) -> str:
    port = "/".join(map(str, claim.key))
    if other.by_rules:
        return f"{claim.name}: port {port} of the nodes is for the host names of {other.name}"
    if claim.by_rules:
        return f"{claim.name}: its host names need port {port} of the nodes, which {other.name} has"
    return f"{claim.name}: port {port} of the nodes is published by {other.name} already"


def _remedy(claim: _Claim, other: _Claim, environment: str, rules: int) -> str:
    """The remedy for the conflict."""
    if other.free_after:
        return f"it is removed, and the port free once its release {other.free_after} is done"
    is_own = other.name == claim.name and (other.by_rules or claim.by_rules)
    if is_own and rules >= OWN_HOSTS_RULES:
        return "remove it from `ports`, and name the target with `port` in the ingress"
    if other.by_rules:
        return "publish another one, or let it have a host name too (`x-orb.ingress`)"
    if claim.by_rules:
        return "publish that at another one, or let it have a host name too (`x-orb.ingress`)"
    is_copy = other.environment not in {"", environment} and environment != "default"
    if is_copy:  # probably of the same manifest
        ports = f'ports: !override ["{claim.target}"]'
        return f"`{ports}` in compose.{environment}.yaml lets Orb choose a free one there"
    if claim.on_its_node:
        return "publish another one"
    return f'publish another one, or `ports: ["{claim.target}"]` and Orb chooses a free one'


def _holder(state: State, app: AppKey, wanted: Ingress) -> str:
    for holder, rules in sorted(state.hosted.get(wanted.host, {}).items()):
        if holder.owner != app and any(one.where == wanted.where for one in rules):
            return words(holder, app)
    return ""


def words(key: ServiceKey, seen_from: AppKey) -> str:
    """The name of the service, such as `shop.web`, with its environment if it is another one."""
    where = f" in {key.environment}" if key.environment != seen_from.environment else ""
    return f"{key.app}.{key.service}{where}"


def _is_taken(state: State, port: int) -> bool:
    return (port, "tcp") in state.published or (port, "udp") in state.published
