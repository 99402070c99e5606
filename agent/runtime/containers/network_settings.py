"""Translates the settings of a network for the engine. Pure."""

from typing import Any, Final

from agent.runtime.containers.body import LABEL_CLUSTER
from agent.runtime.containers.engine import at_least
from agent.runtime.containers.network_names import LABEL_WALL, bridge
from agent.runtime.zones import LABEL_ZONE, options_in_zone
from orb.bridge_options import BRIDGE_NAME, GATEWAY_MODE, IPV4, NO_ADDRESS, is_usual, isolating
from orb.container import NetworkSpec

UNPROTECTED: Final = "1.48"
"""The API version since which the engine knows the gateway mode of the container network. Older
engines do not need it, and Docker 27 refuses it."""
WITH_NODE: Final = {IPV4: "true", NO_ADDRESS: "false"}
"""Overrides the engine's `default-network-opts`: containers reach services through an IPv4 address
of their node."""


def settings_of(
    name: str, spec: NetworkSpec, cluster: str, mtu: int, api_version: str, *, is_walled: bool
) -> dict[str, Any]:
    """The settings of a new network, except its addresses. *is_walled*: it is internal, and the
    agent's firewall closes it instead of the engine."""
    driver = spec.driver or "bridge"
    ours = options_in_zone(spec, mtu)
    if not at_least(api_version, UNPROTECTED):
        ours.pop(GATEWAY_MODE, None)
    options = {**(WITH_NODE if is_usual(spec) else {}), **spec.driver_opts, **ours}
    is_internal = spec.internal and not is_walled and LABEL_ZONE not in spec.labels
    if spec.internal and not is_internal:
        for option in isolating(options):  # the engine permits them only if it closes the network
            del options[option]
    outside = {key: value for key, value in spec.labels.items() if key != LABEL_WALL}
    labels = {**outside, LABEL_CLUSTER: cluster}
    if driver == "bridge":
        options.setdefault(BRIDGE_NAME, bridge(name))
    if is_walled:
        labels[LABEL_WALL] = options[BRIDGE_NAME]
    return {
        "driver": driver,
        "options": options,
        "internal": is_internal,
        "labels": labels,
        "enable_ipv6": spec.enable_ipv6,
        "attachable": spec.attachable or None,
    }
