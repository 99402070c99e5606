"""Resolves the names of services: derives an answer from the routes, the question and the asking
app. Pure.

`web` of the asking app, `web.shop` of its environment, `web.shop.prod.orb`, `3.web…` for a replica,
`_8080._tcp.web…` for the address of a port. A container finds only services that it shares a
network with; the default networks of all apps count as one.
"""

import ipaddress
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cached_property
from itertools import product
from typing import Final

from agent.network.dns_packet import Answer, Code, Kind, Question, Service
from agent.network.layout import address_of
from agent.network.route_table import Table
from agent.runtime.names import lasting_mark, lasting_name
from orb.container import DEFAULT_NETWORK
from orb.ids import ReplicaKey, ServiceKey
from orb.placeholders import SLOT_IN_NAMES
from orb.routes import Route

ZONE: Final = "orb"
"""The domain of all service names, and of no others."""
_PORT_LABEL: Final = re.compile(r"_([a-z0-9-]{1,63})[.]_(tcp|udp)[.](.+)")
_REPLICA_LABEL: Final = re.compile(r"(\d{1,9})[.](.+)")
_REPLICA_END: Final = re.compile(r"([^.]+)-(0|[1-9]\d{0,8})([.].+)?")
"""Another form of a replica's name, common in member lists: `db-1`."""
_CONTAINER: Final = re.compile(r"[-_](.+)[-_]\d{1,9}")
"""What Docker Compose puts after the name of a project to name a container: `-db-1`, `_db_1`."""
_CONTAINER_END: Final = re.compile(r"(.+[-_])\d{1,9}")
_LASTING: Final = re.compile(r"[^.]+-(\d{1,9})-([0-9a-f]{8})")
"""The host name of a replica with data."""
_TASKS: Final = "tasks."
"""The prefix that selects all containers of a service, ready or not."""
_NUMBER: Final = re.compile(r"0|[1-9][0-9]{0,8}")
_REVERSE: Final = ".in-addr.arpa"
_WHERE: Final = frozenset({Kind.A, Kind.AAAA, Kind.MX, Kind.ANY})
"""The record types that lead to a host. Without an MX record, mail goes to its address."""
_PRIVATE: Final = (".internal", ".local", ".localhost", ".lan", ".test", ".home.arpa")
"""The ends of names that are no domains of the internet."""

Here = Callable[[ServiceKey], Mapping[int, str]]
"""Returns the container addresses of a service on this machine, by replica number."""


Members = Callable[[ServiceKey, ServiceKey | None], Mapping[int, str]]
"""Returns the container addresses of a service on all nodes, by replica number, where the asking
service reaches them directly."""


def no_members(_: ServiceKey, __: ServiceKey | None) -> Mapping[int, str]:
    """For nodes whose containers reach those of other nodes only through proxies."""
    return {}


def not_led() -> bool:
    """For nodes whose kernel does not balance connections."""
    return False


