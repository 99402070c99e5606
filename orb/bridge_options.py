"""The options of the engine's `bridge` driver that decide whom containers reach. Pure."""

from collections.abc import Mapping
from typing import Final

from orb.container import Ipam, NetworkSpec

BRIDGE_NAME: Final = "com.docker.network.bridge.name"
GATEWAY_MODE: Final = "com.docker.network.bridge.gateway_mode_ipv4"
GATEWAY_MODE_IPV6: Final = "com.docker.network.bridge.gateway_mode_ipv6"
MASQUERADE: Final = "com.docker.network.bridge.enable_ip_masquerade"
NO_ADDRESS: Final = "com.docker.network.bridge.inhibit_ipv4"
AMONG_CONTAINERS: Final = "com.docker.network.bridge.enable_icc"
IPV4: Final = "com.docker.network.enable_ipv4"
ROUTED: Final = "routed"
"""The gateway mode in which the engine neither masquerades nor publishes ports on the node."""
ISOLATED: Final = "isolated"
"""The gateway mode in which the node has no address on an internal network."""


def is_on(options: Mapping[str, str], name: str) -> bool:
    """Whether the option is set to true, in any notation of the engine."""
    return options.get(name, "").lower() in {"1", "t", "true"}


def is_off(options: Mapping[str, str], name: str) -> bool:
    """Whether the option is set to false, in any notation of the engine."""
    return options.get(name, "").lower() in {"0", "f", "false"}


def isolating(options: Mapping[str, str]) -> list[str]:
    """The options that ask for the gateway mode ISOLATED."""
    return [name for name in (GATEWAY_MODE, GATEWAY_MODE_IPV6) if options.get(name) == ISOLATED]


def is_usual(spec: NetworkSpec) -> bool:
    """Whether it is a bridge whose name and addresses Orb chooses."""
    is_bridge = not spec.external and spec.driver in {"", "bridge"}
    return is_bridge and spec.ipam == Ipam() and BRIDGE_NAME not in spec.driver_opts
