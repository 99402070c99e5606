"""Handles containers on a bridge and on a `macvlan` or `ipvlan` network.

If that network has their default route, it stays there: it may lead to the firewall of a VLAN or to
a VPN. They get routes to Orb's addresses through a bridge. The engine cannot add these, and creates
the network namespace only at the start, so they come a moment after it.
"""

import contextlib
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from typing import Any, Final, NamedTuple

import docker.errors

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.attachments import wanted
from agent.runtime.containers.cluster_networks import ClusterNetworks, Network
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.network_names import LABEL_WALL
from agent.runtime.containers.network_namespaces import within
from agent.runtime.containers.service_routes import Bridge, have_routes
from agent.runtime.docker_endpoints import gateway_rank, networks_of
from agent.runtime.names import Resolving, no_resolver
from agent.runtime.zones import LABEL_INTERNAL, LABEL_ZONE, Zones
from orb.spec import ContainerSpec

PAST_THE_NODE: Final = frozenset({"macvlan", "ipvlan"})
"""Drivers whose packets do not pass the node, and so reach neither its DNS nor any service."""
NETWORKS_MAX: Final = 1_000
"""Remembered networks; beyond that they are looked up again."""


class _Kind(NamedTuple):
    """What is remembered of a network."""

    driver: str
    """Empty if the engine treats it as internal."""
    rank: tuple[bool, ...] = ()
    """The bridge with the lowest gets the routes."""


class DefaultRoutes:
    """Lets containers reach services although their default route does not lead to the node."""

    def __init__(
        self,
        engine: Engine,
        cluster: str,
        resolving: Resolving = no_resolver,
        zones: Zones | None = None,
    ) -> None:
        self._engine = engine
        self._networks = ClusterNetworks(engine, cluster)
        self._resolving = resolving
        self._zones = zones or Zones()
        self._kinds: dict[str, _Kind] = {}
        """By the ID of the network."""

    async def after_start(self, identity: str, container: ContainerSpec) -> None:
        """Add the routes of a container that has just started, if it needs any. After a failure,
        `with_routes` adds them."""
        specs = [spec for spec, _ in wanted(container)]
        if len(specs) > 1 and any(spec.outside or spec.driver in PAST_THE_NODE for spec in specs):
            with contextlib.suppress(RuntimeFailure, docker.errors.NotFound):
                api = await self._engine.connect()
                await self._have_routes(await self._engine.read(api.inspect_container, identity))

    async def with_routes(self, inspected: Mapping[str, Any], running: Running) -> Running:
        """Add the missing routes of an inspected container. Return its task, with a remark if its
        bridges still lead to no service. Raises RuntimeFailure."""
        if not running.running or await self._have_routes(inspected) or running.remark:
            return running
        there, drivers = networks_of(inspected), await self._drivers_beside_bridge(inspected)
        routed = [name for name in drivers if there[name].get("Gateway")]
        name = min(routed, key=lambda name: (*gateway_rank(there[name]), name), default="")
        if drivers.get(name) not in PAST_THE_NODE:
            return running
        remark = (
            f"it reaches no service: the {drivers[name]} network {name} has its default route. "
            f"To send its traffic through the node instead, {_remedy(there[name])}"
        )
        return replace(running, remark=remark)

    async def seen_from_node(self, inspected: Mapping[str, Any]) -> Mapping[str, Any]:
        """An inspected container with only its open bridges, if it has one. A node does not reach
        its own containers on a `macvlan` or `ipvlan` network, and answers from a network that the
        engine closes reach no other node. Raises RuntimeFailure."""
        drivers, there = await self._drivers_beside_bridge(inspected), networks_of(inspected)
        if not drivers:
            return inspected
        bridges = {name: there[name] for name, driver in drivers.items() if driver == "bridge"}
        settings = {**inspected["NetworkSettings"], "Networks": bridges}
        return {**inspected, "NetworkSettings": settings}

    async def _have_routes(self, inspected: Mapping[str, Any]) -> bool:
        """Add the missing routes if the container is on a `macvlan` or `ipvlan` network and a
        bridge. Return whether it is such a container, and has a route to services."""
        kinds, there = await self._kinds_beside_bridge(inspected), networks_of(inspected)
        if PAST_THE_NODE.isdisjoint(kind.driver for kind in kinds.values()):
            return False
        bridges = [
            Bridge(IPv4Address(there[name]["IPAddress"]), IPv4Address(there[name]["Gateway"]))
            for name in sorted(kinds, key=lambda name: (kinds[name].rank, name))
            if kinds[name].driver == "bridge" and there[name].get("Gateway")
        ]
        resolver, zones = self._resolving(), self._zones
        services = IPv4Network(resolver.network) if resolver else None
        # Only containers in the container network are told the addresses of others there.
        ranges = [IPv4Network(each) for each in zones.ranges if zones.is_on]
        is_inside = any(bridge.address in each for bridge in bridges for each in ranges)
        have = partial(have_routes, bridges, services, ranges if is_inside else ())
        try:
            return bool(bridges) and within(inspected["State"]["Pid"], inspected["Id"], have)
        except OSError:  # it has ended, the engine is remote, or the agent lacks the permission
            return False

    async def _drivers_beside_bridge(self, inspected: Mapping[str, Any]) -> Mapping[str, str]:
        kinds = await self._kinds_beside_bridge(inspected)
        return {name: kind.driver for name, kind in kinds.items()}

    async def _kinds_beside_bridge(self, inspected: Mapping[str, Any]) -> Mapping[str, _Kind]:
        """A container's networks by name, without internal ones; none unless it has several
        networks and a bridge."""
        there = networks_of(inspected).items()
        ids = {name: one["NetworkID"] for name, one in there if one.get("IPAddress")}
        if len(ids) < 2:
            return {}
        if len(self._kinds) > NETWORKS_MAX:
            self._kinds = {}
        known = self._kinds
        if missing := [one for one in ids.values() if one not in known]:
            for network in await self._networks.with_ids(missing):
                known[network["Id"]] = _kind_of(network)
        found = {name: known[one] for name, one in ids.items() if one in known}
        found = {name: kind for name, kind in found.items() if kind.driver}
        return found if any(kind.driver == "bridge" for kind in found.values()) else {}


def _kind_of(network: Network) -> _Kind:
    """A bridge that the firewall closes is the last choice: it does not lead to the container
    network. Other nodes see the address of a container only on a bridge in that network."""
    labels = network.get("Labels") or {}
    rank = (LABEL_WALL in labels, LABEL_ZONE not in labels, LABEL_INTERNAL in labels)
    return _Kind("" if network.get("Internal") else network["Driver"], rank)


def _remedy(endpoint: Mapping[str, Any]) -> str:
    if endpoint.get("GwPriority", 0) > 0:
        return "give another network a higher `gw_priority`"
    with_ipv6 = ", `enable_ipv6` and an IPv6 subnet" if endpoint.get("IPv6Gateway") else ""
    return f"add a network with a `name` that begins with `0-`{with_ipv6}"
