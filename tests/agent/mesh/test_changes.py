"""The network follows a machine that gets another address."""

import json
import time
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network, IPv6Address
from pathlib import Path
from typing import Any

import pytest

from agent.mesh.mesh import LOOK_SECONDS, SHARED_KEY
from agent.mesh.plan import Way, Zone
from agent.mesh.routes import PROTOCOL
from tests.agent.mesh.builders import RANGE, a_peer, a_plan, shop_task
from tests.agent.mesh.cluster import Cluster, a_cluster
from tests.agent.mesh.lab import Agent, eventually, machines, needs_root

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


@pytest.mark.parametrize("way", Way)
def test_no_route_stays_to_a_range_that_no_node_uses(tmp_path: Path, way: Way) -> None:
    """As when a node with a block from an older range is forgotten, or the range has changed."""
    needs_root()
    with a_cluster(2, tmp_path, way=way) as cluster:
        machine, agent, peer = cluster.machines[1], cluster.agents[1], cluster.peers[1]
        foreign = ("unreachable", "10.99.0.0/16", "proto", PROTOCOL)  # of another cluster
        machine.run("ip", "route", "add", *foreign)
        before = machine.run("ip", "route", "show")
        block, older = IPv4Network("10.88.0.0/24"), IPv4Network("10.89.0.0/16")
        cluster.peers[1] = replace(peer, blocks=(*peer.blocks, block))
        agent.put(cluster.plan(1, way=way, ranges=(RANGE, block, older)))
        assert machine.run("ip", "route", "show", str(block))

        cluster.peers[1] = peer
        agent.put(cluster.plan(1, way=way))

        assert machine.run("ip", "route", "show") == before


@pytest.mark.parametrize("is_network_first", [True, False])
def test_a_network_that_fills_a_block_of_a_former_range_is_reached(
    tmp_path: Path, *, is_network_first: bool
) -> None:
    """The route to its bridge and the one that reserves the block have the same destination."""
    needs_root()
    with a_cluster(1, tmp_path) as cluster:
        machine, agent, own = cluster.machines[1], cluster.agents[1], cluster.peers[0]
        block = IPv4Network("10.88.0.64/26")
        plan = cluster.plan(1, ranges=(RANGE, block), blocks=(*own.blocks, block))
        if not is_network_first:
            agent.put(plan)
        machine.add_network("br-whole", "10.88.0.65/26")
        agent.put(plan)

        def shown() -> list[str]:
            return [
                one.strip() for one in machine.run("ip", "route", "show", str(block)).splitlines()
            ]

        assert machine.run("ip", "route", "get", "10.88.0.66").split()[1:3] == ["dev", "br-whole"]
        machine.run("ip", "link", "del", "br-whole")
        assert shown() == [f"unreachable {block} proto {PROTOCOL} metric 1"]
        agent.put(cluster.plan(1))
        assert shown() == []


@pytest.mark.parametrize("way", Way)
def test_routes_follow_older_blocks_that_are_merged_and_split(tmp_path: Path, way: Way) -> None:
    """As when a node with the neighbouring block of a former network comes and goes."""
    needs_root()
    with a_cluster(2, tmp_path, way=way) as cluster:
        machine, agent, (own, peer) = cluster.machines[1], cluster.agents[1], cluster.peers
        both = IPv4Network("10.88.0.0/25")
        mine, theirs = both.subnets()

        def put(older: IPv4Network, *of_peer: IPv4Network) -> list[str]:
            cluster.peers[1] = replace(peer, blocks=(*peer.blocks, *of_peer))
            plan = cluster.plan(1, way=way, ranges=(RANGE, older), blocks=(*own.blocks, mine))
            assert agent.put(plan).failure == ""
            shown = json.loads(machine.run("ip", "-j", "route", "show", "root", str(both)))
            return [f"{one.get('type', 'unicast')} {one['dst']}" for one in shown]

        assert put(mine) == [f"unreachable {mine}"]
        assert put(both, theirs) == [f"unreachable {both}", f"unicast {theirs}"]
        assert put(mine) == [f"unreachable {mine}"]


@pytest.mark.parametrize(
    ("way", "changes", "remedy"),
    [
        *(
            (
                way,
                {"endpoint": IPv6Address("2001:db8::3")},
                f"`mesh = {way}` needs IPv4: set such an `address` for the agent there",
            )
            for way in (Way.VXLAN, Way.ROUTES)
        ),
        (Way.WIREGUARD, {}, SHARED_KEY),
    ],
    ids=["vxlan", "routes", "wireguard"],
)
def test_a_machine_that_cannot_be_reached_does_not_separate_the_others(
    tmp_path: Path, way: Way, changes: dict[str, Any], remedy: str
) -> None:
    needs_root()
    with machines(2, tmp_path) as found:
        cluster = Cluster(found)
        cluster.peers.insert(0, a_peer(3, **changes))
        cluster.begin(way=way)
        assert cluster.ask("shop1", shop_task(2)) == ["shop2 10.234.1.34"]

        eventually(lambda: cluster.agents[1].call("state").trouble)
        trouble = cluster.agents[1].call("state").trouble

    assert trouble.startswith("no answer from n3 (")
    assert trouble.endswith(f"so proxies forward to their containers: {remedy}")


@pytest.mark.parametrize(
    ("away", "back"),
    [
        ("link set eth0 down", "link set eth0 up"),
        ("addr flush dev eth0", "addr add 192.0.2.1/24 dev eth0"),
    ],
)
def test_plain_routes_come_back_with_their_link(tmp_path: Path, away: str, back: str) -> None:
    """The kernel deletes them without a message. The next complete check would be too late."""
    needs_root()
    with machines(1, tmp_path) as (machine,):
        agent = Agent(machine)
        agent.put(a_plan(1, [a_peer(2)], way=Way.ROUTES))
        checked_at = time.monotonic()
        for _ in range(3):  # a complete check follows the plan
            machine.run("ip", *away.split())
            machine.run("ip", *back.split())
            eventually(lambda: machine.run("ip", "route", "show", "10.234.2.0/24"))

        assert time.monotonic() - checked_at < LOOK_SECONDS - 5


def test_a_subnet_with_the_address_of_its_machine_does_not_stop_the_firewalls(
    tmp_path: Path,
) -> None:
    """As when a node has joined again without its first block."""
    needs_root()
    zone = Zone(name="shop", subnets=(IPv4Network("10.234.1.32/27"), IPv4Network("10.234.2.0/26")))
    with a_cluster(2, tmp_path, zones=(zone,)) as cluster:
        assert [agent.call("state").failure for agent in cluster.agents.values()] == ["", ""]
        assert cluster.ask("shop1", shop_task(2)) == ["shop2 10.234.1.34"]


def test_an_endpoint_in_a_block_does_not_shrink_the_tunnel(tmp_path: Path) -> None:
    needs_root()
    with machines(1, tmp_path) as found:
        cluster = Cluster(found)
        cluster.peers.append(a_peer(2))
        cluster.put(way=Way.VXLAN)
        cluster.peers.append(a_peer(3, endpoint=IPv4Address("10.234.2.200")))
        assert [state.mtu for state in cluster.put(way=Way.VXLAN)] == [1430]


def test_control_characters_in_aliases_of_interfaces_do_no_harm(tmp_path: Path) -> None:
    needs_root()
    with machines(1, tmp_path) as found:
        for card in ("lo", "eth0"):
            found[0].run("ip", "link", "set", card, "alias", "\x1b[1muplink")
        assert [(state.version, state.failure) for state in Cluster(found).put()] == [(1, "")]
