"""Finds containers whose default route would be an internal network, and describes an additional
network that takes it. Pure.

The engine gives the default route to the first network by name, but prefers those with IPv6. Orb
chooses neither the names of external networks nor who has IPv6.
"""

import hashlib
from collections.abc import Sequence
from ipaddress import IPv6Network
from typing import Any, Final

from docker import types

from agent.runtime.containers.cluster_networks import Network
from agent.runtime.containers.network_names import LABEL_WALL
from agent.runtime.containers.past_the_node import PAST_THE_NODE
from agent.runtime.zones import LABEL_INTERNAL
from orb.container import NetworkSpec

LABEL_WAY_OUT: Final = "orb.way-out"
"""Marks the additional network."""
OPTIONS: Final = {"com.docker.network.container_iface_prefix": "out"}
"""Its interface is `out0`. Else it would take `eth0`, which programs such as Pi-hole listen on."""


def way_out(service: str, networks: Sequence[Network]) -> NetworkSpec | None:
    """The additional network for a container on these *networks*; None: it needs none. Each service
    has its own, so that it connects nobody else."""
    usable = [one for one in networks if not one.get("Internal")]
    with_gateway = [one for one in usable if one.get("Driver") in {"bridge", *PAST_THE_NODE}]
    with_gateway.sort(key=lambda one: (not one.get("EnableIPv6"), one["Name"]))
    if not with_gateway or not _is_closed(with_gateway[0]) or all(map(_is_closed, usable)):
        return None
    if next((one["Driver"] for one in with_gateway if not _is_closed(one)), "") in PAST_THE_NODE:
        return None  # a route through the node would bypass the router of that network
    has_ipv6 = bool(with_gateway[0].get("EnableIPv6"))
    # Its name sorts late within the app: replicas prefer their addresses on the other networks.
    name, labels = f"zz.{service}.out", {LABEL_WAY_OUT: "yes"}
    return NetworkSpec(name=name, driver_opts=OPTIONS, enable_ipv6=has_ipv6, labels=labels)


def _is_closed(network: Network) -> bool:
    """Whether it is internal without the engine's knowledge."""
    return not {LABEL_WALL, LABEL_INTERNAL}.isdisjoint(network.get("Labels") or {})


def with_ipv6(ipam: Any, name: str, spec: NetworkSpec) -> Any:
    """The `IPAM` settings of a network. The additional one gets a unique local IPv6 subnet (RFC
    4193) if it needs one: engines before version 27 choose none."""
    if not (ipam and spec.enable_ipv6 and LABEL_WAY_OUT in spec.labels):
        return ipam
    start = b"\xfd" + hashlib.sha256(name.encode()).digest()[:7] + bytes(8)
    pool = types.IPAMPool(str(IPv6Network((start, 64))))
    return {**ipam, "Config": [*ipam["Config"], pool]}
