"""Describes how a container is attached to its networks, in the format of the Docker Engine."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from agent.runtime.containers.engine import GATEWAY_PRIORITY, SEVERAL_NETWORKS, at_least
from orb.container import DEFAULT_NETWORK, Endpoint, Networking, NetworkSpec
from orb.logs import Logger
from orb.spec import ContainerSpec

INTERFACE: Final = "com.docker.network.endpoint.ifname"

log = Logger("docker")


@dataclass(frozen=True, slots=True)
class Attachment:
    """An existing network, and the container's settings on it."""

    identity: str
    name: str
    """The name in the engine, which may have several networks of one name."""
    endpoint: Endpoint
    aliases: tuple[str, ...]
    difference: str = ""
    """How the network differs from the manifest; empty: it does not."""
    is_routed: bool = False
    """Whether the container reaches its node through it."""

    def reference(self, api_version: str) -> str:
        """The name or ID for the engine: old versions assign addresses to interfaces by name
        only."""
        by_name = self.endpoint.mac_address and not at_least(api_version, SEVERAL_NETWORKS)
        return self.name if by_name else self.identity

    def settings(self, api_version: str) -> Mapping[str, object]:
        """`EndpointSettings`."""
        endpoint = self.endpoint
        options = dict(endpoint.driver_opts)
        if endpoint.interface_name:
            options.setdefault(INTERFACE, endpoint.interface_name)
        addresses = {
            "IPv4Address": endpoint.ipv4_address,
            "IPv6Address": endpoint.ipv6_address,
            "LinkLocalIPs": list(endpoint.link_local_ips),
        }
        body: dict[str, object] = {
            "Aliases": list(self.aliases),
            "DriverOpts": options,
            "IPAMConfig": {key: value for key, value in addresses.items() if value},
        }
        if at_least(api_version, SEVERAL_NETWORKS):
            body["MacAddress"] = endpoint.mac_address
        if at_least(api_version, GATEWAY_PRIORITY):
            body["GwPriority"] = endpoint.gw_priority
        elif endpoint.gw_priority or endpoint.interface_name:
            log.warning(
                "`gw_priority` and `interface_name` have no effect: the Docker Engine is too old",
                network=endpoint.network,
                needs_api=GATEWAY_PRIORITY,
            )
        return {key: value for key, value in body.items() if value}


def wanted(container: ContainerSpec) -> tuple[tuple[NetworkSpec, Endpoint], ...]:
    """The networks of a container and its settings on each, the main one first."""
    networking = container.networking
    if networking.mode:
        return ()
    said = {endpoint.network: endpoint for endpoint in networking.endpoints}
    defined = {network.name: network for network in networking.networks}
    found = [
        (defined.get(name, NetworkSpec(name=name)), said.get(name, Endpoint(network=name)))
        for name in container.networks or (DEFAULT_NETWORK,)
    ]
    return tuple(sorted(found, key=lambda each: (-each[1].priority, each[0].name)))


def lead_to_node(container: ContainerSpec, attachments: tuple[Attachment, ...]) -> bool:
    """Whether a container can use the DNS of its node: it has a route there and its own
    `resolv.conf`."""
    if mode := container.networking.mode:
        return mode == "bridge"
    return any(each.is_routed for each in attachments)


def main_address(networking: Networking, attachments: tuple[Attachment, ...]) -> str:
    """The MAC address of the container's first interface, if one is requested."""
    first = attachments[0].endpoint.mac_address if attachments else ""
    return first or networking.mac_address
