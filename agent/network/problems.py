"""Finds problems in the traffic of this node: unavailable ports and redirect loops.

A redirect loop occurs if a CDN in front of the node forwards HTTPS requests by HTTP. The proxy logs
each such request. Any client can cause these log lines, so their number is limited.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import cache
from heapq import nsmallest
from time import monotonic
from typing import Final

from agent.network.addresses import is_loopback, own_addresses
from agent.network.base import Proxy, Services
from agent.network.datagrams import Ways
from agent.network.layout import (
    HTTP_PORT,
    HTTPS_PORT,
    Layout,
    Machine,
    Place,
    shown_by,
)
from agent.network.proxy.entrance import TRUSTED
from agent.network.proxy.lists import TO_HTTPS
from agent.network.route_ports import EVERYWHERE, Ports
from agent.network.route_table import Table
from agent.network.service_firewall import SHIFT
from agent.network.service_network import LOOPBACK_NETWORK
from orb.ids import ServiceKey
from orb.routes import Trouble

LOOPBACK_START: Final = LOOPBACK_NETWORK.partition(".0")[0]
NO_LUA: Final = (
    "requests at this node cannot start its first replica, and wait 5 s only: HAProxy has no Lua "
    "here; install a build with it, like that of Debian"
)

NO_SERVICE: Final = ServiceKey("", "", "")
"""Marks a problem of all services."""

GONE_SECONDS: Final = 600.0
"""How long a problem is reported after it last affected a visitor."""
HOSTS_MAX: Final = 100
"""Host names that are remembered; the oldest are dropped first."""
SAMPLES_MAX: Final = 8
"""The addresses of each IP version whose routes are checked first."""


def of_proxy(proxy: Proxy) -> Iterator[Trouble]:
    """A proxy that does not run, or has too many connections."""
    if why_down := proxy.why_down:
        why = f"its proxy is down, so published ports and host names do not answer: {why_down}"
        yield Trouble(service=NO_SERVICE, message=why)
    else:
        yield from proxy.overloads


def without_address(table: Table, why: str) -> Iterator[Trouble]:
    """Services that cannot be reached: all of them for the reason *why*, unless it is empty."""
    if why:
        yield Trouble(service=NO_SERVICE, message=why)
    for service in sorted(table.refused):
        yield Trouble(service=service, message=f"no route: {table.refused[service]}")


def on_other_machines(table: Table, services: Services) -> Iterator[Trouble]:
    """Without root, containers have only the engine's names. They suffice for one machine."""
    if services.trouble or not services.has_containers or services.reach != LOOPBACK_NETWORK:
        return
    targets = (target for route in table.routes.values() for target in route.targets)
    addresses = {port.address for target in targets for port in target.ports}
    if not all(map(is_loopback, addresses.difference(own_addresses()))):
        why = "containers here do not find services on other machines: run the agent as root"
        yield Trouble(service=NO_SERVICE, message=why)


def without_route(
    table: Table, machine: Machine, is_routed: Callable[[str], bool]
) -> Iterator[Trouble]:
    """A node to which this one has no route, as from a machine with only IPv4 to an IPv6 address.
    A few addresses of each version show that, however large the cluster is."""
    targets = [target for route in table.routes.values() for target in route.targets]
    found = {port.address for one in targets for port in one.ports if port.address != port.direct}
    ipv6, is_routed = {address for address in found if ":" in address}, cache(is_routed)
    if all(map(is_routed, (*nsmallest(SAMPLES_MAX, ipv6), *nsmallest(SAMPLES_MAX, found - ipv6)))):
        return
    ways = {(one.node, machine.way_to(port).address) for one in targets for port in one.ports}
    for node, address in sorted(way for way in ways if way[1] in found):
        if not is_routed(address):
            why = (
                f"it has no route to {address}, and so to replicas on {node}: add one, or give all "
                "agents an `address` of the same IP version and restart these replicas"
            )
            yield Trouble(service=NO_SERVICE, message=why)
            return


class MissingRoutes:
    """Remembers the addresses that had no route: one may be added while the table is the same."""

    def __init__(self, has_route: Callable[[str], bool]) -> None:
        self._has_route = has_route
        self._missing: set[str] = set()

    def troubles(self, table: Table, machine: Machine) -> Iterator[Trouble]:
        """The problem, if there is one now."""
        self._missing.clear()
        return without_route(table, machine, self._is_routed)

    def has_found_one(self) -> bool:
        """Whether a route has been added since the last check."""
        return any(map(self._has_route, self._missing))

    def _is_routed(self, address: str) -> bool:
        if not (is_routed := self._has_route(address)):
            self._missing.add(address)
        return is_routed


def never_woken(table: Table, machine: Machine) -> Iterator[Trouble]:
    """Services that are started on demand, on nodes whose proxy cannot do that."""
    for service in () if machine.can_hold else sorted(table.routes):
        if table.routes[service].on_demand:
            yield Trouble(service=service, message=NO_LUA)


def bad_certificates(table: Table, bad: Mapping[str, str]) -> Iterator[Trouble]:
    """The hosts whose certificate is unusable, by the reason in *bad*."""
    for service in sorted(table.routes) if bad else ():
        for rule in table.routes[service].rules:
            if rule.certificate in bad:
                why = f"{rule.host} cannot show its certificate: {bad[rule.certificate]}"
                yield Trouble(service=service, message=why)