class Names:
    """All names for one version of the routes."""

    def __init__(
        self,
        table: Table,
        here: Here,
        *,
        is_led: bool = False,
        members: Members = no_members,
        by_kernel: Callable[[], bool] = not_led,
    ) -> None:
        """*is_led*: the addresses of services also work for containers that use their node's
        network. *by_kernel*: whether the kernel balances connections, to all ports."""
        self._members = members
        self._by_kernel = by_kernel
        self._is_led = is_led
        self._table = table
        self._here = here
        self._network = ipaddress.IPv4Network(table.network)
        self._services: dict[tuple[str, str, str], list[ServiceKey]] = {}
        self._places = {route.place: key for key, route in table.routes.items() if route.place}
        self._limited = {
            (key, alias.name): alias.networks
            for key, route in table.routes.items()
            for alias in route.aliases
        }
        """The networks of names that a service does not have on all of its networks."""
        self._shared: dict[tuple[str, str, str], list[ServiceKey]] = {}
        """The services by environment, network shared by several apps, and name."""
        self._containers: dict[tuple[str, str, str], list[ServiceKey]] = {}
        """The same by the start of Compose's names for their containers: `blog-web-`."""
        for key, route in table.routes.items():
            for network, mark in product(filter(_is_shared, route.networks), "-_"):
                start = f"{key.app}{mark}{key.service}{mark}".lower()
                self._containers.setdefault((key.environment, network, start), []).append(key)
            for name in dict.fromkeys((key.service, *route.names)):
                if SLOT_IN_NAMES in name:
                    name = SLOT_IN_NAMES  # noqa: PLW2901 - each such name is found by that
                place = (key.environment, key.app, name.lower())
                self._services.setdefault(place, []).append(key)
                for network in filter(_is_shared, self._limited.get((key, name), route.networks)):
                    place = (key.environment, network, name.lower())
                    self._shared.setdefault(place, []).append(key)

    def answer(self, question: Question, asker: ServiceKey | None) -> Answer | None:
        """The answer to a question; None: it is not a service name, so other resolvers must be
        asked.

        *asker* is the service whose container asks; None: it is not a container, and finds all
        services.
        """
        name = question.name
        if name == ZONE or name.endswith(f".{ZONE}"):
            found = self._absolute(name.removesuffix(ZONE).rstrip("."), asker)
            said = self._said(found, question.kind, asker)
            if said is None and asker is not None:  # a service or an app may be called `orb`
                said = self._said(self._relative(name, asker), question.kind, asker)
            return said or Answer(Code.NO_SUCH_NAME)
        if name.endswith(_REVERSE):
            return self._reverse(name.removesuffix(_REVERSE))
        if asker is None:
            return None
        found = (each for each in self._relative(name, asker) if not _is_public(question, each[1]))
        return self._said(found, question.kind, asker)

    def _absolute(self, name: str, asker: ServiceKey | None) -> Iterator[tuple[str, Route]]:
        """Find by the full name, `name.app.environment`."""
        rest, _, environment = name.rpartition(".")
        rest, _, app = rest.rpartition(".")
        found = self._in_app(environment, app, rest, asker)
        return (each for each in found if asker is None or self._share(asker, each[1]))

    def _in_app(
        self, environment: str, app: str, name: str, asker: ServiceKey | None
    ) -> list[tuple[str, Route]]:
        """Find in one app, also by Compose's name for a container."""
        found = [*self._find(self._services, environment, app, name, asker)]
        if not found and name.startswith(app):
            container = _CONTAINER.fullmatch(name.removeprefix(app))
            service = container[1] if container else ""
            found = [*self._find(self._services, environment, app, service, asker)]
        return found

    def _relative(self, name: str, asker: ServiceKey) -> Iterator[tuple[str, Route]]:
        """Find in the asking app; else on networks that it shares with others, or in the app that
        the name contains."""
        rest, _, app = name.rpartition(".")
        own = self._in_app(asker.environment, asker.app, name, asker)
        found = [each for each in own if self._is_there(*each, asker)]
        if not found:
            for network in filter(_is_shared, self._networks(asker)):
                found += self._find(self._shared, asker.environment, network, name, asker)
            found += self._find(self._services, asker.environment, app, rest, asker) if rest else ()
        if not found and (container := _CONTAINER_END.fullmatch(name)):
            for network in self._networks(asker):
                keys = self._containers.get((asker.environment, network, container[1]), ())
                found += (("", self._table.routes[key]) for key in keys)
        found = found or [*self._by_host_name(name, asker), *self._as_in_swarm(name, asker)]
        return (each for each in found if self._share(asker, each[1]))

    def _as_in_swarm(self, name: str, asker: ServiceKey) -> Iterator[tuple[str, Route]]:
        """Find `shop_db` or `tasks.shop_db`, in the asking app or on a network that it shares."""
        what = _TASKS if name.startswith(_TASKS) else ""
        whole = name.removeprefix(what)
        places = ((asker.environment, network, f"{whole}_") for network in self._networks(asker))
        keys = [key for place in places for key in self._containers.get(place, ())]
        if (service := whole.removeprefix(f"{asker.app}_")) != whole:
            own = self._services.get((asker.environment, asker.app, service), ())
            keys = [key for key in own if self._is_called(key, service, asker)] or keys
        return ((what, self._table.routes[key]) for key in keys)

    def _by_host_name(self, name: str, asker: ServiceKey) -> Iterator[tuple[str, Route]]:
        """Find a replica with data by its host name, which programs such as MongoDB tell their
        clients. Where its container is out of reach, its service stands for a single replica."""
        if (parts := _LASTING.fullmatch(name)) is None:
            return
        number = int(parts[1])
        for key in self._marked.get((asker.environment, parts[2]), ()):
            route = self._table.routes[key]
            if name != lasting_name(ReplicaKey(*key, number)):
                continue
            if number in self._members(key, asker) or number in self._here(key):
                yield str(number), route
            elif {target.number for target in route.targets} == {number}:
                yield "", route

    @cached_property
    def _marked(self) -> Mapping[tuple[str, str], list[ServiceKey]]:
        """The services by environment and by the end of their replicas' host names."""
        found: dict[tuple[str, str], list[ServiceKey]] = {}
        for key in self._table.routes:
            found.setdefault((key.environment, lasting_mark(key)), []).append(key)
        return found

    def _networks(self, service: ServiceKey) -> tuple[str, ...]:
        route = self._table.routes.get(service)
        return route.networks if route else ()

    def _share(self, asker: ServiceKey, route: Route, name: str = "") -> bool:
        """Whether a container finds a service, by this *name*: they share a network where the
        service has it, or one of them is on none."""
        mine = self._networks(asker)
        theirs = self._limited.get((route.service, name), route.networks)
        common = {each for each in theirs if each in mine}
        if asker.owner != route.service.owner:
            common = {each for each in common if each == DEFAULT_NETWORK or _is_shared(each)}
        return bool(common) or not (mine and theirs)

    def _is_called(self, key: ServiceKey, name: str, asker: ServiceKey | None) -> bool:
        """Whether a service has the name on a network of the asking one."""
        if asker is None or (key, name) not in self._limited:
            return True
        return self._share(asker, self._table.routes[key], name)

    def _find(
        self,
        names: Mapping[tuple[str, str, str], list[ServiceKey]],
        environment: str,
        place: str,
        name: str,
        asker: ServiceKey | None,
    ) -> Iterator[tuple[str, Route]]:
        """The services that a name matches, each with its selector: `3`, `_8080._tcp` or
        nothing."""
        prefixes = [("", name)]
        if (port := _PORT_LABEL.fullmatch(name)) is not None:
            prefixes.append((f"{port[1]} {port[2]}", port[3]))
        if (replica := _REPLICA_LABEL.fullmatch(name)) is not None:
            prefixes.append((replica[1], replica[2]))
        if (replica := _REPLICA_END.fullmatch(name)) is not None:
            prefixes.append((f"-{replica[2]}", f"{replica[1]}{replica[3] or ''}"))
        if name.startswith(_TASKS):
            prefixes.append((_TASKS, name.removeprefix(_TASKS)))
        for what, service in prefixes:
            keys = [
                key
                for key in names.get((environment, place, service), ())
                if self._is_called(key, service, asker)
            ]
            yield from ((what, self._table.routes[key]) for key in keys)
            if keys and not what:
                return  # the whole name is that of a service
        for key in names.get((environment, place, SLOT_IN_NAMES), ()):
            route = self._table.routes[key]
            yield from ((number, route) for number in _numbers(name, route))

    def _said(
        self, found: Iterator[tuple[str, Route]], kind: int, asker: ServiceKey | None
    ) -> Answer | None:
        """One answer for all matching services; None if there are none."""
        addresses: list[str] = []
        services: list[Service] = []
        exists = False
        for what, route in self._without_idle([*found], asker):
            if _is_direct(what):
                known = self._direct(route, what, asker)
                addresses += known
                exists = exists or bool(known)
                continue
            exists = True
            if " " in what:
                services += self._ports(route, *what.split(" "))
            elif what:
                addresses += self._replica(route, int(what), asker)
            else:
                addresses += self._addresses(route, asker)
        if not exists:
            return None
        addresses = [each for each in addresses if ":" not in each]  # a node may have IPv6
        wants = {kind} if kind != Kind.ANY else {Kind.A, Kind.SRV}
        return Answer(
            addresses=tuple(dict.fromkeys(addresses)) if Kind.A in wants else (),
            services=tuple(dict.fromkeys(services)) if Kind.SRV in wants else (),
        )

    def _without_idle(
        self, found: list[tuple[str, Route]], asker: ServiceKey | None
    ) -> list[tuple[str, Route]]:
        """Of several services with one name, only those that have a container, as in Compose; all
        if none has. One that a request wakes always counts."""
        if len(found) < 2:
            return found
        running = [
            (what, route)
            for what, route in found
            if route.targets
            or route.on_demand
            or self._here(route.service)
            or self._members(route.service, asker)
        ]
        return running or found

    def _is_there(self, what: str, route: Route, asker: ServiceKey) -> bool:
        """Whether a service has what the selector names. Without direct connections between
        containers, `db-1` does not name a replica and may be another service."""
        return not _is_direct(what) or bool(self._direct(route, what, asker))

    def _direct(self, route: Route, what: str, asker: ServiceKey | None) -> list[str]:
        """The directly reachable containers: all of them, or the one of `-3`."""
        members = self._members(route.service, asker)
        return [members[n] for n in sorted(members) if what == _TASKS or n == int(what[1:])]

    def _addresses(self, route: Route, asker: ServiceKey | None) -> Iterable[str]:
        """The address of the service, even while it has no ready task: programs such as nginx ask
        once, and containers are replaced. Where nothing leads from there to unknown ports: its
        containers' addresses, or those of their nodes if the containers use the node's network."""
        if route.on_node and not self._is_led:
            nodes = [port.address for target in route.targets for port in target.ports[:1]]
            if nodes and not ipaddress.ip_address(nodes[0]).is_loopback:
                return nodes
        is_led = route.networks and not route.on_demand and self._by_kernel()
        if route.place and (route.listens or is_led):
            return [address_of(self._table.network, route.place)]
        known = {**self._here(route.service), **self._members(route.service, asker)}
        return [address for _, address in sorted(known.items())]

    def _replica(self, route: Route, number: int, asker: ServiceKey | None) -> Iterable[str]:
        """The address of a replica's container if it is here or directly reachable, else that of
        its node."""
        members = self._members(route.service, asker)
        here = members.get(number) or self._here(route.service).get(number)
        if here is not None:
            return [here]
        targets = [target for target in route.targets if target.number == number]
        return [port.address for target in targets for port in target.ports[:1]]

    def _ports(self, route: Route, port: str, protocol: str) -> Iterator[Service]:
        """A port by its number; any name matches if the service has just one port."""
        listens = [listen for listen in route.listens if listen.protocol == protocol]
        numbers = sorted({listen.target for listen in listens})
        if port.isdigit():
            numbers = [number for number in numbers if number == int(port)]
        elif len(numbers) != 1:
            numbers = []
        for number in numbers:
            yield Service(number, full_name(route.service))

    def _reverse(self, name: str) -> Answer | None:
        """The service that has an address."""
        try:
            address = ipaddress.IPv4Address(".".join(reversed(name.split("."))))
        except ValueError:
            return None
        if address not in self._network:
            return None
        key = self._places.get(int(address) - int(self._network.network_address))
        return Answer(names=(full_name(key),)) if key else Answer(Code.NO_SUCH_NAME)


