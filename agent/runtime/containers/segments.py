"""Extends a network that has too few addresses for its containers by further parts.

Each part is a separate network for the engine, which drops packets between them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import permutations
from typing import Any, Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.attachments import wanted
from agent.runtime.containers.network_names import part_name
from agent.runtime.containers.subnets import Listed, subnets_of
from agent.runtime.firewall import RAW, Firewall, as_saved
from agent.runtime.zones import LABEL_ZONE
from orb.bridge_options import BRIDGE_NAME
from orb.container import Ipam, NetworkSpec
from orb.spec import ContainerSpec

PARTS_MAX: Final = 10
"""The most parts of one network."""
NO_ADDRESS: Final = "no available IPv4 addresses"
"""The engine's message for a full network."""


def may_grow(spec: NetworkSpec) -> bool:
    """Whether the network may get further parts: the manifest sets neither its addresses nor its
    interface."""
    is_fixed = spec.external or spec.ipam != Ipam() or BRIDGE_NAME in spec.driver_opts
    return not is_fixed and spec.driver in {"", "bridge"}


def is_full(failure: RuntimeFailure, container: ContainerSpec) -> bool:
    """Whether a container got no address although its networks may grow: another node that shares
    the engine took the last one. The next attempt finds or creates another part."""
    return NO_ADDRESS in str(failure) and all(may_grow(spec) for spec, _ in wanted(container))


def ways_between(networks: Iterable[Mapping[str, Any]]) -> Iterator[Sequence[str]]:
    """The rules that let the containers of all parts reach each other. Parts in the container
    network are covered by its firewall."""
    return (way for one, other in _pairs(networks) for way in _ways(one, other))


def _pairs(networks: Iterable[Listed]) -> Iterator[tuple[Listed, Listed]]:
    """Each two parts of one network, in both orders."""
    named = {
        str(network.get("Name")): network
        for network in networks
        if LABEL_ZONE not in (network.get("Labels") or {})
        and (network.get("Options") or {}).get(BRIDGE_NAME)
    }
    for name in named:
        parts = [part_name(name, part) for part in range(PARTS_MAX)]
        yield from permutations([named[part] for part in parts if part in named], 2)


def _ways(one: Listed, other: Listed) -> Iterator[Sequence[str]]:
    """The rules for packets from *one* part to the *other*, as `iptables-save` writes them."""
    coming, accept = ("-i", one["Options"][BRIDGE_NAME]), ("-j", "ACCEPT")
    yield (*coming, "-o", other["Options"][BRIDGE_NAME], *accept)
    for subnet in subnets_of(other):
        yield (*RAW, "-d", str(subnet), *coming, *accept)


async def open_ways(
    firewall: Firewall | None, networks: Iterable[Mapping[str, Any]], saved: str = ""
) -> None:
    """Let the parts reach each other if *saved*, the current firewall, lacks the rules. Raises
    RuntimeFailure."""
    for way in ways_between(networks):
        if firewall and as_saved(*way) not in saved:
            await firewall.have_forwarding(*way)


async def drop_ways(
    firewall: Firewall | None, networks: Iterable[Mapping[str, Any]], gone: Mapping[str, Any]
) -> None:
    """Remove the rules of a *gone* network that was a part."""
    for pair in _pairs(networks):
        if firewall and gone in pair:
            for way in _ways(*pair):
                await firewall.drop_forwarding(*way)
