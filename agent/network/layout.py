"""Derives the proxy's layout from the routes: frontends, backends, servers. Pure.

Names are built from checked parts and numbers: no other text reaches the proxy.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final

from agent.network.parts import (
    ENTRANCE_HTTP,
    ENTRANCE_HTTPS,
    Backend,
    Choice,
    Entrance,
    Frontend,
    Kind,
    Layout,
    Machine,
    Place,
    Server,
    task_of,
)
from agent.network.route_ports import (
    EVERYWHERE,
    HTTP_PORTS,
    SERVER_SPEAKS_FIRST,
    Detours,
    Ports,
    address_of,
)
from agent.network.route_table import Table
from orb.ids import ServiceKey, TaskId
from orb.routes import Detour, Route, Rule

__all__ = [
    "HTTP_PORTS",
    "SERVER_SPEAKS_FIRST",
    "Backend",
    "Choice",
    "Entrance",
    "Frontend",
    "Kind",
    "Layout",
    "Machine",
    "Place",
    "Server",
    "address_of",
    "task_of",
]

HTTP_PORT: Final = 80
HTTPS_PORT: Final = 443
IN_END: Final = ".in"
"""The suffix of frontend names, which keeps them different from backend names."""
TCP_END: Final = ".tcp"
"""The suffix of backends for plain TCP."""


def layout_of(table: Table, machine: Machine) -> Layout:
    """The desired layout of the proxy. If two services want one place, the first by name gets
    it."""
    taken = Taken(machine.taken)
    frontends: list[Frontend] = []
    known: dict[ServiceKey, Ports] = {}
    for service in sorted(table.routes):
        route = table.routes[service]
        ports = known[service] = Ports(route)
        for port in ports:
            for detours, places in ports.by_detours(port, machine).items():
                if binds := tuple(taken.left_of(places)):
                    name = backend_name(service, port, is_http=True, detours=detours)
                    kind = _kind(ports, port, machine, name)
                    is_declared = ports.application(port) in _KINDS
                    frontends.append(_frontend(name, binds, kind, is_declared=is_declared))
    entrances = tuple(_entrances(table, machine, taken))
    used = [name for frontend in frontends for name in (frontend.http, frontend.tcp) if name]
    used += [choice.backend for entrance in entrances for choice in entrance.choices]
    backends = {}
    for name in dict.fromkeys(used):  # a thousand hosts may lead to one
        service = service_of(name)
        backends[name] = _backend(name, table.routes[service], known[service], machine)
    return Layout(tuple(frontends), entrances, backends, network=machine.network, pool=machine.pool)


class Taken:
    """The places in use: a port of one address, or of all addresses."""

    def __init__(self, places: Iterable[Place]) -> None:
        self._ports: dict[int, set[str]] = {}
        for place in places:
            self._ports.setdefault(place.port, set()).add(place.address)

    def left_of(self, places: Iterable[Place]) -> list[Place]:
        """Return the free ones of these places and mark them as used."""
        free = []
        for place in places:
            addresses = self._ports.setdefault(place.port, set())
            everywhere = place.address in EVERYWHERE
            if not (addresses if everywhere else addresses & {place.address, *EVERYWHERE}):
                addresses.add(place.address)
                free.append(place)
        return free


def server_name(task: TaskId) -> str:
    """The proxy's name for a task."""
    return f"t{task}"


def backend_name(service: ServiceKey, port: int, *, is_http: bool, detours: Detours = ()) -> str:
    """The proxy's name for the targets of a port. No part contains a dot. `9090-3:8080` is port
    9090 with a detour of revision 3 to port 8080."""
    more = "".join(f"-{one.revision}:{one.port}" for one in detours)
    return f"{'.'.join(service)}.{port}{more}{'' if is_http else TCP_END}"


def _port_of(backend: str) -> tuple[int, Detours]:
    """The port of a backend and its detours."""
    port, *more = backend.split(".")[3].split("-")
    pairs = (map(int, one.split(":")) for one in more)
    return int(port), tuple(Detour(revision=revision, port=own) for revision, own in pairs)


