"""Decides which services the kernel balances, over which tasks, and which callers wait. Pure.

docs/mesh.md gives the rule, and docs/adr/0017 the reasons.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from typing import Final

from agent.mesh.plan import Backend, Service
from agent.network.layout import address_of
from agent.network.route_ports import Ports
from agent.network.route_table import Table
from agent.network.service_firewall import SHIFT, shifted
from agent.runtime.zones import ALONE
from orb.address_blocks import blocks_with
from orb.container import DEFAULT_NETWORK
from orb.ids import ServiceKey
from orb.routes import Route, Target

HOLD_SECONDS: Final = 10.0
"""After the last task of a service has left, callers wait this long for the next one. Then they are
refused."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Leading:
    """The conditions under which the kernel balances connections."""

    is_on: bool = False
    """Whether the kernel balances at all."""
    direct: frozenset[str] = frozenset()
    """The blocks of other nodes that answer."""
    held: Collection[ServiceKey] = ()
    """Services whose last ready task has just left."""
    running: Mapping[ServiceKey, Sequence[str]] = field(default_factory=dict)
    """The container addresses of each service, ready or not."""


NOTHING_LED: Final = Leading()


@dataclass(frozen=True, slots=True)
class Reached:
    """The same, with the address blocks of directly reachable containers."""

    leading: Leading
    blocks: frozenset[str] = frozenset()
    here: Mapping[ServiceKey, Sequence[str]] = field(default_factory=dict)
    """All addresses of each service's containers on this machine."""

    def has(self, address: str) -> bool:
        """Whether a container is directly reachable."""
        return "." in address and not self.blocks.isdisjoint(blocks_with(address))


def services_of(table: Table, zones: Collection[str], reached: Reached) -> Iterator[Service]:
    """The services with an address, and the networks of this node (*zones*) that reach each."""
    alone = [name for name in zones if name.startswith(ALONE)]
    defaults = tuple(name for name in zones if name.endswith(f"/{DEFAULT_NETWORK}"))
    for route in table.routes.values():
        if route.place:
            address = IPv4Address(address_of(table.network, route.place))
            found = tuple(dict.fromkeys([*_reached_from(route, zones, defaults), *alone]))
            yield _service(route, address, found, reached)


def _service(
    route: Route, address: IPv4Address, zones: tuple[str, ...], reached: Reached
) -> Service:
    # While no port is known, callers reach the tasks that run: a program may open its ports late.
    targets = route.targets if route.listens else ()
    tasks = [_address(target) for target in targets]
    if not reached.leading.is_on or route.on_demand or not all(map(reached.has, tasks)):
        return Service(address=address, zones=zones)
    backends = [
        Backend(address=IPv4Address(at), weight=target.weight)
        for at, target in zip(tasks, targets, strict=True)
    ]
    key, is_held = route.service, route.service in reached.leading.held
    if not backends and not is_held and (running := reached.leading.running.get(key)):
        # Members of a cluster may have to find each other before one of them is ready.
        backends = [Backend(address=IPv4Address(at)) for at in running if reached.has(at)]
        if not route.targets:
            own = f"{key.environment}/{key.app}/"
            shared = (f"{own}{name}" for name in route.networks if name.startswith("/"))
            zones = (*(name for name in zones if name.startswith(own)), *shared)
    proxied = _proxied(Ports(route))
    starting = reached.here.get(key, ()) if proxied and not route.targets else ()
    return Service(
        address=address,
        zones=zones,
        by_kernel=True,
        proxied=proxied,
        backends=tuple(backends),
        is_held=is_held,
        starting=tuple(map(IPv4Address, starting)),
    )


def _proxied(ports: Ports) -> tuple[int, ...]:
    """The ports that the proxy serves, and those at which it listens for them."""
    asked = sorted(ports.of_requests)
    found = dict.fromkeys((*asked, *(shifted(port, SHIFT) for port in asked)))
    return (*found, *(spare for port, spare in ports.moved.items() if port in found))


def _address(target: Target) -> str:
    """The address of the container if other nodes reach it directly; else empty."""
    return next((port.direct for port in target.ports), "")


def _reached_from(route: Route, zones: Iterable[str], defaults: Iterable[str]) -> Iterator[str]:
    """The default networks of all apps count as one; all networks reach a service that is on
    none."""
    if not route.networks:
        yield from zones
    for network in route.networks:
        if network == DEFAULT_NETWORK:
            yield from defaults
        else:
            key = route.service
            is_shared = network.startswith("/")
            yield network if is_shared else f"{key.environment}/{key.app}/{network}"
