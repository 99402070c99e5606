"""Finds published ports that the engine would keep on one address. Orb opens them at all."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from agent.runtime.containers.anonymous_volumes import replica_of
from agent.runtime.containers.ingress_ports import Routes
from agent.runtime.docker_endpoints import networks_of
from orb.routes import Listen, Route

OPTION: Final = "com.docker.network.bridge.host_binding_ipv4"
"""Of a network; from the manifest, or from the engine's `default-network-opts` or `ip`."""
EVERYWHERE: Final = "0.0.0.0"  # noqa: S104 - nothing is bound
_CHECKED: Final = re.compile(
    r'^-A INPUT (?:-p (\w+) -m \w+ --dport (\d+) )?-m comment --comment "?orb-checked', re.MULTILINE
)
"""The rule by which the operator says that a port, or each one, is to be open."""


def network_ids(container: Mapping[str, Any]) -> list[str]:
    """The IDs of the networks of a listed container."""
    networks = networks_of(container)
    return [one["NetworkID"] for one in networks.values()]


def wider_ports(
    containers: Iterable[Mapping[str, Any]], networks: Iterable[Mapping[str, Any]], routes: Routes
) -> Iterator[str]:
    """A warning for each port of the listed containers that names no address of its own."""
    for _, warning in _wider(containers, networks, routes):
        yield f"{warning}give its networks `driver_opts: {{{OPTION}: {EVERYWHERE}}}`"


def wider_external_ports(
    containers: Iterable[Mapping[str, Any]],
    networks: Iterable[Mapping[str, Any]],
    routes: Routes,
    saved: str,
) -> Iterator[str]:
    """The same for networks whose options no manifest sets. *saved*: the rules of `iptables`."""
    checked = set(_CHECKED.findall(saved))
    for port, warning in _wider(containers, networks, routes):
        if checked.isdisjoint({("", ""), (port.protocol, str(port.published))}):
            rule = f"-p {port.protocol} --dport {port.published} -m comment --comment orb-checked"
            yield f"{warning}run `iptables -I INPUT {rule}`"


def _wider(
    containers: Iterable[Mapping[str, Any]], networks: Iterable[Mapping[str, Any]], routes: Routes
) -> Iterator[tuple[Listen, str]]:
    options = ((one.get("Id"), (one.get("Options") or {}).get(OPTION)) for one in networks)
    narrow = {identity: at for identity, at in options if at and at != EVERYWHERE}
    for container in containers if narrow else ():
        at = next((narrow[one] for one in network_ids(container) if one in narrow), "")
        replica = replica_of(container) if at else None
        if replica:
            for port, entry in _open_ports(container, routes(replica.owner), at):
                warning = (
                    f"port {port.published} of {replica.app}.{replica.service} ignores "
                    f"`host_binding_ipv4`, and may be open to other machines: write "
                    f"`{entry}` in the manifest; to keep it open, "
                )
                yield port, warning


def _open_ports(
    container: Mapping[str, Any], route: Route | None, at: str
) -> Iterator[tuple[Listen, str]]:
    """The ports at all addresses, each with the words that keep it *at* one: those of the proxy,
    and those in host mode, which the engine publishes."""
    for port in route.listens if route else ():
        if port.published and not port.host_ip:
            protocol = "" if port.protocol == "tcp" else f"/{port.protocol}"
            yield port, f"{at}:{port.published}:{port.target}{protocol}"
    for one in container.get("Ports") or ():
        if one.get("IP") == EVERYWHERE and (published := one.get("PublicPort")):
            port = Listen(target=one["PrivatePort"], protocol=one["Type"], published=published)
            yield port, f"host_ip: {at}"
