"""Assembles the routes that servers send: a complete set in parts, then differences.

Each route is validated first, because the proxy does not check its input: a name with a `;` would
start a second command. An invalid route is left out, with the reason, and does not affect the
others.
"""

import ipaddress
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import chain
from typing import Final

from agent.network.route_changes import Change, with_changes, with_groups
from orb.address_blocks import is_ip
from orb.errors import InvalidInput
from orb.ids import ServiceKey
from orb.route_checksums import RouteChecksums
from orb.routes import (
    DNS_NAME,
    LISTENS_PER_SERVICE_MAX,
    NAMES_PER_SERVICE_MAX,
    NETWORKS_PER_SERVICE_MAX,
    PROTOCOLS,
    RULES_PER_SERVICE_MAX,
    SERVICE_NETWORK,
    Detour,
    Listen,
    Route,
    Rule,
    Target,
)
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message, to_record
from orb.work import BoundPort

SERVICES_MAX: Final = 20_000
"""Services in one set of routes; a larger set is rejected."""
FEW_ENTRIES: Final = 500
"""Up to so many routes and targets cost a new leader little more than their checksums."""
PREFIX_MAX: Final = 24
"""The longest prefix of the services' network: 254 addresses."""
PREFIX_MIN: Final = 8

PORT_MAX: Final = 65_535
TARGETS_PER_SERVICE_MAX: Final = 5_000
NETWORK_NAME_CHARACTERS_MAX: Final = 256
WEIGHT_MAX: Final = 256
"""The largest weight in the proxy."""
REVISION_MAX: Final = 2**62
PATH_CHARACTERS_MAX: Final = 1_024

_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_-]{0,62}")
_HOST: Final = re.compile(r"(\*\.)?[a-z0-9]([a-z0-9-]{0,62})(\.[a-z0-9]([a-z0-9-]{0,62}))*")
_PATH: Final = re.compile(r"/[!-~]*")
_NOT_IN_PATHS: Final = frozenset("\"'`\\{}#?")
_DIGEST: Final = re.compile(r"[0-9a-f]{64}")
_THUMBPRINT: Final = re.compile(r"[A-Za-z0-9_-]{43}")


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Table:
    """All routes of one version. Compared by identity, which costs nothing."""

    version: int = 0
    network: str = SERVICE_NETWORK
    routes: Mapping[ServiceKey, Route] = field(default_factory=dict)
    refused: Mapping[ServiceKey, str] = field(default_factory=dict)
    """Services whose routes are invalid, with the reasons."""


class RoutesIntake:
    """The routes that the servers have sent."""

    def __init__(self) -> None:
        self._table = Table()
        self._received: Mapping[ServiceKey, Route] = {}
        """Also the invalid routes: a change may refer to them."""
        self._checksums = RouteChecksums()
        self._is_whole = False
        self._parts: list[Route] = []
        self._changes: list[Change] = []
        self._removed: list[ServiceKey] = []

    def begin(self) -> bytes:
        """Start a session. Returns the checksums of the routes; empty if there are only few."""
        self._is_whole, self._parts, self._changes, self._removed = False, [], [], []
        entries = sum(1 + len(route.targets) for route in self._received.values())
        return self._checksums.of(self._received).packed() if entries > FEW_ENTRIES else b""

    def take(self, message: pb.Routes) -> Table | None:
        """The current routes; None if more parts must arrive first. Raises InvalidInput."""
        if not message.full and not self._is_whole:
            raise InvalidInput("a change of routes came before all of them")
        self._parts += [
            to_record(route, Route, f"set.{place}") for place, route in enumerate(message.set)
        ]
        self._changes += [
            Change(to_record(one.route, Route, f"changes.{place}"), frozenset(one.left))
            for place, one in enumerate(message.changes)
        ]
        self._removed += [to_record(key, ServiceKey) for key in message.remove]
        if len(self._parts) + len(self._changes) + len(self._removed) > SERVICES_MAX:
            raise InvalidInput(f"the server sends routes of more than {SERVICES_MAX} services")
        return None if message.more else self._complete(message)

    def _complete(self, last: pb.Routes) -> Table:
        routes, changes, removed = self._parts, self._changes, self._removed
        self._parts, self._changes, self._removed = [], [], []
        before = Table() if last.full else self._table
        network = checked_network(last.network or before.network)
        if not last.full and last.version < before.version:
            raise InvalidInput(f"routes {last.version} came after {before.version}")
        if last.full and last.HasField("only"):
            routes += with_groups(self._received, frozenset(last.only.numbers), changes)
        else:
            routes += with_changes({} if last.full else self._received, changes)
        self._table = _changed(before, last.version, network, routes, removed)
        received = {} if last.full else dict(self._received)
        for service in removed:
            received.pop(service, None)
        self._received = received | {route.service: route for route in routes}
        self._is_whole = True
        return self._table


def as_message(table: Table) -> pb.Routes:
    """A complete set with the content of *table*."""
    routes = [to_message(route, types_pb2.Route) for route in table.routes.values()]
    return pb.Routes(version=table.version, full=True, set=routes, network=table.network)


def checked_network(text: str) -> str:
    """The services' network in normal form. Raises InvalidInput."""
    try:
        network = ipaddress.IPv4Network(text)
    except ValueError as error:
        raise InvalidInput(f"the network of services {text[:80]!r} is none: {error}") from None
    if not PREFIX_MIN <= network.prefixlen <= PREFIX_MAX:
        raise InvalidInput(f"the network of services {network} is too small or too large")
    return str(network)


