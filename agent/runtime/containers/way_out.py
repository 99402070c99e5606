"""Finds containers whose default route would be a dead end, and describes an additional network
that takes it. Pure.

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
from agent.runtime.zones import LABEL_INTERNAL
from orb.container import NetworkSpec

LABEL_WAY_OUT: Final = "orb.way-out"
"""Marks the additional network."""
OPTIONS: Final = {"com.docker.network.container_iface_prefix": "out"}
"""Its interface is `out0`. Else it would take `eth0`, which programs such as Pi-hole listen on."""
PAST_THE_NODE: Final = frozenset({"macvlan", "ipvlan"})
"""Drivers whose packets do not pass the node, and so reach neither its DNS nor any service."""


def way_out(service: str, networks: Sequence[Network]) -> NetworkSpec | None:
    """The additional network for a container on these *networks*; None: it needs none. Each service
    has its own, so that it connects nobody else."""
    usable = [one for one in networks if not one.get("Internal")]
    with_gateway = [one for one in usable if one.get("Driver") in {"bridge", *PAST_THE_NODE}]
    if not with_gateway:
        return None
    first = min(with_gateway, key=lambda one: (not one.get("EnableIPv6"), one["Name"]))
    has_ipv6 = bool(first.get("EnableIPv6"))
    if _is_closed(first):
        is_needed = not all(map(_is_closed, usable))
    else:  # with IPv6, the container would lose its IPv6 route to the outside
        has_bridge = any(one["Driver"] == "bridge" for one in with_gateway)
        is_needed = first["Driver"] in PAST_THE_NODE and has_bridge and not has_ipv6
    # Its name sorts late within the app: replicas prefer their addresses on the other networks.
    name, labels = f"zz.{service}.out", {LABEL_WAY_OUT: "yes"}
    spec = NetworkSpec(name=name, driver_opts=OPTIONS, enable_ipv6=has_ipv6, labels=labels)
    return spec if is_needed else None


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