def without_detours(backend: str) -> str:
    """The name of the HTTP backend for the same port, which outlasts the release."""
    return backend_name(service_of(backend), _port_of(backend)[0], is_http=True)


def service_of(backend: str) -> ServiceKey:
    """The service of a backend."""
    environment, app, service, *_ = backend.split(".")
    return ServiceKey(environment, app, service)


def _frontend(http: str, binds: tuple[Place, ...], kind: Kind, *, is_declared: bool) -> Frontend:
    return Frontend(
        name=f"{http}{IN_END}",
        service=service_of(http),
        kind=kind,
        binds=binds,
        http="" if kind is Kind.TCP else http,
        tcp="" if kind is Kind.CALLS else f"{http}{TCP_END}",
        is_declared=is_declared,
    )


def _kind(ports: Ports, port: int, machine: Machine, backend: str) -> Kind:
    """The protocol of a port: from the manifest, else by its usual use or what was detected."""
    application = ports.application(port)
    if application in _KINDS:
        return _KINDS[application]
    if port in SERVER_SPEAKS_FIRST:
        return Kind.TCP
    was_http = not machine.spoken.isdisjoint((backend, without_detours(backend)))
    return Kind.HTTP if was_http or port in ports.ruled or port in HTTP_PORTS else Kind.SNIFFED


_KINDS: Final = {"tcp": Kind.TCP, "http": Kind.HTTP, "http2": Kind.CALLS, "http2+ws": Kind.CALLS}


def _backend(name: str, route: Route, ports: Ports, machine: Machine) -> Backend:
    """The backend with that name, which includes the port."""
    (port, detours), is_tcp = _port_of(name), name.endswith(TCP_END)
    is_sticky = not is_tcp and any(one.sticky for one in route.rules if one.target == port)
    asked = {target.revision for target, _, _ in ports.bound(port, detours) if target.weight}
    application = "" if is_tcp else ports.application(port)
    http1_websockets = application == "http2+ws"
    servers = {}
    for target, own, where in ports.bound(port, detours):
        if is_sticky and asked and target.revision not in asked:
            continue  # a cookie would lead there, whatever the weight
        is_http2 = not is_tcp and own in target.http2
        place = machine.way_to(where)
        server = Server(
            name=server_name(target.task),
            place=place,
            weight=target.weight,
            proxy_protocol=own in target.proxy_protocol,
            http2=is_http2,
            http1_websockets=is_http2 and http1_websockets,
            has_fresh=not (is_tcp or is_http2),
            # Databases log connections that say nothing. `agent.mesh` ends those to a machine that
            # is lost.
            is_checked=place.address != where.direct or port in ports.of_requests or own != port,
        )
        servers[server.name] = server
    return Backend(
        name,
        not is_tcp,
        servers,
        on_demand=route.on_demand and machine.can_hold,
        is_sticky=is_sticky,
        has_calls=_KINDS.get(application) is Kind.CALLS,
        http1_websockets=http1_websockets,
    )


def shown_by(rule: Rule, machine: Machine) -> str:
    """The digest of the certificate for a rule's host; empty: the host is served without TLS,
    because it has no certificate or none has arrived."""
    former = machine.shown.get(rule.host, "")
    names = machine.trusted_for.get(former, ())
    if rule.awaits_certificate and any(map(names.__contains__, _covered_by(rule.host))):
        return former
    if not _wants_tls(rule) or rule.certificate in machine.certificates:
        return rule.certificate
    return former


def _wants_tls(rule: Rule) -> bool:
    return bool(rule.certificate) or rule.awaits_certificate


def shown_in(layout: Layout) -> Mapping[str, str]:
    """The certificate of each host."""
    return {host: digest for entrance in layout.entrances for host, digest in entrance.certificates}


