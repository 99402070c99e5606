"""Tells operators of networks with a `name` whose settings differ from the manifest.

The engine cannot change a network, and containers of any app may use it, so it stays as it is. The
difference is found when a container is created, and is kept in a label: it lasts as long as the
container.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_network
from typing import Any, Final
from urllib.parse import quote, unquote

from agent.runtime.containers.body import LABEL_CLUSTER, LABEL_DIFFERING, LABEL_REPLICA
from agent.runtime.containers.cluster_networks import Network
from agent.runtime.containers.tasks import read_replica
from agent.runtime.names import some_of
from agent.runtime.zones import LABEL_ZONE, options_in_zone
from orb.bridge_options import isolating
from orb.container import IpamPool, NetworkSpec
from orb.ids import ServiceKey

LABEL_MADE_FOR: Final = "orb.made-for"
"""On a network with a `name`: the environment and the app whose settings it has."""
LABEL_OPTIONS: Final = "orb.options"
"""On such a network: the quoted names of its `driver_opts`. The agent and the engine add others."""
_OF_OURS: Final = (
    "give it another `name`, or the same settings in all apps that use it, run "
    "`orbctl down APP -e ENV` for them and apply them again"
)
_OF_OTHERS: Final = "Orb has not created it, so give it another `name`, or declare it as `external`"


def with_origin(environment: str, app: str, spec: NetworkSpec) -> NetworkSpec:
    """A network with a `name` gets labels that reveal settings which the app removes later."""
    if spec.external or not spec.outside:
        return spec
    options = " ".join(map(quote, spec.driver_opts))
    origin = {LABEL_MADE_FOR: f"{environment}/{app}", LABEL_OPTIONS: options}
    return replace(spec, labels={**spec.labels, **origin})


def difference(network: Network, spec: NetworkSpec, cluster: str) -> str:
    """How a network differs from *spec*, a result of `with_origin`, and the remedy; empty: it
    fits. An app that shares the network of another one need not repeat the settings."""
    labels = network.get("Labels") or {}
    is_own = labels.get(LABEL_MADE_FOR) == spec.labels[LABEL_MADE_FOR]
    found = [*_of_kind(network, spec, is_own=is_own), *_of_options(network, spec, is_own=is_own)]
    pools = (network.get("IPAM") or {}).get("Config") or ()
    found += (f"it lacks {what}" for pool in spec.ipam.pools for what in _lacking(pool, pools))
    if not found:
        return ""
    remedy = _OF_OURS if labels.get(LABEL_CLUSTER) == cluster else _OF_OTHERS
    return f"the network {spec.outside} differs from the file ({', '.join(found)}): {remedy}"


def _of_kind(network: Network, spec: NetworkSpec, *, is_own: bool) -> Iterator[str]:
    driver = network.get("Driver", "bridge").removesuffix(":latest")
    if (spec.driver or is_own) and driver != (spec.driver or "bridge").removesuffix(":latest"):
        yield f"its driver is {driver}"
    if spec.enable_ipv6 and not network.get("EnableIPv6"):
        yield "it has no IPv6"
    if LABEL_ZONE in spec.labels:
        return  # the internal one has another name
    if spec.internal and not network.get("Internal"):
        yield "it is not `internal`"
    elif is_own and network.get("Internal") and not spec.internal:
        yield "it is `internal`"


def _of_options(network: Network, spec: NetworkSpec, *, is_own: bool) -> Iterator[str]:
    """Values are not shown: those of a plugin may be secret."""
    there = network.get("Options") or {}
    former = network["Labels"].get(LABEL_OPTIONS, "").split() if is_own else ()
    names = {name for name, value in spec.driver_opts.items() if there.get(name) != value}
    names.update(name for name in map(unquote, former) if name not in spec.driver_opts)
    names.difference_update(options_in_zone(spec, mtu=1))  # the agent sets these itself
    if LABEL_ZONE in spec.labels:
        names.difference_update(isolating(spec.driver_opts))  # and leaves these out
    return (f"its option {name} differs" for name in sorted(names))


def _lacking(pool: IpamPool, there: Collection[Mapping[str, Any]]) -> Iterator[str]:
    if not pool.subnet:
        return
    found = next((one for one in there if _is_same(one.get("Subnet"), pool.subnet)), None)
    if found is None:
        yield f"the subnet {pool.subnet}"
        return
    subnet = ip_network(pool.subnet, strict=False)
    if pool.gateway and not _is_same(
        found.get("Gateway") or str(subnet.network_address + 1), pool.gateway
    ):
        yield f"the gateway {pool.gateway}"
    if pool.ip_range:  # the agent narrows it to keep fixed addresses free
        used = ip_network(found.get("IPRange") or subnet, strict=False)
        allowed = ip_network(pool.ip_range, strict=False)
        if used[0] not in allowed or used[-1] not in allowed:
            yield f"the `ip_range` {pool.ip_range}"
    spared = (found.get("AuxiliaryAddresses") or {}).values()
    for address in pool.aux_addresses.values():
        if not any(_is_same(one, address) for one in spared):
            yield f"{address} in `aux_addresses`"


def _is_same(one: str | None, other: str) -> bool:
    """Whether two addresses or subnets are equal, in whatever notation."""
    try:
        return ip_network(one or "", strict=False) == ip_network(other, strict=False)
    except ValueError:
        return one == other


def remark_on_networks(labels: Mapping[str, str] | None) -> str:
    """The differences that a container with these labels was created with."""
    return (labels or {}).get(LABEL_DIFFERING, "")


def trouble_of(containers: Collection[Mapping[str, Any]]) -> str:
    """A difference that running ones of the listed *containers* have, and their services."""
    found = list(_differing(containers))
    first = min((said for said, _ in found), default="")
    return first and f"for {some_of({key for said, key in found if said == first})}, {first}"


def _differing(containers: Collection[Mapping[str, Any]]) -> Iterator[tuple[str, ServiceKey]]:
    for one in containers:
        said = remark_on_networks(one["Labels"]) if one["State"] == "running" else ""
        if said and (replica := read_replica(one["Labels"].get(LABEL_REPLICA, ""))):
            yield said, replica.owner