def _is_public(question: Question, route: Route) -> bool:
    """Whether the question is for the owner of a domain that the service has as an alias or host
    name: TXT of `example.com`, or `_imaps._tcp.example.com`. The engine forwards these too."""
    port = _PORT_LABEL.fullmatch(question.name)
    if question.kind in _WHERE or (question.kind == Kind.SRV and port and port[1].isdigit()):
        return False
    name = port[3] if port else question.name
    return "." in name and not name.endswith(_PRIVATE) and name in map(str.lower, route.names)


def _is_direct(what: str) -> bool:
    """Whether the selector asks for directly reachable containers."""
    return what == _TASKS or what.startswith("-")


def _numbers(name: str, route: Route) -> Iterator[str]:
    """The replica with this host name, if host names contain the replica's number."""
    for known in route.names:
        start, slot, end = known.partition(SLOT_IN_NAMES)
        number = name[len(start) : len(name) - len(end)]
        if slot and name == f"{start}{number}{end}" and _NUMBER.fullmatch(number):
            yield number


def _is_shared(network: str) -> bool:
    """Whether the network has an explicit name, so that other apps may be on it."""
    return network.startswith("/")


def full_name(service: ServiceKey) -> str:
    """`web.shop.prod.orb`."""
    return f"{service.service}.{service.app}.{service.environment}.{ZONE}".lower()
