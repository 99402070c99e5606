"""Finds ports at which a container listens, but not where connections to its service arrive."""

from collections.abc import Collection, Iterable, Mapping
from ipaddress import ip_address
from typing import Any

from agent.runtime.base import Unreached
from agent.runtime.containers.listeners import Listener
from agent.runtime.docker_endpoints import gateway_rank


def unused_addresses(networks: Mapping[str, Any], used: Collection[str]) -> frozenset[str]:
    """The addresses of a container besides those that are *used*, and that of its default route,
    to which the engine leads published ports. Not fixed ones: clients may call these directly."""
    routed = (name for name, one in networks.items() if one.get("Gateway"))
    default = min(routed, key=lambda name: (*gateway_rank(networks[name]), name), default="")
    return frozenset(
        one["IPAddress"]
        for name, one in networks.items()
        if name != default and one["IPAddress"] not in used
        if not (one.get("IPAMConfig") or {}).get("IPv4Address")
    )


def why_unreached(listeners: Iterable[Listener], port: int, unused: Collection[str]) -> str:
    """Why none of the *listeners* gets the connections to a port; empty if one may."""
    why = ""
    for one in (one for one in listeners if one.port == port):
        address = str(ip_address(one.address))
        if one.is_only_ipv6:
            why = why or f"it listens on [{address}]:{port} only, but connections arrive over IPv4"
        elif address in unused:
            why = f"it listens on {address}:{port} only, but connections arrive on another network"
        else:
            return ""
    return why and Unreached(f"{why}: let it listen on 0.0.0.0")
