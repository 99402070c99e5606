"""Blocks that nodes still have from an older range, as after the servers have lost their data."""

from ipaddress import IPv4Network

from agent.mesh.routes import UNREACHABLE, routes
from tests.agent.mesh.builders import a_peer, a_plan


def test_the_block_of_a_peer_has_one_route() -> None:
    """The kernel keeps only one, so two would replace each other at every pass."""
    ranges = tuple(map(IPv4Network, ("10.88.0.0/13", "10.234.1.0/24", "10.234.2.0/24")))
    plan = a_plan(1, [a_peer(2)], ranges=ranges)
    assert [(route.to, route.type) for route in routes(plan, "tunnel")] == [
        ("10.88.0.0/13", UNREACHABLE),
        ("10.234.1.0/24", UNREACHABLE),
        ("10.234.2.0/24", "unicast"),
    ]