def _entrances(table: Table, machine: Machine, taken: Taken) -> Iterator[Entrance]:
    """The HTTP entrance and the HTTPS entrance. The first redirects to the second where that is
    possible."""
    binds = {
        port: tuple(taken.left_of(Place(address, port) for address in machine.addresses))
        for port in (HTTP_PORT, HTTPS_PORT)
    }
    choices: list[Choice] = []
    shown = _shown(table, machine)
    challenged: dict[tuple[str, str], None] = {}
    for service in sorted(table.routes):
        for rule in table.routes[service].rules:
            backend = backend_name(service, rule.target, is_http=True, detours=rule.detours)
            digest = shown.get(rule.host, "")
            names = machine.trusted_for.get(digest, (rule.host,))
            choice = Choice(
                rule.host,
                rule.path,
                backend,
                with_tls=bool(binds[HTTPS_PORT] and _wants_tls(rule) and digest)
                and any(map(names.__contains__, _covered_by(rule.host))),
                stripped=rule.path.rstrip("/").count("/") if rule.strip else 0,
                is_sticky=rule.sticky,
            )
            choices.append(choice)
            if rule.challenge:
                challenged[rule.host, rule.challenge] = None
    secure = _over_https(choices, shown)
    others = tuple(sorted(host for host in shown if shown[host] in machine.not_elliptic))
    for entrance in (
        Entrance(ENTRANCE_HTTP, (), _ordered(choices), challenged=tuple(sorted(challenged))),
        Entrance(ENTRANCE_HTTPS, (), _ordered(secure), _by_host(shown, machine), (), others),
    ):
        places = binds[HTTPS_PORT if entrance.is_tls else HTTP_PORT]
        if entrance.choices and places:
            yield replace(entrance, binds=places)


def _over_https(choices: Iterable[Choice], shown: Mapping[str, str]) -> Iterator[Choice]:
    """The choices of hosts with a certificate. Those of a `*` host without one apply only to them:
    otherwise it would take the requests of hosts that have their own rules, but no TLS."""
    by_host: dict[str, list[Choice]] = {}
    for choice in choices:
        by_host.setdefault(choice.host, []).append(choice)
    for host, own in by_host.items():
        _, wildcard = _covered_by(host)
        if host in shown or wildcard in shown:
            yield from own
        if host in shown and wildcard not in shown:
            paths = tuple(f"{one.path.rstrip('/')}/" for one in own)
            for one in by_host.get(wildcard, ()):
                if not f"{one.path}/".startswith(paths):  # any rule of the host itself wins
                    yield replace(one, host=host)


def _shown(table: Table, machine: Machine) -> Mapping[str, str]:
    """The certificate of each host: that of the rule with the shortest path, which is the site's
    own; on a tie, that of the first service by name."""
    rules = [(rule, service) for service in table.routes for rule in table.routes[service].rules]
    rules.sort(key=lambda pair: (len(pair[0].path.rstrip("/")), pair[1]))
    shown: dict[str, str] = {}
    for rule, _ in rules:
        if digest := shown_by(rule, machine):
            shown.setdefault(rule.host, digest)
    return shown


def _covered_by(host: str) -> tuple[str, str]:
    """The hosts whose certificate is valid for a host."""
    return host, f"*.{host.partition('.')[2]}"


def _by_host(shown: Mapping[str, str], machine: Machine) -> tuple[tuple[str, str], ...]:
    """Clients that send no host name, as for `https://192.0.2.1`, get the first certificate. So
    this machine's address comes before names, and names before `*.example.com`."""
    order = sorted(shown, key=lambda each: (each not in machine.addresses, each[:1] == "*", each))
    return tuple((host, shown[host]) for host in order)


def _ordered(choices: Iterable[Choice]) -> tuple[Choice, ...]:
    """More specific rules first: a host before any host, a long path before a short one."""

    def precedence(choice: Choice) -> tuple[int, int, int, Choice]:
        kind = 2 if not choice.host else int(choice.host.startswith("*"))
        return (kind, -len(choice.host), -len(choice.path), choice)

    return tuple(sorted(choices, key=precedence))
