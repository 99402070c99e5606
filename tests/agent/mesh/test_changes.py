"""The network follows a machine that gets another address."""

from dataclasses import replace
from ipaddress import IPv4Network
from pathlib import Path

import pytest

from agent.mesh.plan import Way
from tests.agent.mesh.builders import shop_task
from tests.agent.mesh.cluster import a_cluster
from tests.agent.mesh.lab import needs_root

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("way", Way)
def test_a_machine_with_another_first_block_is_still_reached(tmp_path: Path, way: Way) -> None:
    """As when its node is forgotten and joins again, or when another node joins on the machine."""
    needs_root()
    with a_cluster(2, tmp_path, way=way) as cluster:
        first = IPv4Network("10.234.9.0/24")
        moved = replace(
            cluster.peers[1], address=first[1], blocks=(first, *cluster.peers[1].blocks)
        )
        cluster.peers[1] = moved

        cluster.agents[1].put(cluster.plan(1, way=way))
        cluster.agents[2].put(cluster.plan(2, way=way, address=moved.address, blocks=moved.blocks))

        assert cluster.ask("shop1", shop_task(2)) == ["shop2 10.234.1.34"]
