"""The firewall rules that replace the addresses of callers. Pure functions."""

from collections.abc import Iterable, Iterator
from ipaddress import IPv4Network
from typing import Final

from agent.mesh.plan import Plan

GROUPS: Final = "{ 224.0.0.0/4, 255.255.255.255 }"
"""Multicast and broadcast. The firewall sees these packets although they stay on their bridge."""


def changing_sources(plan: Plan) -> tuple[str, ...]:
    """The chain for callers that would get no answer at their own address."""
    balanced = f"ip daddr @inside ct original ip daddr {plan.service_range}"
    return (
        "type nat hook postrouting priority 95; policy accept;",
        # A container may call its own service. It drops packets from its own address.
        "ip saddr . ip daddr @self masquerade",
        # Other nodes have no route to callers outside of the cluster's ranges: programs of this
        # machine, and containers on other networks.
        f"ip saddr != @inside {balanced} snat to {plan.address}",
        f"ip saddr @guests ct original ip daddr @inside snat to {plan.address}",
        *_to_silent_peers(plan),
        f"ip saddr @own ip daddr != @inside ip daddr != {GROUPS} masquerade",
    )


def _to_silent_peers(plan: Plan) -> Iterator[str]:
    """A machine without its agent has no route to blocks that this one has got since, as for the
    callers that have moved here from there. It does know this machine's own address.

    Peers share rules, because each new connection passes all of them."""
    targets: dict[str, list[IPv4Network]] = {}
    for peer in plan.peers:
        if peer.kept or peer.unknown_blocks:
            callers = "@own" if peer.kept else _any_of(peer.unknown_blocks)
            targets.setdefault(callers, []).extend(peer.blocks)
    for callers, blocks in targets.items():
        yield f"ip saddr {callers} ip daddr {_any_of(blocks)} snat to {plan.address}"


def _any_of(blocks: Iterable[IPv4Network]) -> str:
    return f"{{ {', '.join(map(str, blocks))} }}"
