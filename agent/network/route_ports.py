"""Finds the ports of a service by number: there may be thousands of them. Pure."""

import ipaddress
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Final

from agent.mesh.plan import PORT as TUNNEL_PORT
from agent.network.parts import Machine, Place
from agent.network.service_firewall import SHIFT, shifted
from orb.routes import Detour, Listen, Route, Target
from orb.work import BoundPort

SERVER_SPEAKS_FIRST: Final = frozenset(
    {21, 22, 23, 25, 110, 119, 143, 220, 587, 2525, 3306, 33060, 5900, 5901, 5902, 5903, 6667}
)
"""Ports of protocols in which the server speaks first: the proxy does not wait for the client."""
HTTP_PORTS: Final = frozenset({80, 3000, 5000, 8000, 8008, 8080, 8081, 8088, 8888})
"""Ports where the proxy waits for the client: a late request is still HTTP."""
SSH_PORT: Final = 22
"""No service gets this port at its address: sshd, which listens on all addresses, could not start
any more, and after a restart nobody could log in."""
AT_TUNNEL: Final = frozenset({TUNNEL_PORT - SHIFT, TUNNEL_PORT})
"""UDP ports whose place at the proxy would be the port that the tunnel needs at all addresses."""
EVERYWHERE: Final = frozenset({"0.0.0.0", "::"})  # noqa: S104 - compared, nothing is bound


Detours = tuple[Detour, ...]


class Ports:
    """The ports of a route for one protocol."""

    def __init__(self, route: Route, protocol: str = "tcp") -> None:
        self._route, self._protocol = route, protocol
        self._listens: dict[int, list[Listen]] = {}
        for listen in route.listens:
            if listen.protocol == protocol:
                self._listens.setdefault(listen.target, []).append(listen)
        self.ruled = frozenset(rule.target for rule in (route.rules if protocol == "tcp" else ()))
        """The ports that ingress rules use."""

    def __iter__(self) -> Iterator[int]:
        """The ports that answer, in order."""
        return iter(sorted({*self._listens, *self.ruled}))

    def places(self, port: int, machine: Machine) -> Sequence[Place]:
        """The places at which a port should answer on this machine."""
        return [place for each in self.by_detours(port, machine).values() for place in each]

    def by_detours(self, port: int, machine: Machine) -> Mapping[Detours, Sequence[Place]]:
        """These places by the detours that their traffic takes."""
        places: dict[Place, Detours] = {}
        route = self._route
        is_theirs = port == SSH_PORT or (route.on_node and machine.has_containers)
        if machine.network and route.place and (machine.shift or not is_theirs):
            address = address_of(machine.network, route.place)
            spare = self.moved.get(port) if machine.shift else None
            places[Place(address, spare or shifted(port, machine.shift))] = ()
        for listen in self._listens.get(port, ()):
            if listen.published:
                everywhere = listen.host_ip in {"", *EVERYWHERE}
                addresses = machine.addresses if everywhere else (listen.host_ip,)
                for one in filter(machine.has, addresses):
                    places.setdefault(Place(one, listen.published), listen.detours)
        found: dict[Detours, list[Place]] = {}
        for place, detours in places.items():
            found.setdefault(detours, []).append(place)
        return found

    @cached_property
    def moved(self) -> Mapping[int, int]:
        """The ports whose usual place at the proxy belongs to a low port, to a task in the node's
        network or to the tunnel, each with a spare port. The kernel and the engine do not assign
        the highest ones."""
        ports = dict.fromkeys(self)
        used = {shifted(port, SHIFT) for port in ports}
        spare = (port for port in reversed(range(SHIFT, 2 * SHIFT)) if port not in used)
        high = (port for port in ports if port >= SHIFT)
        theirs = {port for port in high if self._route.on_node or port - SHIFT in ports}
        theirs |= AT_TUNNEL if self._protocol == "udp" else set()
        needed = (port for port in ports if port in theirs)
        return dict(zip(needed, spare, strict=False))

    def application(self, port: int) -> str:
        """The protocol that the manifest names for a port; empty: none."""
        said = (listen.application for listen in self._listens.get(port, ()))
        return next(filter(None, said), "")

    def bound(self, port: int, detours: Detours = ()) -> Iterator[tuple[Target, int, BoundPort]]:
        """The tasks that get the traffic of a port, each with the number at which it does and the
        place where that answers."""
        own = {one.revision: one.port for one in detours}
        for target, found in self._bound:
            number = own.get(target.revision, port)
            if number in found:
                yield target, number, found[number]

    @cached_property
    def _bound(self) -> Sequence[tuple[Target, Mapping[int, BoundPort]]]:
        return [(each, bound_ports(each, self._protocol)) for each in self._route.targets]

    @cached_property
    def of_requests(self) -> frozenset[int]:
        """The ports whose connections to the service address go through proxies even if the kernel
        could balance them (docs/mesh.md gives the rule), and ports that not all tasks have."""
        told = {port for target in self._route.targets for port in target.proxy_protocol}
        had = [found for _, found in self._bound]

        def needs(port: int) -> bool:
            is_had = all(port in each and each[port].container == port for each in had)
            if port in told or not is_had:
                return True
            if application := self.application(port):
                return application != "tcp"
            is_counted = self._route.counts_requests and port not in SERVER_SPEAKS_FIRST
            return is_counted or port in HTTP_PORTS or port in self.ruled

        return frozenset(filter(needs, self))


def bound_ports(target: Target, protocol: str) -> Mapping[int, BoundPort]:
    """The place where each port of a task answers. A port whose number a release has changed is
    listed twice, first by its number in the container."""
    first: dict[tuple[str, int], BoundPort] = {}
    found: dict[int, BoundPort] = {}
    for one in target.ports:
        if one.protocol == protocol:
            found.setdefault(one.container, first.setdefault((one.address, one.host), one))
    return found


def address_of(network: str, place: int) -> str:
    """The address of a service in the services' network."""
    return str(ipaddress.IPv4Network(network).network_address + place)
