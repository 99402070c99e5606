"""Finds the containers of this machine that are on networks outside of the container network:
external ones, and those with their own `ipam` or `driver`. Pure.

Such a container sends everything that is not for one of its own subnets through its default route.
So the firewall sees one of its addresses for all its networks, and must know the others.

The firewall must also know the containers on a network with a `name`: the subnet does not tell
their app.
"""

from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv4Address, IPv4Network

from agent.network.route_table import Table
from agent.runtime.zones import ALONE, OnZone
from orb.ids import ReplicaKey, ServiceKey, TaskId


def mixed_callers(
    containers: Iterable[tuple[str, OnZone]], routes: Table, ranges: Sequence[IPv4Network]
) -> dict[IPv4Address, tuple[str, ...]]:
    """The names of all networks of each such container, by its addresses. *containers* are those on
    the container network, each with the name of its network there."""
    places: dict[tuple[ReplicaKey, TaskId], dict[str, OnZone]] = {}
    for name, one in containers:
        places.setdefault((one.replica, one.task), {})[name] = one
    found: dict[IPv4Address, tuple[str, ...]] = {}
    for (replica, _), on in places.items():
        names = {*on, *_networks(replica.owner, routes)}
        if len(names) > len(on) and not all(name.startswith(ALONE) for name in on):
            found |= dict.fromkeys(_addresses(on.values(), ranges), tuple(sorted(names)))
    return found


def outer_callers(
    tasks: Iterable[OnZone], routes: Table, ranges: Sequence[IPv4Network]
) -> dict[IPv4Address, tuple[str, ...]]:
    """The networks on which each task finds services by name, by its addresses outside of *ranges*.
    A task without any, as with a `network_mode`, finds all."""
    return {
        at: tuple(sorted(_networks(one.replica.owner, routes)))
        for one in tasks
        for at in (IPv4Address(one.address),)
        if not any(at in each for each in ranges)
    }


def _networks(service: ServiceKey, routes: Table) -> Iterator[str]:
    """The cluster-wide names of the networks of a service. A network that several apps may share
    also has a name within the app, for what only the app's own containers reach."""
    route = routes.routes.get(service)
    for name in route.networks if route else ():
        if name.startswith("/"):
            yield name
        yield f"{service.environment}/{service.app}/{name}"


def _addresses(on: Iterable[OnZone], ranges: Sequence[IPv4Network]) -> Iterator[IPv4Address]:
    for one in on:
        yield IPv4Address(one.address)
        others = map(IPv4Address, one.others)
        yield from (at for at in others if not any(at in each for each in ranges))
