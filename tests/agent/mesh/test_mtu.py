"""The MTU of the tunnel, which the agent calculates several times at each check."""

from ipaddress import IPv4Address

import pytest

from agent.mesh.routes import mtu_of
from orb.address_blocks import blocks_with
from tests.agent.mesh.builders import a_peer, a_plan


def test_the_search_in_blocks_ends_at_the_narrowest_path_outside(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """For all of 5,000 nodes, it would hold up the agent for a fifth of a second."""
    searched: list[str] = []

    def search(address: str) -> frozenset[str]:
        searched.append(address)
        return blocks_with(address)

    paths = {"10.234.2.200": 1300, "192.0.2.4": 1400}
    monkeypatch.setattr("agent.mesh.routes._mtu_to", lambda at: paths.get(str(at), 1500))
    monkeypatch.setattr("agent.mesh.routes.blocks_with", search)
    peers = [*map(a_peer, (2, 3, 4, 5)), a_peer(6, endpoint=IPv4Address("10.234.2.200"))]
    assert (mtu_of(a_plan(1, peers)), searched) == (1320, ["10.234.2.200", "192.0.2.4"])
