"""The firewall rules that replace the addresses of callers. Pure functions."""

from collections.abc import Iterator

from agent.mesh.plan import Plan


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
        "ip saddr @own ip daddr != @inside masquerade",
    )


def _to_silent_peers(plan: Plan) -> Iterator[str]:
    """A machine without its agent has no route to blocks that this one has got since, as for the
    callers that have moved here from there. It does know this machine's own address."""
    for peer in plan.peers:
        for callers in ("@own",) if peer.kept else peer.unknown_blocks:
            for block in peer.blocks:
                yield f"ip saddr {callers} ip daddr {block} snat to {plan.address}"