def unmet(table: Table, machine: Machine, layout: Layout) -> Iterator[tuple[ServiceKey, Place]]:
    """The places that services want and do not have on this machine."""
    has = {(frontend.service, place) for frontend in layout.frontends for place in frontend.binds}
    entrances = {place for entrance in layout.entrances for place in entrance.binds}
    for service in sorted(table.routes):
        route = table.routes[service]
        ports = Ports(route)
        wanted = [place for port in ports for place in ports.places(port, machine)]
        ruled = [
            Place(address, port)
            for rule in route.rules
            for port in (HTTP_PORT, *([HTTPS_PORT] if shown_by(rule, machine) else []))
            for address in machine.addresses
        ]
        yield from ((service, place) for place in wanted if (service, place) not in has)
        yield from ((service, place) for place in dict.fromkeys(ruled) if place not in entrances)


def silence(place: Place, machine: Machine, why: str, protocol: str = "") -> str:
    """The message for a place that does not answer on this machine."""
    if place.address in machine.addresses:
        return f"its port {place.port}{protocol} does not answer on this node: {why}"
    at = replace(place, port=place.port - machine.shift) if place.port > SHIFT else place
    return f"it does not answer on {at}{protocol}: {why}"


def silent_ports(
    table: Table, machine: Machine, layout: Layout, refused: Mapping[Place, str]
) -> Iterator[Trouble]:
    """The places at which a service should answer and does not; *refused* has the reasons."""
    told = set()
    for service, place in unmet(table, machine, layout):
        message = silence(place, machine, refused.get(place, "another service has it"))
        if not _is_stand_in(place) and (service, message) not in told:
            told.add((service, message))
            yield Trouble(service=service, message=message)
    for service, place in published_elsewhere(table, machine):
        message = f"no node has the address of {place}, where it is to answer"
        yield Trouble(service=service, message=message, elsewhere=True)


def silent_datagrams(
    ways: Ways, silent: Mapping[Place, str], machine: Machine
) -> Iterator[Trouble]:
    """The UDP ports that are not available, with the reasons."""
    told = {
        Trouble(service=ways[at].service, message=silence(at, machine, why, "/udp")): None
        for at, why in silent.items()
        if not _is_stand_in(at)
    }
    yield from told


def _is_stand_in(place: Place) -> bool:
    """Whether the place only substitutes a better one, and is used only if it is free."""
    return place.address.startswith(LOOPBACK_START)


def binds_in(layout: Layout) -> Iterator[Place]:
    """The places at which the proxy listens."""
    for frontend in layout.frontends:
        yield from frontend.binds
    for entrance in layout.entrances:
        yield from entrance.binds


def published_elsewhere(table: Table, machine: Machine) -> Iterator[tuple[ServiceKey, Place]]:
    """The places that services want at addresses which this machine does not have."""
    for service in sorted(table.routes):
        for listen in table.routes[service].listens:
            is_one = listen.published and listen.host_ip not in {"", *EVERYWHERE}
            if is_one and not machine.has(listen.host_ip):
                yield service, Place(listen.host_ip, listen.published or 0)


class Circles:
    """The host names with redirect loops, and the balancer that causes each."""

    def __init__(self, now: Callable[[], float] = monotonic) -> None:
        self._now = now
        self._heard: dict[str, tuple[str, float]] = {}

    def add(self, line: bytes) -> None:
        """Add a line of the proxy's log: `to-https SERVER HOST ADDRESS HOW RETRIES …`."""
        words = line.decode(errors="replace").split()
        if len(words) < 6 or words[0] != TO_HTTPS or words[2] == "-":
            return
        host, balancer = words[2:4]
        self._heard.pop(host, None)
        self._heard[host] = (balancer, self._now())
        if len(self._heard) > HOSTS_MAX:
            del self._heard[next(iter(self._heard))]

    def found(self) -> Mapping[str, str]:
        """The balancer of each host with a current problem."""
        now = self._now()
        self._heard = {
            host: (balancer, at)
            for host, (balancer, at) in self._heard.items()
            if now - at < GONE_SECONDS
        }
        return {host: balancer for host, (balancer, _) in self._heard.items()}


def troubles(table: Table, circles: Mapping[str, str]) -> Iterator[Trouble]:
    """The messages for *circles*, one for each service and host name of a rule."""
    for service in sorted(table.routes) if circles else ():
        for host in dict.fromkeys(rule.host for rule in table.routes[service].rules):
            if balancer := _balancer_of(host, circles):
                what = f"visitors of {host} are redirected in a loop: {_cause(balancer)}"
                yield Trouble(service=service, message=what)


def _cause(balancer: str) -> str:
    """The cause of a loop, with its remedy."""
    if balancer == TRUSTED:
        return (
            "a balancer in `proxy-behind-http` asks this node by HTTP; let it send "
            "`X-Forwarded-Proto: https` if the visitor uses HTTPS"
        )
    return (
        f"{balancer} takes HTTPS and asks this node by HTTP; if it is your CDN or balancer, name "
        "it in `proxy-behind-http` of the agents"
    )


def _balancer_of(host: str, circles: Mapping[str, str]) -> str:
    """The balancer of a rule's host; `*.example.com` matches all names one level below."""
    if not host.startswith("*."):
        return circles.get(host, "")
    below = (each for each in circles if each.partition(".")[2] == host[2:])
    return circles.get(next(below, ""), "")
