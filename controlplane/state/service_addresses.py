"""The addresses of services: their network, and the place of each in it."""

from dataclasses import replace
from ipaddress import IPv4Network
from typing import Final

from controlplane.state import claims, events, indexes
from controlplane.state.commands import Answer, Applied, Refused
from controlplane.state.own_commands import SetNetwork
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Service, State
from orb.address_blocks import OFF
from orb.ids import AppKey, ServiceKey
from orb.routes import service_network
from orb.spec import AppSpec

PLACE_FIRST: Final = 2
"""The first place for a service: 0 is the network address, 1 the DNS server of every node."""
FORMER_PLACES_RULES: Final = 3
"""Since these rules, a service that returns gets its former address if that is free."""
OWN_NETWORK_RULES: Final = 3
"""Since these rules, the network of services cannot move to addresses of containers."""
FORMER_PLACES_MAX: Final = 2_000
"""Removed services whose places are remembered; the oldest is dropped first."""


def set_network(state: State, stamp: Stamp, command: SetNetwork) -> Answer:
    """Move the addresses of all services to another network; each keeps its place."""
    try:
        network = service_network(command.network)
    except ValueError as error:
        return Refused(str(error))
    if str(network) == state.network:
        return Applied(changed=False)
    if max(state.places, default=0) > _last(network):
        return Refused(f"{network} is too small: a service has the place {max(state.places)}")
    if state.rules >= OWN_NETWORK_RULES and (used := _of_containers(state, network)):
        return Refused(f"{network} overlaps {used}, where containers have their addresses")
    state.network = str(network)
    for key in state.services:
        indexes.touch_route(state, key)
    told = f"the addresses of services are in {network} now"
    events.record(state, stamp, "network.changed", told)
    return Applied(number=len(state.services))


def _of_containers(state: State, network: IPv4Network) -> str:
    """The container network or the block of a node that overlaps *network*; empty if none does."""
    blocks = sorted(block for node in state.nodes.values() for block in node.blocks)
    used = (one for one in (state.container_network, *blocks) if one not in {"", OFF})
    return next((one for one in used if network.overlaps(IPv4Network(one, strict=False))), "")


def place_last(state: State) -> int:
    """The last possible place."""
    return _last(IPv4Network(state.network))


def address_of(state: State, service: Service) -> str:
    """The address of a service; empty if it has none yet."""
    if not service.place:
        return ""
    return str(IPv4Network(state.network).network_address + service.place)


def lack(state: State, app: AppKey, spec: AppSpec) -> str | None:
    """The error if the network has too few addresses for the app; None if it has enough."""
    left = place_last(state) - PLACE_FIRST + 1 - len(state.places)
    new = sum(not _has_place(state, ServiceKey(*app, one.name)) for one in spec.services)
    return f"no address is left for a service in {state.network}" if new > left else None


def settle(state: State, service: Service, spec: AppSpec) -> Service:
    """The service in the app *spec* with an address and chosen ports: its previous ones, else new
    ones. There must be enough of both."""
    if not service.place:
        place = state.former_places.pop(service.key, 0)
        if place in state.places or not PLACE_FIRST <= place <= place_last(state):
            place = state.last_place = _next_place(state)
        service = replace(service, place=place)
    return replace(service, chosen=claims.choose(state, service, spec))


def remember(state: State, service: Service) -> None:
    """Keep the place of a service that goes, for its return: programs such as nginx look a name up
    only once."""
    if state.rules >= FORMER_PLACES_RULES and service.place:
        state.former_places[service.key] = service.place
        if len(state.former_places) > FORMER_PLACES_MAX:
            del state.former_places[next(iter(state.former_places))]


def _next_place(state: State) -> int:
    """The next free place after the last assigned one."""
    place, last = state.last_place, place_last(state)
    while True:
        place = place + 1 if PLACE_FIRST <= place + 1 <= last else PLACE_FIRST
        if place not in state.places:
            return place


def _has_place(state: State, key: ServiceKey) -> bool:
    service = state.services.get(key)
    return service is not None and service.place > 0


def _last(network: IPv4Network) -> int:
    """The last usable address; the one after it is for broadcasts."""
    return network.num_addresses - 2
