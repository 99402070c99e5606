"""Handles containers on a bridge and on a `macvlan` or `ipvlan` network. They reach no service if
that network has their default route.

The route stays there: it may lead to the firewall of a VLAN or to a VPN. Routes to services could
be added only after the start, when the program has already asked for their names.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from agent.runtime.base import Running
from agent.runtime.containers.cluster_networks import ClusterNetworks
from agent.runtime.containers.engine import Engine

PAST_THE_NODE: Final = frozenset({"macvlan", "ipvlan"})
"""Drivers whose packets do not pass the node, and so reach neither its DNS nor any service."""
NETWORKS_MAX: Final = 1_000
"""Remembered drivers; beyond that they are looked up again."""


class DefaultRoutes:
    """Finds the network that has the default route of a container."""

    def __init__(self, engine: Engine, cluster: str) -> None:
        self._networks = ClusterNetworks(engine, cluster)
        self._drivers: dict[str, str] = {}
        """By the ID of the network; empty if the engine treats it as internal."""

    async def remarked(self, inspected: Mapping[str, Any], running: Running) -> Running:
        """The task of an inspected container, with a remark if its bridges lead to no service.
        Raises RuntimeFailure."""
        if running.remark or not running.running:
            return running
        there, drivers = _networks_of(inspected), await self._drivers_beside_bridge(inspected)
        routed = [name for name in drivers if there[name].get("Gateway")]
        name = min(routed, key=lambda name: (*_rank(there[name]), name), default="")
        if drivers.get(name) not in PAST_THE_NODE:
            return running
        remark = (
            f"it reaches no service: the {drivers[name]} network {name} has its default route. "
            f"To send its traffic through the node instead, {_remedy(there[name])}"
        )
        return replace(running, remark=remark)

    async def seen_from_node(self, inspected: Mapping[str, Any]) -> Mapping[str, Any]:
        """An inspected container with only its bridges, if it is also on a `macvlan` or `ipvlan`
        network: a node does not reach its own containers there. Raises RuntimeFailure."""
        drivers, there = await self._drivers_beside_bridge(inspected), _networks_of(inspected)
        if PAST_THE_NODE.isdisjoint(drivers.values()):
            return inspected
        bridges = {name: there[name] for name, driver in drivers.items() if driver == "bridge"}
        settings = {**inspected["NetworkSettings"], "Networks": bridges}
        return {**inspected, "NetworkSettings": settings}

    async def _drivers_beside_bridge(self, inspected: Mapping[str, Any]) -> Mapping[str, str]:
        """The drivers of a container's networks by name, without internal ones; none unless it has
        several networks and a bridge."""
        there = _networks_of(inspected).items()
        ids = {name: one["NetworkID"] for name, one in there if one.get("IPAddress")}
        if len(ids) < 2:
            return {}
        if len(self._drivers) > NETWORKS_MAX:
            self._drivers = {}
        known = self._drivers
        if missing := [one for one in ids.values() if one not in known]:
            for network in await self._networks.with_ids(missing):
                known[network["Id"]] = "" if network.get("Internal") else network["Driver"]
        found = {name: known[one] for name, one in ids.items() if known.get(one)}
        return found if "bridge" in found.values() else {}


def _networks_of(inspected: Mapping[str, Any]) -> Mapping[str, Any]:
    return inspected["NetworkSettings"].get("Networks") or {}


def _rank(endpoint: Mapping[str, Any]) -> tuple[int, bool]:
    """What the engine compares before the names of networks; the lowest has the default route."""
    return -endpoint.get("GwPriority", 0), not endpoint.get("IPv6Gateway")


def _remedy(endpoint: Mapping[str, Any]) -> str:
    if endpoint.get("GwPriority", 0) > 0:
        return "give another network a higher `gw_priority`"
    with_ipv6 = ", `enable_ipv6` and an IPv6 subnet" if endpoint.get("IPv6Gateway") else ""
    return f"add a network with a `name` that begins with `0-`{with_ipv6}"