def _changed(
    before: Table, version: int, network: str, routes: list[Route], removed: list[ServiceKey]
) -> Table:
    there, refused = dict(before.routes), dict(before.refused)
    places = ipaddress.IPv4Network(network).num_addresses - 1
    for service in removed:
        there.pop(service, None)
        refused.pop(service, None)
    for route in routes:
        there.pop(route.service, None)
        refused.pop(route.service, None)
        wrong = objection(route, places)
        if not wrong:
            there[route.service] = route
        elif not key_objection(route.service):
            refused[route.service] = wrong
    if len(there) > SERVICES_MAX:
        raise InvalidInput(f"there are routes of more than {SERVICES_MAX} services")
    return Table(version=version, network=network, routes=there, refused=refused)


def objection(route: Route, places: int) -> str:
    """Why a route is invalid; empty if it is valid. The network has *places* addresses."""
    return next(_objections(route, places), "")


def key_objection(service: ServiceKey) -> str:
    """Why this is not a service name; empty if it is one."""
    wrong = [part for part in service if not _NAME.fullmatch(part)]
    return f"{wrong[0][:80]!r} is no name" if wrong else ""


def _objections(route: Route, places: int) -> Iterator[str]:
    if wrong := key_objection(route.service):
        yield wrong
    if not 0 <= route.place < places:
        yield f"its place {route.place} is not within the network of services"
    yield from _counts(route)
    wrong_names = [name for name in route.names if not DNS_NAME.fullmatch(name)]
    if wrong_names:
        yield f"{wrong_names[0][:80]!r} is no name of the DNS"
    if any(not 0 < len(name) <= NETWORK_NAME_CHARACTERS_MAX for name in route.networks):
        yield "one of its networks has no name, or a very long one"
    yield from chain.from_iterable(map(_listen, route.listens))
    yield from chain.from_iterable(map(_rule, route.rules))
    yield from chain.from_iterable(map(_target, route.targets))


def _counts(route: Route) -> Iterator[str]:
    for what, count, most in (
        ("ports", len(route.listens), LISTENS_PER_SERVICE_MAX),
        ("rules", len(route.rules), RULES_PER_SERVICE_MAX),
        ("targets", len(route.targets), TARGETS_PER_SERVICE_MAX),
        ("names", len(route.names), NAMES_PER_SERVICE_MAX),
        ("networks", len(route.networks), NETWORKS_PER_SERVICE_MAX),
    ):
        if count > most:
            yield f"it has {count} {what}; a node takes at most {most}"


def _listen(listen: Listen) -> Iterator[str]:
    if not _is_port(listen.target):
        yield f"{listen.target} is no port"
    if listen.protocol not in PROTOCOLS:
        yield f"the protocol {listen.protocol[:20]!r} is neither tcp nor udp"
    if listen.published is not None and not _is_port(listen.published):
        yield f"the published port {listen.published} is no port"
    if listen.host_ip and not is_ip(listen.host_ip):
        yield f"{listen.host_ip[:80]!r} is no IP address"
    yield from _detours(listen.detours)


def _rule(rule: Rule) -> Iterator[str]:
    if rule.host and not (len(rule.host) <= 253 and _HOST.fullmatch(rule.host)):
        yield f"{rule.host[:80]!r} is no host name"
    is_path = len(rule.path) <= PATH_CHARACTERS_MAX and _PATH.fullmatch(rule.path)
    if not is_path or _NOT_IN_PATHS.intersection(rule.path):
        yield f"{rule.path[:80]!r} is no path"
    if not _is_port(rule.target):
        yield f"{rule.target} is no port"
    if rule.certificate and not _DIGEST.fullmatch(rule.certificate):
        yield "its certificate is named by no digest"
    if rule.challenge and not _THUMBPRINT.fullmatch(rule.challenge):
        yield "what answers challenges is no thumbprint"
    yield from _detours(rule.detours)


def _detours(detours: tuple[Detour, ...]) -> Iterator[str]:
    for one in detours:
        if not (_is_port(one.port) and 0 <= one.revision <= REVISION_MAX):
            yield f"the port {one.port} of revision {one.revision} cannot be"


def _target(target: Target) -> Iterator[str]:
    if target.task < 0 or not 0 <= target.revision <= REVISION_MAX:
        yield f"the task {target.task} of revision {target.revision} cannot be"
    if not 0 <= target.number <= REVISION_MAX:
        yield f"the replica {target.number} cannot be"
    if not 0 <= target.weight <= WEIGHT_MAX:
        yield f"the weight {target.weight} is not between 0 and {WEIGHT_MAX}"
    for port in target.ports:
        yield from _port(port)


def _port(port: BoundPort) -> Iterator[str]:
    if not (_is_port(port.container) and _is_port(port.host)):
        yield f"{port.container} on {port.host} are no ports"
    if port.protocol not in PROTOCOLS:
        yield f"the protocol {port.protocol[:20]!r} is neither tcp nor udp"
    for address in (port.address, *([port.direct] if port.direct else [])):
        if not is_ip(address):
            yield f"{address[:80]!r} is no IP address"


def _is_port(number: int) -> bool:
    return 1 <= number <= PORT_MAX
