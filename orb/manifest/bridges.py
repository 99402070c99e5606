"""Warns of `driver_opts` of a bridge that do not have the effect that they have with Compose."""

from collections.abc import Iterator
from typing import Final

from orb.bridge_options import (
    AMONG_CONTAINERS,
    BRIDGE_NAME,
    GATEWAY_MODE,
    IPV4,
    MASQUERADE,
    NO_ADDRESS,
    ROUTED,
    is_off,
    is_on,
    is_usual,
    isolating,
)
from orb.container import NetworkSpec

_CUT_OFF: Final = "published ports and calls between services may not work"
_IGNORED: Final = "has no effect on nodes with direct connections"


def bridge_warnings(spec: NetworkSpec) -> Iterator[tuple[str, str]]:
    """The message and the remedy of each warning."""
    if spec.external or spec.driver:
        return
    options = spec.driver_opts
    if is_on(options, NO_ADDRESS) and BRIDGE_NAME not in options:  # else the node may have one
        yield (
            f"with `inhibit_ipv4`, containers do not reach their node on this network: {_CUT_OFF}",
            "Remove the option.",
        )
    if is_off(options, IPV4):
        yield f"without IPv4 on this network, {_CUT_OFF}", f"Remove `{IPV4}`."
    if spec.internal and isolating(options):
        yield (
            "the gateway mode `isolated` may have no effect: containers still reach their node",
            "Do not rely on it to protect programs on the node.",
        )
    if is_off(options, AMONG_CONTAINERS):
        yield (
            "`enable_icc: false` does not keep the services of this network apart",
            "Give them separate networks.",
        )
    if is_usual(spec) and options.get(GATEWAY_MODE) == ROUTED:
        yield (
            f"`gateway_mode_ipv4: routed` {_IGNORED}",
            "Give the network a subnet in `ipam` that your routers know.",
        )
    if is_usual(spec) and not spec.internal and is_off(options, MASQUERADE):
        yield (
            f"`enable_ip_masquerade: false` {_IGNORED}: containers reach other machines",
            "Write `internal: true` to prevent that, or give the network a subnet in `ipam`.",
        )
